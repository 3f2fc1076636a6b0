//! [`Lock`]: restic's locks. Several programs may write a repository at once, but only one may remove data from it.
//!
//! A lock is an encrypted file in `locks`. Its owner renews it every 5 minutes. The next program removes a lock that was not
//! renewed for 30 minutes, and one of this very node whose process has ended. Hostnames are no proof: another cluster, a
//! container or a cloned machine may have the same. If the owner still runs, its work fails: data that it relies on may have
//! been removed.

use std::io;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use aes256ctr_poly1305aes::aead::Aead;
use aes256ctr_poly1305aes::{Aes256CtrPoly1305Aes, Key, Nonce};
use bytes::Bytes;
use nix::errno::Errno;
use nix::sys::signal::kill;
use nix::unistd::Pid;
use rustic_core::Id;
use rustic_core::jiff::Timestamp;
use rustic_core::repofile::MasterKey;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use swarm_sys::lock;

use crate::backend::Backend;
use crate::error::RepositoryError;
use crate::repository::User;

const RENEWED_EVERY: Duration = Duration::from_secs(5 * 60);
const STALE_MS: i64 = 30 * 60 * 1000;
/// Age of a lock from which its owner changes nothing any more: another program may remove it soon. A machine that slept has
/// not renewed it.
const UNSAFE_MS: i64 = 25 * 60 * 1000;
/// Time in which two programs that lock at once see each other's files.
const SETTLES_IN: Duration = Duration::from_millis(200);
/// Longest wait for another program, and the time between two attempts.
const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_secs(2);

/// Remedy for the lock of a program that was killed.
const UNLOCK: &str = "If no other program is using it, remove the lock with `swarmctl backup target unlock`";

/// First byte of a compressed file.
const COMPRESSED: u8 = 2;

/// Content of a lock's file.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Record {
    time: Timestamp,
    exclusive: bool,
    hostname: String,
    #[serde(default)]
    username: String,
    pid: i32,
    #[serde(default)]
    uid: u32,
    #[serde(default)]
    gid: u32,
    /// ID of the node; empty: another program has written the lock, or an earlier release. Restic ignores it.
    #[serde(default, rename = "swarmd_node", skip_serializing_if = "String::is_empty")]
    node: String,
}

/// Kind of a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    /// Other programs may read and write too.
    Shared,
    /// No other program uses the repository.
    Exclusive,
}

/// Encryption of a repository's files.
pub(crate) struct Cipher(Aes256CtrPoly1305Aes);

impl Cipher {
    pub(crate) fn new(key: &MasterKey) -> Cipher {
        let key = [&key.encrypt[..], &key.mac.k, &key.mac.r].concat();
        Cipher(Aes256CtrPoly1305Aes::new(Key::from_slice(&key)))
    }

    pub(crate) fn encrypt(&self, text: &[u8]) -> io::Result<Vec<u8>> {
        let random = hex::decode(&*Id::random().to_hex()).map_err(io::Error::other)?;
        let nonce = &random[..16];
        let sealed = self.0.encrypt(Nonce::from_slice(nonce), text);
        Ok([nonce, &sealed.map_err(|_| io::Error::other("encrypt a file"))?].concat())
    }

    /// Returns none if the file is damaged, or has another key.
    fn decrypt(&self, data: &[u8]) -> Option<Record> {
        let (nonce, sealed) = data.split_at_checked(16)?;
        let text = self.0.decrypt(Nonce::from_slice(nonce), sealed).ok()?;
        let text = match text.split_first()? {
            (&COMPRESSED, rest) => zstd::decode_all(rest).ok()?,
            _ => text,
        };
        serde_json::from_slice(&text).ok()
    }
}

/// Files of locks of one repository.
struct Locks {
    backend: Backend,
    cipher: Cipher,
    user: User,
    access: Access,
    /// Time at which the lock was written last.
    renewed_ms: Arc<AtomicI64>,
}

impl Locks {
    fn new(backend: &Backend, key: &MasterKey, user: &User, access: Access) -> Locks {
        let (backend, user, cipher) = (backend.clone(), user.clone(), Cipher::new(key));
        Locks { backend, cipher, user, access, renewed_ms: Arc::default() }
    }

    fn error(&self, what: &str, error: &io::Error) -> RepositoryError {
        RepositoryError::of_store(&format!("{what} at {}", self.backend.store().place()), error)
    }

