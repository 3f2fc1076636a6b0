//! Limits and messages for the text of a file.

use swarm_types::text::file::{self, NotText};

use crate::message::{Position, Report};

/// Maximum size of a file in bytes. A stack needs a few thousand.
pub const LARGEST_FILE: usize = 4 << 20;

/// Returns the text of a file with Unix line ends. Reports an error if it is not text.
pub(crate) fn decode(bytes: &[u8], at: Position, report: &mut Report) -> Option<String> {
    if bytes.len() > LARGEST_FILE {
        report
            .error(at, format!("the file has more than {} MB: is this the right file?", LARGEST_FILE >> 20));
        return None;
    }
    let number = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
    let position = |(line, column)| Position { line: number(line), column: number(column), ..at };
    let text = match file::decode(bytes) {
        Ok(text) => file::with_unix_line_ends(&text),
        Err(NotText { line, column, problem }) => {
            report.error(position((line, column)), problem.to_string());
            return None;
        }
    };
    let is_text = |c: char| !c.is_control() || "\t\n\u{85}".contains(c);
    let Some((found, control)) = text.char_indices().find(|(_, c)| !is_text(*c)) else { return Some(text) };
    let why = format!("the control character U+{:04X} is not allowed in a text file", u32::from(control));
    report.error(position(file::end_of(&text[..found])), why);
    None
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
    fn line_ends() {
        for text in ["# a\nb: 1\n", "# a\r\nb: 1\r\n", "# a\rb: 1\r"] {
            assert_eq!(read(text.as_bytes()).as_deref(), Ok("# a\nb: 1\n"));
        }
    }

    #[test]
    fn what_is_no_text() {
        let error = |bytes: &[u8]| read(bytes).unwrap_err();
        assert!(error(b"a: 1\nb: \xfc\n").starts_with("2:4: not UTF-8"));
        assert!(error(b"a: \x1b[0m").starts_with("1:4: the control character U+001B"));
        assert!(error(b"a\0:\0").contains("UTF-16 without a byte order mark"));
        assert!(error(&vec![b' '; LARGEST_FILE + 1]).contains("more than 4 MB"));
    }
}
