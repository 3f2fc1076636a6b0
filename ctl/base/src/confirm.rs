//! Prompts for confirmation before something is removed.

use std::io::BufRead;

use crate::error::{Failure, Outcome};
use crate::output;

/// Prints the question and reads the answer from standard input, even if that is not a terminal.
pub fn confirmed(question: &str) -> Outcome<bool> {
    accepted(&format!("{question}\nAre you sure you want to continue?"))
}

/// Like [`confirmed`], for a question that is complete.
pub fn accepted(question: &str) -> Outcome<bool> {
    output::text(&format!("{question} [y/N] "));
    let (yes, ended) = answer(&mut std::io::stdin().lock())?;
    output::text(if ended { "\n" } else { "" });
    Ok(yes)
}

/// Returns whether the answer was yes, and whether the input had ended. Like Docker, treats all other answers and the
/// end of input as no.
fn answer(input: &mut impl BufRead) -> Outcome<(bool, bool)> {
    let mut line = String::new();
    input.read_line(&mut line).map_err(|e| Failure::io("read the answer", &e))?;
    Ok((matches!(line.trim().to_ascii_lowercase().as_str(), "y" | "yes"), line.is_empty()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_yes_is_yes() {
        for (text, yes) in [
            ("y\n", true),
            ("Yes\n", true),
            (" YES ", true),
            ("n\n", false),
            ("\n", false),
            ("yeah\n", false),
        ] {
            assert_eq!(answer(&mut text.as_bytes()).unwrap(), (yes, false), "{text:?}");
        }
        assert_eq!(answer(&mut "".as_bytes()).unwrap(), (false, true), "nobody answers");
    }
}
