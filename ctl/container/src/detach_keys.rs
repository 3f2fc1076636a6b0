//! The key sequence that disconnects the terminal from a running program, `ctrl-p,ctrl-q` by default.

/// Searches the typed bytes for the key sequence.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DetachKeys {
    /// The sequence as Docker's API reads it.
    pub(crate) text: String,
    keys: Vec<u8>,
    typed: usize,
}

impl DetachKeys {
    /// Parses `ctrl-p,ctrl-q`, or characters such as `a,b`. An empty text disables the keys.
    pub fn parse(text: &str) -> Result<DetachKeys, String> {
        let key = |name: &str| match name.as_bytes() {
            [key] => Ok(*key),
            [b'c' | b'C', b't' | b'T', b'r' | b'R', b'l' | b'L', b'-', key @ (b'@'..=b'_' | b'a'..=b'z')] => {
                Ok(key.to_ascii_uppercase() & 0x1f)
            }
            _ => Err(format!("invalid key `{name}`: use a character, or ctrl- and one of a-z @ [ ] ^ _ \\")),
        };
        let keys = text.split(',').filter(|_| !text.is_empty()).map(key).collect::<Result<_, _>>()?;
        let lower = |name: &str| if name.len() > 1 { name.to_ascii_lowercase() } else { name.to_owned() };
        let text = text.split(',').map(lower).collect::<Vec<_>>().join(",");
        Ok(DetachKeys { text, keys, typed: 0 })
    }

    /// Returns Docker's default, `ctrl-p,ctrl-q`.
    pub fn standard() -> DetachKeys {
        DetachKeys::parse("ctrl-p,ctrl-q").expect("valid keys")
    }

    /// Returns the bytes for the program, or `None` if the sequence is complete. Holds back its first keys until it is
    /// clear that they are not part of the sequence.
    pub(crate) fn pass(&mut self, input: &[u8]) -> Option<Vec<u8>> {
        let mut passed = Vec::with_capacity(input.len());
        for byte in input {
            if self.keys.get(self.typed) != Some(byte) {
                passed.extend_from_slice(&self.keys[..self.typed]);
                self.typed = 0;
            }
            if self.keys.get(self.typed) == Some(byte) {
                self.typed += 1;
                if self.typed == self.keys.len() {
                    return None;
                }
            } else {
                passed.push(*byte);
            }
        }
        Some(passed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_found_across_pieces_and_nothing_is_lost() {
        let mut keys = DetachKeys::parse("ctrl-p,ctrl-q").unwrap();
        assert_eq!(keys.pass(b"ls\x10"), Some(b"ls".to_vec()));
        assert_eq!(keys.pass(b"x"), Some(b"\x10x".to_vec()));
        assert_eq!(keys.pass(b"\x10\x10"), Some(b"\x10".to_vec()));
        assert_eq!(keys.pass(b"\x11"), None);
        let mut none = DetachKeys::parse("").unwrap();
        assert_eq!(none.pass(b"\x10\x11"), Some(b"\x10\x11".to_vec()));
    }

    #[test]
    fn keys_have_names() {
        assert_eq!(DetachKeys::parse("a,ctrl-[").unwrap().keys, [b'a', 0x1b]);
        assert_eq!(DetachKeys::parse("CTRL-X,A").unwrap().text, "ctrl-x,A");
        for bad in ["ctrl-", "ab", "ctrl-1", "a,,b"] {
            assert!(DetachKeys::parse(bad).is_err(), "{bad}");
        }
    }
}
