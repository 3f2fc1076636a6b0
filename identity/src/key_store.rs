//! Credentials and other secrets on disk: one directory (0700), one file each (0600). The only module of this crate
//! with disk access.
//!
//! A file is replaced as a whole: a temporary file is written, synced and renamed, then the directory is synced. Key,
//! certificate and roots share one file, so that they still belong together after a crash at any point. A file or
//! directory that others can read is refused: its content is no longer secret.
//!
//! Only one process at a time may use the directory. Calls block for a few milliseconds (fsync).

mod locking;

use std::fs::{self, DirBuilder, File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use swarm_sys::file::{self, Durability};

use crate::credentials::{Credentials, CredentialsError};
use crate::file_key::MalformedKey;

pub use locking::Unlocked;

const CREDENTIALS: &str = "node.pem";
/// End of the names of temporary files that [`file::replace`] leaves behind after a crash.
const TEMPORARY: &str = ".tmp";
/// Largest size of a secret, in bytes. A larger file was not written by this program.
const LARGEST: u64 = 1 << 20;

/// The directory in which a node keeps its secrets.
#[derive(Debug, Clone)]
pub struct KeyStore {
    dir: PathBuf,
    unlocked: Unlocked,
}

/// Reason why a secret cannot be stored or read.
#[derive(Debug, thiserror::Error)]
pub enum KeyStoreError {
    /// The directory could not be created or inspected.
    #[error("open key directory {}", path.display())]
    Open {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// Group or others have access to the file or directory.
    #[error("refusing to use {}: group or others can access it (mode {mode:04o}, expected {wanted:04o})", path.display())]
    Exposed { path: PathBuf, mode: u32, wanted: u32 },
    /// The path is a link or a device, or the file is far too large.
    #[error("refusing to use {}: not a regular file of at most 1 MiB", path.display())]
    NotRegular { path: PathBuf },
    /// The file could not be read.
    #[error("read {}", path.display())]
    Read {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// The file could not be replaced; the old content, if any, is still there.
    #[error("write {}", path.display())]
    Write {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// The file could not be removed.
    #[error("remove {}", path.display())]
    Remove {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// The credentials in the file are damaged.
    #[error("read credentials in {}", path.display())]
    Credentials {
        path: PathBuf,
        #[source]
        source: CredentialsError,
    },
    /// The name is not allowed for a secret.
    #[error("malformed secret name `{0}`")]
    Name(String),
    /// The secret does not have the requested length.
    #[error("{} has {found} bytes, expected {wanted}", path.display())]
    Length { path: PathBuf, found: usize, wanted: usize },
    /// The system's random generator failed.
    #[error("generate a key")]
    Random(#[source] io::Error),
    /// The file is encrypted, and no unlock key was given.
    #[error("read {}: the swarm is locked", path.display())]
    Locked { path: PathBuf },
    /// The file cannot be decrypted with the data key.
    #[error("decrypt {}: the file is damaged, or raft.key is the wrong key", path.display())]
    Undecipherable { path: PathBuf },
    /// The unlock key of the cluster is malformed.
    #[error("encrypt the keys")]
    UnlockKey(#[from] MalformedKey),
}

impl KeyStore {
    /// Opens the directory, creates it if it is missing, and removes the files of interrupted writes.
    pub fn open(dir: impl Into<PathBuf>) -> Result<Self, KeyStoreError> {
        let dir = dir.into();
        let failed = |source| KeyStoreError::Open { path: dir.clone(), source };
        DirBuilder::new().recursive(true).mode(0o700).create(&dir).map_err(failed)?;
        if let Some(parent) = dir.parent().filter(|p| !p.as_os_str().is_empty()) {
            file::sync_dir(parent).map_err(failed)?;
        }
        refuse_exposed(&dir, &fs::metadata(&dir).map_err(failed)?, 0o700)?;
        let store = Self { dir, unlocked: Unlocked::default() };
        let is_half = |name: &str| name.starts_with('.') && name.ends_with(TEMPORARY);
        store.remove_where(|name| is_half(name) && name != file::RESERVE)?;
        Ok(store)
    }

    /// Reads the node's credentials; `None` if there are none yet.
    pub fn load_credentials(&self) -> Result<Option<Credentials>, KeyStoreError> {
        let path = self.dir.join(CREDENTIALS);
        let Some(bytes) = self.read_credentials()? else { return Ok(None) };
        let failed = |source| KeyStoreError::Credentials { path: path.clone(), source };
        let text = String::from_utf8_lossy(&bytes);
        Credentials::from_pem(&text).map(Some).map_err(failed)
    }

    /// Stores `credentials` instead of the previous ones. Parts that do not belong together are refused.
    pub fn save_credentials(&self, credentials: &Credentials) -> Result<(), KeyStoreError> {
        let path = self.dir.join(CREDENTIALS);
        let own = credentials.check().map_err(|source| KeyStoreError::Credentials { path, source })?;
        self.replace(CREDENTIALS, &self.credentials_file(own.role, credentials.to_pem())?)
    }

    /// Reads the secret `name`; `None` if there is none.
    pub fn load_secret(&self, name: &str) -> Result<Option<Vec<u8>>, KeyStoreError> {
        read_private(&self.dir.join(checked(name)?))
    }

    /// Stores `secret` as `name` instead of the previous one.
    pub fn save_secret(&self, name: &str, secret: &[u8]) -> Result<(), KeyStoreError> {
        self.replace(checked(name)?, secret)
    }

    /// Removes the secret `name`, if there is one.
    pub fn remove_secret(&self, name: &str) -> Result<(), KeyStoreError> {
        let name = checked(name)?;
        self.remove_where(|found| found == name)
    }

    /// Removes all secrets, because the node left its cluster. The credentials are removed first: after a crash midway
    /// the node counts as one that left, not as a member without its other secrets.
    pub fn clear(&self) -> Result<(), KeyStoreError> {
        self.remove_where(|name| name == CREDENTIALS)?;
        self.remove_where(|_| true)
    }

    fn replace(&self, name: &str, content: &[u8]) -> Result<(), KeyStoreError> {
        let path = self.dir.join(name);
        file::replace_reserved(&path, content, Durability::Committed)
            .map_err(|source| KeyStoreError::Write { path, source })
    }

    fn remove_where(&self, doomed: impl Fn(&str) -> bool) -> Result<(), KeyStoreError> {
        let failed = |path: &Path| {
            let path = path.to_owned();
            move |source| KeyStoreError::Remove { path, source }
        };
        let mut removed = false;
        for entry in fs::read_dir(&self.dir).map_err(failed(&self.dir))? {
            let path = entry.map_err(failed(&self.dir))?.path();
            if path.file_name().and_then(|n| n.to_str()).is_some_and(&doomed) {
                fs::remove_file(&path).map_err(failed(&path))?;
                removed = true;
            }
        }
        if removed { file::sync_dir(&self.dir).map_err(failed(&self.dir)) } else { Ok(()) }
    }
}

/// Returns `name` if it is a plain file name, not reserved for the credentials or a temporary file.
fn checked(name: &str) -> Result<&str, KeyStoreError> {
    let plain = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || matches!(b, b'-' | b'_' | b'.');
    let good = !name.is_empty() && name.len() <= 64 && name.bytes().all(plain) && !name.starts_with('.');
    if good && name != CREDENTIALS { Ok(name) } else { Err(KeyStoreError::Name(name.to_owned())) }
}

fn refuse_exposed(path: &Path, found: &Metadata, wanted: u32) -> Result<(), KeyStoreError> {
    let mode = found.permissions().mode() & 0o7777;
    if mode & 0o077 == 0 {
        Ok(())
    } else {
        Err(KeyStoreError::Exposed { path: path.to_owned(), mode, wanted })
    }
}

fn read_private(path: &Path) -> Result<Option<Vec<u8>>, KeyStoreError> {
    let failed = |source| KeyStoreError::Read { path: path.to_owned(), source };
    let found = match fs::symlink_metadata(path) {
        Ok(found) => found,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(failed(error)),
    };
    if !found.is_file() || found.len() > LARGEST {
        return Err(KeyStoreError::NotRegular { path: path.to_owned() });
    }
    let file = File::open(path).map_err(failed)?;
    refuse_exposed(path, &file.metadata().map_err(failed)?, 0o600)?;
    let mut content = Vec::new();
    file.take(LARGEST).read_to_end(&mut content).map_err(failed)?;
    Ok(Some(content))
}

#[cfg(test)]
mod tests;
