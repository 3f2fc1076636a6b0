//! Checks a Dockerfile for likely mistakes, by the rules of Docker's build checks (`docker build --check`).

use std::collections::BTreeMap;

use super::instruction::{Command, Instruction, Step};
use super::stages::{Dockerfile, Stage};
use super::words;

/// A likely mistake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Finding {
    /// Name of the rule, as in Docker's documentation.
    pub(super) rule: &'static str,
    /// Line number, from 1.
    pub(super) line: usize,
    /// Description of the mistake.
    pub(super) why: String,
}

/// Parts of the names of variables that contain secrets.
const SECRETS: [&str; 10] =
    ["apikey", "auth", "credential", "credentials", "key", "password", "pword", "passwd", "secret", "token"];
/// Names of stages that have a meaning of their own.
const RESERVED: [&str; 2] = ["scratch", "context"];

/// Rules that a comment `# check=skip=A,B` at the start of the Dockerfile switches off; `all` stands for every rule.
fn skipped(text: &str) -> Vec<String> {
    let comments = text.lines().map_while(|line| line.trim().strip_prefix('#'));
    let check = comments.filter_map(|comment| comment.split_once('=')).find(|(key, _)| key.trim() == "check");
    let settings = check.map_or("", |(_, value)| value.trim()).split(';');
    let skip = settings.filter_map(|setting| setting.trim().strip_prefix("skip="));
    skip.flat_map(|rules| rules.split(',')).map(|rule| rule.trim().to_owned()).collect()
}

/// Returns all likely mistakes, in the order of their lines. `text` is the Dockerfile as written.
pub(super) fn lint(file: &Dockerfile, text: &str) -> Vec<Finding> {
    let mut found = casing(file);
    let mut names: Vec<&str> = Vec::new();
    for stage in &file.stages {
        found.extend(from(stage, &names));
        names.extend(Some(stage.name.as_str()).filter(|name| !name.is_empty()));
        found.extend(repeated(stage));
        let mut has_workdir = false;
        for step in &stage.steps {
            if let Instruction::Workdir(dir) = &step.instruction {
                let is_absolute = dir.starts_with(['/', '$', '"', '\'']);
                if !is_absolute && !has_workdir {
                    let why = format!(
                        "Relative workdir {dir:?} can have unexpected results if the base image changes"
                    );
                    found.push(Finding { rule: "WorkdirRelativePath", line: step.line, why });
                }
                has_workdir |= is_absolute;
            }
        }
    }
    found.extend(file.args.iter().chain(file.stages.iter().flat_map(|stage| &stage.steps)).flat_map(of_step));
    let skipped = skipped(text);
    found.retain(|finding| !skipped.iter().any(|rule| rule == "all" || rule == finding.rule));
    found.sort_by_key(|finding| (finding.line, finding.rule));
    found
}

/// Checks that all instructions are in upper case, or all in lower case.
fn casing(file: &Dockerfile) -> Vec<Finding> {
    let own = file.stages.iter().flat_map(|stage| {
        let steps = stage.steps.iter().map(|step| (step.line, step.text.as_str()));
        std::iter::once((stage.line, stage.text.as_str())).chain(steps)
    });
    let global = file.args.iter().map(|step| (step.line, step.text.as_str()));
    let all: Vec<(usize, &str)> = global
        .chain(own)
        .map(|(line, text)| (line, text.split_whitespace().next().unwrap_or_default()))
        .collect();
    let is_upper = |name: &str| name.chars().all(char::is_uppercase);
    let is_lower = |name: &str| name.chars().all(char::is_lowercase);
    let upper = all.iter().filter(|(_, name)| is_upper(name)).count();
    let lower = all.iter().filter(|(_, name)| is_lower(name)).count();
    let is_mostly_upper = upper >= lower;
    let wanted = if is_mostly_upper { "uppercase" } else { "lowercase" };
    let fits = |name: &str| if is_mostly_upper { is_upper(name) } else { is_lower(name) };
    let others = all.iter().filter(|(_, name)| !fits(name));
    let finding = |(line, name): &(usize, &str)| Finding {
        rule: "ConsistentInstructionCasing",
        line: *line,
        why: format!("Command '{name}' should match the case of the command majority ({wanted})"),
    };
    others.map(finding).collect()
}

/// Checks a `FROM`. `earlier` are the names of the stages before it.
fn from(stage: &Stage, earlier: &[&str]) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut add = |rule, why| found.push(Finding { rule, line: stage.line, why });
    let words: Vec<&str> = stage.text.split_whitespace().collect();
    if let [from, .., keyword, name] = words.as_slice()
        && keyword.eq_ignore_ascii_case("as")
    {
        if from.chars().all(char::is_uppercase) != keyword.chars().all(char::is_uppercase) {
            add("FromAsCasing", format!("'{keyword}' and '{from}' keywords' casing do not match"));
        }
        if name.chars().any(char::is_uppercase) {
            add("StageNameCasing", format!("Stage name '{name}' should be lowercase"));
        }
    }
    if RESERVED.contains(&stage.name.as_str()) {
        let why = format!("Stage name should not use the same name as reserved stage {:?}", stage.name);
        add("ReservedStageName", why);
    }
    if earlier.contains(&stage.name.as_str()) {
        let why = format!("Duplicate stage name {:?}, stage names should be unique", stage.name);
        add("DuplicateStageName", why);
    }
    found
}

