//! Ends a process as a loss of power does, for its peers: no connection is closed, and no packet is answered. This needs no root.
//!
//! The harness takes copies of the sockets, and gives each a filter that drops everything. So they outlast the process:
//! <https://man7.org/linux/man-pages/man2/pidfd_getfd.2.html>.

use std::fs;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use nix::libc;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::Pid;
use rustix::process::{PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};
use socket2::{SockFilter, Socket};

/// Dropping it frees the ports, and resets the connections.
pub(crate) struct SilentSockets(Vec<Socket>);

impl SilentSockets {
    /// Returns whether the kernel lets this process take the files of its children.
    pub(crate) fn are_possible() -> bool {
        let mut command = Command::new("cat");
        let started = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn();
        started.is_ok_and(|mut child| {
            let taken = take(Pid::from_raw(child.id().cast_signed()), libc::STDOUT_FILENO);
            child.wait().is_ok() && taken.is_ok()
        })
    }

    /// Stops a child process, and silences its sockets. The caller then kills it.
    pub(super) fn of(process: Pid) -> Result<Self> {
        kill(process, Signal::SIGSTOP)?;
        waitpid(process, Some(WaitPidFlag::WUNTRACED))?;
        let drop_all = [SockFilter::new(
            (libc::BPF_RET | libc::BPF_K) as u16,
            0,
            0,
            0,
        )];
        let mut silent = Vec::new();
        for entry in fs::read_dir(format!("/proc/{process}/fd"))? {
            let number = entry?.file_name().to_string_lossy().parse()?;
            let socket = Socket::from(take(process, number)?);
            // Other files have no address.
            if socket.local_addr().is_ok_and(|it| it.as_socket().is_some()) {
                let filtered = socket.attach_filter(&drop_all);
                filtered
                    .with_context(|| format!("cannot silence socket {}", socket.as_raw_fd()))?;
                silent.push(socket);
            }
        }
        Ok(Self(silent))
    }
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
    use std::net::{SocketAddr, TcpListener, TcpStream};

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
