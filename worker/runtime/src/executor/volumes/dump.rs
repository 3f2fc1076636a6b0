//! [`Dump`]: the output of a command in a file of this node, from which it is saved. A part of the disk stays free.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use nix::sys::statvfs::statvfs;
use swarm_worker_executor::ExecError;
use tempfile::NamedTempFile;
use tokio::fs::File;
use tokio::io::AsyncWriteExt;
use tokio::time::Instant;

use swarm_worker_volume::saved::{DUMP, reserve};

/// Interval at which the free space is read, and the progress is reported.
const LOOK: Duration = Duration::from_secs(1);
/// Bytes after which the free space is read, too.
const LOOK_BYTES: u64 = 64 << 20;

/// File that is deleted when this is dropped.
pub(super) struct Dump {
    file: NamedTempFile,
    open: File,
    dir: PathBuf,
    pub(super) bytes: u64,
    /// Time and size at the last look.
    looked: (Instant, u64),
}

fn failed(e: io::Error) -> ExecError {
    ExecError::Temporary(format!("write the dump to the disk of this node: {e}"))
}

impl Dump {
    pub(super) fn create(dir: &Path) -> Result<Dump, ExecError> {
        let file = tempfile::Builder::new().prefix(DUMP).tempfile_in(dir).map_err(failed)?;
        let open = File::from_std(file.reopen().map_err(failed)?);
        Ok(Dump { file, open, dir: dir.to_owned(), bytes: 0, looked: (Instant::now(), 0) })
    }

    /// Appends output. Returns true at intervals, for the progress.
    pub(super) async fn add(&mut self, data: Bytes) -> Result<bool, ExecError> {
        let size = self.bytes + data.len() as u64;
        let (at, before) = self.looked;
        let is_due = at.elapsed() >= LOOK || size >= before + LOOK_BYTES;
        if is_due || before == 0 {
            self.looked = (Instant::now(), size);
            self.check_room(data.len() as u64)?;
        }
        self.open.write_all(&data).await.map_err(failed)?;
        self.bytes = size;
        Ok(is_due)
    }

    fn check_room(&self, next_bytes: u64) -> Result<(), ExecError> {
        let disk = statvfs(&self.dir).map_err(|e| failed(e.into()))?;
        let block = disk.fragment_size();
        let (free, size) = (disk.blocks_available() * block, disk.blocks() * block);
        if free >= reserve(size) + next_bytes {
            return Ok(());
        }
        let (dump, free, reserve) = (self.bytes >> 20, free >> 20, reserve(size) >> 20);
        Err(ExecError::Fatal(format!(
            "write the dump to the disk of this node: it has {dump} MiB so far, and {free} MiB are free, of \
             which {reserve} MiB are reserved: free up space, or save the files with --backup-method freeze"
        )))
    }

    /// Returns the path of the whole file.
    pub(super) async fn end(&mut self) -> Result<PathBuf, ExecError> {
        self.open.flush().await.map_err(failed)?;
        Ok(self.file.path().to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_dump_is_whole_and_leaves_room() {
        let dir = tempfile::tempdir().unwrap();
        let mut dump = Dump::create(dir.path()).unwrap();
        for part in ["one ", "two ", "three"] {
            dump.add(Bytes::from_static(part.as_bytes())).await.unwrap();
        }
        let path = dump.end().await.unwrap();
        assert_eq!((std::fs::read_to_string(&path).unwrap().as_str(), dump.bytes), ("one two three", 13));
        let full = dump.check_room(u64::MAX / 2).unwrap_err().to_string();
        assert!(full.contains("free up space"), "{full}");
        drop(dump);
        assert!(!path.exists());
        assert_eq!((reserve(1 << 30), reserve(1 << 50)), ((1 << 30) / 20, 2 << 30));
    }
}
