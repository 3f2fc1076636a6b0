//! [`Session`]: one connection to an SFTP server. Requests for the parts of a file are sent together, so that a distant
//! server is as fast as its line.

use std::io::{self, BufReader, Read, Write};
use std::process::{Child, Command, Stdio};

use super::wire::{About, Fields, kind, malformed, put};

/// Part of a file in one message, which every server accepts.
const PIECE: usize = 32 << 10;
/// Number of requests that are sent before their answers are read. The answers to more might fill all buffers.
const WINDOW: usize = 64;
const LONGEST_ANSWER: u32 = 1 << 20;

const READ: u32 = 1;
const WRITE_NEW: u32 = 2 | 8 | 16;
const RENAME: &[u8] = b"posix-rename@openssh.com";
const SYNC: &[u8] = b"fsync@openssh.com";

pub(super) struct Session {
    /// Program at the other end of `to` and `from`.
    child: Option<Child>,
    to: Box<dyn Write + Send>,
    from: Box<dyn Read + Send>,
    next: u32,
    is_lost: bool,
    /// The server can replace a file by another in one step.
    can_replace: bool,
    /// The server can write a file to its disk.
    can_sync: bool,
}

/// Returns the error for a server whose key is not the known one. That of `ssh`, `text`, fills a screen, and names files in memory.
fn changed_key(text: &str) -> Option<String> {
    let key = text.split(' ').find(|word| word.starts_with("SHA256:"))?.trim_end_matches('.');
    let (_, rest) = text.split_once("Add correct host key in ")?;
    let file = rest.split(' ').next().filter(|file| !file.starts_with("/proc/"));
    Some(match file {
        Some(file) => format!(
            "the server's host key is {key}, which does not match {file} on this node: if the new key is \
             correct, remove the old one from that file"
        ),
        None => format!(
            "the server's host key is {key}, which does not match the known key: if the new key is correct, \
             set the target again"
        ),
    })
}

impl Session {
    /// Starts a program that connects to the server.
    pub(super) fn open(mut command: Command) -> io::Result<Session> {
        let program = command.get_program().to_string_lossy().into_owned();
        let spawned = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let mut child = spawned.map_err(|e| match e.kind() {
            io::ErrorKind::NotFound => io::Error::new(
                e.kind(),
                format!("{program} was not found on this node: install openssh-client"),
            ),
            _ => e,
        })?;
        let (Some(to), Some(from)) = (child.stdin.take(), child.stdout.take()) else {
            return Err(io::Error::other("connect to the server"));
        };
        Session::begin(Some(child), Box::new(to), Box::new(BufReader::with_capacity(PIECE * 2, from)))
    }

    /// Greets the server.
    pub(super) fn begin(
        child: Option<Child>,
        to: Box<dyn Write + Send>,
        from: Box<dyn Read + Send>,
    ) -> io::Result<Session> {
        let mut session =
            Session { child, to, from, next: 0, is_lost: false, can_replace: false, can_sync: false };
        let greeted = session.greet();
        greeted.map_err(|e| session.reason().unwrap_or(e))?;
        Ok(session)
    }

    fn greet(&mut self) -> io::Result<()> {
        self.to.write_all(&[0, 0, 0, 5, kind::INIT, 0, 0, 0, 3])?;
        let (answer, body) = self.receive()?;
        let mut fields = Fields(&body);
        if answer != kind::VERSION || fields.number()? < 3 {
            return Err(malformed());
        }
        while !fields.0.is_empty() {
            let name = fields.text()?;
            fields.text()?;
            self.can_replace |= name == RENAME;
            self.can_sync |= name == SYNC;
        }
        Ok(())
    }

    /// True if the connection has failed.
    pub(super) fn is_lost(&self) -> bool {
        self.is_lost
    }

    /// Ends the program, and returns its error message.
    pub(super) fn reason(&mut self) -> Option<io::Error> {
        self.is_lost = true;
        let child = self.child.as_mut()?;
        let _ended = child.kill(); // fails if it has ended
        let mut text = String::new();
        child.stderr.take()?.read_to_string(&mut text).ok()?;
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        let is_refused = text.contains("Permission denied") || text.contains("verification failed");
        let kind =
            if is_refused { io::ErrorKind::PermissionDenied } else { io::ErrorKind::ConnectionAborted };
        (!text.is_empty()).then(|| io::Error::new(kind, changed_key(&text).unwrap_or(text)))
    }

