//! Name filters: regular expressions and patterns with `*`.

use globset::GlobBuilder;
use regex_lite::Regex;

/// True if the text equals `wanted` or the regular expression `wanted` matches a part of it. Like Docker, accepts
/// `^web$` and `a|b`, and a plain word matches any part of a name.
pub fn finds(wanted: &str, text: &str) -> bool {
    wanted == text || Regex::new(wanted).is_ok_and(|expression| expression.is_match(text))
}

/// True if the whole text matches the pattern. `*` matches any characters but `/`, `?` one character, `[a-z]` one of
/// these.
pub fn is_like(pattern: &str, text: &str) -> bool {
    // In Docker's patterns, `**` does not cross a `/` either.
    let glob = GlobBuilder::new(&pattern.replace("**", "*")).literal_separator(true).build();
    glob.is_ok_and(|glob| glob.compile_matcher().is_match(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_found_as_people_write_them() {
        for (wanted, is_found) in [
            ("web", true),
            ("^web", true),
            ("^web.1.x$", true),
            ("^1", false),
            ("x$", true),
            ("db|web", true),
            ("db|cache", false),
            ("(", false),
        ] {
            assert_eq!(finds(wanted, "web.1.x"), is_found, "{wanted}");
        }
        assert!(finds("a(b", "a(b"), "no expression, but the name itself");
    }

    #[test]
    fn patterns_stop_at_slashes() {
        let all = ["demo", "demo:1", "d*:1", "*:?", "[a-f]emo*", "dem\\o:1"];
        assert_eq!(all.map(|pattern| is_like(pattern, "demo:1")), [false, true, true, true, true, true]);
        assert!(is_like("*/x*", "hub/x") && !is_like("d*", "demo/x") && !is_like("", "demo"));
        assert!(is_like("127.0.0.1:5000/app", "127.0.0.1:5000/app") && !is_like("a.b", "axb"));
    }
}
