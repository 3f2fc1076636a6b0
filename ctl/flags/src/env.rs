//! Parses environment variables: `NAME=value`, or `NAME` alone with the client's own value.

use std::collections::BTreeMap;
use std::io::Read;

use swarm_ctl_base::output;

/// Function that returns the client's own variables.
pub(crate) type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Merges the lines of environment files with `flags`. The last value of a variable applies, so flags take precedence
/// over files. If the client lacks the variable of a name alone, a line of a file is left out, and a flag removes the
/// image's variable, as in Docker. The path of a file is used in messages.
pub fn merge(files: &[(String, String)], flags: &[String], own: Lookup<'_>) -> Result<Vec<String>, String> {
    let mut env = Vec::new();
    for (path, text) in files {
        let lines = lines(path, text)?;
        output::warnings(&Vec::from_iter(quotes(path, &lines)));
        env.extend(lines.iter().filter_map(|line| resolve(line, own)));
    }
    for flag in flags {
        if flag.is_empty() || flag.starts_with('=') {
            return Err(format!("invalid environment variable: `{flag}`"));
        }
        env.push(resolve(flag, own).unwrap_or_else(|| removal(flag)));
    }
    Ok(last_values(&env))
}

/// Returns `NAME=value` for each entry of a JSON object. No message has a value.
pub(crate) fn from_json(input: impl Read) -> Result<Vec<String>, String> {
    let invalid = |why: &str| {
        format!("--env-stdin: {why}: expected at most 4 MB of JSON, such as {{\"NAME\": \"value\"}}")
    };
    let mut bytes = Vec::new();
    input
        .take(swarm_stack::LARGEST_FILE as u64 + 1)
        .read_to_end(&mut bytes)
        .map_err(|e| invalid(&e.to_string()))?;
    let text = swarm_stack::document::decode("standard input", &bytes)?;
    let all: BTreeMap<String, serde_json::Value> = serde_json::from_str(&text)
        .map_err(|e| invalid(&format!("invalid input at line {}, column {}", e.line(), e.column())))?;
    let entry = |(name, value): (String, serde_json::Value)| match value.as_str() {
        _ if name.is_empty() || name.contains('=') => Err(invalid("a name is empty or contains `=`")),
        Some(text) => Ok(format!("{name}={text}")),
        None => Err(invalid(&format!("the value of {name} is not in quotes"))),
    };
    all.into_iter().map(entry).collect()
}

/// Returns each variable once: at its first place, with its last value.
fn last_values(entries: &[String]) -> Vec<String> {
    let mut last: BTreeMap<&str, &String> = BTreeMap::new();
    for entry in entries {
        last.insert(name(entry), entry);
    }
    entries.iter().filter_map(|entry| last.remove(name(entry)).cloned()).collect()
}

/// Returns the name of a variable whose value is in quotes. Docker keeps the quotes, Compose removes them.
fn quoted(line: &str) -> Option<&str> {
    let (name, value) = line.split_once('=')?;
    let value = value.trim();
    let is = |quote: char| value.len() > 1 && value.starts_with(quote) && value.ends_with(quote);
    (is('"') || is('\'')).then_some(name)
}

/// Returns `NAME=value`; none for a name alone if the client lacks the variable.
fn resolve(text: &str, own: Lookup<'_>) -> Option<String> {
    match text.contains('=') {
        true => Some(text.to_owned()),
        false => own(text).map(|value| format!("{text}={value}")),
    }
}

/// Returns the entry that removes a variable of the image.
fn removal(name: &str) -> String {
    output::warnings(&[format!(
        "{name} is not set here: containers run without it, even if their image sets it (sudo drops most variables)"
    )]);
    name.to_owned()
}

/// Sets a variable, in place if it exists, otherwise at the end.
pub(crate) fn put(env: &mut Vec<String>, entry: String) {
    let name = name(&entry);
    match env.iter_mut().find(|e| self::name(e) == name) {
        Some(old) => *old = entry,
        None => env.push(entry),
    }
}

