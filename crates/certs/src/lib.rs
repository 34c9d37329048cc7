//! Certificates of a cluster: its authority, and the certificates of its coordinators.
//!
//! Each cluster has its own certificate authority. A coordinator's certificate contains the
//! coordinator's number and the name of the cluster in one DNS name,
//! `node-<number>.<cluster>.meson`. This name is never resolved. Other coordinators compare it with
//! the number that they want to reach, at any address.
//!
//! ```text
//!   DIR/ca.pem  ca.key           the authority; its key stays on the machine where it was made
//!   DIR/coordinators/            copied to every coordinator, which then issues its own certificates
//!       ca.pem                   the trusted authorities
//!       intermediate.pem         signs the certificates of coordinators
//!       intermediate.key         its key, encrypted with the cluster's secret
//!   DIR/node-1/                  alternative for node 1: a certificate that an operator renews
//!       ca.pem node.pem node.key
//! ```
//!
//! Nothing in this crate reads a clock. The current time is always an argument.
//!
//! | module | contents |
//! |---|---|
//! | `inspect` | lists certificates, including invalid ones |
//! | `intermediate` | issues certificates on a coordinator |
//! | `authority` | makes an authority, and issues certificates to nodes |
//! | `identity` | the certificate that a node shows to other nodes |
//! | `server` | the certificate that a node shows to clients of its HTTP API |
//! | `leaf` | settings that all certificates of nodes share |
//! | `seal` | encrypts the key of the intermediate authority |
//! | `files` | names of files; writes folders atomically |
//! | `pem` | reads certificates and keys |
//! | `name` | numbers and DNS names of nodes |
//! | `crypto` | the algorithms of TLS |
//! | `errors` | [`CertError`] |
//!
//! An import points only down this table.

mod authority;
mod crypto;
mod errors;
mod files;
mod identity;
mod inspect;
mod intermediate;
mod leaf;
mod name;
mod pem;
mod seal;
mod server;
#[cfg(test)]
mod tests;

pub use authority::{AUTHORITY_VALIDITY, Authority, NodeFiles};
pub use crypto::{crypto, install_crypto};
pub use errors::CertError;
pub use files::{
    AUTHORITY_CERTIFICATE, AUTHORITY_KEY, COORDINATORS_FOLDER, INTERMEDIATE_CERTIFICATE,
    INTERMEDIATE_KEY, NODE_CERTIFICATE, NODE_KEY, node_folder,
};
pub use identity::Identity;
pub use inspect::{CertificateStatus, expiry_times, inspect};
pub use intermediate::{Intermediate, OWN_VALIDITY, RENEW_BEFORE};
pub use name::{PeerId, check_cluster, dns_name, peer_name};
pub use seal::SealingKey;
pub use server::{ServerCertificate, ServerKeys};
