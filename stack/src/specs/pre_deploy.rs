//! The step before a release: `x-pre_deploy: {command: python manage.py migrate}`.

use swarm_types::service::pre_deploy::{PreDeploy, split_command};
use swarm_types::text::duration::{self, Units};

use crate::extension::Extension;
use crate::model::Service;
use crate::node::{Kind, Node};
use crate::value::Context;

const KEY: &str = Extension::PreDeploy.name();
const KEYS: [&str; 3] = ["command", "timeout", "on_rollback"];

/// Returns the step of a service; none if it has none.
pub(super) fn step(service: &Service, context: &mut Context<'_>) -> Option<Box<PreDeploy>> {
    let node = service.extensions.node(Extension::PreDeploy).filter(|node| !node.is_null())?;
    match read(node) {
        Ok(step) => Some(Box::new(step)),
        Err(error) => {
            context.error(service.at, format!("{KEY}: {error}"));
            None
        }
    }
}

fn read(node: &Node) -> Result<PreDeploy, String> {
    let Kind::Map(entries) = &node.kind else { return Err("expected a mapping with `command`".into()) };
    if let Some(odd) = entries.keys().find(|key| !KEYS.contains(&key.as_str())) {
        return Err(format!("unknown key `{odd}`: valid keys are {}", KEYS.join(", ")));
    }
    let mut step = PreDeploy::new(command(node, "command")?);
    step.on_rollback = command(node, "on_rollback")?;
    if let Some(value) = node.get("timeout") {
        let time = value.as_text().and_then(|text| duration::parse(text, Units::Compose).ok());
        step.timeout = duration::whole_millis(time.ok_or("timeout: expected a duration such as 10m")?);
    }
    Ok(step)
}

/// Returns the words of a command; none if the key is missing.
fn command(node: &Node, key: &str) -> Result<Vec<String>, String> {
    let Some(value) = node.get(key).filter(|value| !value.is_null()) else { return Ok(Vec::new()) };
    let expected = || format!("{key}: expected a string or a list of arguments");
    if let Kind::List(items) = &value.kind {
        return items.iter().map(|item| item.as_text().map(str::to_owned).ok_or_else(expected)).collect();
    }
    let text = value.as_text().ok_or_else(expected)?;
    split_command(text).map_err(|why| format!("{key}: {why}"))
}
