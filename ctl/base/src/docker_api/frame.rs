//! Output of a program without a terminal: frames with a header of eight bytes, which names the stream and the length.

/// Collects received bytes until a frame is complete.
#[derive(Debug, Default)]
pub struct Frames(Vec<u8>);

impl Frames {
    /// Size of a frame's header in bytes.
    pub const HEADER: usize = 8;

    /// Adds received bytes.
    pub fn add(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    /// Returns the next complete frame: true for standard error, and the bytes.
    pub fn pop(&mut self) -> Option<(bool, Vec<u8>)> {
        let header = self.0.get(..Self::HEADER)?;
        let length = u32::from_be_bytes([header[4], header[5], header[6], header[7]]);
        let end = Self::HEADER + usize::try_from(length).ok()?;
        // 2 is standard error, 3 an error of the daemon.
        let is_error = header[0] >= 2;
        self.0.get(..end)?;
        let frame: Vec<u8> = self.0.drain(..end).skip(Self::HEADER).collect();
        Some((is_error, frame))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_found_in_any_pieces() {
        let sent = b"\x01\0\0\0\0\0\0\x02hi\x02\0\0\0\0\0\0\x01!\x01\0\0\0\0\0\0\0";
        for length in 1..sent.len() {
            let (mut frames, mut found) = (Frames::default(), Vec::new());
            for piece in sent.chunks(length) {
                frames.add(piece);
                found.extend(std::iter::from_fn(|| frames.pop()));
            }
            assert_eq!(found, [(false, b"hi".to_vec()), (true, b"!".to_vec()), (false, vec![])]);
        }
    }
}
