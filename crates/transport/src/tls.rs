//! TLS and QUIC settings for a node's certificate.

use std::sync::Arc;
use std::time::Duration;

use meson_certs::{Identity, PeerId, peer_name};
use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use quinn::{
    ClientConfig, Connection, EndpointConfig, IdleTimeout, ServerConfig, TransportConfig, VarInt,
};
use quinn_proto::HashedConnectionIdGenerator;
use ring::hmac;
use rustls::client::Resumption;
use rustls::pki_types::CertificateDer;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::time_provider::TimeProvider;
use rustls::version::TLS13;

use crate::errors::MeshError;
use crate::options::{MeshLimits, MeshTiming};
use crate::wire::ALPN;

/// The settings for connections that this node opens and accepts. They are made again for a new
/// certificate.
pub(crate) struct Settings {
    pub(crate) client: ClientConfig,
    pub(crate) server: ServerConfig,
}

pub(crate) fn settings(
    identity: &Identity,
    wall_clock: &Arc<dyn TimeProvider>,
    limits: &MeshLimits,
    timing: &MeshTiming,
) -> Result<Settings, MeshError> {
    let failed = |error: &dyn std::fmt::Display| MeshError::Tls {
        node: identity.id(),
        reason: error.to_string(),
    };
    let provider = meson_certs::crypto();
    let chain = identity.chain().to_vec();

    // Sessions are not resumed. So each connection needs a certificate that is valid now.
    let mut client =
        rustls::ClientConfig::builder_with_details(provider.clone(), wall_clock.clone())
            .with_protocol_versions(&[&TLS13])
            .map_err(|error| failed(&error))?
            .with_root_certificates(identity.roots().clone())
            .with_client_auth_cert(chain.clone(), identity.key().clone_key())
            .map_err(|error| failed(&error))?;
    client.alpn_protocols = vec![ALPN.to_vec()];
    client.resumption = Resumption::disabled();

    let verifier =
        WebPkiClientVerifier::builder_with_provider(identity.roots().clone(), provider.clone())
            .build()
            .map_err(|error| failed(&error))?;
    let mut server = rustls::ServerConfig::builder_with_details(provider, wall_clock.clone())
        .with_protocol_versions(&[&TLS13])
        .map_err(|error| failed(&error))?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain, identity.key().clone_key())
        .map_err(|error| failed(&error))?;
    server.alpn_protocols = vec![ALPN.to_vec()];
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;

    let transport =
        |keep_alive| transport(limits, timing, keep_alive).map_err(|error| failed(&error));
    let client = QuicClientConfig::try_from(client).map_err(|error| failed(&error))?;
    let mut client = ClientConfig::new(Arc::new(client));
    client.transport_config(Arc::new(transport(Some(timing.keep_alive))?));
    let server = QuicServerConfig::try_from(server).map_err(|error| failed(&error))?;
    let mut server = ServerConfig::with_crypto(Arc::new(server));
    server
        .transport_config(Arc::new(transport(None)?))
        .max_incoming(limits.handshakes)
        // The addresses of members do not change during a connection.
        .migration(false);
    Ok(Settings { client, server })
}

/// Returns the settings of a connection. Only the dialing side sends keep-alives, because the other side answers.
pub(crate) fn transport(
    limits: &MeshLimits,
    timing: &MeshTiming,
    keep_alive: Option<Duration>,
) -> Result<TransportConfig, quinn::VarIntBoundsExceeded> {
    let mut config = TransportConfig::default();
    config
        .max_idle_timeout(Some(IdleTimeout::try_from(timing.idle_timeout)?))
        .keep_alive_interval(keep_alive)
        .initial_rtt(timing.initial_rtt)
        .stream_receive_window(VarInt::from_u32(limits.stream_window_bytes))
        .receive_window(VarInt::from_u32(limits.connection_window_bytes))
        .send_window(limits.connection_window_bytes.into())
        // Before the handshake, the accepting side allows one stream. The dialing side never allows
        // any.
        .max_concurrent_bidi_streams(VarInt::from_u32(u32::from(keep_alive.is_none())))
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .datagram_receive_buffer_size(None);
    Ok(config)
}

/// Returns the settings of the socket.
///
/// The key of reset tokens is derived from the node's key, so it is the same after a restart. A
/// restarted node can therefore reset the connections of its earlier process, and its peers need
/// not wait for a timeout (<https://www.rfc-editor.org/rfc/rfc9000#section-10.3.2>).
pub(crate) fn endpoint(identity: &Identity, seed: [u8; 32]) -> EndpointConfig {
    let secret = hmac::Key::new(hmac::HMAC_SHA256, identity.key().secret_der());
    let derive = |label: &[u8]| hmac::sign(&secret, label);
    let reset_key = hmac::Key::new(hmac::HMAC_SHA256, derive(b"meson reset tokens").as_ref());
    let mut cid_key = [0; 8];
    cid_key.copy_from_slice(&derive(b"meson connection ids").as_ref()[..8]);
    let cid_key = u64::from_be_bytes(cid_key);
    let mut config = EndpointConfig::new(Arc::new(reset_key));
    config
        .cid_generator(move || Box::new(HashedConnectionIdGenerator::from_key(cid_key)))
        .rng_seed(Some(seed));
    config
}

/// Returns number and cluster of the other node, from the certificate that TLS has checked.
pub(crate) fn peer_of(connection: &Connection) -> Result<(PeerId, String), String> {
    let chain = connection
        .peer_identity()
        .and_then(|identity| identity.downcast::<Vec<CertificateDer<'static>>>().ok())
        .ok_or("it sent no certificate")?;
    let leaf = chain.first().ok_or("it sent no certificate")?;
    peer_name(leaf).map_err(|error| error.to_string())
}