/// Finds instructions of which only the last one in a stage counts.
fn repeated(stage: &Stage) -> Vec<Finding> {
    let mut last: BTreeMap<&str, usize> = BTreeMap::new();
    let mut found = Vec::new();
    for step in &stage.steps {
        let name = match step.instruction {
            Instruction::Cmd(_) => "CMD",
            Instruction::Entrypoint(_) => "ENTRYPOINT",
            Instruction::Healthcheck(_) => "HEALTHCHECK",
            _ => continue,
        };
        if let Some(line) = last.insert(name, step.line) {
            let why = format!(
                "Multiple {name} instructions should not be used in the same stage because only the last one will be used"
            );
            found.push(Finding { rule: "MultipleInstructionsDisallowed", line, why });
        }
    }
    found
}

/// Checks an instruction without the others.
fn of_step(step: &Step) -> Vec<Finding> {
    let finding = |rule, why| Finding { rule, line: step.line, why };
    let name = step.text.split_whitespace().next().unwrap_or_default().to_ascii_uppercase();
    match &step.instruction {
        Instruction::Cmd(Command::Shell(_)) | Instruction::Entrypoint(Command::Shell(_)) => {
            let why = format!(
                "JSON arguments recommended for {name} to prevent unintended behavior related to OS signals"
            );
            vec![finding("JSONArgsRecommended", why)]
        }
        Instruction::Maintainer(_) => {
            let why = "Maintainer instruction is deprecated in favor of using label".to_owned();
            vec![finding("MaintainerDeprecated", why)]
        }
        Instruction::Env(pairs) => {
            let mut found: Vec<Finding> = secrets(&name, pairs.iter().map(|(name, _)| name))
                .map(|why| finding("SecretsUsedInArgOrEnv", why))
                .collect();
            found.extend(legacy(&name, &step.text).map(|why| finding("LegacyKeyValueFormat", why)));
            found
        }
        Instruction::Label(_) => {
            legacy(&name, &step.text).map(|why| finding("LegacyKeyValueFormat", why)).into_iter().collect()
        }
        Instruction::Arg(args) => secrets(&name, args.iter().map(|(name, _)| name))
            .map(|why| finding("SecretsUsedInArgOrEnv", why))
            .collect(),
        _ => Vec::new(),
    }
}

/// Finds variables whose names are those of secrets, which every user of the image could read.
fn secrets<'a>(instruction: &str, names: impl Iterator<Item = &'a String>) -> impl Iterator<Item = String> {
    let is_secret = |name: &&String| {
        let name = name.to_ascii_lowercase();
        let mut parts = name.split('_');
        !name.contains("public") && parts.any(|part| SECRETS.contains(&part))
    };
    names.filter(is_secret).map(move |name| {
        format!("Do not use ARG or ENV instructions for sensitive data ({instruction} {name:?})")
    })
}

/// Returns the reason against `ENV NAME VALUE`, the old form with a space.
fn legacy(instruction: &str, text: &str) -> Option<String> {
    let words = words::split(text, '\\');
    let first = words.get(1)?;
    (!first.contains('=')).then(|| {
        format!(
            "\"{instruction} key=value\" should be used instead of legacy \"{instruction} key value\" format"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(text: &str) -> Vec<(usize, &'static str)> {
        let found = lint(&Dockerfile::parse(text).unwrap(), text);
        found.into_iter().map(|finding| (finding.line, finding.rule)).collect()
    }

    /// The examples of Docker's page on build checks.
    #[test]
    fn mistakes_are_found_by_the_rules_of_docker() {
        for (text, expected) in [
            ("FROM alpine\nCMD [\"a\"]", &[][..]),
            ("FROM debian:latest as builder", &[(1, "FromAsCasing")]),
            ("FROM alpine AS BuilderBase", &[(1, "StageNameCasing")]),
            ("FROM a AS x\nFROM b AS x", &[(2, "DuplicateStageName")]),
            ("FROM alpine AS scratch", &[(1, "ReservedStageName")]),
            ("FROM a\nCMD my start", &[(2, "JSONArgsRecommended")]),
            ("FROM a\nMAINTAINER moby", &[(2, "MaintainerDeprecated")]),
            ("FROM a\nWORKDIR usr/src", &[(2, "WorkdirRelativePath")]),
            ("FROM a\nWORKDIR /usr\nWORKDIR src", &[]),
            ("FROM a\nENV DIR /x\nLABEL a=b", &[(2, "LegacyKeyValueFormat")]),
            ("ARG AWS_SECRET_KEY\nFROM a\nENV PUBLIC_KEY=x", &[(1, "SecretsUsedInArgOrEnv")]),
            ("FROM a\nCMD [\"a\"]\nCMD [\"b\"]", &[(2, "MultipleInstructionsDisallowed")]),
            ("FROM a\nrun x\nRUN y", &[(2, "ConsistentInstructionCasing")]),
            ("# check=skip=JSONArgsRecommended;error=true\nFROM a\nCMD x", &[]),
            ("# syntax=docker/dockerfile:1\n# check=skip=all\nFROM a as X\nCMD x", &[]),
        ] {
            assert_eq!(rules(text), expected, "{text}");
        }
    }
}
