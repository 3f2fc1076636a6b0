//! Copies the output of a container to its log and its console.

use std::os::fd::OwnedFd;

use crate::clock;
use crate::console::Console;
use crate::log::{Cutter, Writer};

/// Log of the container; none if its output is discarded.
pub(super) struct Sink(pub(super) Option<Writer>);

impl Sink {
    /// Ignores errors, because a full disk must not stop the container; the lines are lost.
    fn append(&mut self, lines: &[u8]) {
        let _kept = self.0.as_mut().map(|log| log.append(lines));
    }
}

pub(super) struct Output {
    pub(super) pipe: Option<OwnedFd>,
    pub(super) cutter: Cutter,
}

impl Output {
    /// Copies available output to the log: one piece, or everything if `all` is set.
    pub(super) fn carry(&mut self, buffer: &mut [u8], log: &mut Sink, console: Option<&Console>, all: bool) {
        while let Some(pipe) = &self.pipe {
            match nix::unistd::read(pipe, buffer) {
                // A terminal returns EIO when no process has it open any more.
                Ok(0) | Err(nix::errno::Errno::EIO) => self.pipe = None,
                Ok(n) => {
                    let mut lines = Vec::with_capacity(n + 64);
                    self.cutter.push(&buffer[..n], clock::now_ns(), &mut lines);
                    log.append(&lines);
                    if let Some(console) = console {
                        console.tell(self.cutter.stream(), &buffer[..n]);
                    }
                    if !all {
                        return;
                    }
                }
                Err(nix::errno::Errno::EINTR) => {}
                Err(_) => return, // no data
            }
        }
    }

    pub(super) fn finish(&mut self, log: &mut Sink) {
        let mut lines = Vec::new();
        self.cutter.finish(clock::now_ns(), &mut lines);
        log.append(&lines);
    }
}
