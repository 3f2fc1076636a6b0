//! The Debian systems that test machines boot, and their disks. `system.sh` installs a system.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use super::cache;
use crate::architecture::Architecture;
use crate::{package, program};

/// Size of a disk, which is a sparse file.
const DISK_BYTES: u64 = 16 << 30;

#[derive(Clone, Copy)]
pub struct System {
    /// The number of the Debian release.
    pub release: u8,
    pub architecture: Architecture,
    pub file_system: FileSystem,
    /// While the CPU works, the clock advances with its instructions instead of with real time. A busy host then causes no
    /// timeouts in the machine. Not for clusters: the clocks of their machines would drift apart.
    pub has_own_time: bool,
    /// Debian's own Docker is installed, and starts at boot.
    pub has_docker: bool,
}

/// The root file system.
#[derive(Clone, Copy)]
pub enum FileSystem {
    Ext4,
    Xfs,
    Btrfs,
}

impl FileSystem {
    pub fn parse(name: &str) -> Result<Self> {
        let found = [Self::Ext4, Self::Xfs, Self::Btrfs].into_iter().find(|one| one.name() == name);
        found.with_context(|| format!("unknown file system {name}: use ext4, xfs or btrfs"))
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Ext4 => "ext4",
            Self::Xfs => "xfs",
            Self::Btrfs => "btrfs",
        }
    }

    /// A script that formats the file `disk.new` with the content of the directory `root`.
    fn format(self) -> &'static str {
        match self {
            Self::Ext4 => "mkfs.ext4 -q -E lazy_itable_init=0 -d root disk.new",
            Self::Xfs => "mkfs.xfs -q disk.new; mount -o loop disk.new /mnt; cp -a root/. /mnt; umount /mnt",
            Self::Btrfs => "mkfs.btrfs -q --rootdir root disk.new > /dev/null",
        }
    }
}

impl System {
    pub const DEBIAN_12: System = System {
        release: 12,
        architecture: Architecture::HOST,
        file_system: FileSystem::Ext4,
        has_own_time: false,
        has_docker: false,
    };
    pub const DEBIAN_13: System = System { release: 13, ..Self::DEBIAN_12 };

    /// Installs the system and formats its disk, unless that was done before. Returns the path of the disk. The files
    /// `kernel`, `initrd` and `key` are in the same directory.
    pub fn prepare(self) -> Result<PathBuf> {
        let suite = match self.release {
            12 => "bookworm",
            13 => "trixie",
            other => bail!("unknown Debian release {other}: use 12 or 13"),
        };
        package::install(package::MACHINES)?;
        if self.architecture == Architecture::Arm64 {
            package::install(package::ARM64_MACHINES)?;
        }
        if self.architecture != Architecture::HOST {
            package::install(package::FOREIGN_SYSTEM)?;
        }
        let architecture = self.architecture.debian();
        let (suffix, packages) = match self.has_docker {
            false => ("", ""),
            true if self.release == 12 => ("-docker", "docker.io,busybox-static"),
            true => ("-docker", "docker.io,docker-cli,busybox-static"),
        };
        let name = format!("debian{}-{architecture}{suffix}", self.release);
        self.disk(&cache::directory(&name, include_str!("system.sh"), &[suite, architecture, packages])?)
    }

    fn disk(self, directory: &Path) -> Result<PathBuf> {
        let _lock = cache::lock(&directory.join("disk.lock"))?;
        let (disk, new) = (directory.join(self.file_system.name()), directory.join("disk.new"));
        if !disk.exists() {
            File::create(&new).and_then(|file| file.set_len(DISK_BYTES)).context("create a disk")?;
            let mut format = Command::new("unshare");
            program::show(
                format.args(["--mount", "sh", "-ec", self.file_system.format()]).current_dir(directory),
            )?;
            fs::rename(new, &disk).context("rename the disk")?;
        }
        Ok(disk)
    }
}
