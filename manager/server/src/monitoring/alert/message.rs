//! Messages about alerts, in the formats of their receivers.

use bytes::Bytes;
use futures::stream::{StreamExt, iter, once};
use reqwest::header::{CONTENT_LENGTH, CONTENT_TYPE};
use serde_json::{Value, json};
use swarm_manager_core::control::alert::Message;
use swarm_manager_core::store::View;
use swarm_types::alert::{MessageFormat, Receiver};
use swarm_types::id::NodeId;
use swarm_types::time::Timestamp;

use super::ending::Ending;
use super::place;
use super::refusal::Refusal;

/// Most characters of a message that Discord takes.
const DISCORD: usize = 2000;

/// A message, independent of its format.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Text {
    cluster: String,
    /// Manager that sends it.
    manager: String,
    kind: String,
    name: String,
    text: String,
    since: Timestamp,
    is_over: bool,
    /// Time of this attempt to send it.
    sent: Timestamp,
}

impl Text {
    pub(super) fn of(view: &View, manager: NodeId, message: &Message, sent: Timestamp) -> Text {
        let (cluster, manager) = place(view, manager);
        let alert = &message.alert;
        let (kind, is_over) = (message.key.kind.as_str().to_owned(), !alert.ended.is_zero());
        Text {
            cluster,
            manager,
            kind,
            name: alert.name.clone(),
            text: alert.text.clone(),
            since: alert.since,
            is_over,
            sent,
        }
    }

    pub(super) fn test(view: &View, manager: NodeId, since: Timestamp) -> Text {
        let (cluster, manager) = place(view, manager);
        let text = "This is a test: alert notifications will arrive here.".to_owned();
        Text { cluster, manager, kind: "test".into(), text, since, sent: since, ..Text::default() }
    }

    /// Returns the first line: what, where, and in which cluster.
    pub(super) fn title(&self) -> String {
        let over = if self.is_over { "over: " } else { "" };
        let name = if self.name.is_empty() { String::new() } else { format!(" {}", self.name) };
        format!("{over}{}{name} (cluster {}, from manager {})", self.kind, self.cluster, self.manager)
    }

    pub(super) fn body(&self) -> &str {
        &self.text
    }

    pub(super) fn since(&self) -> Timestamp {
        self.since
    }

    pub(super) fn sent(&self) -> Timestamp {
        self.sent
    }

    fn both(&self) -> String {
        format!("{}\n{}", self.title(), self.text)
    }
}

/// Returns media type and body of the request for a format. Texts of users stay text: they mention and link nothing.
fn content(format: MessageFormat, text: &Text) -> (&'static str, String) {
    let json_type = "application/json";
    let value: Value = match format {
        MessageFormat::Ntfy | MessageFormat::Mail | MessageFormat::Heartbeat => {
            return ("text/plain; charset=utf-8", text.both());
        }
        MessageFormat::Slack => {
            json!({"text": text.both().replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")})
        }
        MessageFormat::Discord => {
            let content: String = text.both().chars().take(DISCORD).collect();
            json!({"content": content, "allowed_mentions": {"parse": []}})
        }
        MessageFormat::Json => json!({
            "cluster": text.cluster, "manager": text.manager, "alert": text.kind, "name": text.name,
            "text": text.text, "since": text.since.to_string(), "over": text.is_over,
        }),
    };
    (json_type, value.to_string())
}

/// Sends a message by HTTP.
pub(super) async fn post(receiver: &Receiver, text: &Text, ending: Ending) -> Result<(), Refusal> {
    let (media_type, body) = content(receiver.format, text);
    let length = body.len();
    let mut beginning = Bytes::from(body);
    let end = beginning.split_off(length.saturating_sub(1));
    let parts = iter([Ok(beginning)]).chain(once(async { ending.allowed().await.map(|()| end) }));
    request(|client| {
        let request =
            client.post(&receiver.url).header(CONTENT_TYPE, media_type).header(CONTENT_LENGTH, length);
        request.body(reqwest::Body::wrap_stream(parts))
    })
    .await
}

/// Sends a request to a receiver, without following redirects.
pub(super) async fn request(
    build: impl FnOnce(&reqwest::Client) -> reqwest::RequestBuilder,
) -> Result<(), Refusal> {
    // Errors of the client contain the address, which is secret.
    let failed = |e: reqwest::Error| swarm_sys::error::chain(&e.without_url());
    swarm_sys::tls::install_provider();
    let client =
        reqwest::Client::builder().redirect(reqwest::redirect::Policy::none()).build().map_err(failed)?;
    let answer = build(&client).send().await.map_err(failed)?;
    match answer.status().is_success() {
        true => Ok(()),
        false => Err(Refusal::of_http(answer.status())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text() -> Text {
        Text {
            cluster: "prod".into(),
            manager: "m1".into(),
            kind: "tasks-missing".into(),
            name: "web".into(),
            text: "1 of 2 tasks run: <!channel> \"x\" & @everyone".into(),
            since: Timestamp(0),
            is_over: true,
            sent: Timestamp(0),
        }
    }

    #[test]
    fn formats_keep_text_as_text() {
        let title = "over: tasks-missing web (cluster prod, from manager m1)";
        assert_eq!(text().title(), title);
        let json = |format| serde_json::from_str::<Value>(&content(format, &text()).1).unwrap();
        let slack = json(MessageFormat::Slack);
        assert_eq!(
            slack["text"],
            format!("{title}\n1 of 2 tasks run: &lt;!channel&gt; \"x\" &amp; @everyone")
        );
        let discord = json(MessageFormat::Discord);
        assert!(discord["content"].as_str().unwrap().starts_with(title));
        assert_eq!(discord["allowed_mentions"]["parse"], json!([]));
        let plain = json(MessageFormat::Json);
        assert_eq!(
            (&plain["over"], &plain["name"], &plain["cluster"]),
            (&json!(true), &json!("web"), &json!("prod"))
        );
        assert!(content(MessageFormat::Ntfy, &text()).1.starts_with(title));
        let long = Text { text: "ä".repeat(5000), ..text() };
        let discord: Value = serde_json::from_str(&content(MessageFormat::Discord, &long).1).unwrap();
        assert_eq!(discord["content"].as_str().unwrap().chars().count(), DISCORD);
    }
}
