//! Keys with which a user leaves the terminal of a container that runs on: `ctrl-p,ctrl-q`, or those of the request.

use crate::problem::{Outcome, Problem};

const DEFAULT: [u8; 2] = [16, 17];

/// Looks for the keys in a terminal's input.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DetachKeys {
    /// Bytes that the keys send, at least one.
    keys: Vec<u8>,
    /// Number of these that were the last input.
    typed: usize,
}

impl DetachKeys {
    /// Parses keys as Docker's clients write them: characters and `ctrl-` with a character, separated by commas.
    pub(crate) fn parse(text: &str) -> Outcome<Self> {
        if text.is_empty() {
            return Ok(DetachKeys { keys: DEFAULT.to_vec(), typed: 0 });
        }
        let keys = text.split(',').map(key).collect::<Option<_>>().ok_or_else(|| {
            Problem::invalid(format!(
                "Invalid detach keys ({text}) provided: use a format such as `ctrl-p,ctrl-q`"
            ))
        })?;
        Ok(DetachKeys { keys, typed: 0 })
    }

    /// Returns the input for the program, and true if the user has typed all keys. The first keys are held back until the
    /// next input shows whether all follow.
    pub(crate) fn pass(&mut self, data: &[u8]) -> (Vec<u8>, bool) {
        let mut out = Vec::with_capacity(data.len());
        for byte in data {
            if self.keys[self.typed] != *byte {
                out.extend_from_slice(&self.keys[..self.typed]);
                self.typed = 0;
            }
            if self.keys[self.typed] != *byte {
                out.push(*byte);
                continue;
            }
            self.typed += 1;
            if self.typed == self.keys.len() {
                self.typed = 0;
                return (out, true);
            }
        }
        (out, false)
    }
}

/// Returns the byte that a key sends.
fn key(text: &str) -> Option<u8> {
    match text.strip_prefix("ctrl-").map(str::as_bytes) {
        Some([letter @ b'a'..=b'z']) => Some(letter - b'a' + 1),
        Some([sign @ (b'@' | b'['..=b'_')]) => Some(sign - b'@'),
        Some(_) => None,
        None => match text.as_bytes() {
            [one] => Some(*one),
            _ => None,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_read_as_docker_writes_them() {
        let keys = |text: &str| DetachKeys::parse(text).map(|keys| keys.keys);
        assert_eq!(keys(""), Ok(vec![16, 17]));
        assert_eq!(keys("ctrl-a,x,ctrl-["), Ok(vec![1, b'x', 27]));
        for wrong in ["ctrl-", "ctrl-A1", "ab", "a,,b"] {
            assert!(keys(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn only_all_keys_in_a_row_detach() {
        let mut keys = DetachKeys::parse("").unwrap();
        assert_eq!(keys.pass(b"ls\x10"), (b"ls".to_vec(), false));
        assert_eq!(keys.pass(b"x\x10\x10"), (b"\x10x\x10".to_vec(), false));
        assert_eq!(keys.pass(b"\x11rest"), (vec![], true));
    }
}
