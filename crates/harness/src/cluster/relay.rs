//! A TCP relay between the coordinators and a Mesos master. The agents reach the master without it.

use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::{TcpListener, TcpStream};
use tokio::{sync::watch, task::JoinSet};

/// Dropping it closes all connections.
pub(super) struct Relay {
    pub(super) address: SocketAddr,
    is_cut: watch::Sender<bool>,
    _task: JoinSet<()>,
}

impl Relay {
    pub(super) async fn open(host: Ipv4Addr, to: SocketAddr) -> std::io::Result<Self> {
        let listener = TcpListener::bind((host, 0)).await?;
        let (address, (is_cut, cuts), mut task) = (
            listener.local_addr()?,
            watch::channel(false),
            JoinSet::new(),
        );
        task.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let mut cuts = cuts.clone();
                tokio::spawn(async move {
                    tokio::select! {
                        biased;
                        _ = cuts.wait_for(|is_cut| *is_cut) => {}
                        _ = copy(client, to) => {}
                    }
                });
            }
        });
        Ok(Self {
            address,
            is_cut,
            _task: task,
        })
    }

    pub(super) fn cut(&self, is_cut: bool) {
        self.is_cut.send_replace(is_cut);
    }
}

async fn copy(mut client: TcpStream, to: SocketAddr) -> std::io::Result<(u64, u64)> {
    let mut server = TcpStream::connect(to).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    tokio::io::copy_bidirectional(&mut client, &mut server).await
}