/// Returns the part before `=`.
pub(crate) fn name(entry: &str) -> &str {
    entry.split('=').next().unwrap_or(entry)
}

/// Returns a warning about values in quotes.
fn quotes(path: &str, lines: &[String]) -> Option<String> {
    let names: Vec<_> = lines.iter().filter_map(|line| quoted(line)).collect();
    (!names.is_empty()).then(|| {
        format!(
            "{path}: the quotes around {} are part of the values, as with Docker's --env-file; Compose would remove them",
            names.join(", ")
        )
    })
}

fn lines(path: &str, text: &str) -> Result<Vec<String>, String> {
    let mut found = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let name = name(line);
        if name.is_empty() {
            return Err(format!("{path}:{number}: `{line}` has no variable name before `=`"));
        }
        if name.contains(char::is_whitespace) {
            return Err(format!("{path}:{number}: variable name `{name}` contains whitespace"));
        }
        found.push(line.to_owned());
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_has_any_value_and_its_errors_have_none() {
        let read = |text: &str| from_json(text.as_bytes());
        assert_eq!(read("\u{feff}{\"A\": \"1\\n=$B\", \"HOME\": \"\"}\r\n").unwrap(), ["A=1\n=$B", "HOME="]);
        for wrong in
            ["A=secret", "\"secret\"", r#"{"HOME": null}"#, r#"{"A=secret": ""}"#, r#"{"A": ["secret"]}"#, ""]
        {
            let error = read(wrong).unwrap_err();
            assert!(error.contains("expected") && !error.contains("secret"), "{error}");
        }
    }

    fn own(name: &str) -> Option<String> {
        (name == "HOME").then(|| "/root".to_owned())
    }

    #[test]
    fn flags_win_over_files_and_bare_names_are_looked_up() {
        let file = ("f".to_owned(), "# comment\n\nA=1\nB=x y=z \nHOME\nNOPE\n".to_owned());
        let env = merge(&[file], &["A=2".into(), "HOME=/x".into(), "C=".into()], &own).unwrap();
        assert_eq!(env, ["A=2", "B=x y=z ", "HOME=/x", "C="]);
        assert_eq!(merge(&[], &["HOME".into(), "NOPE".into()], &own).unwrap(), ["HOME=/root", "NOPE"]);
    }

    /// A search of the list for each line would take minutes.
    #[test]
    fn a_long_file_keeps_its_order_and_the_last_values() {
        let text: String = (0..100_000).map(|n| format!("V{}={n}\n", n % 90_000)).collect();
        let env = merge(&[("f".to_owned(), text)], &[], &own).unwrap();
        assert_eq!((env.len(), env[0].as_str(), env[89_999].as_str()), (90_000, "V0=90000", "V89999=89999"));
    }

    #[test]
    fn quotes_of_compose_are_explained() {
        let text = "A=\"x y\"\nB='{}'\nC=\"\nD=a\"b\"\n".to_owned();
        let env = merge(&[("a.env".into(), text.clone())], &[], &own).unwrap();
        assert_eq!(env, ["A=\"x y\"", "B='{}'", "C=\"", "D=a\"b\""]);
        let said = quotes("a.env", &lines("a.env", &text).unwrap()).unwrap();
        assert!(said.starts_with("a.env: the quotes around A, B are part of the values"), "{said}");
        assert_eq!(quotes("a.env", &["A=1".into()]), None);
    }

    #[test]
    fn nonsense_is_refused_with_its_place() {
        let file = ("my.env".to_owned(), "A=1\nB C=2\n".to_owned());
        assert_eq!(
            merge(&[file], &[], &own).unwrap_err(),
            "my.env:2: variable name `B C` contains whitespace"
        );
        assert!(merge(&[], &["=x".into()], &own).is_err());
    }
}
