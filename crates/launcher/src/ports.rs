//! Reserves free ports, and names of network devices.
//!
//! Ports that the system chooses for port 0 are unsuitable: while a node is down, an outgoing connection
//! could take its port. Therefore these are below the range of outgoing connections.
//!
//! A port also looks free until its server has started. So a reservation keeps other harnesses and tests away from it.
//! This is an abstract Unix socket with the number in its name, which ends with its process.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result, ensure};

/// Below the range of outgoing connections (`net.ipv4.ip_local_port_range` begins at 32768).
const RANGE: std::ops::Range<u16> = 12_000..31_000;

/// A process keeps only its newest reservations, because each is an open file.
const KEPT: usize = 256;

static RESERVATIONS: Mutex<VecDeque<UnixDatagram>> = Mutex::new(VecDeque::new());

/// Reserves ports that are free for TCP and UDP.
///
/// # Errors
/// There are too few.
pub fn free(count: usize) -> Result<Vec<u16>> {
    let candidates = RANGE.map(|_| rand::random_range(RANGE));
    let found = Vec::from_iter(candidates.filter(|it| reserve(*it).is_ok()).take(count));
    ensure!(
        found.len() == count,
        "cannot find {count} free ports in {RANGE:?}"
    );
    Ok(found)
}

fn reserve(port: u16) -> std::io::Result<()> {
    // This comes first, because even a short trial of a reserved port could disturb the start of its server.
    let reservation = claim(&format!("meson-port-{port}"))?;
    TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
    UdpSocket::bind((Ipv4Addr::LOCALHOST, port))?;
    let mut kept = RESERVATIONS.lock().unwrap_or_else(PoisonError::into_inner);
    kept.push_front(reservation);
    kept.truncate(KEPT);
    Ok(())
}

fn claim(name: &str) -> std::io::Result<UnixDatagram> {
    UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(name)?)
}

/// A name for a network device of the host, until this is dropped.
pub struct Device {
    pub name: String,
    /// The end of the name. It also separates the addresses of tests that run at the same time.
    pub number: u8,
    _reservation: UnixDatagram,
}

impl Device {
    /// Leaves out the names of existing devices, because the kernel deletes those of a namespace only after a while.
    pub fn reserve(prefix: &str) -> Result<Self> {
        let first: u8 = rand::random();
        let free = (0..=u8::MAX).find_map(|step| {
            let number = first.wrapping_add(step);
            let name = format!("{prefix}{number}");
            let reservation = claim(&name).ok()?;
            let is_free = !Path::new("/sys/class/net").join(&name).exists();
            is_free.then_some(Self {
                name,
                number,
                _reservation: reservation,
            })
        });
        free.with_context(|| format!("cannot create a network: all devices {prefix}* exist"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_free_and_distinct() {
        let mut ports = free(20).unwrap();
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 20);
    }

    #[test]
    fn port_without_a_server_is_not_given_twice() {
        for port in free(20).unwrap() {
            assert!(reserve(port).is_err(), "{port}");
        }
    }

    #[test]
    fn port_of_another_program_is_not_given() {
        let tcp = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let udp = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        for address in [tcp.local_addr(), udp.local_addr()] {
            assert!(reserve(address.unwrap().port()).is_err());
        }
    }
}
