//! [`Dockerfile`]: all stages with their base images, and the stages that a build needs.

use std::collections::{BTreeMap, BTreeSet};

use super::instruction::{self, Instruction, Mount, Step};
use super::words::expand;
use super::{DockerfileError, TEXT_MAX, lines};

/// Limit of stages in a Dockerfile: each is compared with all stages before it.
const STAGES_MAX: usize = 1000;

/// A parsed Dockerfile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dockerfile {
    /// Escape character, which makes the next character literal.
    pub escape: char,
    /// `ARG`s before the first stage, for `FROM` and for stages that declare them again.
    pub args: Vec<Step>,
    /// Stages in order; at least one.
    pub stages: Vec<Stage>,
    /// Warnings about likely mistakes.
    pub warnings: Vec<String>,
}

/// One stage, from its `FROM` to the next one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stage {
    /// Line number of the `FROM`.
    pub line: usize,
    /// The `FROM` instruction, as written.
    pub text: String,
    /// Base image, with variables not yet replaced.
    pub image: String,
    /// Platform, with variables not yet replaced; empty for that of the build.
    pub platform: String,
    /// Name in lower case; empty if it has none.
    pub name: String,
    /// All instructions after the `FROM`.
    pub steps: Vec<Step>,
}

/// Base of a stage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Start {
    /// No files (`FROM scratch`).
    Scratch,
    /// An earlier stage, by index.
    Stage(usize),
    /// An image, by name.
    Image(String),
}

impl Dockerfile {
    /// Parses a Dockerfile. A byte order mark and CRLF line ends are accepted.
    ///
    /// # Errors
    /// If the Dockerfile is invalid; the error has the line and the reason.
    pub fn parse(text: &str) -> Result<Dockerfile, DockerfileError> {
        if text.len() > TEXT_MAX {
            let why =
                format!("it is larger than {} MiB: put long texts into files, and COPY them", TEXT_MAX >> 20);
            return Err(DockerfileError::new(1, why));
        }
        let lines::Lines { escape, lines } = lines::read(text)?;
        let mut file = Dockerfile { escape, args: Vec::new(), stages: Vec::new(), warnings: Vec::new() };
        for line in &lines {
            let step = instruction::parse(line, escape)?;
            file.warnings.extend(warning(&step));
            let is_full = file.stages.len() == STAGES_MAX;
            match (step.instruction, file.stages.last_mut()) {
                (Instruction::From { .. }, _) if is_full => {
                    return Err(DockerfileError::new(step.line, format!("more than {STAGES_MAX} stages")));
                }
                (Instruction::From { image, platform, name }, _) => {
                    if !name.is_empty() && file.stages.iter().any(|stage| stage.name == name) {
                        file.warnings.push(format!(
                            "Dockerfile:{}: duplicate stage name {name}: later stages use the new one",
                            step.line
                        ));
                    }
                    let steps = Vec::new();
                    file.stages.push(Stage {
                        line: step.line,
                        text: step.text,
                        image,
                        platform,
                        name,
                        steps,
                    });
                }
                (instruction, Some(stage)) => stage.steps.push(Step { instruction, ..step }),
                (instruction @ Instruction::Arg(_), None) => file.args.push(Step { instruction, ..step }),
                (_, None) => {
                    return Err(DockerfileError::new(
                        step.line,
                        "no build stage in current context: FROM must come first",
                    ));
                }
            }
        }
        if file.stages.is_empty() {
            return Err(DockerfileError::new(1, "it has no FROM: the file is empty, or is not a Dockerfile"));
        }
        Ok(file)
    }

    /// Returns the values of the `ARG`s before the first stage. `given` are values from the user and from the platform.
    ///
    /// # Errors
    /// If a default value cannot be expanded.
    pub fn global_args(
        &self,
        given: &BTreeMap<String, String>,
    ) -> Result<BTreeMap<String, String>, DockerfileError> {
        let mut values = given.clone();
        for step in &self.args {
            let Instruction::Arg(args) = &step.instruction else { continue };
            for (name, default) in args {
                let Some(default) = default.as_ref().filter(|_| !given.contains_key(name)) else { continue };
                let value = expand(default, self.escape, &|name| values.get(name).cloned());
                let value = value.map_err(|why| DockerfileError::new(step.line, why))?;
                values.insert(name.clone(), value);
            }
        }
        Ok(values)
    }