    /// Writes a lock of this process, and returns its path.
    fn write(&self) -> Result<String, RepositoryError> {
        let write = || -> io::Result<String> {
            let now_ms = self.user.now_ms();
            let record = Record {
                time: Timestamp::from_millisecond(now_ms).map_err(io::Error::other)?,
                exclusive: self.access == Access::Exclusive,
                hostname: self.user.hostname.clone(),
                username: "root".to_owned(),
                pid: i32::try_from(std::process::id()).map_err(io::Error::other)?,
                uid: 0,
                gid: 0,
                node: self.user.node.clone(),
            };
            let data = self.cipher.encrypt(&serde_json::to_vec(&record)?)?;
            let path = format!("locks/{}", hex::encode(Sha256::digest(&data)));
            self.backend.store().write(&path, Bytes::from(data))?;
            self.renewed_ms.store(now_ms, Ordering::Relaxed);
            Ok(path)
        };
        write().map_err(|e| self.error("lock the repository", &e))
    }

    fn remove(&self, path: &str) -> Result<(), RepositoryError> {
        self.backend.store().remove(path).map_err(|e| self.error("remove a lock of the repository", &e))
    }

    /// Returns a lock that excludes this one, and removes stale ones.
    fn obstacle(&self, own: Option<&str>) -> Result<Option<Record>, RepositoryError> {
        let store = self.backend.store();
        let names = store.list("locks").map_err(|e| self.error("list the locks of the repository", &e))?;
        for (name, _) in names.into_iter().filter(|(name, _)| name.len() == 64) {
            let path = format!("locks/{name}");
            if own == Some(path.as_str()) {
                continue;
            }
            let data = match store.read(&path, None) {
                Err(e) if e.kind() == io::ErrorKind::NotFound => continue,
                data => data.map_err(|e| self.error("read a lock of the repository", &e))?,
            };
            let Some(record) = self.cipher.decrypt(&data) else {
                let place = store.place();
                return Err(RepositoryError::Permanent(format!(
                    "lock the repository at {place}: {path} is damaged: {UNLOCK}"
                )));
            };
            let excludes = record.exclusive || self.access == Access::Exclusive;
            if is_old(&record, &self.user) || (excludes && has_ended(&record, &self.user)) {
                self.remove(&path)?;
            } else if excludes {
                return Ok(Some(record));
            }
        }
        Ok(None)
    }

    /// Makes one attempt. Returns the path of the lock, or the lock that excludes it.
    fn attempt(&self) -> Result<Result<String, Record>, RepositoryError> {
        if let Some(other) = self.obstacle(None)? {
            return Ok(Err(other));
        }
        let path = self.write()?;
        std::thread::sleep(SETTLES_IN);
        match self.obstacle(Some(&path)) {
            Ok(None) => Ok(Ok(path)),
            Ok(Some(other)) => self.remove(&path).map(|()| Err(other)),
            Err(e) => {
                let _removed = self.remove(&path); // otherwise it gets stale
                Err(e)
            }
        }
    }

    /// Removes all locks, and returns a description of each.
    fn remove_all(&self) -> Result<Vec<String>, RepositoryError> {
        let store = self.backend.store();
        let names = store.list("locks").map_err(|e| self.error("list the locks of the repository", &e))?;
        let mut removed = Vec::new();
        for (name, _) in names {
            let path = format!("locks/{name}");
            let record = store.read(&path, None).ok().and_then(|data| self.cipher.decrypt(&data));
            self.remove(&path)?;
            removed
                .push(record.map_or_else(|| format!("{path}, which was damaged"), |record| record.owner()));
        }
        Ok(removed)
    }

    /// Lets all further changes fail from the time at which another program may take the lock for a stale one.
    fn guard(&self) {
        let (renewed_ms, user, place) =
            (Arc::clone(&self.renewed_ms), self.user.clone(), self.backend.store().place());
        self.backend.set_guard(Box::new(move || {
            let is_unsafe = user.now_ms() - renewed_ms.load(Ordering::Relaxed) > UNSAFE_MS;
            is_unsafe.then(|| {
                RepositoryError::Temporary(format!(
                    "use the repository at {place}: its lock was not renewed in time, for example after a \
                     system suspend: try again"
                ))
            })
        }));
    }

