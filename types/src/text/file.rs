//! Text files as editors of all operating systems write them: `swarmctl`, the node and Docker's API refuse the same ones, with
//! the same reason.

/// Returns the text of a file, without its byte order mark. `name` is that of the file.
///
/// # Errors
/// Names the file, its actual encoding, and a way to convert it.
pub fn decode(name: &str, bytes: Vec<u8>) -> Result<String, String> {
    // A text has no zero bytes, unless each character has two bytes.
    if matches!(bytes.as_slice(), [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) || bytes.contains(&0) {
        return Err(format!(
            "{name} is in UTF-16, as Windows writes it: save it as UTF-8, or convert it with `iconv -f UTF-16 -t UTF-8`"
        ));
    }
    let mut text = String::from_utf8(bytes).map_err(|e| {
        let before = e.as_bytes().get(..e.utf8_error().valid_up_to()).unwrap_or_default();
        let line = before.iter().filter(|b| **b == b'\n').count() + 1;
        format!("{name}:{line}: not UTF-8: save the file as UTF-8, or convert it with iconv")
    })?;
    if text.starts_with('\u{feff}') {
        text.remove(0);
    }
    // Line ends of classic Mac OS. In a file with other line ends, a carriage return may be part of a command.
    if !text.trim_end().contains('\n') {
        let lines = text.trim_end().len();
        text = text[..lines].replace('\r', "\n") + &text[lines..];
    }
    Ok(text)
}

/// Returns the text of a `.dockerignore`, without its comments, which may be in any encoding.
///
/// # Errors
/// See [`decode`]. A pattern that cannot be read would add the files that it excludes to an image.
pub fn decode_ignore(name: &str, bytes: &[u8]) -> Result<String, String> {
    let is_comment = |line: &[u8]| line.first() == Some(&b'#');
    let lines = bytes.split(|byte| *byte == b'\n').map(|line| line.strip_suffix(b"\r").unwrap_or(line));
    let lines = lines.flat_map(|line| line.split(|byte| *byte == b'\r'));
    let lines = lines.map(|line| if is_comment(line) { b"" } else { line });
    decode(name, lines.collect::<Vec<_>>().join(&b'\n'))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(order).collect()
    }

    #[test]
    fn other_encodings_are_named() {
        for text in ["A=1\r\n", "ж\r\nA=1\r\n", "# keys\r\n*.pem\r\n"] {
            for order in [u16::to_le_bytes, u16::to_be_bytes] {
                for mark in ["\u{feff}", ""] {
                    let bytes = utf16(&format!("{mark}{text}"), order);
                    let why = decode_ignore("a.env", &bytes).unwrap_err();
                    assert!(why.starts_with("a.env is in UTF-16"), "{why}");
                    assert_eq!(decode("a.env", bytes).unwrap_err(), why);
                }
            }
        }
        assert!(decode("a.env", b"A=1\nB=\xe4\n".to_vec()).unwrap_err().starts_with("a.env:2: not UTF-8"));
        assert_eq!(decode("a.env", "\u{feff}ä\r\n".into()).as_deref(), Ok("ä\r\n"));
    }

    #[test]
    fn comments_of_patterns_are_in_any_encoding() {
        assert_eq!(decode_ignore("i", b"# f\xfcr alle\n*.pem\n").as_deref(), Ok("\n*.pem\n"));
        assert!(
            decode_ignore("i", b"# f\xfcr alle\nschl\xfcssel\n").unwrap_err().starts_with("i:2: not UTF-8")
        );
    }

    #[test]
    fn a_carriage_return_ends_a_line_unless_the_file_has_other_line_ends() {
        assert_eq!(decode("D", b"# a\rFROM b\r\n".to_vec()).as_deref(), Ok("# a\nFROM b\r\n"));
        assert_eq!(decode("D", b"FROM b\nRUN tr -d '\r'".to_vec()).as_deref(), Ok("FROM b\nRUN tr -d '\r'"));
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn no_line_end_hides_a_pattern(lines in prop::collection::vec(("#?[a-z*.]{1,4}", "\r|\n|\r\n"), 0..6)) {
            let text: String = lines.iter().flat_map(|(line, end)| [line.as_str(), end]).collect();
            let read = decode_ignore("i", text.as_bytes()).unwrap();
            let patterns = lines.iter().map(|(line, _)| line).filter(|line| !line.starts_with('#'));
            prop_assert!(read.split('\n').filter(|line| !line.is_empty()).eq(patterns), "{read:?}");
        }
    }
}
