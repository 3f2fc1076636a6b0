//! Keys of a manager in a cluster with autolock: the unlock key encrypts the data key (`raft.key`), and the data key
//! encrypts the credentials (`node.pem`).
//!
//! Each file shows whether it is encrypted, and only the data key depends on the unlock key. So after a crash between two
//! writes one unlock key still opens both files, and another unlock key replaces only one of them.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use swarm_types::cluster::UnlockKey;

use super::{CREDENTIALS, KeyStore, KeyStoreError, read_private};
use crate::file_key::{FileKey, is_encrypted};
use crate::role::Role;

/// Key of a manager's log and snapshots.
const DATA_KEY: &str = "raft.key";
/// Version of the unlock key for which the files were written.
const VERSION: &str = "unlock.version";

/// Data key of a manager that was unlocked. It is not on the disk in the clear, so the stores of a process share it.
#[derive(Debug, Clone, Default)]
pub struct Unlocked(Arc<Mutex<Option<FileKey>>>);

impl Unlocked {
    fn get(&self) -> Option<FileKey> {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
    fn set(&self, data_key: FileKey) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(data_key);
    }
}

/// Returns the content of each file for an unlock key; `None`: the files are in the clear.
fn files(
    unlock_key: Option<&FileKey>,
    data_key: &FileKey,
    credentials: Option<Vec<u8>>,
) -> io::Result<Vec<(&'static str, Vec<u8>)>> {
    let Some(unlock_key) = unlock_key else {
        let credentials = credentials.map(|pem| (CREDENTIALS, pem));
        return Ok(credentials.into_iter().chain([(DATA_KEY, data_key.0.to_vec())]).collect());
    };
    let mut files = vec![(DATA_KEY, unlock_key.encrypt(DATA_KEY, &data_key.0)?)];
    if let Some(pem) = credentials {
        files.push((CREDENTIALS, data_key.encrypt(CREDENTIALS, &pem)?));
    }
    Ok(files)
}

impl KeyStore {
    /// Makes this store use the data key that another one has unlocked.
    #[must_use]
    pub fn sharing(self, unlocked: Unlocked) -> Self {
        Self { unlocked, ..self }
    }

    /// True if this manager's keys can only be read after [`KeyStore::unlock`]. Workers are never locked.
    ///
    /// # Errors
    /// If a file cannot be read, or is damaged.
    pub fn is_locked(&self) -> Result<bool, KeyStoreError> {
        match self.load_credentials() {
            Err(KeyStoreError::Locked { .. }) => Ok(true),
            Ok(Some(own)) if own.identity().is_ok_and(|own| own.role == Role::Manager) => {
                Ok(matches!(self.stored_data_key(), Err(KeyStoreError::Locked { .. })))
            }
            found => found.map(|_| false),
        }
    }

    /// Decrypts the data key. Returns false if this is not the unlock key.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn unlock(&self, unlock_key: &str) -> Result<bool, KeyStoreError> {
        let Ok(unlock_key) = unlock_key.parse::<FileKey>() else { return Ok(false) };
        let file = self.load_secret(DATA_KEY)?.unwrap_or_default();
        let data_key = unlock_key.decrypt(DATA_KEY, &file).and_then(|key| key.try_into().ok());
        if let Some(data_key) = data_key {
            self.unlocked.set(FileKey(data_key));
        }
        Ok(data_key.is_some())
    }

    /// Encrypts the keys for the cluster's unlock key, or stores them in the clear if there is none. Does nothing if that
    /// was done before, or for a later key: a manager that starts reads old settings again. Returns true if the files have
    /// changed.
    ///
    /// # Errors
    /// If the keys cannot be read or written. Another call then continues.
    pub fn use_unlock_key(&self, unlock_key: &UnlockKey) -> Result<bool, KeyStoreError> {
        let version = self.load_secret(VERSION)?.and_then(|text| String::from_utf8(text).ok()?.parse().ok());
        if unlock_key.version <= version.unwrap_or(0) {
            return Ok(false);
        }
        for (name, content) in self.files_for(unlock_key)? {
            self.replace(name, &content)?;
        }
        self.replace(VERSION, unlock_key.version.to_string().as_bytes())?;
        Ok(true)
    }

    fn files_for(&self, unlock_key: &UnlockKey) -> Result<Vec<(&'static str, Vec<u8>)>, KeyStoreError> {
        let unlock_key = match unlock_key.text.as_str() {
            "" => None,
            text => Some(text.parse::<FileKey>()?),
        };
        let data_key = match self.stored_data_key()? {
            Some(data_key) => data_key,
            None => FileKey::generate().map_err(KeyStoreError::Random)?,
        };
        let credentials = self.read_credentials()?;
        self.unlocked.set(data_key);
        files(unlock_key.as_ref(), &data_key, credentials).map_err(KeyStoreError::Random)
    }

    /// Returns the key of a manager's log and snapshots; generates and stores it if there is none yet.
    ///
    /// # Errors
    /// If it is locked, or cannot be read or written.
    pub fn data_key(&self) -> Result<[u8; 32], KeyStoreError> {
        if let Some(data_key) = self.stored_data_key()? {
            return Ok(data_key.0);
        }
        let data_key = FileKey::generate().map_err(KeyStoreError::Random)?;
        self.replace(DATA_KEY, &data_key.0)?;
        Ok(data_key.0)
    }

    /// Removes the data key of a node that is no longer a manager, and has removed its log.
    ///
    /// # Errors
    /// If a file cannot be removed.
    pub fn remove_data_key(&self) -> Result<(), KeyStoreError> {
        // The version first: without the key, a new one must be encrypted.
        self.remove_secret(VERSION)?;
        self.remove_secret(DATA_KEY)
    }

    fn stored_data_key(&self) -> Result<Option<FileKey>, KeyStoreError> {
        let path = self.dir.join(DATA_KEY);
        let Some(file) = read_private(&path)? else { return Ok(None) };
        if is_encrypted(&file) {
            return self.unlocked.get().map(Some).ok_or(KeyStoreError::Locked { path });
        }
        let wrong = |file: Vec<u8>| KeyStoreError::Length { path, found: file.len(), wanted: 32 };
        file.try_into().map(|key| Some(FileKey(key))).map_err(wrong)
    }

    /// Returns the credentials as PEM.
    pub(super) fn read_credentials(&self) -> Result<Option<Vec<u8>>, KeyStoreError> {
        let path = self.dir.join(CREDENTIALS);
        let Some(file) = read_private(&path)? else { return Ok(None) };
        if !is_encrypted(&file) {
            return Ok(Some(file));
        }
        let pem = self.stored_data_key()?.and_then(|data_key| data_key.decrypt(CREDENTIALS, &file));
        pem.map(Some).ok_or(KeyStoreError::Undecipherable { path })
    }

    /// Returns the file for credentials in PEM: encrypted on a manager whose data key is encrypted.
    pub(super) fn credentials_file(&self, role: Role, pem: String) -> Result<Vec<u8>, KeyStoreError> {
        if role != Role::Manager || !self.load_secret(DATA_KEY)?.is_some_and(|file| is_encrypted(&file)) {
            return Ok(pem.into_bytes());
        }
        let data_key =
            self.stored_data_key()?.ok_or(KeyStoreError::Undecipherable { path: self.dir.join(DATA_KEY) })?;
        data_key.encrypt(CREDENTIALS, pem.as_bytes()).map_err(KeyStoreError::Random)
    }
}

#[cfg(test)]
mod tests;
