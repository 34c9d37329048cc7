//! Finds the user that listens on a port of this machine. `sdk/python/src/meson/_client/listener.py` has the same rules.
//!
//! It reads `/proc/net/tcp`, so it also works without `sock_diag`: <https://docs.kernel.org/networking/proc_net_tcp.html>.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddrV4, TcpStream};
use std::time::Duration;

use nix::unistd::{Uid, User};

/// The user in `cluster-config/systemd/mesond.service`. Only root can create it.
const SERVICE_USER: &str = "meson";
const LISTEN: &str = "0A";
/// Listeners come first. With short reads, the kernel does not go through all connections.
const READ_BYTES: usize = 128;
const CONNECT: Duration = Duration::from_secs(1);

/// The program that gets the connections to an address.
#[derive(Debug)]
pub enum Listener {
    /// A connection fails with this error.
    Absent(io::Error),
    /// It runs as the user of this process, as root, or as the service of Meson.
    Trusted,
    /// The name or the number of its user.
    OfOtherUser(String),
    /// The kernel does not report its user.
    Unknown,
}

impl Listener {
    /// Identifies the listener at a URL like `http://127.0.0.1:7070`, without sending data to it.
    pub fn at(url: &str) -> Self {
        let address = url
            .trim()
            .trim_start_matches("http://")
            .parse::<SocketAddrV4>();
        let Some(address) = address.ok().filter(|it| it.ip().is_loopback()) else {
            return Self::Unknown;
        };
        if let Some(user) = user_at(address) {
            return Self::of(user);
        }
        match TcpStream::connect_timeout(&address.into(), CONNECT) {
            Err(error) => Self::Absent(error),
            // It may have started just now.
            Ok(_) => user_at(address).map_or(Self::Unknown, Self::of),
        }
    }

    fn of(user: Uid) -> Self {
        if user.is_root() || user == Uid::effective() {
            return Self::Trusted;
        }
        match User::from_uid(user) {
            Ok(Some(known)) if known.name == SERVICE_USER => Self::Trusted,
            Ok(Some(known)) => Self::OfOtherUser(known.name),
            _ => Self::OfOtherUser(user.to_string()),
        }
    }
}

/// Tries the sockets that can get a connection to `address`. One for all addresses of IPv6 gets it only without another.
fn user_at(address: SocketAddrV4) -> Option<Uid> {
    let (ip, port) = (address.ip(), address.port());
    find("tcp", &ip.octets(), port)
        .or_else(|| find("tcp6", &ip.to_ipv6_mapped().octets(), port))
        .or_else(|| find("tcp", &Ipv4Addr::UNSPECIFIED.octets(), port))
        .or_else(|| find("tcp6", &Ipv6Addr::UNSPECIFIED.octets(), port))
}

fn find(table: &str, ip: &[u8], port: u16) -> Option<Uid> {
    let word = |it: &[u8]| format!("{:08X}", u32::from_ne_bytes([it[0], it[1], it[2], it[3]]));
    let wanted = format!("{}:{port:04X}", String::from_iter(ip.chunks(4).map(word)));
    let file = File::open(format!("/proc/net/{table}")).ok()?;
    let lines = BufReader::with_capacity(READ_BYTES, file).lines();
    lines
        .map_while(Result::ok)
        .find_map(|line| match Vec::from_iter(line.split_whitespace())[..] {
            [_, local, _, LISTEN, _, _, _, user, ..] if local == wanted => {
                user.parse().ok().map(Uid::from_raw)
            }
            _ => None,
        })
}
