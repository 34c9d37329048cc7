//! Receives the moments of all attempts on the copy's agents, and sends them orders. [`meson_protocol::moments`] has the protocol.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use futures::StreamExt;
use futures::stream::{BoxStream, SelectAll};
use meson_protocol::moments::{Moment, Order};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::OwnedWriteHalf;
use tokio::net::{UnixListener, UnixStream};

/// Dropping it lets all attempts continue.
pub(super) struct Moments {
    listener: UnixListener,
    /// Each moment has the number of its connection. An attempt has one connection.
    lines: SelectAll<BoxStream<'static, (usize, Option<Moment>)>>,
    writers: BTreeMap<usize, OwnedWriteHalf>,
    accepted: usize,
}

impl Moments {
    pub(super) fn listen(socket: &str) -> Result<Self> {
        let listener = UnixListener::bind(format!("\0{socket}"));
        Ok(Self {
            listener: listener.context("cannot open a socket for the executors")?,
            lines: SelectAll::new(),
            writers: BTreeMap::new(),
            accepted: 0,
        })
    }

    /// Returns the next moment with the number of its attempt. `None`: that attempt is over. A cancelled call loses nothing.
    pub(super) async fn next(&mut self) -> Result<(usize, Option<Moment>)> {
        loop {
            tokio::select! {
                accepted = self.listener.accept() => self.add(accepted?.0)?,
                Some((number, moment)) = self.lines.next() => {
                    if moment.is_none() {
                        self.writers.remove(&number);
                    }
                    return Ok((number, moment));
                }
            }
        }
    }

    fn add(&mut self, stream: UnixStream) -> Result<()> {
        // An abstract socket has no permissions.
        if stream.peer_cred()?.uid() != nix::unistd::geteuid().as_raw() {
            return Ok(());
        }
        let ((reader, writer), number) = (stream.into_split(), self.accepted);
        let moments = futures::stream::unfold(BufReader::new(reader).lines(), async |mut lines| {
            let moment = serde_json::from_str(&lines.next_line().await.ok()??).ok()?;
            Some((Some(moment), lines))
        });
        let moments = moments.chain(futures::stream::iter([None]));
        self.lines.push(moments.map(move |it| (number, it)).boxed());
        self.writers.insert(number, writer);
        self.accepted += 1;
        Ok(())
    }

    /// Does nothing if the attempt is over.
    pub(super) async fn order(&mut self, number: usize, order: Order) {
        if let (Some(writer), Ok(line)) =
            (self.writers.get_mut(&number), serde_json::to_string(&order))
        {
            let _ = writer.write_all(format!("{line}\n").as_bytes()).await;
        }
    }
}
