//! Templates in the settings of tasks, in secrets and in configs, with the fields and functions of Docker Swarm.

use std::borrow::Cow;

use super::data::{Data, Scope};
use super::error::{Evaluated, Reason};
use super::function::{joined, usage};
use super::value::Value;
use super::{Template, TemplateError};
use crate::id::{NodeId, ServiceId};
use crate::meta::Annotations;
use crate::task::Task;
use crate::task::placement::Platform;

/// Most steps for a setting of a task: as many as the longest variable of Linux has bytes.
pub(super) const SETTING: usize = 1 << 17;
/// Most steps for a name, which managers determine for each task that they place.
const NAME: usize = 1 << 12;
/// Most steps for the content of a secret or config.
const CONTENT: usize = 1 << 23;

/// Fields that have a single value, beside labels.
const SINGLE_FIELDS: [&str; 9] = [
    ".Service.ID",
    ".Service.Name",
    ".Node.ID",
    ".Node.Hostname",
    ".Node.Platform.OS",
    ".Node.Platform.Architecture",
    ".Task.ID",
    ".Task.Name",
    ".Task.Slot",
];

/// Values of a task's templates. Fields without a value do not exist.
#[derive(Debug, Clone, Copy, Default)]
pub struct Fields<'a> {
    /// Id of the service.
    pub service: &'a str,
    /// Name and labels of the service.
    pub annotations: Option<&'a Annotations>,
    /// `.Node`: names of its fields with their values.
    pub node: &'a [(&'a str, &'a str)],
    /// `.Node.Platform`.
    pub platform: &'a [(&'a str, &'a str)],
    /// `.Task`.
    pub task: &'a [(&'a str, &'a str)],
}

/// Calls `render` with the values of a task on a node.
pub fn with_fields<T>(
    task: &Task,
    node: &NodeId,
    hostname: &str,
    platform: &Platform,
    render: impl FnOnce(&Fields<'_>) -> T,
) -> T {
    // The node id makes names with the slot unique in a global service too, as in Docker.
    let slot = if task.slot == 0 { node.to_string() } else { task.slot.to_string() };
    let name = task.full_name();
    render(&Fields {
        service: task.service.as_str(),
        annotations: Some(&task.service_annotations),
        node: &[("ID", node.as_str()), ("Hostname", hostname)],
        platform: &[("Architecture", platform.architecture.as_str()), ("OS", platform.os.as_str())],
        task: &[("ID", task.id.as_str()), ("Name", name.as_str()), ("Slot", slot.as_str())],
    })
}

impl Fields<'_> {
    fn value(&self) -> Value {
        let object = |fields: &[(&str, &str)]| {
            Value::Object(fields.iter().map(|(name, value)| ((*name).to_owned(), (*value).into())).collect())
        };
        let mut service = vec![("ID".to_owned(), self.service.into())];
        if let Some(annotations) = self.annotations {
            let labels = annotations.labels.iter().map(|(key, value)| (key.clone(), value.as_str().into()));
            service.push(("Name".to_owned(), annotations.name.as_str().into()));
            service.push(("Labels".to_owned(), Value::Object(labels.collect())));
        }
        let mut node = object(self.node);
        if let (Value::Object(node), false) = (&mut node, self.platform.is_empty()) {
            node.push(("Platform".to_owned(), object(self.platform)));
        }
        let mut all = vec![("Service".to_owned(), Value::Object(service))];
        all.extend((!self.node.is_empty()).then(|| ("Node".to_owned(), node)));
        all.extend((!self.task.is_empty()).then(|| ("Task".to_owned(), object(self.task))));
        Value::Object(all)
    }
}

/// Returns the result of `secret`, `config` or `env` (the first parameter) for a name; none if the task has nothing of
/// that name.
pub type Lookup<'a> = &'a dyn Fn(&str, &str) -> Option<String>;

struct TaskScope<'a> {
    lookup: Option<Lookup<'a>>,
    most_steps: usize,
    is_check: bool,
}

impl Scope for TaskScope<'_> {
    fn functions(&self) -> &[&str] {
        if self.lookup.is_some() { &["join", "config", "env", "secret"] } else { &["join"] }
    }

    fn call<'a>(&self, name: &str, args: &[Data<'a>]) -> Evaluated<Data<'a>> {
        let text = |arg: &Data<'_>| match arg.value.as_deref() {
            Some(Value::Text(text)) => Ok(text.clone()),
            _ => Reason::Use(format!("{name} takes strings, not {}", self.shown(arg))).err(),
        };
        let texts = args.iter().map(text).collect::<Evaluated<Vec<String>>>()?;
        match (name, texts.as_slice(), self.lookup) {
            // The first string is put between the others.
            ("join", [with, parts @ ..], _) => joined(parts.iter().cloned(), with).map(Data::new),
            ("config" | "env" | "secret", [wanted], Some(lookup)) => match lookup(name, wanted) {
                Some(found) => Ok(Data::new(found)),
                None => Reason::Use(format!("the task has no {name} `{wanted}`")).err(),
            },
            _ => Err(usage(name, args.len())),
        }
    }

    fn is_map(&self, field: &str) -> bool {
        field == "Labels"
    }

    /// Fails, like Docker. In a check, every label exists: it may be added later.
    fn absent(&self, key: &str) -> Evaluated<Option<Value>> {
        match self.is_check {
            true => Ok(Some("xx".into())),
            false => Reason::Use(format!("the service has no label `{key}`")).err(),
        }
    }

    /// Returns the values in braces, as Go does.
    fn object(&self, value: &Value) -> String {
        let Value::Object(fields) = value else { return String::new() };
        let fields: Vec<String> =
            fields.iter().map(|(name, value)| Data::root(value, name).text(self)).collect();
        format!("{{{}}}", fields.join(" "))
    }

    /// Returns only the type: the value may be a secret.
    fn shown(&self, data: &Data<'_>) -> String {
        data.value.as_deref().map_or("nothing", Value::type_name).to_owned()
    }

    fn most_steps(&self) -> usize {
        self.most_steps
    }

    fn is_check(&self) -> bool {
        self.is_check
    }
}

