//! Files in the bundle of a container, and the supervisor that starts the container.
//!
//! Each container has one `swarmd-shim` process, which creates the container, is its parent, writes its log
//! and records how it ended. It outlives the daemon. Both communicate through files in the bundle:
//!
//! ```text
//! BUNDLE/config.json   ContainerConfig, written by the daemon before the start
//! BUNDLE/lock          locked (flock) from the start until the supervisor has ended;
//!                      contains the supervisor's process id
//! BUNDLE/started.json  Started: the container's first process runs
//! BUNDLE/error.json    StartFailure: the container never ran
//! BUNDLE/exit.json     Exit: result of the container
//! BUNDLE/node-stops    written by the daemon: the container is stopped because the node goes down
//! BUNDLE/lease         written by the daemon: the time until which the container may run, if it needs that
//! BUNDLE/log/          output of the container
//! BUNDLE/console       socket for attached clients, if the container has a console
//! BUNDLE/oci/          bundle of the OCI runtime specification, if the container has hooks
//! ```
//!
//! The same program also runs additional programs in a running container ([`enter`]), carries a node's
//! encrypted tunnel ([`tunnel`]) and holds its DNS sockets ([`keep`]). The last two outlive the daemon as
//! well.
//!
//! Invariant: if the lock file of a bundle exists but is not locked, and there is neither `exit.json` nor
//! `error.json`, the supervisor has ended unexpectedly.

/// First argument of `swarmd-shim` to check if a path exists, in a separate process, because a path on a file
/// server may block the caller. Exit code 0: it exists.
pub const LOOK: &str = "--look";
/// Exit code of [`LOOK`] for a path on a mount that has permanently lost its server.
pub const STALE: u8 = 3;

pub mod bundle;
pub mod capability;
pub mod cgroup;
pub mod clock;
pub mod config;
pub mod console;
pub mod device_rule;
pub mod devices;
pub mod enter;
pub mod files;
pub mod keep;
pub mod lease;
pub mod log;
pub mod mount;
pub mod record;
pub mod remount;
pub mod sealed;
pub mod seccomp;
pub mod supervise;
pub mod survey;
pub mod thaw;
pub mod tunnel;
pub mod user_namespace;

mod at_rest;
mod changes;
mod debug_root;
mod exec;
mod executable;
pub mod fill;
mod hooks;
mod host_root;
mod id_mapping;
mod image_directory;
mod init;
mod kernel_files;
mod mask;
mod mounts;
mod namespace;
mod pid1;
mod procfs;
mod reaper;
mod root;
mod rootfs;
mod security_label;
mod sys;
mod terminal;
pub mod user;
