//! Lengths of files and functions.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use crate::{before_tests, no_complaints, root, sources};

/// Most lines of a file, without its tests, unless [`LONG_ONES`] lists it.
const LONG_FILE: usize = 400;
/// Most lines of a listed file, such as a state machine that stays in one piece.
const LONGEST_FILE: usize = 800;
/// Most lines of a function, unless [`LONG_ONES`] lists it.
const LONG_FUNCTION: usize = 70;
/// Path of the list of files and functions that may be longer, each with the reason.
const LONG_ONES: &str = "tests/tidy_long.txt";

/// Returns the names and lengths of the functions in formatted code.
fn functions(text: &str) -> Vec<(String, usize)> {
    let lines: Vec<&str> = text.lines().collect();
    let mut found = Vec::new();
    for (at, line) in lines.iter().enumerate() {
        let code = line.trim_start();
        let words: Vec<&str> = code.split([' ', '(', '<']).collect();
        let Some(fn_at) = words.iter().position(|word| *word == "fn") else { continue };
        let before = ["pub", "crate)", "super)", "const", "async", "unsafe", "extern", "\"C\"", ""];
        if !words[..fn_at].iter().all(|word| before.contains(word)) {
            continue;
        }
        let indent = &line[..line.len() - code.len()];
        // in formatted code the closing brace is alone on its line, with the indentation of the function
        let end = lines[at..].iter().position(|l| l.strip_prefix(indent) == Some("}"));
        let body = lines[at..].iter().position(|l| l.ends_with('{'));
        let declared =
            lines[at..].iter().position(|l| l.ends_with(';') || l.ends_with("; }") || l.ends_with("}"));
        if let (Some(end), Some(body)) = (end, body)
            && declared.is_none_or(|declared| body <= declared)
        {
            found.push((words[fn_at + 1].to_owned(), end + 1));
        }
    }
    found
}

#[test]
fn long_files_and_functions_are_listed() {
    let listed = fs::read_to_string(root().join(LONG_ONES)).expect("the list of long ones");
    let listed: BTreeSet<&str> = listed
        .lines()
        .map(|l| l.split('#').next().unwrap_or_default().trim())
        .filter(|l| !l.is_empty())
        .collect();
    let mut long = BTreeMap::new();
    for (path, text) in sources() {
        let own = before_tests(&text);
        let length = own.lines().count();
        assert!(length <= LONGEST_FILE, "{path} has {length} lines: split it by topic");
        if length > LONG_FILE {
            long.insert(path.clone(), length);
        }
        for (name, length) in functions(own).into_iter().filter(|(_, length)| *length > LONG_FUNCTION) {
            long.insert(format!("{path}::{name}"), length);
        }
    }
    let new = long.iter().filter(|(what, _)| !listed.contains(what.as_str()));
    let new = new.map(|(what, lines)| format!("{what} has {lines} lines: split it by topic, or list it"));
    let gone = listed.iter().filter(|what| !long.contains_key(**what));
    let gone = gone.map(|what| format!("{what} is not long any more: remove it from the list"));
    no_complaints(LONG_ONES, &new.chain(gone).collect::<Vec<_>>());
}

#[test]
fn functions_are_measured() {
    let text = "impl A {\n    pub(crate) async fn a(\n        x: u8,\n    ) -> u8 {\n        x\n    }\n\n    fn b() {}\n}\n\
                trait T {\n    fn c(&self);\n    fn d() -> u8;\n}\nfn e<T>() {\n    1\n}\n// fn f() {\n";
    assert_eq!(functions(text), [("a".to_owned(), 5), ("e".to_owned(), 3)]);
}
