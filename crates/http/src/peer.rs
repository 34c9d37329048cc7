//! Finds the user at the other end of a TCP connection within this machine.
//!
//! It asks the kernel for one socket: <https://man7.org/linux/man-pages/man7/sock_diag.7.html>. `/proc/net/tcp` would list
//! all sockets of the machine for each request.

use std::io::{self, Read};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream};

use nix::libc;
use nix::unistd::Uid;
use socket2::{Socket, Type};

const SOCK_DIAG_BY_FAMILY: u16 = 20;
/// `nlmsghdr` and `inet_diag_req_v2`.
const REQUEST_BYTES: u32 = 72;
/// Positions in the answer: `nlmsghdr` and `inet_diag_msg`.
const KIND: usize = 4;
const REMOTE_PORT: usize = 22;
const USER: usize = 80;
const INODE: usize = 84;

/// Returns whether the socket of `client` belongs to the user of this process, or to root, which can become any user.
pub fn is_own_user(client: Option<SocketAddr>, server: SocketAddr) -> bool {
    let user = client.and_then(|client| user_of(client, server).ok());
    user.is_some_and(|user| user.is_root() || user == Uid::effective())
}

/// Checks that the kernel reports the users of sockets.
///
/// # Errors
/// It does not, as in some sandboxes.
pub fn check() -> io::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let client = TcpStream::connect(listener.local_addr()?)?;
    user_of(client.local_addr()?, client.peer_addr()?).map(drop)
}

fn user_of(client: SocketAddr, server: SocketAddr) -> io::Result<Uid> {
    let protocol = Some(libc::NETLINK_SOCK_DIAG.into());
    // The kernel has answered when `send` returns.
    let mut kernel = Socket::new(libc::AF_NETLINK.into(), Type::DGRAM.nonblocking(), protocol)?;
    kernel.send(&request(client, server))?;
    let mut answer = [0; INODE + 4];
    let is_found = kernel.read(&mut answer)? == answer.len()
        && answer[KIND..].starts_with(&SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    let number = |at: usize| u32::from_ne_bytes(std::array::from_fn(|byte| answer[at + byte]));
    // Without a connection, the kernel may return a listener. A closed socket has no inode, and seems to belong to root.
    let is_connected = answer[REMOTE_PORT..].starts_with(&server.port().to_be_bytes());
    match is_found && is_connected && number(INODE) != 0 {
        true => Ok(Uid::from_raw(number(USER))),
        false => Err(io::ErrorKind::NotFound.into()),
    }
}

fn request(client: SocketAddr, server: SocketAddr) -> Vec<u8> {
    let address = |address: SocketAddr| match address.ip() {
        IpAddr::V4(ip) => (u128::from(ip.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(ip) => ip.octets(),
    };
    let family = if client.is_ipv4() {
        libc::AF_INET
    } else {
        libc::AF_INET6
    };
    let (sequence_and_sender, all_states, any_interface, no_cookie) =
        ([0; 8], [0xff; 4], [0; 4], [0xff; 8]);
    [
        &REQUEST_BYTES.to_ne_bytes()[..],
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &(libc::NLM_F_REQUEST as u16).to_ne_bytes(),
        &sequence_and_sender,
        &[family as u8, libc::IPPROTO_TCP as u8, 0, 0],
        &all_states,
        &client.port().to_be_bytes(),
        &server.port().to_be_bytes(),
        &address(client),
        &address(server),
        &any_interface,
        &no_cookie,
    ]
    .concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_open_connection_has_a_user() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = listener.local_addr().unwrap();
        let client = TcpStream::connect(server).unwrap();
        let (mut accepted, address) = listener.accept().unwrap();
        assert_eq!(user_of(address, server).unwrap(), Uid::effective());
        assert!(!is_own_user(Some(server), server), "a listener");
        drop(client);
        assert_eq!(accepted.read(&mut [0]).unwrap(), 0);
        assert!(!is_own_user(Some(address), server), "closed");
    }
}
