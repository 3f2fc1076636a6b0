//! The search in logs. Nodes run it on the logs of tasks, and clients on other logs.

const ESCAPE: u8 = 0x1b;
const BELL: u8 = 7;

/// Texts that a line must contain. The default matches every line.
#[derive(Debug, Clone, Default)]
pub struct Search {
    exact: String,
    lowercase: String,
}

impl Search {
    /// Returns the search for lines with both texts; that in `any_case` may have other letter cases.
    pub fn new(exact: &str, any_case: &str) -> Search {
        Search { exact: exact.to_owned(), lowercase: any_case.to_lowercase() }
    }

    /// True if the line has the texts, as it is stored or as a terminal shows it.
    pub fn matches(&self, line: &[u8]) -> bool {
        let has_texts = |line: &[u8]| {
            let lowercase = || String::from_utf8_lossy(line).to_lowercase();
            has_bytes(line, &self.exact)
                && (self.lowercase.is_empty() || lowercase().contains(&self.lowercase))
        };
        has_texts(line) || (line.contains(&ESCAPE) && has_texts(&without_escapes(line)))
    }
}

/// Removes the sequences for colors and cursor movements (CSI), and for titles and links (OSC).
fn without_escapes(line: &[u8]) -> Vec<u8> {
    let mut parts = line.split(|byte| *byte == ESCAPE);
    let mut shown = parts.next().unwrap_or_default().to_vec();
    for part in parts {
        let end = match part {
            [b'[', rest @ ..] => rest.iter().position(|byte| (b'@'..=b'~').contains(byte)),
            [b']', rest @ ..] => rest.iter().position(|byte| *byte == BELL),
            _ => {
                shown.extend(part.strip_prefix(b"\\").unwrap_or(part));
                continue;
            }
        };
        shown.extend(end.map_or(&[][..], |end| &part[end + 2..]));
    }
    shown
}

/// A line may contain any bytes.
fn has_bytes(line: &[u8], text: &str) -> bool {
    match std::str::from_utf8(line) {
        Ok(line) => line.contains(text),
        Err(_) => text.is_empty() || line.windows(text.len()).any(|part| part == text.as_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_ignores_colors_and_links() {
        for line in [
            "\x1b[1;31mERROR\x1b[0m payment timeout",
            "ERROR \x1b]8;;https://a.example\x1b\\payment\x1b]8;;\x07 timeout\x1b[",
        ] {
            let has = |text| Search::new(text, "").matches(line.as_bytes());
            assert!(has("ERROR payment timeout") && has("\x1b[") && !has("ERRORpayment"), "{line:?}");
            assert!(Search::new("", "error PAYMENT").matches(line.as_bytes()), "{line:?}");
        }
    }

    #[test]
    fn letter_case_counts_only_in_the_exact_text() {
        let line = ["Überweisung FAILED".as_bytes(), b"\xff"].concat();
        let has = |exact, any_case| Search::new(exact, any_case).matches(&line);
        assert!(has("", "üBERWEISUNG failed") && has("FAILED", "") && has("", ""));
        assert!(!has("failed", "") && !has("", "uberweisung") && !has("FAILED", "paid"));
    }
}
