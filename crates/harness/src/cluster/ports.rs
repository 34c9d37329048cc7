//! Finds free ports.
//!
//! Ports that the system chooses for port 0 are unsuitable: while a node is down, an outgoing connection
//! could take its port. Therefore these are below the range of outgoing connections.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};

use anyhow::{Result, bail};
use rand::{RngExt, SeedableRng, rngs::StdRng};

/// Below the range of outgoing connections (`net.ipv4.ip_local_port_range` begins at 32768).
const RANGE: std::ops::Range<u16> = 12_000..31_000;

/// Returns ports that are free for TCP and UDP.
///
/// # Errors
/// There are too few.
pub fn free(count: usize, seed: u64) -> Result<Vec<u16>> {
    // Harnesses that run at the same time with the same seed must try different ports.
    let mut random = StdRng::seed_from_u64(seed ^ u64::from(std::process::id()) << 20);
    let mut found: Vec<u16> = Vec::new();
    for _ in 0..10_000 {
        let port = random.random_range(RANGE);
        let free = !found.contains(&port)
            && TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()
            && UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
        if free {
            found.push(port);
        }
        if found.len() == count {
            return Ok(found);
        }
    }
    bail!("cannot find {count} free ports in {RANGE:?}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_free_and_distinct() {
        let mut ports = free(20, 1).unwrap();
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 20);
    }
}
