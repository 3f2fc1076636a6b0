//! A stack file that comes from elsewhere, such as a browser, and may refer to nothing on this machine.

use std::io::{Error, ErrorKind};

use super::Source;
use crate::value::path::{NO_FOLDER, join};

/// A source with one file, `-`. It has no other file, no variable and no directory.
#[derive(Debug)]
pub struct Isolated(pub Vec<u8>);

impl Source for Isolated {
    fn read(&self, path: &str, most: usize) -> std::io::Result<Vec<u8>> {
        if path == "-" {
            Ok(self.0[..self.0.len().min(most)].to_vec())
        } else if path == join(NO_FOLDER, ".env", None) {
            Err(ErrorKind::NotFound.into())
        } else {
            let why = "other files are not available here: write its content into this file, or create it as a \
                       secret or config and declare that `external`";
            Err(Error::new(ErrorKind::PermissionDenied, why))
        }
    }
    fn variable(&self, _name: &str) -> Option<String> {
        None
    }
    fn folder(&self) -> String {
        NO_FOLDER.into()
    }
    fn is_file(&self, _path: &str) -> bool {
        false
    }
}
