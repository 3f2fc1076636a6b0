//! `swarmctl events --audit`: prints the changes of the cluster, each with its user, machine and differences.

use std::collections::BTreeSet;

use serde_json::json;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::{self, difference};
use swarm_proto::v1::{AuditRecord, ClusterEvent, ListAuditRecordsRequest};
use swarm_stack::plan::Difference;
use swarm_types::network::Network;
use swarm_types::service::ServiceSpec;
use swarm_types::time::Timestamp;

use super::{Format, Reader, fits, object, render};

/// Prints the records from the time `since` on.
pub(super) async fn run(reader: &Reader<'_>, since: Timestamp) -> Outcome {
    let request = ListAuditRecordsRequest { since_ms: since.0 };
    let mut messages = reader.client.control().list_audit_records(request).await?.into_inner();
    while let Some(message) = messages.message().await? {
        let Some(mut record) = message.record else {
            let at = Timestamp(message.complete_since_ms);
            output::warnings(&[format!("the audit log may be missing changes before {at}")]);
            continue;
        };
        let event = record.event.take().unwrap_or_default();
        if reader.until.is_none_or(|until| event.at_ms <= until.0) && fits(&event, &reader.filters) {
            output::text(&text(&event, differences(record)?, &reader.format)?);
        }
    }
    Ok(())
}

/// Returns the differences of a record, sorted by their keys in stack files.
fn differences(record: AuditRecord) -> Outcome<Vec<Difference>> {
    let AuditRecord { old_values, new_values, old_spec, new_spec, network_names, .. } = record;
    let fields: BTreeSet<&String> = old_values.keys().chain(new_values.keys()).collect();
    let plain = fields.into_iter().map(|field| Difference {
        field: field.clone(),
        old: old_values.get(field).cloned().unwrap_or_default(),
        new: new_values.get(field).cloned().unwrap_or_default(),
    });
    let mut all: Vec<Difference> = plain.collect();
    let Some(new) = new_spec.map(ServiceSpec::try_from).transpose()? else { return Ok(all) };
    let old = old_spec.map(ServiceSpec::try_from).transpose()?;
    let mut networks = Vec::new();
    for (id, name) in network_names {
        let mut network = Network { id: id.parse().unwrap_or_default(), ..Network::default() };
        network.spec.annotations.name = name;
        networks.push(network);
    }
    let is_created = old.is_none();
    for mut one in swarm_stack::plan::differences(&old.unwrap_or_default(), &new, &networks) {
        if is_created {
            one.old.clear();
        }
        if one.old != one.new {
            all.push(one);
        }
    }
    all.sort_by(|a, b| a.field.cmp(&b.field));
    Ok(all)
}

/// Returns the lines of a record.
fn text(event: &ClusterEvent, mut differences: Vec<Difference>, format: &Format) -> Outcome<String> {
    let mut value = object(event);
    value["Differences"] =
        differences.iter().map(|one| json!({ "Field": one.field, "Old": one.old, "New": one.new })).collect();
    Ok(match format {
        Format::Line => {
            difference::escape(&mut differences);
            format!(
                "{}\n{}",
                render(event, format)?,
                difference::lines(&differences, difference::Values::SHOWN)
            )
        }
        Format::Json => format!("{value}\n"),
        Format::Template(template) => template.render(&value, "event")? + "\n",
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use swarm_types::testing;

    use super::*;

    #[test]
    fn a_record_has_the_keys_of_stack_files() {
        let one = |key: &str, value: &str| BTreeMap::from([(key.to_owned(), value.to_owned())]);
        let record = AuditRecord {
            old_spec: Some((&testing::service("web").replicas(2).build()).into()),
            new_spec: Some((&testing::service("web").replicas(3).image("image:2").build()).into()),
            old_values: one("environment.A", "(hidden)"),
            new_values: one("labels.a", "b\nc"),
            ..AuditRecord::default()
        };
        let event = ClusterEvent { attributes: one("user", "alice"), ..ClusterEvent::default() };
        let printed = |record: AuditRecord, format: Format| {
            text(&event, differences(record).unwrap(), &format).unwrap()
        };
        let lines = printed(record.clone(), Format::Line);
        let lines: Vec<&str> = lines.lines().collect();
        assert!(lines[0].ends_with("(user=alice)"), "{lines:?}");
        let expected = [
            "    ~ deploy.replicas: 2 → 3",
            "    - environment.A: (hidden)",
            "    ~ image: image:1 → image:2",
            r"    + labels.a: b\nc",
        ];
        assert_eq!(lines[1..], expected);
        let created = printed(AuditRecord { old_spec: None, ..record }, Format::Json);
        let created: serde_json::Value = serde_json::from_str(&created).unwrap();
        assert_eq!(created["Differences"][0], json!({ "Field": "deploy.replicas", "Old": "", "New": "3" }));
    }
}
