//! Text files as editors of all operating systems write them. Every reader of such a file uses [`decode`].

use encoding_rs::UTF_8;

/// Reason why a file is not text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// Some bytes are no character.
    #[error("not UTF-8: save the file as UTF-8, or convert it with iconv")]
    Malformed,
    /// The file is binary, or in UTF-16 without a byte order mark.
    #[error("a NUL byte, as in UTF-16 without a byte order mark: save the file as UTF-8")]
    Nul,
}

/// The first place at which a file is not text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {problem}")]
pub struct NotText {
    /// Counted from 1.
    pub line: usize,
    /// In characters, counted from 1.
    pub column: usize,
    /// What is wrong there.
    pub problem: Problem,
}

impl NotText {
    /// Returns the message for the file with this name.
    pub fn in_file(self, name: &str) -> String {
        format!("{name}:{}: {}", self.line, self.problem)
    }
}

/// Returns the text of a file in UTF-8, or in UTF-16 with a byte order mark. The mark is removed, and line ends stay.
///
/// # Errors
/// If it has another encoding.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let (text, _, is_malformed) = UTF_8.decode(bytes);
    checked(text.into_owned(), is_malformed)
}

/// Does the same as [`decode`] for a format that ignores the text around its parts, such as PEM. That may have any encoding.
pub fn decode_lossy(bytes: &[u8]) -> String {
    UTF_8.decode(bytes).0.into_owned()
}

/// Returns the text of a `.dockerignore` with Unix line ends, and without its comments, which may be in any encoding.
///
/// # Errors
/// See [`decode`]. A pattern that cannot be read would add the files that it excludes to an image.
pub fn decode_ignore(bytes: &[u8]) -> Result<String, NotText> {
    let text = with_unix_line_ends(&decode_lossy(bytes));
    let is_comment = |line: &str| line.starts_with('#') && !line.contains('\0');
    let lines = text.split('\n').map(|line| if is_comment(line) { "" } else { line });
    checked(Vec::from_iter(lines).join("\n"), true)
}

fn checked(text: String, is_malformed: bool) -> Result<String, NotText> {
    let nul = text.find('\0').map(|at| (at, Problem::Nul));
    let malformed = text.find(char::REPLACEMENT_CHARACTER).filter(|_| is_malformed);
    let Some((at, problem)) = nul.or(malformed.map(|at| (at, Problem::Malformed))) else { return Ok(text) };
    let (line, column) = end_of(&text[..at]);
    Err(NotText { line, column, problem })
}

/// Returns the line and the column of the character that follows a text.
pub fn end_of(text: &str) -> (usize, usize) {
    let last = text.rsplit('\n').next().unwrap_or_default();
    (text.matches('\n').count() + 1, last.chars().count() + 1)
}

/// Replaces the line ends of Windows and of classic Mac OS.
pub fn with_unix_line_ends(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// Trims a value that may be the content of a file, as with `"$(cat FILE)"`.
pub fn trim(value: &str) -> &str {
    value.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}')
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    const ORDERS: [fn(u16) -> [u8; 2]; 2] = [u16::to_le_bytes, u16::to_be_bytes];

    fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(order).collect()
    }

    #[test]
    fn utf16_without_a_mark_is_named() {
        for text in ["A=1\r\n", "ж\r\nA=1\r\n", "# keys\r\n*.pem\r\n"] {
            for bytes in ORDERS.map(|order| utf16(text, order)) {
                assert_eq!(decode(&bytes).unwrap_err().problem, Problem::Nul, "{text}");
                assert_eq!(decode_ignore(&bytes).unwrap_err().problem, Problem::Nul, "{text}");
            }
        }
    }

    #[test]
    fn other_encodings_are_refused_at_their_place() {
        let refused = decode(b"A=1\nB=\xe4\n").unwrap_err();
        assert_eq!(refused, NotText { line: 2, column: 3, problem: Problem::Malformed });
        assert!(refused.in_file("a.env").starts_with("a.env:2: not UTF-8"));
        assert_eq!(decode(b"\xff\xfea\0b").unwrap_err().problem, Problem::Malformed);
    }

    #[test]
    fn comments_of_patterns_are_in_any_encoding() {
        assert_eq!(decode_ignore(b"# f\xfcr alle\n*.pem\n").as_deref(), Ok("\n*.pem\n"));
        assert_eq!(decode_ignore(b"# f\xfcr alle\nschl\xfcssel\n").unwrap_err().line, 2);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn every_encoding_gives_the_same_text(text in "[^\0\u{feff}]{0,40}") {
            let marked = format!("\u{feff}{text}");
            let [little, big] = ORDERS.map(|order| utf16(&marked, order));
            for bytes in [text.clone().into_bytes(), marked.into_bytes(), little, big] {
                prop_assert_eq!(&decode(&bytes).unwrap(), &text);
            }
        }

        #[test]
        fn no_line_end_hides_a_pattern(lines in prop::collection::vec(("#?[a-z*.]{1,4}", "\r|\n|\r\n"), 0..6)) {
            let text: String = lines.iter().flat_map(|(line, end)| [line.as_str(), end]).collect();
            let read = decode_ignore(text.as_bytes()).unwrap();
            let patterns = lines.iter().map(|(line, _)| line).filter(|line| !line.starts_with('#'));
            prop_assert!(read.split('\n').filter(|line| !line.is_empty()).eq(patterns), "{read:?}");
        }
    }
}
