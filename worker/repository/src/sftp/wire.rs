//! Messages of SFTP, version 3 (draft-ietf-secsh-filexfer-02).

use std::io;

/// Types of messages.
pub(super) mod kind {
    pub(crate) const INIT: u8 = 1;
    pub(crate) const VERSION: u8 = 2;
    pub(crate) const OPEN: u8 = 3;
    pub(crate) const CLOSE: u8 = 4;
    pub(crate) const READ: u8 = 5;
    pub(crate) const WRITE: u8 = 6;
    pub(crate) const OPENDIR: u8 = 11;
    pub(crate) const READDIR: u8 = 12;
    pub(crate) const REMOVE: u8 = 13;
    pub(crate) const MKDIR: u8 = 14;
    pub(crate) const STAT: u8 = 17;
    pub(crate) const RENAME: u8 = 18;
    pub(crate) const STATUS: u8 = 101;
    pub(crate) const HANDLE: u8 = 102;
    pub(crate) const DATA: u8 = 103;
    pub(crate) const NAME: u8 = 104;
    pub(crate) const ATTRS: u8 = 105;
    pub(crate) const EXTENDED: u8 = 200;
}

const HAS_SIZE: u32 = 1;
const HAS_OWNER: u32 = 2;
const HAS_MODE: u32 = 4;
const HAS_TIMES: u32 = 8;
const FOLDER: u32 = 0o40000;
const FILE_TYPE: u32 = 0o170_000;

/// Properties of a file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct About {
    pub(super) size: u64,
    pub(super) is_folder: bool,
}

pub(super) fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, "malformed response from the server")
}

/// Adds a text with its length.
pub(super) fn put(to: &mut Vec<u8>, text: &[u8]) {
    to.extend(u32::try_from(text.len()).unwrap_or(u32::MAX).to_be_bytes());
    to.extend(text);
}

/// Content of a message that is being read.
pub(super) struct Fields<'a>(pub(super) &'a [u8]);

impl<'a> Fields<'a> {
    fn take(&mut self, length: usize) -> io::Result<&'a [u8]> {
        let (head, rest) = self.0.split_at_checked(length).ok_or_else(malformed)?;
        self.0 = rest;
        Ok(head)
    }

    pub(super) fn number(&mut self) -> io::Result<u32> {
        let bytes = self.take(4)?.try_into().map_err(|_| malformed())?;
        Ok(u32::from_be_bytes(bytes))
    }

    pub(super) fn text(&mut self) -> io::Result<&'a [u8]> {
        let length = self.number()?;
        self.take(length as usize)
    }

    pub(super) fn about(&mut self) -> io::Result<About> {
        let (has, mut about) = (self.number()?, About::default());
        if has & HAS_SIZE != 0 {
            about.size = u64::from(self.number()?) << 32 | u64::from(self.number()?);
        }
        if has & HAS_OWNER != 0 {
            self.take(8)?;
        }
        if has & HAS_MODE != 0 {
            about.is_folder = self.number()? & FILE_TYPE == FOLDER;
        }
        if has & HAS_TIMES != 0 {
            self.take(8)?;
        }
        if has >> 31 == 1 {
            for _ in 0..self.number()? {
                let (_name, _value) = (self.text()?, self.text()?);
            }
        }
        Ok(about)
    }

    /// Reads a status. Success is no error.
    pub(super) fn status(&mut self) -> io::Result<()> {
        let code = self.number()?;
        let text = String::from_utf8_lossy(self.text().unwrap_or_default()).into_owned();
        let kind = match code {
            0 => return Ok(()),
            1 => io::ErrorKind::UnexpectedEof,
            2 => io::ErrorKind::NotFound,
            3 => io::ErrorKind::PermissionDenied,
            _ => io::ErrorKind::Other,
        };
        Err(io::Error::new(kind, format!("the server returned: {text}")))
    }
}
