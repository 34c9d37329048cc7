//! Large projects. Their files are in the store, and their [bundle](crate::bundle) is only an [`Index`].
//!
//! ```text
//!  files, by path ──► parts: tar files without an end ──► chunks: blobs of at most 1 MiB
//! ```
//!
//! A part has some small files in one chunk, or one large file. See docs/decisions/098-large-projects-are-chunks-in-the-store.md.
//!
//! Imports point down this list: `packing`, `stored`; `index`, `memo`.

mod index;
mod memo;
mod packing;
mod stored;

pub(crate) use self::index::PACKED_LIMIT;
pub use self::index::{Index, MAX_PROJECT_BYTES, Part};
pub use self::memo::Memo;
pub use self::packing::{Project, ProjectFile, SMALL_PROJECT_BYTES, is_large};
pub use self::stored::{digests, read_chunks};