    /// Fails, with all that follows, if another program has removed the lock as a stale one.
    fn check(&self, path: &str) -> Result<(), RepositoryError> {
        let store = self.backend.store();
        let found = store.size(path).map_err(|e| self.error("find the lock of the repository", &e))?;
        if found.is_none() {
            let place = store.place();
            self.backend.fail(RepositoryError::Temporary(format!(
                "use the repository at {place}: another program has removed the lock, which was not renewed in time: try again"
            )));
        }
        self.backend.failure().map_or(Ok(()), Err)
    }

    /// Renews the lock until the sender is dropped, then removes it.
    fn keep(&self, path: &Mutex<String>, ended: &Receiver<()>) {
        while ended.recv_timeout(RENEWED_EVERY) == Err(RecvTimeoutError::Timeout) {
            let mut path = lock(path);
            // After an error, the next attempt is early enough.
            if let Ok(new) = self.write() {
                // After the new one was written: a program that removes the old one from now on finds the new one.
                let useless =
                    if self.check(&path).is_ok() { std::mem::replace(&mut *path, new) } else { new };
                let _removed = self.remove(&useless);
            }
        }
        // Otherwise it is removed as a stale one.
        let _removed = self.remove(&lock(path));
    }
}

/// True if the owner of a lock has not renewed it in time.
fn is_old(record: &Record, user: &User) -> bool {
    user.now_ms() - record.time.as_millisecond() > STALE_MS
}

/// True if the owner of a lock was a process of this node that has ended.
fn has_ended(record: &Record, user: &User) -> bool {
    let is_own = !record.node.is_empty() && record.node == user.node;
    is_own && kill(Pid::from_raw(record.pid), None) == Err(Errno::ESRCH)
}

/// Removes all locks of a repository, and returns a description of each.
pub(crate) fn remove_all(
    backend: &Backend,
    key: &MasterKey,
    user: &User,
) -> Result<Vec<String>, RepositoryError> {
    Locks::new(backend, key, user, Access::Shared).remove_all()
}

impl Record {
    fn owner(&self) -> String {
        format!("process {} on {}, since {}", self.pid, self.hostname, self.time)
    }
}

/// Lock of a repository, removed when this is dropped.
pub(crate) struct Lock {
    locks: Arc<Locks>,
    path: Arc<Mutex<String>>,
    end: Option<Sender<()>>,
    keeper: Option<JoinHandle<()>>,
}

impl Lock {
    /// Waits for another program if need be.
    pub(crate) fn take(
        backend: &Backend,
        key: &MasterKey,
        user: &User,
        access: Access,
    ) -> Result<Lock, RepositoryError> {
        Lock::take_within(PATIENCE, backend, key, user, access)
    }

    fn take_within(
        patience: Duration,
        backend: &Backend,
        key: &MasterKey,
        user: &User,
        access: Access,
    ) -> Result<Lock, RepositoryError> {
        let locks = Arc::new(Locks::new(backend, key, user, access));
        let mut waited = Duration::ZERO;
        let path = loop {
            match locks.attempt()? {
                Ok(path) => break path,
                Err(other) if waited >= patience => {
                    let (place, host, pid) = (locks.backend.store().place(), other.hostname, other.pid);
                    return Err(RepositoryError::Temporary(format!(
                        "lock the repository at {place}: process {pid} on {host} has been using it since {}: \
                         try again when it is done. {UNLOCK}",
                        other.time
                    )));
                }
                Err(_) => {
                    std::thread::sleep(PAUSE);
                    waited += PAUSE;
                }
            }
        };
        locks.guard();
        let (end, ended) = channel();
        let path = Arc::new(Mutex::new(path));
        let (kept, kept_path) = (Arc::clone(&locks), Arc::clone(&path));
        let keeper = std::thread::spawn(move || kept.keep(&kept_path, &ended));
        Ok(Lock { locks, path, end: Some(end), keeper: Some(keeper) })
    }

    /// Checks that no other program could remove data since the lock was taken.
    ///
    /// # Errors
    /// If one could, or the target fails.
    pub(crate) fn check(&self) -> Result<(), RepositoryError> {
        self.locks.check(&lock(&self.path))
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        drop(self.end.take());
        if let Some(keeper) = self.keeper.take() {
            // A panic there has left the lock, which gets stale.
            let _ended = keeper.join();
        }
    }
}

