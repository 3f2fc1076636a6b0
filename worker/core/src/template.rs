//! Template: expands templates such as `{{.Task.Slot}}` in a task's host name, environment, mounts, secrets and configs.
//!
//! Reads:   one task; the node that it runs on.
//! Writes:  nothing; returns text.
//! Never:   leaves an unknown field in the text: it returns an error with its name.
//! Start:   [`expand`].

use std::borrow::Cow;

use swarm_types::id::NodeId;
use swarm_types::task::Task;
use swarm_types::task::placement::Platform;
use swarm_types::template::TemplateError;
use swarm_types::template::task::{self as template, Fields, Lookup};
use swarm_types::valid::{HOSTNAME, Invalid};

/// Properties of the node that templates can refer to.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NodeFacts {
    /// Node id.
    pub id: NodeId,
    /// Host name.
    pub hostname: String,
    /// Operating system and architecture.
    pub platform: Platform,
}

/// Error in a setting of a task.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ExpandError {
    /// A template with an error, for example because of a label that does not exist.
    #[error(transparent)]
    Template(#[from] TemplateError),
    /// An expanded host name that is invalid, for example because of a label's value.
    #[error("{0:?} {HOSTNAME}")]
    Hostname(String),
    /// An expanded name of a volume that is invalid.
    #[error("{0}")]
    Volume(Invalid),
}

/// Returns a setting of a task, whose text may be a template.
pub fn expand<'a>(text: &'a str, task: &Task, node: &NodeFacts) -> Result<Cow<'a, str>, TemplateError> {
    if !text.contains("{{") {
        return Ok(Cow::Borrowed(text));
    }
    with_fields(task, node, |fields| template::setting(text, fields))
}

/// Returns the content of a secret or config that is a template. `lookup`: results of its functions `secret`, `config` and
/// `env`.
pub fn expand_content<'a>(
    text: &'a str,
    task: &Task,
    node: &NodeFacts,
    lookup: Lookup<'_>,
) -> Result<Cow<'a, str>, TemplateError> {
    with_fields(task, node, |fields| template::content(text, fields, lookup))
}

fn with_fields<T>(task: &Task, node: &NodeFacts, render: impl FnOnce(&Fields<'_>) -> T) -> T {
    template::with_fields(task, &node.id, &node.hostname, &node.platform, render)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use swarm_types::meta::Annotations;

    fn task() -> Task {
        Task {
            id: "t1".into(),
            service: "s1".into(),
            slot: 3,
            service_annotations: Arc::new(Annotations {
                name: "web".into(),
                labels: [("tier".into(), "front".into()), ("a.b".into(), "dots".into())].into(),
            }),
            ..Task::default()
        }
    }
    fn node() -> NodeFacts {
        NodeFacts {
            id: "n1".into(),
            hostname: "host1".into(),
            platform: Platform { os: "linux".into(), architecture: "amd64".into() },
        }
    }

    #[test]
    fn expands_what_docker_expands() {
        for (text, want) in [
            ("plain", "plain"),
            ("", ""),
            ("{{.Service.Name}}-{{.Task.Slot}}", "web-3"),
            ("{{ .Service.ID }}/{{.Node.ID}}", "s1/n1"),
            ("a{{.Node.Hostname}}b", "ahost1b"),
            ("{{.Node.Platform.OS}}/{{.Node.Platform.Architecture}}", "linux/amd64"),
            ("{{.Task.ID}} {{.Task.Name}}", "t1 web.3.t1"),
            ("{{.Service.Labels.tier}} {{.Service.Labels.a.b}}", "front dots"),
            ("{{index .Service.Labels \"a.b\"}}", "dots"),
            ("} } {x}", "} } {x}"),
            ("{{index .Service.Labels \"none\"}}", ""),
            ("{{if eq .Task.Slot \"1\"}}primary{{else}}replica{{end}}", "replica"),
            ("{{join \"-\" .Service.Name .Task.Slot}} {{\"{{\"}}", "web-3 {{"),
        ] {
            assert_eq!(expand(text, &task(), &node()).unwrap(), want, "{text}");
        }
    }

    #[test]
    fn files_may_hold_other_files_and_variables() {
        let lookup = |function: &str, name: &str| (name != "nope").then(|| format!("<{function} {name}>"));
        let content = |text: &str| {
            expand_content(text, &task(), &node(), &lookup).map(Cow::into_owned).map_err(|e| e.to_string())
        };
        assert_eq!(
            content("a={{ secret \"db\" }} b={{env `HOME`}} {{.Task.Slot}}").unwrap(),
            "a=<secret db> b=<env HOME> 3"
        );
        assert_eq!(content("{{with config \"a\"}}{{. | urlquery}}{{end}}").unwrap(), "%3Cconfig+a%3E");
        assert!(content("{{secret \"nope\"}}").unwrap_err().contains("the task has no secret `nope`"));
        assert!(expand("{{secret \"db\"}}", &task(), &node()).is_err(), "only in secrets and configs");
    }

    #[test]
    fn the_slot_of_a_global_task_is_its_node() {
        let task = Task { slot: 0, ..task() };
        assert_eq!(expand("{{.Task.Slot}}", &task, &node()).unwrap(), "n1");
    }

    #[test]
    fn errors_name_the_action() {
        for (text, want) in [
            ("{{.Task.Nope}}", "`{{.Task.Nope}}`: unknown field `Nope`; available fields: ID Name Slot"),
            ("{{.Service.Labels.none}}", "the service has no label `none`"),
            ("{{}}", "`{{}}`: unexpected end of action"),
            ("x{{.Task.ID", "`{{.Task.ID}}`: missing `}}` after `{{`"),
        ] {
            let error = expand(text, &task(), &node()).unwrap_err().to_string();
            assert!(error.contains(want), "{text}: {error}");
        }
    }
}
