//! `events`: prints what happens to the containers of a project.

use serde_json::{Map, Value, json};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_docker::system::{EventTimes, read_events};
use swarm_types::time::Timestamp;

use super::follow::{INTERRUPTED, Signals};
use super::label;
use super::node::Node;

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: swarmctl compose events --since 10m web")]
pub(crate) struct Args {
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    times: EventTimes,
    #[arg(value_name = "SERVICE")]
    pub(crate) services: Vec<String>,
}

pub(crate) async fn run(args: Args, node: &Node<'_>) -> Outcome {
    let mut signals = Signals::listen()?;
    let filter = ["type=container".to_owned(), format!("label={}={}", label::PROJECT, node.project)];
    let printed = read_events(node.api, &filter, &args.times, |event| {
        if let Some(event) = shown(&event, &args.services) {
            output::line(&if args.json { event.to_string() } else { text(&event) });
        }
        Ok(())
    });
    tokio::select! {
        printed = printed => printed,
        () = signals.next() => Err(Failure::Exit(INTERRUPTED)),
    }
}

/// Returns an event of the API in Compose's form, or `None` if it is of another service or of a container of `run`.
fn shown(event: &Value, services: &[String]) -> Option<Value> {
    let all = event["Actor"]["Attributes"].as_object()?;
    let label = |name: &str| all.get(name).and_then(Value::as_str).unwrap_or_default();
    let service = label(label::SERVICE);
    if label(label::ONE_OFF) == "True" || !services.is_empty() && !services.iter().any(|name| name == service)
    {
        return None;
    }
    let others = all.iter().filter(|(name, _)| !name.starts_with("com.docker.compose."));
    let others: Map<String, Value> = others.map(|(name, value)| (name.clone(), value.clone())).collect();
    let at = Timestamp(event["timeNano"].as_u64().unwrap_or_default() / 1_000_000);
    Some(json!({
        "action": event["Action"], "attributes": others, "id": event["Actor"]["ID"], "service": service,
        "time": at.to_string(), "type": "container",
    }))
}

/// Returns the line for an event: `2026-01-02 15:04:05.000000 container start 0a1b (image=demo:1, name=shop-web-1)`.
fn text(event: &Value) -> String {
    let field = |name: &str| event[name].as_str().unwrap_or_default();
    let time = field("time").replace('T', " ").replace('Z', "000");
    let all = event["attributes"].as_object().into_iter().flatten();
    let all = all.map(|(name, value)| format!("{name}={}", value.as_str().unwrap_or_default()));
    let all = all.collect::<Vec<_>>().join(", ");
    format!("{time} container {} {} ({all})", field("action"), field("id"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_those_of_the_chosen_services() {
        let event = |one_off: &str| {
            json!({
                "Type": "container", "Action": "die", "timeNano": 1_500_000_000_u64,
                "Actor": {"ID": "0a", "Attributes": {
                    "com.docker.compose.oneoff": one_off, "com.docker.compose.service": "web",
                    "exitCode": "3", "name": "shop-web-1",
                }},
            })
        };
        let found = shown(&event("False"), &["web".into()]).unwrap();
        assert_eq!(
            found.to_string(),
            r#"{"action":"die","attributes":{"exitCode":"3","name":"shop-web-1"},"id":"0a","service":"web","time":"1970-01-01T00:00:01.500Z","type":"container"}"#
        );
        assert_eq!(text(&found), "1970-01-01 00:00:01.500000 container die 0a (exitCode=3, name=shop-web-1)");
        assert_eq!(shown(&event("False"), &["db".into()]), None);
        assert_eq!(shown(&event("True"), &[]), None);
    }
}
