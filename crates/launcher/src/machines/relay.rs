//! Passes connections between the host and the machines.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::thread::{scope, spawn};
use std::time::Duration;

use nix::sched::{CloneFlags, setns};

/// A machine without power does not refuse a connection.
const CONNECT_WITHIN: Duration = Duration::from_secs(2);

/// Lets the clients of `listener` reach an address in another network namespace, until this process ends.
pub(super) fn into_network(listener: TcpListener, namespace: File, to: SocketAddr) {
    spawn(move || -> io::Result<()> {
        // New threads inherit the namespace, and the listener stays in its own.
        setns(namespace, CloneFlags::CLONE_NEWNET)?;
        for client in listener.incoming().flatten() {
            spawn(move || -> io::Result<()> {
                let server = TcpStream::connect_timeout(&to, CONNECT_WITHIN)?;
                client.set_nodelay(true).and(server.set_nodelay(true))?;
                exchange(&client, &server, TcpStream::shutdown);
                Ok(())
            });
        }
        Ok(())
    });
}

/// Lets the clients of `listener` reach a socket of the host, until this process ends.
pub(super) fn to_socket(listener: UnixListener, to: PathBuf) {
    spawn(move || {
        for client in listener.incoming().flatten() {
            if let Ok(server) = UnixStream::connect(&to) {
                spawn(move || exchange(&client, &server, UnixStream::shutdown));
            }
        }
    });
}

fn exchange<S: Sync>(one: &S, other: &S, shutdown: fn(&S, Shutdown) -> io::Result<()>)
where
    for<'a> &'a S: Read + Write,
{
    let pass = |mut from: &S, mut to: &S| {
        let _ = io::copy(&mut from, &mut to);
        let _ = shutdown(to, Shutdown::Write);
    };
    scope(|threads| {
        threads.spawn(|| pass(one, other));
        pass(other, one);
    });
}
