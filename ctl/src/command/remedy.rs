//! Checks that the messages of all crates name existing commands, and spell each of them in one way.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use clap::{Command, CommandFactory};

use super::Cli;

/// Commands with a flag that have a name of their own, which messages use instead.
const SYNONYMS: [(&str, &str, &str); 2] =
    [("service update", "force", "service restart"), ("service update", "rollback", "service rollback")];

/// Adds the text after each `swarmctl` in the sources below `dir`, with its file. Comments, examples and tests are left out.
fn mentions(dir: &Path, found: &mut Vec<(String, String)>) {
    for path in std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if name.starts_with('.')
            || name.contains("test")
            || ["target", "gen", "xtask"].contains(&&*name)
            || path.ends_with(file!())
        {
            continue;
        }
        if path.is_dir() {
            mentions(&path, found);
        } else if name.ends_with(".rs") {
            let source = std::fs::read_to_string(&path).unwrap();
            let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
            let lines: Vec<&str> =
                code.lines().map(str::trim_start).filter(|line| !line.starts_with("//")).collect();
            let joined = lines.join("\n").replace("\\\n", "");
            for line in joined.lines().filter(|line| !line.contains("Example") && !line.contains("\\x20")) {
                found.extend(
                    line.split("swarmctl ").skip(1).map(|rest| (path.display().to_string(), rest.to_owned())),
                );
            }
        }
    }
}

/// Spellings of each flag, by command and long name.
type Spellings = BTreeMap<(String, String), BTreeSet<String>>;

/// Checks the command at the start of `text`, and records the spellings of its flags.
fn check(root: &Command, text: &str, spellings: &mut Spellings) -> Result<(), String> {
    let mut words =
        text.split(['`', '"', ';', ',', ')', ':', '|', '\\']).next().unwrap().split(' ').peekable();
    let (mut command, mut path) = (root, Vec::new());
    while let Some(next) = words.peek().and_then(|word| command.find_subcommand(word)) {
        let word = words.next().unwrap();
        if word != next.get_name() {
            return Err(format!("`{word}` is an alias of `{}`", next.get_name()));
        }
        path.push(word);
        command = next;
    }
    if path.is_empty() {
        return Ok(());
    }
    let is_word = |word: &&&str| !word.is_empty() && word.chars().all(|c| c.is_ascii_lowercase());
    if let Some(word) = words.peek().filter(is_word).filter(|_| command.is_subcommand_required_set()) {
        return Err(format!("there is no command `{word}`"));
    }
    let path = path.join(" ");
    for flag in words.take_while(|word| *word != "--").filter(|word| word.starts_with('-')) {
        let flag = flag.split(['=', '.', '{']).next().unwrap();
        let names = |arg: &clap::Arg| {
            arg.get_long()
                .map(|long| format!("--{long}"))
                .into_iter()
                .chain(arg.get_short().map(|short| format!("-{short}")))
                .collect::<Vec<_>>()
        };
        let Some(arg) = command.get_arguments().find(|arg| names(arg).iter().any(|name| name == flag)) else {
            // Several short flags in one word, a flag whose name is a variable, or the help, which `parse` handles.
            if !flag.starts_with("--") || flag.ends_with('-') || flag == "--help" {
                continue;
            }
            return Err(format!("there is no flag `{flag}`"));
        };
        let long = arg.get_long().unwrap_or(flag);
        if let Some((.., name)) = SYNONYMS.iter().find(|(of, flag, _)| *of == path && *flag == long) {
            return Err(format!("write `swarmctl {name}`"));
        }
        spellings.entry((path.clone(), long.to_owned())).or_default().insert(flag.to_owned());
    }
    Ok(())
}

fn root() -> Command {
    let mut root = Cli::command();
    root.build();
    root
}

#[test]
fn a_remedy_spells_a_command_in_one_way_everywhere() {
    let (root, mut found, mut spellings) = (root(), Vec::new(), Spellings::new());
    mentions(Path::new(".."), &mut found);
    assert!(found.len() > 100, "only {} commands were found", found.len());
    let complaint = |(file, text): &(String, String)| {
        check(&root, text, &mut spellings).err().map(|why| format!("{file}: swarmctl {text}\n    {why}"))
    };
    let mut complaints: Vec<String> = found.iter().filter_map(complaint).collect();
    let mixed = spellings.iter().filter(|(_, all)| all.len() > 1);
    complaints.extend(
        mixed.map(|((command, _), all)| format!("`swarmctl {command}` is written with {all:?}: choose one")),
    );
    assert!(complaints.is_empty(), "{}", complaints.join("\n"));
}

#[test]
fn other_spellings_are_found() {
    let (root, mut spellings) = (root(), Spellings::new());
    for wrong in ["service list`", "service frobnicate", "node rm --forced w1", "service update --force web"]
    {
        assert!(check(&root, wrong, &mut spellings).is_err(), "{wrong}");
    }
    for right in ["node rm -f {name}`, then --other", "node rm --force w1", "is not installed"] {
        assert_eq!(check(&root, right, &mut spellings), Ok(()), "{right}");
    }
    assert_eq!(spellings[&("node rm".to_owned(), "force".to_owned())].len(), 2);
}
