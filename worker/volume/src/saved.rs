//! Copies of volumes in a repository in restic's format.
//!
//! A process of its own does the work, as for builds (`program.rs`): the library uses all processors and much memory, and
//! a server that hangs does not concern the daemon.
//!
//! ```text
//! daemon   Process ── Request ──▶ program   source.rs: files of a volume ──▶ swarm-worker-repository
//!                  ◀── Message ──           restore.rs: archive of a copy ◀──
//! ```

mod backup;
mod base;
mod capture;
mod message;
mod mirror;
mod node;
mod process;
mod program;
mod restore;
mod snapshot;
mod source;
#[cfg(test)]
mod tests;
mod watchdog;

pub use base::Bases;
pub use message::{Marks, Message, Work};
pub use process::{DUMP, Process, Saving, open_folder, reserve};
pub use program::{ARGUMENT, main};
pub use snapshot::Origin;
