//! `swarmctl service history`: lists the versions of a service, to which `service rollback --to` returns.

use std::sync::Arc;

use serde_json::json;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::difference::Values;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::output::{self, difference};
use swarm_proto::v1::GetServiceHistoryRequest;
use swarm_stack::plan::Difference;
use swarm_types::container::user_namespace::Userns;
use swarm_types::network::Network;
use swarm_types::service::version::ServiceVersion;
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::time::Timestamp;

use crate::network;

#[derive(Debug, clap::Args)]
#[command(after_help = "The last version is the current one.\n\
             \n\
             Examples:\n\
             \x20 swarmctl service history web\n\
             \x20 swarmctl service rollback --to 7 web")]
pub struct Args {
    #[command(flatten)]
    format: Format,
    #[command(flatten)]
    values: Values,
    service: String,
}

/// A version, and the removed objects that it needs.
struct Entry {
    version: ServiceVersion,
    missing: Vec<String>,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let (_, entries) = list(client, &args.service).await?;
    let networks = network::list(client).await?;
    output::text(&listing(&entries, &networks, args.values).render(&args.format)?);
    Ok(())
}

/// Returns the id of a service and the spec of one of its versions, if it can return to it.
pub(super) async fn find(client: &Client, reference: &str, number: u64) -> Outcome<(String, ServiceSpec)> {
    let (id, entries) = list(client, reference).await?;
    let spec = choose(&entries, number)
        .map_err(|why| Failure::Refused(format!("roll back {reference} to version {number}: {why}")))?;
    Ok((id, spec.clone()))
}

/// Returns the version to which a rollback of the service `before` has returned, if it has taken back a release that had not
/// worked, or has skipped restarts. None also if the history cannot be read: the rollback has begun.
pub(super) async fn skipped_to(client: &Client, before: &Service, target: &ServiceSpec) -> Option<u64> {
    if !before.is_unproven() && before.previous_spec().is_some_and(|previous| previous.task == target.task) {
        return None;
    }
    let (_, entries) = list(client, before.id.as_str()).await.ok()?;
    // The last version is the rollback itself.
    let earlier = entries.split_last()?.1;
    earlier.iter().rfind(|entry| entry.version.spec.task == target.task).map(|entry| entry.version.number)
}

/// Returns the versions of a service for the web interface, the oldest first.
pub async fn as_json(client: &Client, reference: &str) -> Outcome<serde_json::Value> {
    let (_, entries) = list(client, reference).await?;
    let networks = network::list(client).await?;
    let befores = [None].into_iter().chain(entries.iter().map(Some));
    let changed = |(entry, before): (&Entry, Option<&Entry>)| {
        before.map(|before| changes(&before.version.spec, &entry.version.spec, &networks)).unwrap_or_default()
    };
    let mut changed: Vec<Vec<Difference>> = entries.iter().zip(befores).map(changed).collect();
    crate::dry_run::name_versions(client, Vec::from_iter(changed.iter_mut().flatten())).await;
    let rows = entries.iter().zip(changed).map(|(Entry { version, missing }, changed)| {
        json!({
            "number": version.number,
            "at": version.at.0,
            "user": version.author.user,
            "machine": version.author.machine,
            "image": version.spec.task.container.image,
            "missing": missing,
            "changes": Vec::from_iter(Values::default().of(&changed).iter().map(difference::as_json)),
        })
    });
    Ok(rows.collect())
}

/// Returns the id of a service and its versions, the oldest first.
async fn list(client: &Client, reference: &str) -> Outcome<(String, Vec<Entry>)> {
    let request = GetServiceHistoryRequest { reference: reference.to_owned() };
    let answer = client.control().get_service_history(request).await?.into_inner();
    let mut entries = Vec::new();
    for entry in answer.versions {
        let version = ServiceVersion::try_from(entry.version.unwrap_or_default())?;
        entries.push(Entry { version, missing: entry.missing });
    }
    Ok((answer.service_id, entries))
}

/// Returns the spec of a version, or the reason why the service cannot have it again.
fn choose(entries: &[Entry], number: u64) -> Result<&ServiceSpec, String> {
    let Some(entry) = entries.iter().find(|entry| entry.version.number == number) else {
        let [first, last] = [entries.first(), entries.last()].map(|end| end.map_or(0, |e| e.version.number));
        return Err(format!("available versions are {first} to {last}: see `swarmctl service history`"));
    };
    if !entry.missing.is_empty() {
        let missing = entry.missing.join(", ");
        return Err(format!(
            "it depends on objects that have been removed: {missing}. Use `swarmctl service update` instead"
        ));
    }
    Ok(&entry.version.spec)
}

