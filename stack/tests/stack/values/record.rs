//! Generates the cases, and runs Docker's clients on them.

use std::path::{Path, PathBuf};
use std::process::Command;

use swarm_types::id::{IdSource, Seed};

use super::{CASES, Case, Reading, Recorded, VARIABLES};

const PLAIN: &str =
    r#"a|b|n|t|0|101| | |$|$|$$|$S|$U|${S}|${E}|{|}|#| #|'|"|\|\|\\|\$|\"|-|:|=|!|(|ü|$O|${F}"#;
const OPERATORS: &str = "${U:-|${U-|${S:-|${E:-|${E-|${S:+|${U+|${S?|${E:?|${";

struct Generator(IdSource);

impl Generator {
    fn pick<'a>(&mut self, all: &'a str) -> &'a str {
        let all: Vec<&str> = all.split('|').collect();
        all[usize::try_from(self.0.below(all.len() as u64)).unwrap()]
    }

    fn text(&mut self, depth: u64) -> String {
        let count = 1 + self.0.below(5 - depth);
        let part = |_| match self.0.below(20) {
            0 => self.pick("\n|\n|\t").to_owned(),
            1..=4 if depth < 2 => {
                [self.pick(OPERATORS), &self.text(depth + 1), self.pick("}|}|}|}|}|")].concat()
            }
            _ => self.pick(PLAIN).to_owned(),
        };
        (0..count).map(part).collect()
    }

    fn case(&mut self) -> Case {
        let place = self.pick("yaml|yaml|env_file|env_file|.env");
        let quote = if place == "yaml" { "" } else { self.pick(r#"||"|"|'"#) };
        let after = if quote.is_empty() { "" } else { self.pick("|||||| # c|a") };
        Case { place: place.into(), text: format!("{quote}{}{quote}{after}", self.text(0)) }
    }
}

struct Programs {
    compose: PathBuf,
    docker: PathBuf,
}

impl Programs {
    fn find() -> Programs {
        let path =
            |name: &str| PathBuf::from(std::env::var_os(name).unwrap_or_else(|| panic!("{name} is not set")));
        Programs { compose: path("SWARM_COMPOSE"), docker: path("SWARM_DOCKER") }
    }

    fn record(&self, case: Case, dir: &Path) -> Recorded {
        std::fs::create_dir(dir).unwrap();
        case.files().iter().for_each(|(name, text)| std::fs::write(dir.join(name), text).unwrap());
        let unescaped = |reading: Reading| reading.map(|value| value.replace("$$", "$"));
        let recorded = Recorded {
            compose: unescaped(run(&self.compose, "-p a config --format json", dir)),
            docker_stack: run(&self.docker, "stack config -c compose.yaml", dir),
            case,
        };
        std::fs::remove_dir_all(dir).unwrap();
        recorded
    }
}

fn run(program: &Path, words: &str, dir: &Path) -> Reading {
    let mut command = Command::new(program);
    command.args(words.split(' ')).current_dir(dir).env_clear().envs(VARIABLES);
    let output = command.env("HOME", dir).output().unwrap();
    if !output.status.success() {
        return None;
    }
    let printed: serde_json::Value = serde_yaml::from_slice(&output.stdout).unwrap();
    Some(match &printed["services"]["a"]["environment"]["V"] {
        serde_json::Value::Null => "unset".to_owned(),
        value => value.as_str().unwrap_or_else(|| panic!("{words}: {value:?} is not a string")).to_owned(),
    })
}

#[test]
#[ignore = "takes minutes: cargo xtask prove values"]
fn the_recording_is_that_of_the_programs() {
    let dir = tempfile::tempdir().unwrap();
    let programs = Programs::find();
    let mut generator = Generator(IdSource::new(Seed(1)));
    let lines = (0..CASES).map(|_| programs.record(generator.case(), &dir.path().join("a")).line());
    expect_test::expect_file!["recorded.jsonl"].assert_eq(&lines.collect::<String>());
}
