//! Ends a process as a loss of power does, for its peers: no connection is closed, and no packet is answered. This needs no root.
//!
//! The harness takes copies of the sockets, and lets each drop all packets. So they outlast the process:
//! <https://man7.org/linux/man-pages/man2/pidfd_getfd.2.html>.

use std::fs;
use std::io;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use nix::errno::Errno;
use nix::libc;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::Pid;
use rustix::process::{PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};
use socket2::{SockFilter, Socket, Type};

/// Dropping it frees the ports, and resets the connections.
pub(crate) struct SilentSockets(Vec<Socket>);

impl SilentSockets {
    /// Returns whether the kernel lets this process take the files of its children, and silence a socket.
    pub(crate) fn are_possible() -> bool {
        let mut command = Command::new("cat");
        let started = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn();
        started.is_ok_and(|mut child| {
            let taken = take(Pid::from_raw(child.id().cast_signed()), libc::STDOUT_FILENO);
            child.wait().is_ok() && taken.is_ok()
        }) && can_silence().unwrap_or(false)
    }

    /// Stops a child process, and silences its sockets. The caller then kills it.
    pub(super) fn of(process: Pid) -> Result<Self> {
        kill(process, Signal::SIGSTOP)?;
        waitpid(process, Some(WaitPidFlag::WUNTRACED))?;
        let mut silent = Vec::new();
        for entry in fs::read_dir(format!("/proc/{process}/fd"))? {
            let number = entry?.file_name().to_string_lossy().parse()?;
            let socket = Socket::from(take(process, number)?);
            // Other files have no address.
            if socket.local_addr().is_ok_and(|it| it.as_socket().is_some()) {
                silence(&socket).context("cannot silence a socket of the coordinator")?;
                silent.push(socket);
            }
        }
        Ok(Self(silent))
    }
}

/// Some kernels let only root add a filter to a TCP socket. So that gets a minimum TTL, which no packet has:
/// <https://www.rfc-editor.org/rfc/rfc5082#section-3>.
#[allow(unsafe_code)]
fn silence(socket: &Socket) -> io::Result<()> {
    if socket.r#type()? != Type::STREAM {
        let drop_all = SockFilter::new((libc::BPF_RET | libc::BPF_K) as u16, 0, 0, 0);
        return socket.attach_filter(&[drop_all]);
    }
    let least: libc::c_int = 255;
    let (value, bytes) = (
        (&raw const least).cast(),
        size_of_val(&least) as libc::socklen_t,
    );
    // SAFETY: the socket is open, and the kernel only reads this number of bytes at `value`.
    let result = unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            libc::IPPROTO_IP,
            libc::IP_MINTTL,
            value,
            bytes,
        )
    };
    Ok(Errno::result(result).map(drop)?)
}

fn can_silence() -> io::Result<bool> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let (address, socket) = (listener.local_addr()?, Socket::from(listener));
    silence(&socket)?;
    Ok(TcpStream::connect_timeout(&address, Duration::from_millis(50)).is_err())
}

fn take(process: Pid, file: RawFd) -> Result<OwnedFd> {
    let process = rustix::process::Pid::from_raw(process.as_raw()).context("invalid process id")?;
    let handle = pidfd_open(process, PidfdFlags::empty())?;
    Ok(pidfd_getfd(handle, file, PidfdGetfdFlags::empty())?)
}

impl Drop for SilentSockets {
    fn drop(&mut self) {
        for socket in &self.0 {
            // A restarted machine does not know the connection, so it ends with a reset.
            let _ = socket.set_linger(Some(Duration::ZERO));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, ErrorKind, Read};
    use std::net::SocketAddr;

    use super::*;

    const SERVER: &str = "
import socket, time
server = socket.create_server(('127.0.0.1', 0))
print('127.0.0.1:%d' % server.getsockname()[1], flush=True)
client, _ = server.accept()
client.send(b'x')
time.sleep(600)";

    #[test]
    fn peers_of_a_killed_process_get_no_packet() {
        let mut command = Command::new("python3");
        let mut server = command
            .args(["-c", SERVER])
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let line = BufReader::new(server.stdout.take().unwrap()).lines().next();
        let address: SocketAddr = line.unwrap().unwrap().parse().unwrap();
        let mut client = TcpStream::connect(address).unwrap();
        client.read_exact(&mut [0]).unwrap();

        assert!(SilentSockets::are_possible());
        let sockets = SilentSockets::of(Pid::from_raw(server.id().cast_signed())).unwrap();
        server.kill().and_then(|()| server.wait()).unwrap();
        let short = Duration::from_millis(200);
        client.set_read_timeout(Some(short)).unwrap();
        assert_eq!(
            client.read(&mut [0]).unwrap_err().kind(),
            ErrorKind::WouldBlock
        );
        let refused = TcpStream::connect_timeout(&address, short).unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::TimedOut);

        drop(sockets);
        client.set_read_timeout(None).unwrap();
        assert_eq!(
            client.read(&mut [0]).unwrap_err().kind(),
            ErrorKind::ConnectionReset
        );
        TcpListener::bind(address).unwrap();
    }
}
