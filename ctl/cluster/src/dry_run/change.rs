//! The fields that a dry run changes. They go to standard error, because scripts read the steps.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_ctl_base::output::difference::{self, Values};
use swarm_proto::v1::{DataKind, ListDataRequest, ServiceChange};
use swarm_stack::plan::Difference;
use swarm_types::data::{DataObject, DataReference};
use swarm_types::service::ServiceSpec;

use crate::network;
use crate::service::history;

pub(super) async fn print(client: &Client, changes: Vec<ServiceChange>, values: Values) -> Outcome {
    if changes.is_empty() {
        return Ok(());
    }
    let networks = network::list(client).await?;
    for ServiceChange { before, after } in changes {
        let (before, after) =
            (before.map(ServiceSpec::try_from).transpose()?, after.map(ServiceSpec::try_from).transpose()?);
        let Some(name) = after.as_ref().or(before.as_ref()).map(|spec| spec.annotations.name.clone()) else {
            continue;
        };
        let sign = if before.is_none() { '+' } else { '~' };
        let Some(after) = after else {
            print_fields('-', &format!("service {name}"), &[]);
            continue;
        };
        let mut differences = history::changes(&before.unwrap_or_default(), &after, &networks);
        name_versions_of(client, &mut differences, &after.task.container.data).await;
        if !differences.is_empty() {
            print_fields(sign, &format!("service {name}"), &values.of(&differences));
        }
    }
    Ok(())
}

/// Prints an object that is created (`+`), changed (`~`) or removed (`-`), as `stack diff` does. The caller has hidden
/// the values of variables.
pub fn print_fields(sign: char, object: &str, differences: &[Difference]) {
    if !difference::send(sign, object, differences) {
        output::note(
            format!("{sign} {object}\n{}", difference::lines(differences, Values::SHOWN)).trim_end(),
        );
    }
}

/// Replaces the IDs of secrets and configs with the numbers of their versions. An ID stays if that cannot be read.
pub async fn name_versions<'a>(client: &Client, differences: impl IntoIterator<Item = &'a mut Difference>) {
    name_versions_of(client, differences, &[]).await;
}

/// `planned`: references after a dry run, which may have created their version.
async fn name_versions_of<'a>(
    client: &Client,
    differences: impl IntoIterator<Item = &'a mut Difference>,
    planned: &[DataReference],
) {
    let is_of_data =
        |one: &&mut Difference| one.field.starts_with("secrets.") || one.field.starts_with("configs.");
    let differences: Vec<&mut Difference> = differences.into_iter().filter(is_of_data).collect();
    let mut versions = Vec::new();
    for kind in [DataKind::Secret, DataKind::Config].into_iter().filter(|_| !differences.is_empty()) {
        let listed = client
            .control()
            .list_data(ListDataRequest { kind: kind.into(), all: true, knows_stacks: true })
            .await;
        let entries = listed.map(|answer| answer.into_inner().data).unwrap_or_default();
        let objects = entries.into_iter().filter_map(|entry| DataObject::try_from(entry.object?).ok());
        let objects: Vec<DataObject> = objects.collect();
        versions.extend(objects.iter().map(|one| (one.id.short().to_owned(), one.revision.max(1))));
        // A version that exists is found first.
        versions.extend(planned.iter().filter_map(|new| {
            let same =
                objects.iter().filter(|one| one.kind == new.kind && one.spec.annotations.name == new.name);
            Some((new.id.short().to_owned(), same.map(|one| one.revision.max(1)).max()? + 1))
        }));
    }
    differences.into_iter().for_each(|one| with_numbers(one, &versions));
}

/// Also leaves out the file's path, owner and mode if they stay.
fn with_numbers(Difference { old, new, .. }: &mut Difference, versions: &[(String, u64)]) {
    const VERSION: &str = " version ";
    let file = |text: &str| text.rsplit_once(VERSION).map(|(file, _)| file.to_owned());
    let is_same_file = file(old) == file(new);
    for text in [old, new] {
        let Some((file, rest)) = text.rsplit_once(VERSION) else { continue };
        let known = versions
            .iter()
            .find_map(|(id, number)| Some(format!("{number}{}", rest.strip_prefix(id.as_str())?)));
        let version = known.as_deref().unwrap_or(rest);
        *text = if is_same_file { format!("version {version}") } else { format!("{file}{VERSION}{version}") };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_has_its_number_if_it_still_exists() {
        let shown = |old: &str, new: &str| {
            let mut one = Difference { field: "secrets.pw".into(), old: old.into(), new: new.into() };
            with_numbers(&mut one, &[("aa".into(), 1), ("bb".into(), 2)]);
            [one.old, one.new]
        };
        assert_eq!(
            shown("pw 0:0 0444 version bb", "pw 0:0 0444 version aa pinned"),
            ["version 2", "version 1 pinned"]
        );
        assert_eq!(
            shown("pw 0:0 0444 version cc", "pw 0:0 0400 version aa"),
            ["pw 0:0 0444 version cc", "pw 0:0 0400 version 1"]
        );
        assert_eq!(shown("", "pw 0:0 0444 version bb"), ["", "pw 0:0 0444 version 2"]);
    }
}