impl User {
    fn now_ms(&self) -> i64 {
        i64::try_from(self.clock.wall().0).unwrap_or(i64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use rustic_core::{FileType, WriteBackend};

    use super::*;
    use crate::testing::{repository, user_at};

    fn take(
        user: &User,
        backend: &Backend,
        key: &MasterKey,
        access: Access,
    ) -> Result<Lock, RepositoryError> {
        Lock::take_within(Duration::ZERO, backend, key, user, access)
    }

    #[test]
    fn writers_share_a_repository_and_removal_excludes_them() {
        let dir = tempfile::tempdir().unwrap();
        let (backend, key) = repository(dir.path());
        let locks = || backend.store().list("locks").unwrap().len();
        let (a, b) = (user_at("a", 1_000_000), user_at("b", 1_000_000));
        let first = take(&a, &backend, &key, Access::Shared).unwrap();
        let second = take(&b, &backend, &key, Access::Shared).unwrap();
        assert_eq!(locks(), 2);
        let refused = take(&b, &backend, &key, Access::Exclusive).err().unwrap();
        assert!(
            matches!(&refused, RepositoryError::Temporary(text) if text.contains("has been using it since")),
            "{refused}"
        );
        drop((first, second));
        assert_eq!(locks(), 0);
        let only = take(&a, &backend, &key, Access::Exclusive).unwrap();
        take(&b, &backend, &key, Access::Shared).err().unwrap();
        drop(only);
        assert_eq!(locks(), 0, "a refused attempt leaves nothing");
    }

    #[test]
    fn locks_of_killed_processes_do_not_last() {
        let dir = tempfile::tempdir().unwrap();
        let (backend, key) = repository(dir.path());
        let leave = |user: &User| std::mem::forget(take(user, &backend, &key, Access::Exclusive).unwrap());
        leave(&user_at("a", 1_000_000));
        take(&user_at("b", 1_000_000 + 29 * 60_000), &backend, &key, Access::Shared).err().unwrap();
        drop(take(&user_at("b", 1_000_000 + 31 * 60_000), &backend, &key, Access::Shared).unwrap());
    }

    #[test]
    fn only_locks_of_ended_processes_of_this_very_node_end_early() {
        let dir = tempfile::tempdir().unwrap();
        let (backend, key) = repository(dir.path());
        let mut child = std::process::Command::new("true").spawn().unwrap();
        child.wait().unwrap();
        let node = |node: &str| User { node: node.into(), ..user_at("m1", 1_000_000) };
        let leave = |node: &str, pid: u32| {
            let record = Record {
                time: Timestamp::from_millisecond(1_000_000).unwrap(),
                exclusive: true,
                hostname: "m1".into(),
                username: String::new(),
                pid: i32::try_from(pid).unwrap(),
                uid: 0,
                gid: 0,
                node: node.into(),
            };
            let data = Cipher::new(&key).encrypt(&serde_json::to_vec(&record).unwrap()).unwrap();
            backend.store().write(&format!("locks/{}", "a".repeat(64)), data.into()).unwrap();
        };
        // A node of another cluster or a container with the same hostname, restic and earlier releases, a process that runs.
        for (owner, pid) in [("n2", child.id()), ("", child.id()), ("n1", std::process::id())] {
            leave(owner, pid);
            let refused = take(&node("n1"), &backend, &key, Access::Shared).err().unwrap().to_string();
            assert!(
                refused.contains("on m1 has been using it since") && refused.contains("unlock`"),
                "{refused}"
            );
            take(&node(""), &backend, &key, Access::Shared).err().unwrap();
        }
        let removed = remove_all(&backend, &key, &node("n1")).unwrap();
        assert!(matches!(&removed[..], [one] if one.contains("on m1, since 1970-")), "{removed:?}");
        drop(take(&node("n1"), &backend, &key, Access::Shared).unwrap());
        leave("n1", child.id());
        drop(take(&node("n1"), &backend, &key, Access::Exclusive).unwrap());
    }

    #[test]
    fn nothing_is_changed_with_a_lock_that_others_may_remove() {
        let dir = tempfile::tempdir().unwrap();
        let (backend, key) = repository(dir.path());
        let clock = Arc::new(crate::testing::Settable::new(1_000_000));
        let user = User { clock: clock.clone(), ..user_at("a", 0) };
        let _lock = take(&user, &backend, &key, Access::Exclusive).unwrap();
        let remove = || backend.remove(FileType::Pack, &Id::default(), false);
        remove().unwrap();
        clock.set(1_000_000 + 26 * 60_000); // a standby, in which no thread runs
        remove().unwrap_err();
        let why = backend.failure().unwrap().to_string();
        assert!(why.contains("not renewed in time"), "{why}");
    }
}