/// Returns the spec to send so that a service with the spec `now` gets `wanted`.
pub(super) fn as_update(wanted: &ServiceSpec, now: &ServiceSpec) -> ServiceSpec {
    let userns = |spec: &ServiceSpec| spec.task.container.privileges.userns;
    let mut spec = wanted.clone();
    // Managers keep the host's user namespace unless a client ends that choice.
    if userns(now) == Userns::Host && userns(wanted) == Userns::Unset {
        Arc::make_mut(&mut spec.task).container.privileges.userns = Userns::Private;
    }
    spec
}

/// Returns the differences between two specs, without control characters.
pub(crate) fn changes(old: &ServiceSpec, new: &ServiceSpec, networks: &[Network]) -> Vec<Difference> {
    let mut differences = swarm_stack::plan::differences(old, new, networks);
    difference::escape(&mut differences);
    differences
}

fn listing(entries: &[Entry], networks: &[Network], values: Values) -> Listing {
    let mut rows = Vec::new();
    let mut before: Option<&ServiceSpec> = None;
    for entry in entries {
        let version = &entry.version;
        let image = &version.spec.task.container.image;
        let changed = match before {
            Some(before) => {
                let lines = difference::lines(&changes(before, &version.spec, networks), values);
                lines.lines().map(str::trim).collect::<Vec<_>>().join("; ")
            }
            None => format!("image: {image}"),
        };
        rows.push((entry, changed));
        before = Some(&version.spec);
    }
    let time = |at: Timestamp| if at.is_zero() { String::new() } else { at.to_string() };
    Listing::of(&rows)
        .column("Version", "VERSION", |(entry, _)| entry.version.number.to_string())
        .column("Time", "TIME", |(entry, _)| time(entry.version.at))
        .column("User", "USER", |(entry, _)| &entry.version.author.user)
        .column("Machine", "MACHINE", |(entry, _)| &entry.version.author.machine)
        .column("Changes", "CHANGES", |(_, changed)| changed)
        .field("Image", |(entry, _)| &entry.version.spec.task.container.image)
        .field("Missing", |(entry, _)| entry.missing.join(", "))
        .finish()
}

#[cfg(test)]
mod tests {
    use swarm_types::service::version::Author;
    use swarm_types::testing;
    use swarm_types::time::Timestamp;

    use super::*;

    fn entries() -> [Entry; 2] {
        let first = testing::service("web").build();
        let second = testing::service("web").image("image:2").with(|_, task| {
            task.container.env = vec!["DB=hunter2".into()];
            task.container.privileges.userns = Userns::Host;
        });
        let author = Author { user: "alice".into(), machine: "m1".into() };
        let first = ServiceVersion { number: 6, spec: first, ..ServiceVersion::default() };
        let second = ServiceVersion {
            number: 7,
            at: Timestamp(1000),
            author,
            spec: second.build(),
            is_unproven: false,
        };
        [
            Entry { version: first, missing: vec!["secret db".into()] },
            Entry { version: second, missing: vec![] },
        ]
    }

    #[test]
    fn versions_are_listed_with_their_changes() {
        let format = Some("{{.Version}}|{{.Time}}|{{.User}}|{{.Machine}}|{{.Changes}}".to_owned());
        let text =
            listing(&entries(), &[], Values::default()).render(&Format { format, quiet: false }).unwrap();
        let expected = [
            "6||||image: image:1",
            "7|1970-01-01T00:00:01.000Z|alice|m1|+ environment.DB: (hidden); ~ image: image:1 → image:2; + userns_mode: host",
        ];
        assert_eq!(text.lines().collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_version_must_be_there_with_all_that_it_needs() {
        let entries = entries();
        assert!(choose(&entries, 5).unwrap_err().contains("versions are 6 to 7"));
        assert!(choose(&entries, 6).unwrap_err().contains("have been removed: secret db"));
        let sent = as_update(&entries[0].version.spec, choose(&entries, 7).unwrap());
        assert_eq!(sent.task.container.privileges.userns, Userns::Private);
    }
}