fn rendered<'a>(text: &'a str, fields: &Fields<'_>, scope: &TaskScope<'_>) -> Evaluated<Cow<'a, str>> {
    if !text.contains("{{") {
        return Ok(Cow::Borrowed(text));
    }
    Template::parse(text)?.render(&fields.value(), "", scope).map(Cow::Owned)
}

/// Returns a setting of a task.
pub fn setting<'a>(text: &'a str, fields: &Fields<'_>) -> Result<Cow<'a, str>, TemplateError> {
    rendered(text, fields, &TaskScope { lookup: None, most_steps: SETTING, is_check: false })
}

/// Returns the content of a secret or config for a task.
pub fn content<'a>(
    text: &'a str,
    fields: &Fields<'_>,
    lookup: Lookup<'_>,
) -> Result<Cow<'a, str>, TemplateError> {
    rendered(text, fields, &TaskScope { lookup: Some(lookup), most_steps: CONTENT, is_check: false })
}

/// Returns a name that depends on the service, and on the slot if it is not 0; none if it depends on more, which only the
/// node knows.
pub fn name<'a>(
    text: &'a str,
    service: &ServiceId,
    annotations: &Annotations,
    slot: u64,
) -> Option<Cow<'a, str>> {
    let slot = slot.to_string();
    let task = [("Slot", slot.as_str())];
    let fields = Fields {
        service: service.as_str(),
        annotations: Some(annotations),
        task: if slot == "0" { &[] } else { &task },
        ..Fields::default()
    };
    rendered(text, &fields, &TaskScope { lookup: None, most_steps: NAME, is_check: false }).ok()
}

/// Finds the errors of a setting before there is a task, also in branches that only some tasks reach. Returns the text for
/// a sample task.
pub fn check(text: &str) -> Result<Cow<'_, str>, TemplateError> {
    checked(text, &TaskScope { lookup: None, most_steps: SETTING, is_check: true })
}

/// Finds the errors of a name before there is a task; see [`check`].
pub fn check_name(text: &str) -> Result<Cow<'_, str>, TemplateError> {
    checked(text, &TaskScope { lookup: None, most_steps: NAME, is_check: true })
}

/// Finds the errors of a secret's or config's content before there is a task; see [`check`].
pub fn check_content(text: &str) -> Result<(), TemplateError> {
    let lookup = |_: &str, _: &str| Some("xx".to_owned());
    checked(text, &TaskScope { lookup: Some(&lookup), most_steps: CONTENT, is_check: true }).map(drop)
}

fn checked<'a>(text: &'a str, scope: &TaskScope<'_>) -> Result<Cow<'a, str>, TemplateError> {
    let labels = [("label".to_owned(), "xx".to_owned())].into();
    let annotations = Annotations { name: "service".into(), labels };
    let fields = Fields {
        service: "serviceid",
        annotations: Some(&annotations),
        node: &[("ID", "nodeid"), ("Hostname", "node")],
        platform: &[("Architecture", "amd64"), ("OS", "linux")],
        task: &[("ID", "taskid"), ("Name", "service.10.taskid"), ("Slot", "10")],
    };
    match rendered(text, &fields, scope) {
        // Other values may have no such error.
        Err(TemplateError { reason: Reason::Value(_), .. }) => Ok(Cow::Borrowed("xx")),
        result => result,
    }
}

/// True if the templates in a text only insert single fields, without functions or conditions.
pub fn only_inserts_fields(text: &str) -> bool {
    text.split("{{").skip(1).all(|part| {
        let action = part.split("}}").next().unwrap_or_default().trim();
        let label = match action.strip_prefix(".Service.Labels.") {
            Some(key) => Some(key),
            None => action.strip_prefix("index .Service.Labels ").map(|key| key.trim().trim_matches('"')),
        };
        let is_plain = |key: &str| !key.is_empty() && !key.contains([' ', '|', '(', ')', '"', '$']);
        SINGLE_FIELDS.contains(&action) || label.is_some_and(is_plain)
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn in_a_check_every_label_has_a_value() {
        let name = super::check_name(r#"{{index .Service.Labels "com.docker.stack.namespace"}}_data"#);
        assert_eq!(name.unwrap(), "xx_data");
    }
}
