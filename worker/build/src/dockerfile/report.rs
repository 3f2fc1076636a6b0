//! Reports on a Dockerfile for `docker build --check` and `--call`, as JSON in the form of BuildKit's front end.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::DockerfileError;
use super::instruction::{Instruction, Mount, MountKind};
use super::lint::lint;
use super::stages::{Dockerfile, Stage};

/// A Dockerfile with what belongs to its reports.
pub struct Report<'a> {
    /// Parsed form of `text`.
    pub file: &'a Dockerfile,
    /// The Dockerfile as written.
    pub text: &'a str,
    /// Name of the Dockerfile.
    pub name: &'a str,
    /// Name of the stage to build; empty for the last one.
    pub target: &'a str,
    /// Values for `ARG`s.
    pub args: &'a BTreeMap<String, String>,
}

fn at(line: usize) -> Value {
    let position = json!({ "line": line });
    json!({ "ranges": [{ "start": position, "end": position }] })
}

impl Report<'_> {
    /// Returns the report `lint`, `outline` or `targets`.
    ///
    /// # Errors
    /// If there is no such report, the target stage does not exist, or a base image has no name.
    pub fn json(&self, report: &str) -> Result<Value, DockerfileError> {
        match report {
            "lint" => Ok(self.lint()),
            "targets" => Ok(self.targets()),
            "outline" => self.outline(),
            other => Err(DockerfileError::new(1, format!("unknown Dockerfile report {other}"))),
        }
    }

    fn lint(&self) -> Value {
        let warnings = lint(self.file, self.text).into_iter().map(|finding| {
            json!({ "ruleName": finding.rule, "detail": finding.why, "location": at(finding.line) })
        });
        let source =
            json!({ "filename": self.name, "language": "Dockerfile", "data": STANDARD.encode(self.text) });
        json!({ "warnings": warnings.collect::<Vec<_>>(), "sources": [source] })
    }

    fn targets(&self) -> Value {
        let last = self.file.stages.len() - 1;
        let target = |(number, stage): (usize, &Stage)| {
            json!({
                "name": stage.name, "default": number == last, "base": stage.image,
                "platform": stage.platform, "location": at(stage.line),
            })
        };
        let targets: Vec<Value> = self.file.stages.iter().enumerate().map(target).collect();
        json!({ "targets": targets, "sources": [STANDARD.encode(self.text)] })
    }

    /// Lists the parameters of a build: arguments, secrets, SSH agents and caches of all stages that it needs.
    fn outline(&self) -> Result<Value, DockerfileError> {
        let target = self.file.target(self.target).map_err(|why| DockerfileError::new(1, why))?;
        let values = self.file.global_args(self.args)?;
        let needed = self.file.needed(target, &values)?;
        let stages = needed.keys().map(|stage| &self.file.stages[*stage]);
        let mut args: BTreeMap<&str, Value> = BTreeMap::new();
        let mut secrets: BTreeMap<String, Value> = BTreeMap::new();
        let (mut agents, mut caches) = (secrets.clone(), secrets.clone());
        for step in self.file.args.iter().chain(stages.flat_map(|stage| &stage.steps)) {
            match &step.instruction {
                Instruction::Arg(pairs) => {
                    for (name, default) in pairs {
                        let value = values.get(name).or(default.as_ref());
                        let arg = json!({ "name": name, "value": value, "location": at(step.line) });
                        args.entry(name).or_insert(arg);
                    }
                }
                Instruction::Run(run) => {
                    for mount in run.mounts.iter().filter_map(|mount| Mount::parse(mount).ok()) {
                        let last = mount.target.rsplit('/').next().unwrap_or_default().to_owned();
                        let own =
                            |other: &str| if mount.id.is_empty() { other } else { &mount.id }.to_owned();
                        let entry = |name: String| {
                            let about = json!({ "name": name, "required": mount.is_required, "location": at(step.line) });
                            (name, about)
                        };
                        match mount.kind {
                            MountKind::Secret => secrets.extend([entry(own(&last))]),
                            MountKind::Ssh => agents.extend([entry(own("default"))]),
                            MountKind::Cache => {
                                let id = own(&mount.target);
                                let about = json!({ "ID": id, "location": at(step.line) });
                                caches.insert(id, about);
                            }
                            MountKind::Bind | MountKind::Tmpfs => {}
                        }
                    }
                }
                _ => {}
            }
        }
        let list = |map: BTreeMap<String, Value>| map.into_values().collect::<Vec<_>>();
        Ok(json!({
            "name": self.file.stages[target].name,
            "args": args.into_values().collect::<Vec<_>>(),
            "secrets": list(secrets), "ssh": list(agents), "cache": list(caches),
            "sources": [STANDARD.encode(self.text)],
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "ARG V=3\nFROM alpine:$V AS base\nFROM base AS test\nARG UNUSED\nFROM base as app\nARG PORT=80\n\
        RUN --mount=type=secret,id=key,required --mount=type=ssh --mount=type=cache,target=/c make\nCMD x\n";

    #[test]
    fn reports_have_the_form_of_buildkit() {
        let (file, args) = (Dockerfile::parse(TEXT).unwrap(), [("PORT".to_owned(), "81".to_owned())].into());
        let report = Report { file: &file, text: TEXT, name: "web.Dockerfile", target: "", args: &args };
        let lint = report.json("lint").unwrap();
        assert_eq!(lint["warnings"][0]["ruleName"], "FromAsCasing");
        assert_eq!(lint["warnings"][1]["location"]["ranges"][0]["start"]["line"], 8);
        assert_eq!(
            (&lint["sources"][0]["filename"], &lint["warnings"][2]),
            (&json!("web.Dockerfile"), &Value::Null)
        );
        let targets = report.json("targets").unwrap();
        assert_eq!(
            (&targets["targets"][0]["name"], &targets["targets"][2]["default"]),
            (&json!("base"), &json!(true))
        );
        let outline = report.json("outline").unwrap();
        let names = |key: &str, name: &str| {
            outline[key].as_array().unwrap().iter().map(|one| one[name].clone()).collect::<Vec<_>>()
        };
        assert_eq!(
            (names("args", "name"), names("args", "value")),
            (vec![json!("PORT"), json!("V")], vec![json!("81"), json!("3")])
        );
        assert_eq!(
            (names("secrets", "name"), names("ssh", "name")),
            (vec![json!("key")], vec![json!("default")])
        );
        assert_eq!(names("cache", "ID"), ["/c"]);
        let none = Report { target: "none", ..report };
        assert!(none.json("outline").is_err());
    }
}
