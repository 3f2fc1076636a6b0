//! Decoder for the text of a file: converts encodings to UTF-8, and line ends to `\n`.

use crate::message::{Position, Report};

/// Maximum size of a file in bytes. A stack needs a few thousand.
pub const LARGEST_FILE: usize = 4 << 20;

/// Decodes UTF-8 or UTF-16, with or without a byte-order mark. Reports an error for other encodings.
pub(crate) fn decode(bytes: &[u8], at: Position, report: &mut Report) -> Option<String> {
    if bytes.len() > LARGEST_FILE {
        report
            .error(at, format!("the file has more than {} MB: is this the right file?", LARGEST_FILE >> 20));
        return None;
    }
    match bytes {
        [0xEF, 0xBB, 0xBF, rest @ ..] => utf8(rest, at, report),
        [0xFF, 0xFE, rest @ ..] => utf16(rest, u16::from_le_bytes, at, report),
        [0xFE, 0xFF, rest @ ..] => utf16(rest, u16::from_be_bytes, at, report),
        [first, 0, ..] if *first != 0 => utf16(bytes, u16::from_le_bytes, at, report),
        [0, second, ..] if *second != 0 => utf16(bytes, u16::from_be_bytes, at, report),
        _ => utf8(bytes, at, report),
    }
}

fn utf8(bytes: &[u8], at: Position, report: &mut Report) -> Option<String> {
    let error = match std::str::from_utf8(bytes) {
        Ok(text) => return without_control(text, at, report),
        Err(error) => error,
    };
    let (good, rest) = bytes.split_at(error.valid_up_to());
    let good = String::from_utf8_lossy(good);
    let byte = rest.first().copied().unwrap_or_default();
    report.error(
        position(at, &good),
        format!(
            "byte 0x{byte:02X} is not UTF-8: save the file as UTF-8 (it seems to be in another code page)"
        ),
    );
    None
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16, at: Position, report: &mut Report) -> Option<String> {
    let (pairs, odd) = bytes.as_chunks::<2>();
    let units: Vec<u16> = pairs.iter().map(|pair| unit(*pair)).collect();
    match String::from_utf16(&units) {
        Ok(text) if odd.is_empty() => without_control(&text, at, report),
        _ => {
            report.error(at, "the file looks like UTF-16 but is damaged: save it as UTF-8");
            None
        }
    }
}

/// Normalizes line ends. Reports control characters, which show that the file is not a text.
fn without_control(text: &str, at: Position, report: &mut Report) -> Option<String> {
    let is_text = |c: char| !c.is_control() || "\t\n\r\u{85}".contains(c);
    let Some(found) = text.find(|c| !is_text(c)) else {
        return Some(text.replace("\r\n", "\n").replace('\r', "\n"));
    };
    let character = text[found..].chars().next().unwrap_or_default();
    report.error(
        position(at, &text[..found]),
        format!("the control character U+{:04X} is not allowed in a text file", u32::from(character)),
    );
    None
}

/// Returns the position at which the text `before` ends, if it starts at the beginning of the file.
fn position(file: Position, before: &str) -> Position {
    let count = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
    let last = before.rsplit('\n').next().unwrap_or_default();
    let line = count(before.matches('\n').count()) + 1;
    Position { line, column: count(last.chars().count()) + 1, ..file }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Result<String, String> {
        let mut report = Report::default();
        let text = decode(bytes, Position::default(), &mut report);
        text.ok_or_else(|| {
            let (at, text) = report.errors.pop_first().expect("an error");
            format!("{}:{}: {text}", at.line, at.column)
        })
    }

    #[test]
    fn encodings() {
        let units = |text: &str, bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
            text.encode_utf16().flat_map(bytes).collect()
        };
        let text = "a: ü\n";
        assert_eq!(read(text.as_bytes()).as_deref(), Ok(text));
        assert_eq!(read(format!("\u{feff}{text}").as_bytes()).as_deref(), Ok(text));
        for bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            assert_eq!(read(&units(&format!("\u{feff}{text}"), bytes)).as_deref(), Ok(text));
            assert_eq!(read(&units(text, bytes)).as_deref(), Ok(text));
        }
    }

    #[test]
    fn line_ends() {
        for text in ["# a\nb: 1\n", "# a\r\nb: 1\r\n", "# a\rb: 1\r"] {
            assert_eq!(read(text.as_bytes()).as_deref(), Ok("# a\nb: 1\n"));
        }
    }

    #[test]
    fn what_is_no_text() {
        let error = |bytes: &[u8]| read(bytes).unwrap_err();
        assert!(error(b"a: 1\nb: \xfc\n").starts_with("2:4: byte 0xFC is not UTF-8"));
        assert!(error(b"a: \x1b[0m").starts_with("1:4: the control character U+001B"));
        assert!(error(b"\xff\xfea\0b").contains("damaged"));
        assert!(error(&vec![b' '; LARGEST_FILE + 1]).contains("more than 4 MB"));
    }
}
