//! The files of a finished image in one archive, for clients that want them in a folder (`docker build -o`).

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use swarm_types::image::path_pattern::PathPatterns;
use swarm_worker_executor::build::{BuildEvent, BuildEventKind};
use swarm_worker_image::view::View;

use super::copy::{CopyJob, expand};
use super::host::Events;
use super::job::Job;
use super::layer::{Dress, LayerWriter};
use super::{BuildError, blocking};

/// Name of the archive in the build's folder.
const ARCHIVE: &str = "image-files.tar.gz";
/// Size of the pieces in which it is sent, in bytes.
const PIECE_BYTES: u64 = 256 << 10;

impl Job {
    /// Writes all files of the image into the archive.
    pub(super) async fn write_files(&self, files: View) -> Result<(), BuildError> {
        let archive = self.spec.files.join(ARCHIVE);
        let written = blocking(move || -> Result<(), String> {
            let io = |e: io::Error| format!("write the files of the image: {e}");
            let job = CopyJob {
                to: View::default(),
                target: "/".into(),
                sources: expand(&files, "/", true)?,
                dress: Dress::default(),
                excludes: PathPatterns::default(),
                keeps_parents: false,
                now: 0,
            };
            let mut archive = LayerWriter::create(&archive, None).map_err(io)?;
            job.write(&mut archive)?;
            archive.finish().map(drop).map_err(io)
        });
        written.await?.map_err(BuildError::Refused)
    }
}

/// Sends the archive, uncompressed. Blocks.
pub(super) fn send(dir: &Path, events: &Events) -> io::Result<()> {
    let mut archive = MultiGzDecoder::new(File::open(dir.join(ARCHIVE))?);
    loop {
        let mut piece = Vec::new();
        if archive.by_ref().take(PIECE_BYTES).read_to_end(&mut piece)? == 0 {
            return Ok(());
        }
        let kind = BuildEventKind::Files(Bytes::from(piece));
        if events.blocking_send(Ok(BuildEvent { step: 0, kind })).is_err() {
            return Ok(()); // the client is gone
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use sha2::{Digest, Sha256};
    use tokio::sync::mpsc;

    use super::super::gzip::Gzip;
    use super::*;

    /// Files that do not get smaller are members of their own in the archive.
    #[test]
    fn files_after_a_picture_are_sent_too() {
        let dir = tempfile::tempdir().unwrap();
        let picture: Vec<u8> = (0..20_000_u32).flat_map(|n| Sha256::digest(n.to_le_bytes())).collect();
        let text = b"a line of text\n".repeat(20_000);
        let files = [&text[..], &picture, &text].concat();
        let mut archive = Gzip::new(File::create(dir.path().join(ARCHIVE)).unwrap());
        archive.write_all(&files).unwrap();
        archive.finish().unwrap();
        let (events, mut sent) = mpsc::channel(100);
        send(dir.path(), &events).unwrap();
        drop(events);
        let mut received = Vec::new();
        while let Some(event) = sent.blocking_recv() {
            let BuildEventKind::Files(piece) = event.unwrap().kind else { panic!("another event") };
            received.extend(piece);
        }
        assert!(received == files, "{} of {} bytes", received.len(), files.len());
    }
}
