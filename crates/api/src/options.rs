//! Options of the API. All handlers read them as shared state.

use std::path::PathBuf;

use meson_artifacts::Stores;
use meson_engine::Engine;
use meson_sign_on::ProviderOptions;

/// Components that handlers use, and access control.
#[derive(Clone)]
pub struct ApiOptions {
    pub engine: Engine,
    /// The stores of artifacts and logs.
    pub stores: Stores,
    pub access: AccessOptions,
    /// Maximum number of event streams.
    pub streams: usize,
    /// All files of the web interface.
    pub interface: &'static [WebFile],
    /// See [`meson_protocol::shell`]. `None`: steps do not run on the machine of the users.
    pub shells: Option<String>,
    /// The folders of `mesond dev`. `None`: agents and the store are elsewhere.
    pub local: Option<LocalFolders>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalFolders {
    /// Contains the others, and the sandboxes of the executors.
    pub all: PathBuf,
    pub store: PathBuf,
    /// Has the cache of each user.
    pub caches: PathBuf,
}

/// A file of the web interface.
#[derive(Debug, Clone, Copy)]
pub struct WebFile {
    /// The path in the URL, like `/assets/index-Dx3f.js`.
    pub path: &'static str,
    pub content: &'static [u8],
    /// The content, compressed with Brotli. `None`: the file is only served as it is.
    pub brotli: Option<&'static [u8]>,
    /// The `ETag`, in quotation marks. It changes with the content.
    pub tag: &'static str,
}

/// Access control.
#[derive(Debug, Clone, Default)]
pub struct AccessOptions {
    /// Whether requests need a token. Without tokens, everyone who can reach the address may send any
    /// request, except those that need the token of an attempt.
    pub tokens: bool,
    /// Whether other users of this machine need a token, although `tokens` is false.
    pub only_own_user: bool,
    /// Names of this coordinator that are allowed in the `Host` header, in addition to IP addresses and
    /// `localhost`. Only checked without tokens, because a foreign web page has no token.
    pub names: Vec<String>,
    /// Path of the audit log. `None`: no audit log.
    pub audit: Option<PathBuf>,
    /// Providers of OpenID Connect.
    pub providers: Vec<ProviderOptions>,
    /// The pools in which not all owners can be private.
    pub separations: Vec<Separation>,
}

/// A pool in which some steps can read the files of other owners.
#[derive(Debug, Clone)]
pub struct Separation {
    pub pool: String,
    /// The owners whose files no step of another owner can read.
    pub alone: Vec<String>,
    pub remedy: String,
}
