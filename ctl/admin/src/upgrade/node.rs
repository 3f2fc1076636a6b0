//! The upgrade of a single node.

use serde_json::Value;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_base::ssh::Destination;
use swarm_types::cluster::upgrade::{Member, PATIENCE};
use tokio::time::{Duration, Instant, sleep};

use crate::remote::Host;
use crate::remote::install::{Installed, Programs};
use crate::remote::look::{self};
use crate::remote::package::{Package, Release};

/// A node that can be upgraded.
pub(super) struct Target {
    pub(super) name: String,
    /// Version of its programs before the upgrade.
    pub(super) version: String,
    pub(super) package: Package,
    id: String,
    host: Host,
    destination: String,
}

impl Target {
    /// Connects to a node. Refuses machines that are another node, and programs that no package or `install.sh` brought.
    pub(super) async fn connect(member: &Member, to: &Destination, release: &Release) -> Outcome<Target> {
        let host = Host::connect(to, &[]).await?;
        let Some(kind) = host.facts.kind() else {
            return Err(Failure::Refused(
                "its swarmd was installed neither by a package nor by install.sh: replace the binaries manually, or install a \
                 package there first"
                    .into(),
            ));
        };
        let package = release.package(kind, host.facts.machine())?.clone();
        let (name, id, version) = (member.name.clone(), member.id.to_string(), host.facts.version());
        let target = Target { name, version, package, id, host, destination: to.host.clone() };
        let info = target.info().await?;
        match info["Swarm"]["NodeID"].as_str() {
            Some(id) if id == target.id => Ok(target),
            _ => Err(Failure::Refused(format!(
                "{} is a different machine: specify the correct one with --ssh {}=[USER@]HOST",
                target.destination, target.name
            ))),
        }
    }

    async fn info(&self) -> Outcome<Value> {
        let text = self.host.run_as_root(&format!("{} info --format json", look::SWARMCTL)).await?;
        serde_json::from_str(text.trim())
            .map_err(|e| Failure::Refused(format!("read the node's `info`: {e}")))
    }

    /// Installs the programs and waits until the new daemon is connected to the cluster.
    pub(super) async fn replace(&self, release: &Release) -> Outcome<Installed> {
        let programs = Programs::Packed(self.package.clone(), release.read(&self.package).await?);
        if programs.install(&self.host).await? == Installed::Same {
            return Ok(Installed::Same);
        }
        let end = Instant::now() + PATIENCE;
        let mut is_locked = false;
        loop {
            let info = self.info().await;
            if !is_locked && info.as_ref().is_ok_and(|info| info["Swarm"]["LocalNodeState"] == "locked") {
                is_locked = true;
                output::note(&format!("{}: is locked: run `swarmctl unlock` there", self.name));
            }
            let why = match info {
                Ok(info) if info["Swarm"]["LocalNodeState"] == "active" && info["Swarm"]["Error"] == "" => {
                    return Ok(Installed::Changed);
                }
                Ok(info) => info["Swarm"]["Error"].as_str().unwrap_or_default().to_owned(),
                Err(failure) => failure.to_string(),
            };
            if Instant::now() > end {
                return Err(Failure::Refused(format!(
                    "the new swarmd is not connected to the cluster: {why}"
                )));
            }
            sleep(Duration::from_millis(300)).await;
        }
    }
}
