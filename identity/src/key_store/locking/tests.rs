//! Keys on disk with autolock: which key opens them, also after a crash between two writes.

use tempfile::TempDir;

use super::*;
use crate::ca::tests::root;
use crate::credentials::Credentials;
use crate::credentials::tests::credentials;

fn key(version: u64, text: &str) -> UnlockKey {
    UnlockKey { text: text.to_owned(), version }
}

fn new_key(version: u64) -> UnlockKey {
    key(version, &FileKey::generate().unwrap().to_string())
}

/// Returns the store of a manager, its credentials and its data key.
fn manager() -> (TempDir, KeyStore, Credentials, [u8; 32]) {
    let dir = tempfile::tempdir().unwrap();
    let store = KeyStore::open(dir.path().join("keys")).unwrap();
    let own = credentials(&root(), "m1", Role::Manager);
    store.save_credentials(&own).unwrap();
    let data_key = store.data_key().unwrap();
    (dir, store, own, data_key)
}

/// Opens the store as after a restart: the data key is not in memory.
fn restarted(store: &KeyStore) -> KeyStore {
    KeyStore::open(&store.dir).unwrap()
}

fn serial(store: &KeyStore) -> String {
    store.load_credentials().unwrap().unwrap().identity().unwrap().serial
}

/// True if a file of the store contains the secret.
fn is_on_disk(store: &KeyStore, secret: &[u8]) -> bool {
    let files =
        std::fs::read_dir(&store.dir).unwrap().map(|file| std::fs::read(file.unwrap().path()).unwrap());
    files.into_iter().any(|file| file.windows(secret.len()).any(|part| part == secret))
}

#[test]
fn a_restarted_manager_needs_the_newest_key() {
    let (_dir, store, own, data_key) = manager();
    let (first, second) = (new_key(1), new_key(2));
    assert!(!store.is_locked().unwrap() && is_on_disk(&store, &data_key));
    assert!(store.use_unlock_key(&first).unwrap());
    assert!(!store.use_unlock_key(&first).unwrap(), "nothing is left to do");
    assert_eq!(store.data_key().unwrap(), data_key);
    let pem = own.to_pem();
    let private = pem.lines().nth(1).unwrap().as_bytes();
    assert!(!is_on_disk(&store, &data_key) && !is_on_disk(&store, private));

    let store = restarted(&store);
    assert!(store.is_locked().unwrap());
    assert!(matches!(store.load_credentials(), Err(KeyStoreError::Locked { .. })));
    assert!(matches!(store.data_key(), Err(KeyStoreError::Locked { .. })));
    assert!(matches!(store.use_unlock_key(&second), Err(KeyStoreError::Locked { .. })));
    for wrong in ["", "SWMKEY-1-x", &second.text] {
        assert!(!store.unlock(wrong).unwrap() && store.is_locked().unwrap(), "{wrong}");
    }
    assert!(store.unlock(&first.text).unwrap() && !store.is_locked().unwrap());
    assert_eq!((serial(&store), store.data_key().unwrap()), (own.identity().unwrap().serial, data_key));

    assert!(store.use_unlock_key(&second).unwrap());
    assert!(!store.use_unlock_key(&first).unwrap(), "a starting manager reads the old settings again");
    let store = restarted(&store);
    assert!(!store.unlock(&first.text).unwrap() && store.unlock(&second.text).unwrap());

    assert!(store.use_unlock_key(&key(3, "")).unwrap());
    assert!(!store.use_unlock_key(&second).unwrap());
    let store = restarted(&store);
    assert!(!store.is_locked().unwrap());
    assert_eq!((serial(&store), store.data_key().unwrap()), (own.identity().unwrap().serial, data_key));
}

/// Whichever files a crash leaves unwritten, the key from before the change or the one from after it opens all.
#[test]
fn a_crash_between_two_writes_leaves_keys_that_open() {
    let keys = [key(0, ""), new_key(1), new_key(2), key(3, "")];
    for (step, change) in keys.windows(2).enumerate() {
        for written in 0..=2 {
            let (_dir, store, own, data_key) = manager();
            store.use_unlock_key(&change[0]).unwrap();
            let files = store.files_for(&change[1]).unwrap();
            assert_eq!(files.len(), 2);
            for (name, content) in &files[..written] {
                store.replace(name, content).unwrap();
            }
            let store = restarted(&store);
            let opens = |key: &UnlockKey| !store.is_locked().unwrap() || store.unlock(&key.text).unwrap();
            assert!(change.iter().any(opens), "change {step}, {written} files written");
            assert_eq!(
                (serial(&store), store.data_key().unwrap()),
                (own.identity().unwrap().serial, data_key)
            );
            assert!(store.use_unlock_key(&change[1]).unwrap(), "the change is completed");
            assert_eq!(restarted(&store).is_locked().unwrap(), !change[1].text.is_empty());
        }
    }
}

#[test]
fn new_credentials_are_encrypted_on_managers_alone() {
    let (_dir, store, _, _) = manager();
    let unlock_key = new_key(1);
    store.use_unlock_key(&unlock_key).unwrap();
    let ca = root();
    for role in [Role::Manager, Role::Worker] {
        let renewed = credentials(&ca, "m1", role);
        store.save_credentials(&renewed).unwrap();
        assert_eq!(serial(&store), renewed.identity().unwrap().serial);
        assert_eq!(restarted(&store).is_locked().unwrap(), role == Role::Manager);
    }
    store.remove_data_key().unwrap();
    store.save_credentials(&credentials(&ca, "m1", Role::Manager)).unwrap();
    assert!(store.use_unlock_key(&unlock_key).unwrap(), "promoted again");
    assert!(restarted(&store).is_locked().unwrap());
}

#[test]
fn stored_credentials_that_are_encrypted_without_autolock_do_not_lock_the_manager() {
    let (_dir, store, own, data_key) = manager();
    let pem = std::fs::read(store.dir.join(CREDENTIALS)).unwrap();
    let encrypted = store.stored_data_key().unwrap().unwrap().encrypt(CREDENTIALS, &pem).unwrap();
    store.replace(CREDENTIALS, &encrypted).unwrap();
    let store = restarted(&store);
    assert!(!store.is_locked().unwrap());
    assert_eq!(serial(&store), own.identity().unwrap().serial);
    assert_eq!(store.data_key().unwrap(), data_key);
}

#[test]
fn a_damaged_file_is_named() {
    let (_dir, store, _, _) = manager();
    store.use_unlock_key(&new_key(1)).unwrap();
    let mut file = std::fs::read(store.dir.join(CREDENTIALS)).unwrap();
    file[40] ^= 1;
    store.replace(CREDENTIALS, &file).unwrap();
    let error = store.load_credentials().unwrap_err().to_string();
    assert!(error.starts_with("decrypt ") && error.contains("node.pem: the file is damaged"), "{error}");
}
