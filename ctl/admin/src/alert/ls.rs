//! `swarmctl alert ls`: lists what is wrong now.

use serde_json::json;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::listing::{Column, Format, Listing, Row};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_proto::v1::{self, ListAlertsRequest};
use swarm_types::alert::Alerts;
use swarm_types::time::Timestamp;

use crate::check::of_trouble;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    format: Format,
}

const COLUMNS: &[Column] = &[
    Column { field: "Alert", header: "ALERT" },
    Column { field: "Name", header: "NAME" },
    Column { field: "Since", header: "SINCE" },
    Column { field: "Silent", header: "SILENT" },
    Column { field: "Text", header: "TEXT" },
];

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let answer = client.control().list_alerts(ListAlertsRequest::default()).await?.into_inner();
    let alerts: Alerts = answer.alerts.unwrap_or_default().into();
    let now = system::now();
    output::text(&listing(&alerts, now).render(&args.format)?);
    if args.format.format.is_none() && !args.format.quiet {
        let recovered = Alerts::from(v1::Alerts { all: answer.recovered, ..v1::Alerts::default() });
        for (key, alert) in &recovered.all {
            let (kind, since) = (key.kind.as_str(), human::ago(alert.since, now).to_lowercase());
            output::note(&format!(
                "Resolved: {} (began {since})",
                format!("{kind} {}", alert.name).trim_end()
            ));
        }
        silences(&alerts, now).iter().for_each(|line| output::note(line));
        output::warnings(
            &alerts.troubles.iter().map(|(name, one)| of_trouble(name, one)).collect::<Vec<_>>(),
        );
    }
    Ok(())
}

/// Returns a line for each silence that lasts, also if there is no alert that it concerns.
fn silences(alerts: &Alerts, now: Timestamp) -> Vec<String> {
    let lasting = alerts.silences.iter().filter(|(_, end)| **end > now);
    let line = |(name, end): (&String, &Timestamp)| {
        let left = human::duration(end.since(now)).to_lowercase();
        format!("{name} is silenced for {left}; to end the silence: swarmctl alert silence {name} --for 0")
    };
    lasting.map(line).collect()
}

fn listing(alerts: &Alerts, now: Timestamp) -> Listing {
    let rows = alerts.all.iter().map(|(key, alert)| {
        let words = [alert.name.as_str(), key.kind.as_str()];
        let is_silent = words.iter().any(|word| alerts.silences.get(*word).is_some_and(|end| *end > now));
        let since = human::ago(alert.since, now);
        let silent = if is_silent { "yes" } else { "" };
        let values = vec![
            json!(key.kind.as_str()),
            json!(alert.name),
            json!(alert.since.to_string()),
            json!(silent),
            json!(alert.text),
        ];
        Row { values, shown: Some((2, since)) }
    });
    Listing { columns: COLUMNS, rows: rows.collect() }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use swarm_types::alert::{Alert, AlertKey, AlertKind};

    use super::*;

    #[test]
    fn silent_alerts_are_listed() {
        let alert = |kind, name: &str, text: &str| {
            let alert =
                Alert { name: name.into(), text: text.into(), since: Timestamp(60_000), ..Alert::default() };
            (AlertKey { kind, subject: name.into() }, alert)
        };
        let alerts = Alerts {
            all: [
                alert(AlertKind::TasksMissing, "web", "1 of 2 tasks run"),
                alert(AlertKind::NodeDown, "w1", "the node is down"),
            ]
            .into(),
            silences: [("web".into(), Timestamp(9_000_000))].into(),
            ..Alerts::default()
        };
        expect![[r#"
            ALERT           NAME      SINCE            SILENT    TEXT
            node-down       w1        10 minutes ago             the node is down
            tasks-missing   web       10 minutes ago   yes       1 of 2 tasks run
        "#]]
        .assert_eq(&listing(&alerts, Timestamp(660_000)).render(&Format::default()).unwrap());
        assert_eq!(
            silences(&alerts, Timestamp(660_000)),
            ["web is silenced for 2 hours; to end the silence: swarmctl alert silence web --for 0"]
        );
        assert_eq!(silences(&alerts, Timestamp(9_000_000)), [""; 0], "it is over");
    }
}