    fn receive(&mut self) -> io::Result<(u8, Vec<u8>)> {
        let mut head = [0; 5];
        let mut read = || -> io::Result<Vec<u8>> {
            self.from.read_exact(&mut head)?;
            let length = u32::from_be_bytes([head[0], head[1], head[2], head[3]]);
            if length == 0 || length > LONGEST_ANSWER {
                return Err(malformed());
            }
            let mut body = vec![0; length as usize - 1];
            self.from.read_exact(&mut body)?;
            Ok(body)
        };
        let body = read().map_err(|e| {
            self.is_lost = true;
            let why = "the connection to the server was lost";
            if e.kind() == io::ErrorKind::UnexpectedEof {
                io::Error::new(io::ErrorKind::ConnectionAborted, why)
            } else {
                e
            }
        })?;
        Ok((head[4], body))
    }

    fn send(&mut self, kind: u8, body: &[u8]) -> io::Result<()> {
        self.next = self.next.wrapping_add(1);
        let length = u32::try_from(body.len() + 5).map_err(io::Error::other)?;
        let mut message = Vec::with_capacity(body.len() + 9);
        message.extend(length.to_be_bytes());
        message.push(kind);
        message.extend(self.next.to_be_bytes());
        message.extend(body);
        self.to.write_all(&message).inspect_err(|_| self.is_lost = true)
    }

    /// Reads the answer to the oldest request; OpenSSH and others answer in order. A status is a success or an error.
    fn answer(&mut self, number: u32, expected: u8) -> io::Result<Vec<u8>> {
        let (kind, body) = self.receive()?;
        let mut fields = Fields(&body);
        if fields.number()? != number {
            self.is_lost = true;
            return Err(malformed());
        }
        if kind == kind::STATUS {
            fields.status()?;
        }
        if kind != expected {
            self.is_lost = true;
            return Err(malformed());
        }
        Ok(fields.0.to_vec())
    }

    fn ask(&mut self, kind: u8, body: &[u8], expected: u8) -> io::Result<Vec<u8>> {
        self.send(kind, body)?;
        self.answer(self.next, expected)
    }

    fn with_path(&mut self, kind: u8, path: &str, rest: &[u8], expected: u8) -> io::Result<Vec<u8>> {
        let mut body = Vec::new();
        put(&mut body, path.as_bytes());
        body.extend(rest);
        self.ask(kind, &body, expected)
    }

    /// Opens a file or folder, and returns its handle with its length.
    fn open_path(&mut self, kind: u8, path: &str, rest: &[u8]) -> io::Result<Vec<u8>> {
        self.with_path(kind, path, rest, kind::HANDLE)
    }

    fn close(&mut self, handle: &[u8]) -> io::Result<()> {
        self.ask(kind::CLOSE, handle, kind::STATUS).map(drop)
    }

    pub(super) fn look(&mut self, path: &str) -> io::Result<About> {
        let answer = self.with_path(kind::STAT, path, &[], kind::ATTRS)?;
        Fields(&answer).about()
    }

    pub(super) fn make_folder(&mut self, path: &str) -> io::Result<()> {
        let mode = [&4u32.to_be_bytes()[..], &0o700u32.to_be_bytes()].concat();
        self.with_path(kind::MKDIR, path, &mode, kind::STATUS).map(drop)
    }

    pub(super) fn remove(&mut self, path: &str) -> io::Result<()> {
        self.with_path(kind::REMOVE, path, &[], kind::STATUS).map(drop)
    }

