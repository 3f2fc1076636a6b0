//! Copies a volume of this node into the pool.

use std::{io, thread};

use swarm_worker_executor::volume::VolumeStart;

use crate::{VolumeError, Volumes, disk};

impl Volumes {
    /// Replaces a volume without reflinks by a copy that has them. No container may run with it. Blocks.
    ///
    /// # Errors
    /// If the copy fails, as when the pool has no room; the volume is unchanged then.
    pub fn give_reflinks(&self, name: &str) -> Result<(), VolumeError> {
        let Some(start) = self.start_of_copy(name)?.filter(|_| !self.has_reflinks(name)) else {
            return Ok(());
        };
        let start = VolumeStart { needs_reflinks: true, ..start };
        let (reader, writer) = io::pipe().map_err(|source| disk("copy", name, source))?;
        let mut arriving = self.arriving();
        thread::scope(|scope| {
            let reading = scope.spawn(move || self.read_all(name, writer, None, 1));
            // After an error the reader is dropped, which ends the thread.
            arriving.pass(&start, reader, |mut rest, content| {
                io::copy(&mut rest, &mut io::sink())?;
                let read = reading.join().map_err(|_| io::Error::other("its reader has panicked"))?;
                Ok(read.map_err(io::Error::other)? == *content)
            })
        })?;
        arriving.put_duplicate()
    }
}
