//! Commands in one text, split into words like Docker does (google/shlex): at blanks, with quotes, backslashes and comments,
//! but without variables and operators.

/// Reason why a text cannot be split. The message continues the text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum WordsError {
    /// A quote has no end.
    #[error("has an unterminated quote")]
    OpenQuote,
    /// The last character is a backslash, which changes the meaning of the next one.
    #[error("ends in a backslash")]
    Backslash,
}

/// Splits a text into words. Unlike in a shell, a backslash between double quotes always disappears.
///
/// # Errors
/// The text ends within quotes or after a backslash.
pub fn split(text: &str) -> Result<Vec<String>, WordsError> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        match (quote, letter) {
            (Some(open), _) if open == letter => quote = None,
            (None | Some('"'), '\\') => {
                let next = letters.next().ok_or(WordsError::Backslash)?;
                word.get_or_insert_default().push(next);
            }
            (None, '\'' | '"') => {
                quote = Some(letter);
                word.get_or_insert_default();
            }
            (None, '#') if word.is_none() => {
                letters.by_ref().find(|c| *c == '\n');
            }
            (None, ' ' | '\t' | '\r' | '\n') => words.extend(word.take()),
            (_, _) => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    if quote.is_some() { Err(WordsError::OpenQuote) } else { Ok(words) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words() {
        for (text, expected) in [
            ("  a  b\tc ", vec!["a", "b", "c"]),
            ("sh -c 'echo \"a b\"'", vec!["sh", "-c", "echo \"a b\""]),
            (r#"sh -c "a\nb" 'a\nb' a\nb"#, vec!["sh", "-c", "anb", r"a\nb", "anb"]),
            (r#"a\ b "c\"d" 'a b'\'c"#, vec!["a b", "c\"d", "a b'c"]),
            ("'' x''y", vec!["", "xy"]),
            ("'g\\h' # a comment\nb#c\r\n", vec!["g\\h", "b#c"]),
            ("a\u{a0}b", vec!["a\u{a0}b"]),
            ("", vec![]),
        ] {
            assert_eq!(split(text).unwrap(), expected, "{text}");
        }
        assert_eq!((split("a 'b"), split("a \"b")), (Err(WordsError::OpenQuote), Err(WordsError::OpenQuote)));
        assert_eq!((split("a\\"), split("\"a\\")), (Err(WordsError::Backslash), Err(WordsError::Backslash)));
    }
}
