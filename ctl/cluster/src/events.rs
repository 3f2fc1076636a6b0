//! `swarmctl events`: prints events of the cluster.

mod audit;

use serde_json::{Value, json};
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::template::Template;
use swarm_ctl_base::retry::{Follower, Next};
use swarm_ctl_base::{output, system};
use swarm_ctl_flags::since;
use swarm_gateway_model::filter::Filters;
use swarm_gateway_model::image_reference::is_like;
use swarm_proto::v1::events_response::Message;
use swarm_proto::v1::{ClusterEvent, EventsRequest, EventsResponse};
use swarm_types::image::name::is_same;
use swarm_types::time::Timestamp;

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: swarmctl events --since 10m --filter type=task --filter event=failed")]
pub struct Args {
    /// Print the audit log (user, machine and changes) instead of waiting for new events
    #[arg(long)]
    audit: bool,
    /// Also print events since this time: 10m (ago), 2026-01-02T15:04:05Z or a Unix timestamp
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Only print events until this time; if it is in the past, do not wait for new ones
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    /// Only events that match: type, event, id, name, service, container (a task), node, image, label, user
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    /// json, or a Go template of fields: {{.Type}} {{.Action}} {{.Actor.ID}}
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
}

/// The supported filters.
pub const KEYS: &[&str] =
    &["container", "event", "id", "image", "label", "name", "node", "service", "type", "user"];

enum Format {
    Line,
    Json,
    Template(Template),
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    let now = system::now();
    let time = |text: Option<&str>| text.map(|text| since::parse(text, now)).transpose();
    let since = time(args.since.as_deref()).map_err(Failure::Usage)?;
    let until = time(args.until.as_deref()).map_err(Failure::Usage)?;
    let format = match args.format.as_deref() {
        None | Some("") => Format::Line,
        Some("json") => Format::Json,
        Some(text) => Format::Template(Template::parse(text)?),
    };
    let reader = Reader { client, filters: Filters::from_flags(&args.filter, KEYS)?, format, until };
    if args.audit {
        return Box::pin(audit::run(&reader, since.unwrap_or_default())).await;
    }
    let request = EventsRequest {
        since_ms: since.unwrap_or(now).0,
        after: None,
        follow: until.is_none_or(|until| until > now),
        without_tasks: false,
    };
    let end = async {
        match until.filter(|until| *until > now) {
            Some(until) => tokio::time::sleep(until.since(now)).await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        done = reader.run(request) => done,
        () = end => Ok(()),
        _ = tokio::signal::ctrl_c() => Err(Failure::Exit(130)),
    }
}

struct Reader<'a> {
    client: &'a Client,
    filters: Filters,
    format: Format,
    until: Option<Timestamp>,
}

impl Reader<'_> {
    /// Reads events until the stream ends. After the loss of a manager, continues with another one after the last event
    /// received.
    async fn run(&self, mut request: EventsRequest) -> Outcome {
        let (client, mut follower) = (self.client, Follower::<EventsResponse>::new());
        loop {
            let next = follower.next(move || async move { client.control().events(request).await }).await?;
            match next {
                Next::Message(message) => self.take(message.message, &mut request)?,
                Next::End if !request.follow => return Ok(()),
                Next::End => follower.ended_early("the manager closed the event stream").await?,
                Next::Broken => {}
            }
        }
    }

    fn take(&self, message: Option<Message>, request: &mut EventsRequest) -> Outcome {
        match message {
            Some(Message::Event(event)) => {
                request.after = event.position;
                let is_late = self.until.is_some_and(|until| event.at_ms > until.0);
                if !is_late && fits(&event, &self.filters) {
                    output::line(&render(&event, &self.format)?);
                }
            }
            Some(Message::Gap(why)) => output::note(&format!("warning: {why}")),
            None => {}
        }
        Ok(())
    }
}

fn fits(event: &ClusterEvent, filters: &Filters) -> bool {
    let attribute = |name: &str| event.attributes.get(name).map_or("", String::as_str);
    let is_object = |kind: &str, wanted: &str| {
        event.r#type == kind && (event.id.starts_with(wanted) || attribute("name") == wanted)
    };
    filters.word("type", &event.r#type)
        && filters.word("event", &event.action)
        && filters.begins("id", &event.id)
        && filters.any("name", |v| attribute("name") == v)
        && filters.any("user", |v| attribute("user") == v)
        && filters.any("container", |v| is_object("task", v))
        && filters.any("image", |v| is_same(attribute("image"), v) || is_like(v, attribute("image")))
        && filters.labels(&event.attributes)
        && filters.any("node", |v| is_object("node", v) || attribute("node").starts_with(v))
        && filters.any("service", |v| {
            let of_task = attribute("name").rsplit_once('.').is_some_and(|(service, _)| service == v);
            is_object("service", v)
                || (event.r#type == "task" && (of_task || attribute("service").starts_with(v)))
        })
}

/// Formats an event like Docker: time, type, action, id, and the attributes in parentheses.
fn render(event: &ClusterEvent, format: &Format) -> Outcome<String> {
    match format {
        Format::Line => {
            let attributes: Vec<_> = event
                .attributes
                .iter()
                .map(|(name, value)| format!("{name}={}", value.escape_debug()))
                .collect();
            let at = Timestamp(event.at_ms);
            Ok(format!("{at} {} {} {} ({})", event.r#type, event.action, event.id, attributes.join(", ")))
        }
        Format::Json => Ok(object(event).to_string()),
        Format::Template(template) => Ok(template.render(&object(event), "event")?),
    }
}

fn object(event: &ClusterEvent) -> Value {
    json!({
        "Type": event.r#type,
        "Action": event.action,
        "Actor": { "ID": event.id, "Attributes": event.attributes },
        "scope": "swarm",
        "time": event.at_ms / 1000,
        "timeNano": event.at_ms * 1_000_000,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event() -> ClusterEvent {
        let attributes = [("name", "web.3"), ("error", "exit\n(1)"), ("service", "s1"), ("image", "nginx:1")];
        ClusterEvent {
            at_ms: 1_500,
            r#type: "task".into(),
            action: "failed".into(),
            id: "t1".into(),
            attributes: attributes.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
            ..ClusterEvent::default()
        }
    }

    #[test]
    fn a_line_tells_all() {
        let line = render(&event(), &Format::Line).unwrap();
        assert!(
            line.ends_with(r" task failed t1 (error=exit\n(1), image=nginx:1, name=web.3, service=s1)"),
            "{line}"
        );
        let template = Format::Template(Template::parse("{{.Type}} {{.Actor.ID}}").unwrap());
        assert_eq!(render(&event(), &template).unwrap(), "task t1");
    }

    #[test]
    fn filters() {
        let fits =
            |text: &str| super::fits(&event(), &Filters::from_flags(&[text.to_owned()], KEYS).unwrap());
        for good in [
            "type=task",
            "event=failed",
            "service=web",
            "service=s1",
            "name=web.3",
            "id=t",
            "container=web.3",
            "image=nginx",
        ] {
            assert!(fits(good), "{good}");
        }
        for bad in ["type=node", "service=we", "node=n1", "user=me", "container=t2", "image=ngin", "label=x"]
        {
            assert!(!fits(bad), "{bad}");
        }
    }
}
