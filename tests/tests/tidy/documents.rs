//! Links of the documents, and what the architecture must describe.

use std::fs;
use std::path::Path;

use crate::{files, no_complaints, packages, root};

/// Returns every `](target)` of a text outside of code blocks.
fn links(text: &str) -> Vec<String> {
    let mut in_code = false;
    let mut found = Vec::new();
    for line in text.lines() {
        in_code ^= line.trim_start().starts_with("```");
        if !in_code {
            let targets = line.split("](").skip(1).filter_map(|rest| rest.split(')').next());
            found.extend(targets.map(str::to_owned));
        }
    }
    found
}

/// Returns the anchor of a heading, as links name it.
fn anchor(heading: &str) -> String {
    let kept = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = kept.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    kept.map(|c| if c == ' ' { '-' } else { c }).collect()
}

/// Returns the words in backticks that name a file of the repository.
fn named_files(text: &str) -> Vec<String> {
    let folders = [
        "types", "proto", "identity", "stack", "sys", "manager", "worker", "gateway", "node", "ctl",
        "deploy", "tests", "docs", "xtask", "web",
    ];
    let endings = [".rs", ".md", ".toml", ".proto", ".sh", ".service", ".txt", ".ts", ".tsx"];
    let words = text.split('`').skip(1).step_by(2);
    let plain = |word: &&str| word.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
    let ours = words.filter(plain).filter(|word| {
        let (first, rest) = word.split_once('/').unwrap_or((word, ""));
        folders.contains(&first) && endings.iter().any(|ending| rest.ends_with(ending))
    });
    ours.map(str::to_owned).collect()
}

#[test]
fn links_and_files_in_documents_are_there() {
    let texts = files(&[".md"]);
    let mut complaints = Vec::new();
    for (path, text) in &texts {
        let folder = Path::new(path).parent().expect("in a folder").to_owned();
        for link in links(text) {
            if link.contains("://") || link.starts_with("mailto:") {
                continue;
            }
            let (file, part) = link.split_once('#').unwrap_or((&link, ""));
            let target = if file.is_empty() { root().join(path) } else { root().join(&folder).join(file) };
            let has_part = part.is_empty()
                || fs::read_to_string(&target)
                    .unwrap_or_default()
                    .lines()
                    .any(|l| l.starts_with('#') && anchor(l) == part);
            if !target.exists() || !has_part {
                complaints.push(format!("{path}: the link {link} leads nowhere"));
            }
        }
        for named in named_files(text).into_iter().filter(|named| !root().join(named).exists()) {
            complaints.push(format!("{path}: there is no file {named}"));
        }
    }
    no_complaints("documents", &complaints);
}

#[test]
fn every_crate_is_described() {
    let text = fs::read_to_string(root().join("docs/contributing/architecture.md"))
        .expect("docs/contributing/architecture.md");
    let missing = packages().into_values().map(|package| package.folder);
    let missing = missing.filter(|folder| !text.contains(&format!("| `{folder}` |")));
    no_complaints("docs/contributing/architecture.md has no line for", &missing.collect::<Vec<_>>());
}

#[test]
fn every_control_loop_is_described() {
    let read = |path: &str| fs::read_to_string(root().join(path)).expect(path);
    let (core, server) = (
        read("manager/core/src/leader.rs") + &read("manager/core/src/pass.rs"),
        read("manager/server/src/leader.rs"),
    );
    let marks = ["|view| Box::new(", "(parked, \"", ".spawn_loop(", ".spawn_once("];
    let lines =
        core.lines().chain(server.lines()).filter(|line| marks.iter().any(|mark| line.contains(mark)));
    let mut names: Vec<String> = lines.filter_map(|line| line.split('"').nth(1)).map(str::to_owned).collect();
    assert!(names.len() >= 30, "only these loops were found: {names:?}");
    let text = read("docs/contributing/architecture.md");
    let section = text.split("\n## ").find(|part| part.starts_with("Control loops")).expect("the section");
    names.retain(|name| !section.contains(&format!("`{name}`")));
    no_complaints("docs/contributing/architecture.md has no row for the control loops", &names);
}
