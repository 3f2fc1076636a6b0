//! Linux helpers that several crates need: atomic replacement of files, listing and removal of folders, the size of the memory, processes, mounts,
//! Unix sockets that pass open files, netlink, listening sockets, long-lived TCP connections, look-ups of names, name servers, errors with their causes,
//! the program's own build, the TLS provider, work whose panic ends the process.

pub mod build;
pub mod error;
pub mod essential;
pub mod fd;
pub mod file;
pub mod libraries;
pub mod listener;
pub mod lookup;
pub mod machine;
pub mod mount;
pub mod netlink;
pub mod process;
mod raw;
pub mod resolv_conf;
pub mod tcp;
#[cfg(feature = "testing")]
pub mod testing;
pub mod tls;
pub mod tree;
pub mod unix_socket;
pub mod walk;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex even after a panic: for data that a panic cannot leave half-changed, or that is valid in any state.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
