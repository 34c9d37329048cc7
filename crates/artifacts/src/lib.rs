//! Artifacts, bundles and logs in an object store, which is a folder or S3.
//!
//! ```text
//!  file or folder ──► PendingUpload ──► BlobStore::put, receive ──► blobs/sha256/ab/cdef…
//!  input of a task ◄── fetch, Cache ◄── BlobSource: the store, or a coordinator
//!  files of a workflow ──► bundle::pack ──► at most 16 MiB, the same bytes on every machine
//!  output of a step ──► LogStore::append ──► logs/{run}/{step}/…/{offset:020}
//! ```
//!
//! * **Durable before announced.** When a function that stores something returns, the content is on disk.
//! * **Verified when read.** [`fetch()`] and [`Cache`] return content with the requested digest, or
//!   [`Error::Mismatch`].
//! * **An upload always writes**, even if the blob exists. This repairs a damaged blob. It also renews the
//!   blob's age, so that the retention cannot delete the blob before the upload is announced.
//!
//! No type of the `object_store` crate is public.
//!
//! Imports point down this list: `reports`; `logs`, `areas`, `signing`, `cache`, `folders`; `store`; `upload`, `download`, `bundle`; `backend`,
//! `archive`; `s3`; `blob`, `temporary`, `hashing`, `locks`, `proxy`; `error`, `config`; `digest`.

mod archive;
mod areas;
mod backend;
mod blob;
pub mod bundle;
mod cache;
mod config;
mod digest;
mod download;
mod error;
mod folders;
mod hashing;
mod locks;
mod logs;
mod proxy;
mod reports;
mod s3;
mod signing;
mod store;
mod temporary;
mod upload;

pub use archive::Links;
pub use areas::Located;
pub use blob::{BlobInfo, BlobKind, BlobRef};
pub use cache::Cache;
pub use config::StoreConfig;
pub use digest::{Digest, ParseDigestError};
pub use download::{BlobSource, fetch, finish_download};
pub use error::Error;
pub use folders::{SharedFolder, SharedFolders};
pub use locks::DigestLocks;
pub use logs::{LogChunk, LogInfo, LogKey, LogStore, MAX_SEGMENT_BYTES};
pub use signing::SignedRequest;
pub use store::BlobStore;
pub use upload::PendingUpload;
