//! Fuzz target `env_file`: the input is a file with variables.

use super::Files;
use crate::env_file::{Surroundings, parse, parse_raw};
use crate::{Source, variables_in};

/// Returns the inputs from which the fuzzer starts.
pub fn seeds() -> Vec<Vec<u8>> {
    let texts = [
        "B=1\nexport C=two words # comment\n# line\n\nA\nD: ä\n",
        "B='it\\'s\n$A'\nC=\"a\\n\\\"\\$ $A\n\" # end\n",
        "B=${A:-x}${N-${A:+y}}$$\nC=${B:?unset}$B\nD=${N?}\n",
    ];
    texts.map(Vec::from).into()
}

/// Checks that encodings and line ends do not change the values, and that quoted values are read as they were.
pub fn check(input: &[u8]) {
    let read = |bytes: &[u8]| variables_in("/app/.env", &Files(vec![(".env", bytes)])).ok();
    let found = read(input);
    let Ok(text) = std::str::from_utf8(input) else { return };
    let lookup = |name: &str| Files(Vec::new()).variable(name);
    let around = Surroundings::of(&lookup);
    let lines = 1..=text.split('\n').count();
    for problem in [parse(text, &around), parse_raw(text, &around)].iter().flat_map(|file| &file.problems) {
        assert!(lines.contains(&(problem.line as usize)), "{problem:?}");
    }
    let Some(found) = found.filter(|_| !text.contains(['\r', '\0', '\u{feff}'])) else { return };
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for saved in [windows.as_bytes(), &utf16] {
        assert_eq!(read(saved).as_ref(), Some(&found));
    }
    let line = |(name, value): (&String, &String)| {
        let escaped =
            value.replace('\\', r"\\").replace('"', "\\\"").replace('$', r"\$").replace('\r', r"\r");
        format!("{name}=\"{escaped}\"\n")
    };
    assert_eq!(parse(&found.iter().map(line).collect::<String>(), &around).found, found);
}

#[test]
fn seeds_pass() {
    seeds().iter().for_each(|seed| check(seed));
}
