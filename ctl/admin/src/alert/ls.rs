//! `swarmctl alert ls`: lists what is wrong now.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::listing::{Format, Listing};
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
    let is_silent = |word: &str| alerts.silences.get(word).is_some_and(|end| *end > now);
    Listing::of(&Vec::from_iter(&alerts.all))
        .column("Alert", "ALERT", |(key, _)| key.kind.as_str())
        .column("Name", "NAME", |(_, alert)| &alert.name)
        .column("Since", "SINCE", |(_, alert)| alert.since.to_string())
        .shown_as(|(_, alert)| human::ago(alert.since, now))
        .column("Silent", "SILENT", |(key, alert)| {
            if is_silent(&alert.name) || is_silent(key.kind.as_str()) { "yes" } else { "" }
        })
        .column("Text", "TEXT", |(_, alert)| &alert.text)
        .finish()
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
