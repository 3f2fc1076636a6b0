//! The file with a cluster's state: one line that describes it, then the state, compressed and encrypted.
//!
//! The encrypted part has the format of [age](https://c2sp.org/age), so that the last resort needs none of our programs:
//! `tail -n +2 FILE | age -d -i KEYFILE | zstd -d`. Reasons: `docs/contributing/adr/0030-backups-are-age-files.md`.
//!
//! [`create`] writes a backup, [`about`] reads its first line, [`open`] reads all of it with a [`Key`].

mod file;
mod key;
mod stream;

pub use file::{About, Content, FORMAT, OpenError, Writer, about, create, open};
pub use key::{Key, KeyError, keys};

/// Follows the names of some services in stored backups, and is no part of them. No valid name has it.
pub const NEWER_SERVICE_SUFFIX: &str = " (needs swarmctl 0.3.0)";

/// Warning about a key that is only in the cluster.
pub const UNSEEN_KEY: &str = "the backups are encrypted, and their key is only in the cluster: `swarmctl backup key` shows it. \
    Store it elsewhere, or they cannot be decrypted if the cluster is lost";
