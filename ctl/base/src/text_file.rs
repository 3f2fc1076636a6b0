//! Reads text files written by different editors and operating systems.

use std::io::Read;
use std::path::Path;

use swarm_types::text::file;

use crate::error::{Failure, Outcome};

/// Returns the text of a file, without its byte order mark and with Unix line endings.
pub fn read(path: &Path) -> Outcome<String> {
    let bytes = std::fs::read(path).map_err(|e| Failure::io(format!("read {}", path.display()), &e))?;
    decode(&path.display().to_string(), &bytes).map_err(Failure::Refused)
}

/// Reads a password from standard input, without its line end.
pub fn password_of_input() -> Outcome<String> {
    let mut bytes = Vec::new();
    std::io::stdin().read_to_end(&mut bytes).map_err(|e| Failure::io("read the password", &e))?;
    let text = decode("the password from standard input", &bytes).map_err(Failure::Refused)?;
    Ok(text.trim_end_matches('\n').to_owned())
}

/// Does the same for bytes that have been read already.
pub fn decode(path: &str, bytes: &[u8]) -> Result<String, String> {
    let text = file::decode(bytes).map_err(|e| e.in_file(path))?;
    Ok(file::with_unix_line_ends(&text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_way_to_end_a_line_is_read_alike() {
        for end in ["\n", "\r\n", "\r"] {
            for mark in ["", "\u{feff}"] {
                let bytes = format!("{mark}# comment{end}A=1{end}{end}B=2").into_bytes();
                assert_eq!(decode("a.env", &bytes).unwrap(), "# comment\nA=1\n\nB=2");
            }
        }
    }
}
