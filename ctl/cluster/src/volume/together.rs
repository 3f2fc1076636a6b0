//! `--together` of `volume backup` and `volume snapshot`: the other volumes that the same tasks write.

use std::collections::BTreeSet;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_proto::v1::{GetVolumeRequest, VolumeEntry};

use super::Known;

/// Returns the volumes to save in addition to the named ones. Without `together` there are none, and a warning names them.
pub(super) async fn others(client: &Client, named: &[String], together: bool) -> Outcome<Vec<String>> {
    match companions(client, named).await {
        Ok(Some(others)) if together => return Ok(others),
        Ok(Some(others)) => warn(&others, "add --together to save them at the same instant"),
        Ok(None) if together => {
            output::warnings(&[
                "--together has no effect, because the leader is older than 0.6.0: name all volumes"
                    .to_owned(),
            ]);
        }
        Err(failure) if together => return Err(failure),
        // The command itself reports a wrong name.
        Ok(None) | Err(_) => {}
    }
    Ok(Vec::new())
}

pub(super) fn warn(left_out: &[String], remedy: &str) {
    if !left_out.is_empty() {
        let names = left_out.join(", ");
        output::warnings(&[format!("the same tasks write to volumes that are left out ({names}): {remedy}")]);
    }
}

/// Returns none if the manager does not report them.
async fn companions(client: &Client, named: &[String]) -> Outcome<Option<Vec<String>>> {
    let (mut own, mut others) = (BTreeSet::new(), BTreeSet::new());
    for reference in named {
        let mut entry = entry(client, reference).await?;
        let Some(companions) = entry.companions.take() else { return Ok(None) };
        others.extend(companions.names);
        own.insert(Known::try_from(entry)?.volume.spec.annotations.name);
    }
    Ok(Some(others.difference(&own).cloned().collect()))
}

/// Returns those of the volumes for which snapshots are not turned on. Their file system decides whether they can have any.
pub(super) async fn without_snapshots(client: &Client, names: &[String]) -> Outcome<Vec<String>> {
    let mut found = Vec::new();
    for name in names {
        if !Known::try_from(entry(client, name).await?)?.volume.spec.needs_reflinks(false) {
            found.push(name.clone());
        }
    }
    Ok(found)
}

async fn entry(client: &Client, reference: &str) -> Outcome<VolumeEntry> {
    let request = GetVolumeRequest { reference: reference.to_owned() };
    Ok(client.control().get_volume(request).await?.into_inner().entry.unwrap_or_default())
}
