//! `swarmctl alert send-to` and `alert receivers`: where messages about alerts go.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_proto::v1::{AlertReceiver, Alerts, ChangeAlertsRequest, ListAlertsRequest};
use swarm_types::alert::MessageFormat;

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  swarmctl alert send-to https://hooks.slack.com/services/…\n  \
                        swarmctl alert send-to mailto:ops@example.com --smtp smtp://USER:PASSWORD@mail.example.com:587\n  \
                        swarmctl alert send-to --as heartbeat https://hc-ping.com/…")]
pub struct Args {
    /// Receiver name; replaces an existing receiver with that name [default: the format]
    #[arg(long)]
    name: Option<String>,
    /// Notification format: slack, discord, ntfy, mail or json; heartbeat sends a request every 30 s instead of alerts [default:
    /// detected from the address]
    #[arg(long = "as", value_name = "FORMAT", value_parser = format)]
    format: Option<MessageFormat>,
    /// SMTP server and credentials: smtp://USER:PASSWORD@HOST:587 (STARTTLS), or smtps:// for port 465
    #[arg(long, value_name = "URL", default_value = "", hide_default_value = true)]
    smtp: String,
    /// Remove the receiver with this name
    #[arg(long, value_name = "NAME", conflicts_with = "url")]
    rm: Option<String>,
    /// Address: https://… or mailto:…
    #[arg(value_name = "URL", required_unless_present = "rm")]
    url: Option<String>,
}

#[derive(Debug, clap::Args)]
pub struct ListArgs {
    #[command(flatten)]
    format: Format,
}

fn format(text: &str) -> Result<MessageFormat, String> {
    let found = MessageFormat::ALL.into_iter().find(|format| format.as_str().eq_ignore_ascii_case(text));
    found.ok_or_else(|| "expected slack, discord, ntfy, mail, json or heartbeat".into())
}

/// Returns the format that the service at an address takes.
fn format_of(url: &str) -> MessageFormat {
    let parsed = url::Url::parse(url).ok();
    match parsed.as_ref().and_then(url::Url::host_str).unwrap_or_default() {
        _ if url.starts_with("mailto:") => MessageFormat::Mail,
        "hooks.slack.com" => MessageFormat::Slack,
        "discord.com" | "discordapp.com" => MessageFormat::Discord,
        "ntfy.sh" => MessageFormat::Ntfy,
        _ => MessageFormat::Json,
    }
}

pub(super) async fn run(args: Args, client: &Client) -> Outcome {
    let Args { name, format, smtp, rm, url } = args;
    let mut replaced = None;
    let mut request = ChangeAlertsRequest { remove_receiver: rm.unwrap_or_default(), ..Default::default() };
    if let Some(url) = url {
        let url = url.trim().to_owned();
        let format = format.unwrap_or_else(|| format_of(&url)).as_str().to_owned();
        // Without a name, a second address of the same format takes the place of the first.
        if name.is_none() {
            replaced = receivers(client).await?.into_iter().find(|one| one.name == format).map(|one| one.url);
        }
        let name = name.unwrap_or_else(|| format.clone());
        if format == MessageFormat::Mail.as_str() && smtp.is_empty() {
            return Err(Failure::Usage(
                "email requires an SMTP server: use --smtp smtp://USER:PASSWORD@HOST:587".into(),
            ));
        }
        request.put_receiver = Some(AlertReceiver { name, format, url, smtp });
    }
    let added =
        request.put_receiver.as_ref().map(|receiver| (receiver.name.clone(), receiver.format.clone()));
    client.control().change_alerts(request).await?;
    if let Some((name, format)) = added {
        let what = if format == MessageFormat::Heartbeat.as_str() { "Heartbeats" } else { "Alerts" };
        output::line(&added_text(what, &name, replaced.as_deref()));
    }
    Ok(())
}

fn added_text(what: &str, name: &str, replaced: Option<&str>) -> String {
    let place = replaced.map(|old| {
        format!(
            ", replacing the previous address {old}. To keep both, add one of them with a different --name"
        )
    });
    let place = place.unwrap_or_default();
    format!("{what} are sent to {name}{place}. Try it: swarmctl alert test {name}")
}

async fn alerts(client: &Client) -> Outcome<Alerts> {
    let alerts = client.control().list_alerts(ListAlertsRequest::default()).await?.into_inner().alerts;
    Ok(alerts.unwrap_or_default())
}

async fn receivers(client: &Client) -> Outcome<Vec<AlertReceiver>> {
    Ok(alerts(client).await?.receivers)
}

pub(super) async fn list(args: ListArgs, client: &Client) -> Outcome {
    let Alerts { receivers, troubles, .. } = alerts(client).await?;
    Listing::of(&receivers)
        .column("Name", "NAME", |one| &one.name)
        .column("Format", "FORMAT", |one| &one.format)
        .column("Address", "ADDRESS", |one| &one.url)
        .column("Problem", "PROBLEM", |one| troubles.get(&one.name).map_or("", |trouble| &trouble.text))
        .print(&args.format)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_receiver_is_named() {
        assert_eq!(
            added_text("Alerts", "slack", None),
            "Alerts are sent to slack. Try it: swarmctl alert test slack"
        );
        let text = added_text("Alerts", "slack", Some("https://hooks.slack.com/…"));
        assert!(
            text.contains("replacing the previous address https://hooks.slack.com/…")
                && text.contains("--name")
        );
    }

    #[test]
    fn known_services_need_no_format() {
        for (url, expected) in [
            ("https://hooks.slack.com/services/T/B/x", MessageFormat::Slack),
            ("https://discord.com/api/webhooks/1/x", MessageFormat::Discord),
            ("https://ntfy.sh/topic", MessageFormat::Ntfy),
            ("mailto:ops@example.com", MessageFormat::Mail),
            ("https://example.com/hooks.slack.com", MessageFormat::Json),
        ] {
            assert_eq!(format_of(url), expected, "{url}");
        }
        assert_eq!(format("Slack"), Ok(MessageFormat::Slack));
        assert!(format("teams").is_err());
    }
}
