//! Sign-on with OpenID Connect: finds out which person or job asks for a token, and which permissions it gets.
//!
//! ```text
//!   person ──► start ──► provider ──► finish ──┐
//!                                              ├──► claims ──► rules ──► Admission
//!   job ──► ID token ──► exchange ─────────────┘
//! ```
//!
//! This crate stores nothing, so each coordinator can answer each step. Imports point down this list:
//!
//! * [`providers`]: the three steps.
//! * [`code`]: the authorization code flow. [`id_token`]: checks ID tokens. [`flow`]: the secrets of one sign-on.
//! * [`discovery`]: addresses and keys of a provider. [`transport`]: HTTP requests to it.
//! * [`options`]: the settings of a provider. [`rules`]: from claims to permissions. [`claims`].
//! * [`error`].

mod claims;
mod code;
mod discovery;
mod error;
mod flow;
mod id_token;
mod options;
mod providers;
mod rules;
mod transport;

pub use error::SignOnError;
pub use options::{ClientOptions, ProviderOptions};
pub use providers::{Admission, Providers};
pub use rules::{Permissions, Rule};
pub use transport::check_url;