    /// Returns the target stage of a build, by name or number; the last one if `name` is empty.
    ///
    /// # Errors
    /// If no stage has this name or number.
    pub fn target(&self, name: &str) -> Result<usize, String> {
        if name.is_empty() {
            return Ok(self.stages.len() - 1);
        }
        self.stage_before(name, self.stages.len()).ok_or_else(|| {
            let names: Vec<&str> =
                self.stages.iter().map(|s| s.name.as_str()).filter(|n| !n.is_empty()).collect();
            let known = if names.is_empty() {
                "its stages have no names".into()
            } else {
                format!("there are {}", names.join(", "))
            };
            format!("target stage {name:?} could not be found: {known}")
        })
    }

    /// Returns the stage with this name or number, if it comes before stage number `end`.
    pub fn stage_before(&self, name: &str, end: usize) -> Option<usize> {
        let by_name = self.stages[..end]
            .iter()
            .rposition(|stage| !name.is_empty() && stage.name.eq_ignore_ascii_case(name));
        by_name.or_else(|| name.parse().ok().filter(|number| *number < end))
    }

    /// Returns the base of a stage.
    ///
    /// # Errors
    /// If the name of the image is empty after its variables are replaced.
    pub fn start(&self, stage: usize, args: &BTreeMap<String, String>) -> Result<Start, DockerfileError> {
        let Stage { line, image, .. } = &self.stages[stage];
        let name = expand(image, self.escape, &|name| args.get(name).cloned());
        let name = name.map_err(|why| DockerfileError::new(*line, why))?;
        let earlier = self.stages[..stage]
            .iter()
            .rposition(|other| !other.name.is_empty() && other.name.eq_ignore_ascii_case(&name));
        match (name.as_str(), earlier) {
            ("", _) => Err(DockerfileError::new(
                *line,
                format!(
                    "base name ({image}) should not be blank: give its ARG a default before FROM, or use --build-arg"
                ),
            )),
            (_, Some(earlier)) => Ok(Start::Stage(earlier)),
            ("scratch", None) => Ok(Start::Scratch),
            (_, None) => Ok(Start::Image(name)),
        }
    }

    /// Returns the stages that a build of `target` needs, each with the earlier stages on which it depends.
    ///
    /// # Errors
    /// The same as those of [`Dockerfile::start`].
    pub fn needed(
        &self,
        target: usize,
        args: &BTreeMap<String, String>,
    ) -> Result<BTreeMap<usize, BTreeSet<usize>>, DockerfileError> {
        let (mut needed, mut open) = (BTreeMap::new(), vec![target]);
        while let Some(stage) = open.pop() {
            if needed.contains_key(&stage) {
                continue;
            }
            let sources = self.stages[stage].steps.iter().flat_map(sources);
            let mut own: BTreeSet<usize> =
                sources.filter_map(|name| self.stage_before(&name, stage)).collect();
            if let Start::Stage(earlier) = self.start(stage, args)? {
                own.insert(earlier);
            }
            open.extend(&own);
            needed.insert(stage, own);
        }
        Ok(needed)
    }
}

/// Returns the names of stages or images from which a step reads files.
fn sources(step: &Step) -> Vec<String> {
    match &step.instruction {
        Instruction::Copy(copy) => vec![copy.from.clone()],
        Instruction::Run(run) => {
            run.mounts.iter().filter_map(|mount| Some(Mount::parse(mount).ok()?.from)).collect()
        }
        _ => Vec::new(),
    }
}

fn warning(step: &Step) -> Option<String> {
    let rest = step.text.split_once(char::is_whitespace)?.1.trim();
    let is_shell = matches!(
        &step.instruction,
        Instruction::Cmd(instruction::Command::Shell(_))
            | Instruction::Entrypoint(instruction::Command::Shell(_))
    );
    (is_shell && rest.starts_with('[') && rest.ends_with(']')).then(|| {
        format!(
            "Dockerfile:{}: not a valid JSON array, so it is passed to the shell: use double quotes for \
             strings",
            step.line
        )
    })
}
