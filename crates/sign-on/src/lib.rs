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

#![cfg_attr(not(feature = "providers"), allow(dead_code))]

mod claims;
#[cfg(feature = "providers")]
mod code;
#[cfg(feature = "providers")]
mod discovery;
mod error;
#[cfg(feature = "providers")]
mod flow;
#[cfg(feature = "providers")]
mod id_token;
mod options;
#[cfg_attr(not(feature = "providers"), path = "no_providers.rs")]
mod providers;
mod rules;
#[cfg(feature = "providers")]
mod transport;

pub use error::SignOnError;
pub use options::{ClientOptions, ProviderOptions, check_url};
pub use providers::Providers;
pub use rules::{Admission, Permissions, Rule};
