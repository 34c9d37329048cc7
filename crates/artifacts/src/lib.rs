//! Artifacts, bundles and logs in an object store: a folder, S3, Google Cloud Storage or Azure.
//!
//! ```text
//!  file or folder ──► send ──► BlobSink ──► blobs/sha256/ab/cdef…, or pieces there and a list in lists/…
//!  input of a task ◄── fetch, Cache ◄── BlobSource: the store, or a coordinator
//!  files of a workflow ──► bundle::pack ──► at most 16 MiB, the same bytes on every machine
//!  a large project ──► project ──► chunks as pieces, and their index as the bundle
//!  output of a step ──► LogStore::append ──► logs/{run}/{step}/…/{offset:020}
//! ```
//!
//! * **Durable before announced.** When a function that stores something returns, the content is on disk.
//! * **Verified when read.** [`fetch()`] and [`Cache`] return content with the requested digest, or
//!   [`Error::Mismatch`].
//! * **An upload always writes** a small blob or a list, even if it exists. This repairs it. It also renews its
//!   age, so that the retention cannot delete it before the upload is announced. Only pieces are skipped,
//!   and in a bucket the objects that this process has just written.
//!
//! No type of the `object_store` crate is public.
//!
//! Imports point down this list: `collecting`, `bundle`; `project`; `regions`, `backups`, `lost_logs`, `marker`, `reports`, `external`;
//! `summaries`, `log_packs`; `logs`, `areas`, `signing`, `cache`, `linking`, `sending`; `lists`;
//! `store`, `cutting`, `seal`; `upload`, `download`; `backend`; `recent`, `archive`, `pieces`; `clouds`; `blob`,
//! `temporary`, `hashing`, `locks`, `nfs`, `proxy`; `error`, `config`, `gate`; `digest`.

mod archive;
mod areas;
mod backend;
mod backups;
mod blob;
pub mod bundle;
mod cache;
mod clouds;
mod collecting;
mod config;
mod cutting;
mod deleting;
mod digest;
mod download;
mod error;
mod external;
mod gate;
mod hashing;
mod linking;
mod lists;
mod locks;
mod log_packs;
mod logs;
mod lost_logs;
mod marker;
mod nfs;
mod pieces;
pub mod project;
mod proxy;
mod recent;
mod regions;
mod reports;
mod seal;
mod sending;
mod signing;
mod store;
mod summaries;
mod temporary;
mod upload;

pub use archive::Links;
pub use areas::{Area, Located};
pub use backend::Object;
pub use blob::{BlobKind, BlobRef};
pub use cache::{Cache, Cached, Wanted, create_private, fetch_input};
pub use collecting::{
    Catalog, Collector, Fact, Freed, Holder, Replaced, Saver, Spill, Usage, usage,
};
pub use config::StoreConfig;
pub use deleting::ABANDONED_AFTER;
pub use digest::{Digest, ParseDigestError};
pub use download::{BlobSource, fetch, unpack_download, verify_download};
pub use error::Error;
pub use external::{Access, External};
pub use gate::{Gate, ID_OBJECT, Sight, StoreId};
pub use linking::Linkable;
pub use locks::DigestLocks;
pub use logs::{LogChunk, LogInfo, LogKey, LogScope, LogStore, MAX_SEGMENT_BYTES, SUMMARY};
pub use marker::Marker;
pub use pieces::{FileEntry, MAX_LIST_BYTES, PIECE_BYTES, Piece, PieceList};
pub use regions::{Found, OnlyCopies, Shortage, SingleCopy, Store, Stores};
pub use seal::is_program;
pub use sending::{BlobSink, send};
pub use signing::SignedRequest;
pub use store::BlobStore;
pub use temporary::remove_folder;
pub use upload::PendingUpload;
