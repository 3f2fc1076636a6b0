//! Vague words in names.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::{CORES, files, no_complaints, packages};

/// Words that no new name has: Linux, Docker or Raft have a more exact one (`docs/contributing/style.md`).
const VAGUE_WORDS: &[&str] = &[
    "ask", "asked", "asker", "askers", "asking", "asks", "birth", "births", "born", "hear", "heard",
    "hearing", "hears", "heir", "heirs", "newborn", "news", "nobody", "nobodys", "reborn", "said", "say",
    "saying", "says", "seat", "seated", "seats", "tell", "telling", "tells", "told", "truth", "truths",
    "unasked", "unborn", "unheard", "unsaid", "untold", "ways", "wish", "wished", "wishes",
];

/// Number of names with one of [`VAGUE_WORDS`] in the code of a crate, by folder; each use counts. A number may only
/// fall. The cores and all other crates without a line have none.
const VAGUE_NAMES: &[(&str, usize)] = &[
    ("ctl", 63),
    ("ctl/admin", 26),
    ("ctl/base", 42),
    ("ctl/cluster", 104),
    ("ctl/compose", 2),
    ("ctl/container", 8),
    ("ctl/flags", 45),
    ("ctl/host", 2),
    ("deploy/dev", 18),
    ("gateway", 151),
    ("gateway/model", 28),
    ("identity", 35),
    ("manager/acme", 3),
    ("manager/raft", 83),
    ("node", 49),
    ("proto", 24),
    ("stack", 8),
    ("sys", 20),
    ("tests", 524),
    ("tests/bench", 48),
    ("tests/sim", 189),
    ("types", 14),
    ("worker/agent", 58),
    ("worker/archive", 1),
    ("worker/build", 30),
    ("worker/image", 56),
    ("worker/network/dns", 185),
    ("worker/network/https", 14),
    ("worker/network/kernel", 7),
    ("worker/network/node", 37),
    ("worker/network/wireguard", 68),
    ("worker/repository", 6),
    ("worker/runtime", 97),
    ("worker/shim", 28),
    ("worker/volume", 3),
    ("xtask", 5),
];

/// Returns the length in bytes of the comment, string or character with which `code` begins.
fn comment_or_literal(code: &str) -> Option<usize> {
    let through = |from: usize, end: &str| code[from..].find(end).map(|at| from + at + end.len());
    if code.starts_with("//") {
        return Some(through(2, "\n").unwrap_or(code.len()));
    }
    if code.starts_with("/*") {
        return through(2, "*/");
    }
    if let Some(raw) = ["r", "br", "cr"].into_iter().find_map(|prefix| code.strip_prefix(prefix)) {
        let text = raw.trim_start_matches('#').strip_prefix('"')?;
        let hashes = &raw[..raw.len() - text.len() - 1];
        return through(code.len() - text.len(), &format!("\"{hashes}"));
    }
    // A lifetime begins like a character, and has no closing quote.
    let is_character =
        code.starts_with("'\\") || (code.starts_with('\'') && code.chars().nth(2) == Some('\''));
    if !is_character && !code.starts_with('"') {
        return None;
    }
    let quote = if is_character { '\'' } else { '"' };
    let mut is_escaped = false;
    for (at, c) in code.char_indices().skip(1) {
        if c == quote && !is_escaped {
            return Some(at + 1);
        }
        is_escaped = c == '\\' && !is_escaped;
    }
    None
}

/// Returns the identifiers, keywords and numbers of Rust code, without the words of comments and literals.
fn names(code: &str) -> Vec<&str> {
    let is_in_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let mut found = Vec::new();
    let mut rest = code;
    while let Some(first) = rest.chars().next() {
        let length = match comment_or_literal(rest) {
            Some(length) => length,
            None if is_in_name(first) => {
                let length = rest.find(|c: char| !is_in_name(c)).unwrap_or(rest.len());
                found.push(&rest[..length]);
                length
            }
            None => first.len_utf8(),
        };
        rest = rest[length..].trim_start();
    }
    found
}

/// True if a word of a name in snake case or camel case is one of [`VAGUE_WORDS`].
fn is_vague(name: &str) -> bool {
    let mut snake = String::new();
    let mut follows_lower = false;
    for c in name.chars() {
        if follows_lower && c.is_ascii_uppercase() {
            snake.push('_');
        }
        follows_lower = c.is_ascii_lowercase();
        snake.push(c.to_ascii_lowercase());
    }
    snake.split(|c: char| !c.is_ascii_alphabetic()).any(|word| VAGUE_WORDS.contains(&word))
}

#[test]
fn vague_names_are_found_in_code_only() {
    let code = r##"
        // told
        fn tell_all<'a>(task: &'a Seat, always: [char; 2]) { /* said */
            let heard2 = ("said \" told \\", '"', '\'', 'é', r#"ask " ask"#, br"\", MOST_ASKED, AskHost);
        }"##;
    let found: Vec<&str> = names(code).into_iter().filter(|name| is_vague(name)).collect();
    assert_eq!(found, ["tell_all", "Seat", "heard2", "MOST_ASKED", "AskHost"]);
}

#[test]
fn vague_names_only_get_fewer() {
    let limits: BTreeMap<&str, usize> = VAGUE_NAMES.iter().copied().collect();
    assert!(CORES.iter().all(|core| !limits.contains_key(core)), "a core has no line in VAGUE_NAMES");
    let folders: Vec<String> = packages().into_values().map(|package| package.folder).collect();
    let texts = files(&[".rs"]);
    let mut found: BTreeMap<&str, Vec<&str>> = limits.keys().map(|folder| (*folder, Vec::new())).collect();
    for (path, text) in &texts {
        // The folder of a crate may be inside that of another.
        let around = folders.iter().filter(|folder| Path::new(path).starts_with(folder.as_str()));
        let Some(folder) = around.max_by_key(|folder| folder.len()) else { continue };
        let vague = names(text).into_iter().filter(|name| is_vague(name));
        found.entry(folder.as_str()).or_default().extend(vague);
    }
    let mut complaints = Vec::new();
    for (folder, vague) in found {
        let (count, limit) = (vague.len(), limits.get(folder).copied().unwrap_or(0));
        if count > limit {
            let distinct: BTreeSet<&str> = vague.into_iter().collect();
            complaints
                .push(format!("{folder} has {count}, over {limit}: rename the new ones of {distinct:?}"));
        } else if count < limit {
            complaints.push(format!("{folder} has {count}, under {limit}: lower its number in VAGUE_NAMES"));
        }
    }
    no_complaints("names with a word of VAGUE_WORDS (tests/tests/tidy/names.rs)", &complaints);
}
