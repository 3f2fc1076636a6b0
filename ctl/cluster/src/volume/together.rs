//! The other volumes that the same tasks write, which `volume backup` and `volume snapshot` save too.

use std::collections::BTreeSet;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_proto::v1::{GetVolumeRequest, VolumeEntry};

use super::Known;

/// Flags for those volumes.
#[derive(Debug, clap::Args)]
pub(super) struct TogetherFlags {
    /// Include the other volumes that the same tasks write; this is the default
    #[arg(long)]
    together: bool,
    /// Leave out the other volumes that the same tasks write
    #[arg(long, conflicts_with = "together")]
    separately: bool,
}

impl TogetherFlags {
    /// Returns the volumes to save in addition to the named ones.
    pub(super) async fn others(&self, client: &Client, named: &[String]) -> Outcome<Vec<String>> {
        let (mut own, mut others) = (BTreeSet::new(), BTreeSet::new());
        for reference in named.iter().filter(|_| !self.separately) {
            let mut entry = entry(client, reference).await?;
            others.extend(entry.companions.take().unwrap_or_default().names);
            own.insert(Known::try_from(entry)?.volume.spec.annotations.name);
        }
        Ok(others.difference(&own).cloned().collect())
    }
}

pub(super) fn warn(left_out: &[String], remedy: &str) {
    if !left_out.is_empty() {
        let names = left_out.join(", ");
        output::warnings(&[format!("the same tasks write to volumes that are left out ({names}): {remedy}")]);
    }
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
