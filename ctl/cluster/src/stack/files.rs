//! Flags for the files of a stack, and functions that read them.

use serde_json::json;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::{self, message};
use swarm_ctl_base::stack_source::{Machine, OptionalFiles};
use swarm_stack::model::Project;
use swarm_stack::{Choice, Isolated, LARGEST_FILE, Loaded, Message, Source, StackSpec, Upload};

use super::upload;

#[derive(Debug, clap::Args)]
pub(super) struct FileFlags {
    /// Compose file, `-` for standard input; later files are merged over earlier ones
    #[arg(short, long, value_name = "FILE", value_delimiter = ',', required = true)]
    pub(super) compose_file: Vec<String>,
    /// Include the services of this profile, `*` for all (also COMPOSE_PROFILES)
    #[arg(long, value_name = "NAME")]
    pub(super) profile: Vec<String>,
    /// Fail instead of warning if a file uses an unset variable, or a deploy cannot resolve a tag again
    #[arg(long)]
    pub(super) strict: bool,
    /// Read only the one stack file: fail if it refers to another file, a relative path or a variable of this machine
    #[arg(long)]
    isolated: bool,
    /// The file is a request of the web interface
    #[arg(long, hide = true, conflicts_with = "isolated")]
    upload: bool,
}

/// A stack that is valid, as its files have it and as the cluster gets it.
pub(super) struct Checked {
    pub(super) project: Project,
    spec: StackSpec,
}

impl FileFlags {
    /// Returns the source of files and variables, and the names of the stack's files in it.
    fn source(&self) -> Outcome<(Box<dyn Source>, Vec<String>)> {
        let machine = Machine::default();
        match self.compose_file.as_slice() {
            files if !self.isolated && !self.upload => Ok((Box::new(machine), files.to_vec())),
            [file] => {
                let text = machine
                    .read(file, LARGEST_FILE + 1)
                    .map_err(|e| Failure::io(format!("read {file}"), &e))?;
                let source: Box<dyn Source> =
                    if self.upload { Box::new(upload::parse(&text)?) } else { Box::new(Isolated(text)) };
                Ok((source, vec!["-".into()]))
            }
            _ => Err(Failure::Usage(
                "--isolated reads one file: merge them with `swarmctl stack config` first".into(),
            )),
        }
    }

    pub(super) fn choice(&self, name: Option<&str>, files: Vec<String>) -> Choice {
        Choice {
            name: name.map(str::to_owned),
            files,
            profiles: self.profile.clone(),
            is_strict: self.strict,
            ..Choice::default()
        }
    }

    /// Returns the merged files with their variables as they are.
    pub(super) fn with_variables(&self) -> Outcome<Project> {
        let (source, files) = self.source()?;
        let choice =
            Choice { files, profiles: self.profile.clone(), keeps_variables: true, ..Choice::default() };
        project(swarm_stack::load(&choice, &*source))
    }

    /// Returns the stack `name`. Prints all errors with file and line.
    pub(super) fn stack(&self, name: &str) -> Outcome<StackSpec> {
        swarm_stack::valid_name(name).map_err(Failure::Refused)?;
        Ok(self.checked(Some(name), false)?.spec)
    }

    /// Reads the files and checks all that can be checked without the cluster. Prints warnings, and all errors with file
    /// and line. Without a name, the stack is not for a deploy: it has the name in its files, and those of its secrets and
    /// configs may be missing.
    pub(super) fn checked(&self, name: Option<&str>, quiet: bool) -> Outcome<Checked> {
        let (source, files) = self.source()?;
        let choice = self.choice(name, files);
        let optional = OptionalFiles { source: &*source, missing: Default::default() };
        let loaded = swarm_stack::load(&choice, &*source);
        let own = loaded.project.as_ref().and_then(|project| project.name.as_deref());
        let own = own.filter(|own| swarm_stack::valid_name(own).is_ok());
        let specs = match name {
            Some(name) => swarm_stack::specs(&loaded, name, &*source),
            None => swarm_stack::specs(&loaded, own.unwrap_or("stack"), &optional),
        };
        if let Some(source) = source.as_upload() {
            upload::send_needs(source, &loaded);
        }
        if !quiet {
            let (minor, others): (Vec<&Message>, Vec<_>) =
                loaded.warnings.iter().chain(&specs.warnings).partition(|warning| warning.is_minor);
            others.iter().chain(&minor).for_each(|warning| print(warning, false));
            for path in optional.missing.take() {
                output::note(&format!("Warning: {path} does not exist: it is required to deploy"));
            }
        }
        let project = project(loaded)?;
        let spec = specs.stack.ok_or_else(|| invalid(&specs.errors))?;
        Ok(Checked { project, spec })
    }
}

/// Returns the project. Prints all errors, each on a line that starts with its file and line.
fn project(loaded: Loaded) -> Outcome<Project> {
    loaded.project.ok_or_else(|| invalid(&loaded.errors))
}

/// Prints an error or a warning. The editor of the web interface gets its position apart.
fn print(problem: &Message, is_error: bool) {
    let Message { at, file, text, .. } = problem;
    let [file, text] = [file, text].map(|text| output::harmless(&Upload::shown(text)).to_string());
    let value =
        json!({ "file": file, "line": at.line, "column": at.column, "text": text, "isError": is_error });
    if !message::send("problem", &value) {
        output::note(&format!("{}{problem}", if is_error { "" } else { "Warning: " }));
    }
}

fn invalid(errors: &[Message]) -> Failure {
    errors.iter().for_each(|error| print(error, true));
    let plural = if errors.len() == 1 { "" } else { "s" };
    Failure::Refused(format!("the stack is not valid: {} error{plural}", errors.len()))
}
