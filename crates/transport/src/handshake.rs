//! The first stream of a connection: both nodes send their identity and their protocol versions.

use std::sync::Arc;

use meson_certs::PeerId;
use quinn::Connection;

use crate::frames::{FrameReceiver, FrameSender, halves};
use crate::rejections::RejectionLog;
use crate::service::Urgency;
use crate::wire::{self, ConnectionKind, Hello, MAX_HEAD_BYTES, Versions, close};

/// This node, as it introduces itself on each connection.
#[derive(Clone, Debug)]
pub(crate) struct LocalNode {
    pub(crate) id: PeerId,
    pub(crate) cluster: String,
    /// A random number of this process.
    pub(crate) incarnation: u64,
    pub(crate) versions: Versions,
}

/// The result of a handshake.
#[derive(Clone, Debug)]
pub(crate) struct Handshake {
    /// The random number of the peer's process.
    pub(crate) incarnation: u64,
    /// The protocol version of this connection.
    pub(crate) version: u16,
    pub(crate) kind: ConnectionKind,
}

impl LocalNode {
    fn hello(&self, kind: ConnectionKind) -> Hello {
        Hello {
            versions: self.versions,
            cluster: self.cluster.clone(),
            node: self.id,
            incarnation: self.incarnation,
            kind,
        }
    }

    /// Performs the handshake of a connection that this node has opened.
    pub(crate) async fn initiate(
        &self,
        connection: &Connection,
        peer: PeerId,
        kind: ConnectionKind,
        rejections: &Arc<RejectionLog>,
    ) -> Result<Handshake, String> {
        let stream = connection
            .open_bi()
            .await
            .map_err(|error| wire::explain(&error))?;
        let address = connection.remote_address();
        let (mut sender, mut receiver) = halves(peer, address, stream, MAX_HEAD_BYTES, rejections);
        send(&mut sender, &self.hello(kind)).await?;
        sender.finish();
        let received = receive(&mut receiver).await;
        // If the peer closed the connection, its reason is more useful than the error of the
        // stream.
        let hello = received.map_err(|error| match connection.close_reason() {
            Some(reason) => wire::explain(&reason),
            None => error,
        })?;
        self.check(connection, peer, hello)
    }

    /// Performs the handshake of a connection that a peer has opened.
    pub(crate) async fn accept(
        &self,
        connection: &Connection,
        peer: PeerId,
        rejections: &Arc<RejectionLog>,
    ) -> Result<Handshake, String> {
        let stream = connection
            .accept_bi()
            .await
            .map_err(|error| wire::explain(&error))?;
        let address = connection.remote_address();
        let (mut sender, mut receiver) = halves(peer, address, stream, MAX_HEAD_BYTES, rejections);
        let hello = match receive(&mut receiver).await {
            Ok(hello) => hello,
            Err(reason) => {
                connection.close(close::BAD_HANDSHAKE, reason.as_bytes());
                return Err(reason);
            }
        };
        let handshake = self.check(connection, peer, hello)?;
        send(&mut sender, &self.hello(handshake.kind)).await?;
        sender.finish();
        Ok(handshake)
    }

    /// Closes the connection if the two nodes cannot work together.
    fn check(
        &self,
        connection: &Connection,
        peer: PeerId,
        hello: Hello,
    ) -> Result<Handshake, String> {
        // TLS has checked the certificate. This finds a node that is configured with the
        // certificate of another one.
        if hello.node != peer || hello.cluster != self.cluster {
            let reason = format!(
                "its certificate is for node {peer} of {:?}, but it is configured as node {} of {:?}",
                self.cluster, hello.node, hello.cluster
            );
            connection.close(close::BAD_HANDSHAKE, reason.as_bytes());
            return Err(reason);
        }
        let Some(version) = self.versions.common(hello.versions) else {
            let reason = format!(
                "no protocol version in common: node {peer} supports {}, node {} supports {}; \
                 upgrade through the releases in between",
                hello.versions, self.id, self.versions
            );
            connection.close(close::NO_COMMON_VERSION, reason.as_bytes());
            return Err(reason);
        };
        Ok(Handshake {
            incarnation: hello.incarnation,
            version,
            kind: hello.kind,
        })
    }
}

async fn send(sender: &mut FrameSender, hello: &Hello) -> Result<(), String> {
    let frame = wire::encode(hello)?;
    sender
        .send(Urgency::Vote, frame)
        .await
        .map_err(|error| error.to_string())
}

async fn receive(receiver: &mut FrameReceiver) -> Result<Hello, String> {
    match receiver.next().await {
        Ok(Some(frame)) => {
            wire::decode(&frame).map_err(|error| format!("cannot read the handshake: {error}"))
        }
        Ok(None) => Err("the handshake is empty".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}