    pub(super) fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        let mut body = Vec::new();
        if self.can_replace {
            put(&mut body, RENAME);
        } else {
            // The old operation fails if there is a file of that name.
            let _removed = self.remove(to);
        }
        put(&mut body, from.as_bytes());
        put(&mut body, to.as_bytes());
        let kind = if self.can_replace { kind::EXTENDED } else { kind::RENAME };
        self.ask(kind, &body, kind::STATUS).map(drop)
    }

    pub(super) fn list(&mut self, path: &str) -> io::Result<Vec<(String, About)>> {
        let handle = self.open_path(kind::OPENDIR, path, &[])?;
        let mut files = Vec::new();
        loop {
            let names = match self.ask(kind::READDIR, &handle, kind::NAME) {
                Err(e) if e.kind() == io::ErrorKind::UnexpectedEof && !self.is_lost => break,
                names => names?,
            };
            let mut fields = Fields(&names);
            for _ in 0..fields.number()? {
                let name = String::from_utf8_lossy(fields.text()?).into_owned();
                fields.text()?; // the same as `ls -l` prints it
                let about = fields.about()?;
                if name != "." && name != ".." {
                    files.push((name, about));
                }
            }
        }
        self.close(&handle)?;
        Ok(files)
    }

    pub(super) fn read(&mut self, path: &str, offset: u64, length: u64) -> io::Result<Vec<u8>> {
        // The length may be that which the server has reported.
        let mut data = Vec::new();
        data.try_reserve_exact(usize::try_from(length).unwrap_or(usize::MAX)).map_err(|_| {
            io::Error::new(io::ErrorKind::OutOfMemory, format!("{path} has {length} bytes, too many to read"))
        })?;
        let rest = [READ.to_be_bytes(), 0u32.to_be_bytes()].concat();
        let handle = self.open_path(kind::OPEN, path, &rest)?;
        let mut failed = None;
        while failed.is_none() && (data.len() as u64) < length {
            // A server may answer with less than requested: what follows is requested again.
            let (start, first) = (offset + data.len() as u64, self.next.wrapping_add(1));
            let pieces: Vec<(u64, u64)> = (start..offset + length)
                .step_by(PIECE)
                .take(WINDOW)
                .map(|at| (at, (offset + length - at).min(PIECE as u64)))
                .collect();
            for (at, wanted) in &pieces {
                let wanted = u32::try_from(*wanted).map_err(io::Error::other)?;
                self.send(kind::READ, &[&handle[..], &at.to_be_bytes(), &wanted.to_be_bytes()].concat())?;
            }
            for (number, (at, wanted)) in (0u32..).zip(pieces) {
                match self.answer(first.wrapping_add(number), kind::DATA) {
                    Ok(answer) if at == offset + data.len() as u64 => match Fields(&answer).text() {
                        // After an empty piece, the same request would be repeated without end.
                        Ok(piece) if (1..=wanted).contains(&(piece.len() as u64)) => data.extend(piece),
                        _ => drop(failed.get_or_insert(malformed())),
                    },
                    Ok(_) => {}
                    Err(e) if self.is_lost => return Err(e),
                    Err(e) => drop(failed.get_or_insert(e)),
                }
            }
        }
        self.close(&handle)?;
        failed.map_or(Ok(data), Err)
    }

    pub(super) fn write(&mut self, path: &str, data: &[u8]) -> io::Result<()> {
        let rest = [WRITE_NEW, 4, 0o600].map(u32::to_be_bytes).concat();
        let handle = self.open_path(kind::OPEN, path, &rest)?;
        let (mut at, mut failed) = (0u64, None);
        for pieces in data.chunks(PIECE * WINDOW) {
            let first = self.next.wrapping_add(1);
            let count = pieces.chunks(PIECE).count();
            for piece in pieces.chunks(PIECE) {
                let mut body = [&handle[..], &at.to_be_bytes()].concat();
                put(&mut body, piece);
                self.send(kind::WRITE, &body)?;
                at += piece.len() as u64;
            }
            for number in (0u32..).take(count) {
                match self.answer(first.wrapping_add(number), kind::STATUS) {
                    Err(e) if self.is_lost => return Err(e),
                    Err(e) => drop(failed.get_or_insert(e)),
                    Ok(_) => {}
                }
            }
            if failed.is_some() {
                break;
            }
        }
        if self.can_sync && failed.is_none() {
            let mut body = Vec::new();
            put(&mut body, SYNC);
            body.extend(&handle);
            failed = self.ask(kind::EXTENDED, &body, kind::STATUS).err();
        }
        let closed = self.close(&handle);
        failed.map_or(closed, Err)
    }

    #[cfg(test)]
    pub(super) fn kill(&mut self) {
        let child = self.child.as_mut().unwrap();
        child.kill().unwrap();
        child.wait().unwrap();
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        if let Some(child) = &mut self.child {
            let _ended = child.kill(); // fails if it has ended
            let _reaped = child.wait();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_key_of_the_server_is_an_error_of_one_sentence() {
        let words = |file: &str| {
            format!(
                "@@@ @ WARNING: REMOTE HOST IDENTIFICATION HAS CHANGED! @ @@@ The fingerprint for the ED25519 key sent by the remote \
                 host is SHA256:w7Cn/P. Please contact your system administrator. Add correct host key in {file} to get rid of this \
                 message. Offending ED25519 key in {file}:1 Host key verification failed."
            )
        };
        let known = changed_key(&words("/proc/7/fd/4")).unwrap();
        assert_eq!(
            known,
            "the server's host key is SHA256:w7Cn/P, which does not match the known key: if the new key is \
             correct, set the target again"
        );
        let own = changed_key(&words("/root/.ssh/known_hosts")).unwrap();
        assert!(own.contains("does not match /root/.ssh/known_hosts on this node"), "{own}");
        assert_eq!(changed_key("ssh: connect to host nas port 22: Connection refused"), None);
    }
}
