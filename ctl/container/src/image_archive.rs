//! Checks the first bytes of an image archive, so that a wrong file is refused before it is sent to all nodes.

/// Number of bytes that are checked.
pub const START: usize = 512;

/// Returns the reason why a file with this beginning cannot be an image archive. The nodes check the content of
/// compressed files.
pub fn refuse(name: &str, start: &[u8]) -> Option<String> {
    let packed = |with, undo| Some(format!("{name} is compressed with {with}: decompress it first ({undo})"));
    match start {
        [0x1f, 0x8b, ..] | [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => None,
        [0xfd, b'7', b'z', b'X', b'Z', ..] => packed("xz", "unxz"),
        [b'B', b'Z', b'h', ..] => packed("bzip2", "bunzip2"),
        _ if is_tar_header(start) => None,
        _ => Some(format!("{name} is not an archive of docker save or an OCI layout")),
    }
}

/// True if the checksum of the tar header is correct: the sum of all bytes, with spaces in place of the checksum
/// itself.
fn is_tar_header(block: &[u8]) -> bool {
    let Some(digits) = block.get(148..156).filter(|_| block.len() == START) else { return false };
    let digits = String::from_utf8_lossy(digits).replace('\0', " ");
    let sum: u32 = block.iter().map(|b| u32::from(*b)).sum();
    let own: u32 = block[148..156].iter().map(|b| u32::from(*b)).sum();
    u32::from_str_radix(digits.trim(), 8).is_ok_and(|wanted| wanted == sum - own + 8 * 32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_known_by_its_beginning() {
        let mut header = [0u8; START];
        header[..8].copy_from_slice(b"oci-file");
        header[148..156].copy_from_slice(b"0001400\0");
        let sum: u32 = b"oci-file".iter().map(|b| u32::from(*b)).sum::<u32>() + 256;
        header[148..154].copy_from_slice(format!("{sum:06o}").as_bytes());
        header[154] = 0;
        assert_eq!(refuse("a.tar", &header), None);
        assert_eq!(refuse("a.tgz", &[0x1f, 0x8b, 8]), None);
        header[0] ^= 1;
        let expected = "app1.json is not an archive of docker save or an OCI layout";
        for other in [&header[..], b"", br#"{"a": 1}"#, &[b'x'; START]] {
            assert_eq!(refuse("app1.json", other).as_deref(), Some(expected));
        }
        assert!(refuse("a.txz", b"\xfd7zXZ\0").is_some_and(|why| why.contains("unxz")));
    }
}
