//! Bundle: paths of the files of one container.

use std::path::{Path, PathBuf};
use std::{fs, io};

/// Directory with the files of one container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bundle(PathBuf);

impl Bundle {
    /// Creates the bundle for the directory `dir` (absolute).
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self(dir.into())
    }
    /// Returns the directory.
    pub fn dir(&self) -> &Path {
        &self.0
    }
    /// Configuration of the container.
    pub fn config(&self) -> PathBuf {
        self.0.join("config.json")
    }
    /// Lock file, held by the supervisor as long as it runs.
    pub fn lock(&self) -> PathBuf {
        self.0.join("lock")
    }
    /// Record written once the first process runs.
    pub fn started(&self) -> PathBuf {
        self.0.join("started.json")
    }
    /// Record written if the container never ran.
    pub fn error(&self) -> PathBuf {
        self.0.join("error.json")
    }
    /// Record written when the container has ended.
    pub fn exit(&self) -> PathBuf {
        self.0.join("exit.json")
    }
    /// File written by the daemon if the container is stopped because its node goes down.
    pub fn node_stops(&self) -> PathBuf {
        self.0.join("node-stops")
    }
    /// Link written by the daemon, whose target is the container's [lease](crate::lease).
    pub fn lease(&self) -> PathBuf {
        self.0.join("lease")
    }
    /// Record with the targets of the watched mounts through which the container has written.
    pub fn changed(&self) -> PathBuf {
        self.0.join("changed.json")
    }
    /// File written by the daemon once the container's health check has passed.
    pub fn healthy(&self) -> PathBuf {
        self.0.join("healthy")
    }
    /// File written by the supervisor once the container has run in a user namespace. It stays for later starts.
    pub fn had_user_namespace(&self) -> PathBuf {
        self.0.join("had-user-namespace")
    }
    /// File with the parent of the container's control groups, if that is not the one of all containers.
    pub fn cgroup_parent(&self) -> PathBuf {
        self.0.join("cgroup-parent")
    }
    /// Socket for clients that attach to the container.
    pub fn console(&self) -> PathBuf {
        self.0.join("console")
    }
    /// File written by the daemon if the start has to wait for a client to attach.
    pub fn awaited(&self) -> PathBuf {
        self.0.join("awaited")
    }
    /// Error output of the supervisor itself.
    pub fn supervisor_log(&self) -> PathBuf {
        self.0.join("supervisor.log")
    }
    /// Bundle of the OCI runtime specification, which hooks read. Its configuration has only what they need.
    pub fn oci(&self) -> PathBuf {
        self.0.join("oci")
    }
    /// Mount point of the root, used in the container's mount namespace only.
    pub fn rootfs(&self) -> PathBuf {
        self.0.join("rootfs")
    }
    /// Upper directory of the overlay: the container's changes.
    pub fn upper(&self) -> PathBuf {
        self.0.join("upper")
    }
    /// Work directory of the overlay.
    pub fn work(&self) -> PathBuf {
        self.0.join("work")
    }
    /// Removes what an earlier mount has left in the work directory. The directory itself stays, as it counts for the
    /// quota of the container.
    ///
    /// # Errors
    /// If a file cannot be removed.
    pub fn clear_work(&self) -> io::Result<()> {
        match fs::create_dir(self.work()) {
            Err(e) if e.kind() != io::ErrorKind::AlreadyExists => return Err(e),
            _ => {}
        }
        for entry in fs::read_dir(self.work())? {
            let entry = entry?;
            match entry.file_type()?.is_dir() {
                true => fs::remove_dir_all(entry.path())?,
                false => fs::remove_file(entry.path())?,
            }
        }
        Ok(())
    }
    /// Directory of links to the layers, used when the layers' own paths are too long for one mount call.
    pub fn short_layers(&self) -> PathBuf {
        self.0.join("l")
    }
    /// Directory of the log files.
    pub fn log(&self) -> PathBuf {
        self.0.join("log")
    }
}
