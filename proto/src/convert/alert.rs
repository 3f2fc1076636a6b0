//! Alerts and their receivers.

use swarm_types::alert::{Alert, AlertKey, AlertKind, Alerts, MessageFormat, Outage, Receiver, Trouble};
use swarm_types::time::Timestamp;

use crate::v1;

impl From<&Alerts> for v1::Alerts {
    fn from(alerts: &Alerts) -> Self {
        let receiver = |(name, receiver): (&String, &Receiver)| v1::AlertReceiver {
            name: name.clone(),
            format: receiver.format.as_str().into(),
            url: receiver.url.clone(),
            smtp: receiver.smtp.clone(),
        };
        let trouble = |(name, one): (&String, &Trouble)| {
            let (text, since_ms, refused) = (one.text.clone(), one.since.0, one.refused);
            (name.clone(), v1::AlertTrouble { text, since_ms, refused })
        };
        v1::Alerts {
            all: alerts.all.iter().map(alert_out).collect(),
            receivers: alerts.receivers.iter().map(receiver).collect(),
            silences: alerts.silences.iter().map(|(name, end)| (name.clone(), end.0)).collect(),
            troubles: alerts.troubles.iter().map(trouble).collect(),
            outage_began_ms: alerts.last_outage.map_or(0, |outage| outage.began.0),
            outage_ended_ms: alerts.last_outage.map_or(0, |outage| outage.ended.0),
        }
    }
}

fn alert_out((key, alert): (&AlertKey, &Alert)) -> v1::Alert {
    v1::Alert {
        kind: key.kind.number(),
        subject: key.subject.clone(),
        name: alert.name.clone(),
        text: alert.text.clone(),
        since_ms: alert.since.0,
        ended_ms: alert.ended.0,
        unsent: alert.unsent.iter().cloned().collect(),
        informed: alert.informed.iter().cloned().collect(),
    }
}

/// Kinds and formats of newer versions are left out: they must not keep a manager from its state.
impl From<v1::Alerts> for Alerts {
    fn from(alerts: v1::Alerts) -> Self {
        let receiver = |one: v1::AlertReceiver| Some((one.name.clone(), receiver_in(one)?));
        let trouble = |(name, one): (String, v1::AlertTrouble)| {
            (name, Trouble { text: one.text, since: Timestamp(one.since_ms), refused: one.refused })
        };
        let (began, ended) = (Timestamp(alerts.outage_began_ms), Timestamp(alerts.outage_ended_ms));
        Alerts {
            all: alerts.all.into_iter().filter_map(alert_in).collect(),
            receivers: alerts.receivers.into_iter().filter_map(receiver).collect(),
            silences: alerts.silences.into_iter().map(|(name, end)| (name, Timestamp(end))).collect(),
            troubles: alerts.troubles.into_iter().map(trouble).collect(),
            last_outage: (!ended.is_zero()).then_some(Outage { began, ended }),
        }
    }
}

fn alert_in(alert: v1::Alert) -> Option<(AlertKey, Alert)> {
    let key = AlertKey { kind: AlertKind::from_number(alert.kind)?, subject: alert.subject };
    let alert = Alert {
        name: alert.name,
        text: alert.text,
        since: Timestamp(alert.since_ms),
        ended: Timestamp(alert.ended_ms),
        unsent: alert.unsent.into_iter().collect(),
        informed: alert.informed.into_iter().collect(),
    };
    Some((key, alert))
}

/// Converts a receiver; `None` if its format is unknown.
pub fn receiver_in(receiver: v1::AlertReceiver) -> Option<Receiver> {
    let format = MessageFormat::ALL.into_iter().find(|format| format.as_str() == receiver.format)?;
    Some(Receiver { format, url: receiver.url, smtp: receiver.smtp })
}
