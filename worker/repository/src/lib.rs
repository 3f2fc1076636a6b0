//! Repositories in [restic](https://restic.net)'s format, in a folder, on an S3 server or an SFTP server: open, lock, write
//! and read them. `restic` itself opens them too.
//!
//! All functions block, and use all processors. The crate does not know what is saved: the caller gives a [`ReadSource`]
//! and gets [`Node`]s.
//!
//! ```text
//! Repository ──▶ Writer, Reader, remove     rustic_core: pieces, packs, index, encryption
//!     └─ Lock, Backend ──▶ Store: Folder, S3, Sftp
//! SideFolder ───────────▶ Store
//! ```

mod backend;
mod error;
mod folder;
mod lock;
mod pack_list;
mod reader;
mod repository;
mod s3;
mod sftp;
mod side_folder;
mod store;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod two_clusters;
mod writer;

pub use error::RepositoryError;
pub use reader::Reader;
pub use repository::{Access, Repository, User};
pub use rustic_core::repofile::{Metadata, Node, NodeType, SnapshotFile, SnapshotId};
pub use rustic_core::{DataId, ReadSource, ReadSourceEntry, RusticResult, TreeId, jiff};
#[cfg(any(test, fuzzing))]
pub use sftp::fuzz;
pub use side_folder::SideFolder;
pub use writer::{BLOB_MIN, ChangedFile, Failures, Kind, Writer};
