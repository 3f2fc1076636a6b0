//! Compares the values of generated texts and env files with those of `docker compose config` and `docker stack config`.
//!
//! `values/recorded.jsonl` has their results. `cargo xtask prove values` runs the programs.
#![allow(clippy::unwrap_used)]

mod record;

use std::collections::BTreeMap;

use serde_json::{Value, json};
use swarm_stack::{Choice, load, specs};

use super::Machine;

const RECORDED: &str = include_str!("values/recorded.jsonl");
const CASES: usize = 5000;
/// Environment of every case. `U` is not set.
const VARIABLES: [(&str, &str); 2] = [("S", "set"), ("E", "")];

/// Texts for which we differ from Compose on purpose.
const EXCEPTIONS: [&str; 3] = [
    // Compose reads a variable without a name after the value.
    "\"${S?${U-ü0}\" =}\" # c",
    "\"${U:-{$O }\"=\"\"",
    "\n:${U--a\"}a\\\\",
];

/// The value of `V`, or `unset`; none if the files are refused.
type Reading = Option<String>;

/// A text in one of the places `yaml`, `env_file` and `.env`.
#[derive(Debug)]
struct Case {
    place: String,
    text: String,
}

impl Case {
    /// Returns the files by name.
    fn files(&self) -> BTreeMap<&'static str, String> {
        let line = format!("V={}\n", self.text);
        let (keys, others) = match self.place.as_str() {
            "yaml" => (format!("environment: {{V: {}}}", json!(self.text)), vec![]),
            "env_file" => (
                "environment: {O: own}, env_file: [first.env, v.env]".to_owned(),
                vec![("first.env", "F=first\n".to_owned()), ("v.env", line)],
            ),
            _ => ("environment: {V: '${V-unset}'}".to_owned(), vec![(".env", line)]),
        };
        let yaml = format!("services:\n  a: {{image: a, {keys}}}\n");
        others.into_iter().chain([("compose.yaml", yaml)]).collect()
    }

    fn read(&self, is_local: bool) -> Reading {
        let with_file = |machine: Machine, (name, text)| machine.file(&format!("/app/{name}"), text);
        let machine = self.files().into_iter().fold(Machine::default(), with_file);
        let machine = VARIABLES.iter().fold(machine, |machine, (name, value)| machine.variable(name, value));
        let choice = Choice { files: vec!["compose.yaml".into()], is_local, ..Choice::default() };
        let loaded = load(&choice, &machine);
        // As `stack config` does. It refuses invalid templates.
        if !is_local {
            specs(&loaded, "a", &machine).stack?;
        }
        let project = loaded.project?;
        let value = project.services["a"].environment.0.get("V").cloned().flatten();
        Some(value.unwrap_or_else(|| "unset".into()))
    }
}

/// A case with the results of the other programs.
#[derive(Debug)]
struct Recorded {
    case: Case,
    compose: Reading,
    docker_stack: Reading,
}

impl Recorded {
    /// Returns a line of the recording, in which `true` stands for the result of Compose.
    fn line(&self) -> String {
        let of_stack = if self.docker_stack == self.compose { json!(true) } else { json!(self.docker_stack) };
        format!("{}\n", json!([self.case.place, self.case.text, self.compose, of_stack]))
    }

    fn parse(line: &str) -> Recorded {
        let (place, text, compose, of_stack): (_, _, Reading, Value) = serde_json::from_str(line).unwrap();
        let docker_stack = if of_stack == true { compose.clone() } else { of_stack.as_str().map(Into::into) };
        Recorded { case: Case { place, text }, compose, docker_stack }
    }

    /// Checks one of our two commands, and returns the rule that applies to it.
    fn check(&self, is_local: bool) -> Result<&'static str, String> {
        let ours = self.case.read(is_local);
        let is_stack_file = !is_local && self.case.place == "yaml";
        match (&self.compose, &ours) {
            _ if ours == self.compose => Ok("is as in Compose"),
            (Some(_), Some(_)) if is_stack_file && ours == self.docker_stack => Ok("is as in `docker stack`"),
            // Docker's daemon refuses it too.
            (Some(value), None) if !is_local && value.contains("{{") => Ok("is an invalid template"),
            (None, Some(_)) => Ok("is accepted, although Compose refuses it"),
            _ => Err(format!("local {is_local}, ours {ours:?}: {}", self.line())),
        }
    }
}

#[test]
fn values_are_those_of_compose() {
    assert_eq!(RECORDED.lines().count(), CASES);
    let (mut counts, mut wrong) = (BTreeMap::<String, usize>::new(), Vec::new());
    for recorded in RECORDED.lines().map(Recorded::parse) {
        for (command, is_local) in [("compose", true), ("stack", false)] {
            match recorded.check(is_local) {
                Ok(rule) => *counts.entry(format!("{command}: {rule}")).or_default() += 1,
                Err(_) if EXCEPTIONS.contains(&recorded.case.text.as_str()) => {
                    *counts.entry(format!("{command}: is an exception")).or_default() += 1;
                }
                Err(why) => wrong.push(why),
            }
        }
    }
    assert!(wrong.is_empty(), "{} are wrong:\n{}", wrong.len(), wrong[..wrong.len().min(40)].concat());
    expect_test::expect![[r#"
        {
            "compose: is accepted, although Compose refuses it": 356,
            "compose: is an exception": 3,
            "compose: is as in Compose": 4641,
            "stack: is accepted, although Compose refuses it": 351,
            "stack: is an exception": 3,
            "stack: is an invalid template": 14,
            "stack: is as in Compose": 4629,
            "stack: is as in `docker stack`": 3,
        }
    "#]]
    .assert_debug_eq(&counts);
}
