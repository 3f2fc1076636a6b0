//! Lets the nodes copy Docker's volumes into their own, in passes. Docker's data is only read.

use std::time::Duration;

use futures::channel::mpsc;
use futures::future::try_join_all;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_cluster::stack;
use swarm_proto::v1::{ImportOwnVolumeRequest, ImportOwnVolumeResponse, UseVolumeRequest};
use tokio::time::{Instant, timeout};
use tonic::Streaming;

use super::plan::Plan;
use super::site::Site;

/// Interval between progress messages.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// Longest silence of a node, which reports every second.
const PATIENCE: Duration = Duration::from_secs(60);
/// Duration of a pass after which another one is not worth it.
const SHORT_PASS: Duration = Duration::from_secs(1);
const MAX_PASSES: usize = 5;

/// Copies in progress. The nodes discard them when this is dropped.
pub(super) struct Imports(Vec<Import>);

struct Import {
    volume: String,
    /// ID of the node in this cluster.
    node: String,
    /// For messages.
    subject: String,
    is_per_node: bool,
    requests: mpsc::UnboundedSender<ImportOwnVolumeRequest>,
    responses: Streaming<ImportOwnVolumeResponse>,
    /// Settings, which each request repeats.
    settings: ImportOwnVolumeRequest,
}

impl Imports {
    /// Copies the data while the old services write to it, and then their changes as long as that shortens the last pass.
    pub(super) async fn start(plan: &Plan<'_>, site: &Site<'_>) -> Outcome<Imports> {
        let (defined, mut all) = (stack::cluster::read(&site.client).await?.volumes, Vec::new());
        for planned in &plan.volumes {
            let name = &planned.spec.annotations.name;
            let missing = || Failure::Refused(format!("volume {name} was removed during the move"));
            let volume = defined.iter().find(|one| one.spec.annotations.name == *name).ok_or_else(missing)?;
            for source in &planned.sources {
                let node = &site.facts.hosts.get(&source.host).ok_or_else(missing)?.node;
                let settings = ImportOwnVolumeRequest {
                    name: name.clone(),
                    directory: source.directory.clone(),
                    labels: volume.spec.annotations.labels.clone(),
                    generation: volume.generation,
                    needs_reflinks: volume.spec.needs_reflinks(site.facts.settings.volume_pool == Some(true)),
                    is_final: false,
                };
                let (subject, node) =
                    (format!("volume {name} on {}", node.description.hostname), node.id.to_string());
                output::note(&format!("Copying {subject} ({})", human::size(source.bytes.unwrap_or(0))));
                let (requests, receiver) = mpsc::unbounded();
                let responses = site.client.node_api(&node).import_own_volume(receiver).await;
                let responses = responses
                    .map_err(|e| Failure::Refused(format!("copy {subject}: {}", e.message())))?
                    .into_inner();
                let (volume, is_per_node) = (name.clone(), planned.is_per_node);
                all.push(Import { volume, node, subject, is_per_node, requests, responses, settings });
            }
        }
        let (mut imports, mut former) = (Imports(all), Duration::MAX);
        for number in 1..=MAX_PASSES {
            let began = Instant::now();
            imports.pass(false).await?;
            let duration = began.elapsed();
            if duration < SHORT_PASS || duration > former / 5 * 4 || number == MAX_PASSES {
                break;
            }
            former = duration;
            output::note("Copying the changes to the volumes");
        }
        Ok(imports)
    }

    /// Copies the rest, and makes the copies the data of the volumes. The old services must have stopped.
    pub(super) async fn finish(mut self, client: &Client) -> Outcome {
        if !self.0.is_empty() {
            output::note("Copying the last changes to the volumes");
        }
        self.pass(true).await?;
        for Import { volume, node, .. } in self.0.into_iter().filter(|import| !import.is_per_node) {
            client
                .control()
                .use_volume(UseVolumeRequest { reference: volume, node, holder_powered_off: false })
                .await?;
        }
        Ok(())
    }

    async fn pass(&mut self, is_final: bool) -> Outcome {
        try_join_all(self.0.iter_mut().map(|import| import.pass(is_final))).await.map(drop)
    }
}

impl Import {
    async fn pass(&mut self, is_final: bool) -> Outcome {
        // If this fails, the next response is the reason.
        let _gone =
            self.requests.unbounded_send(ImportOwnVolumeRequest { is_final, ..self.settings.clone() });
        let mut reported_at = Instant::now();
        loop {
            let why = match timeout(PATIENCE, self.responses.message()).await {
                Ok(Ok(Some(response))) if response.done => return Ok(()),
                Ok(Ok(Some(response))) => {
                    if reported_at.elapsed() >= REPORT_INTERVAL {
                        reported_at = Instant::now();
                        output::note(&format!("  {}: {} copied", self.subject, human::size(response.bytes)));
                    }
                    continue;
                }
                Ok(Err(status)) if std::error::Error::source(&status).is_none() => {
                    status.message().to_owned()
                }
                Ok(Ok(None) | Err(_)) => "the connection to the node was lost".to_owned(),
                Err(_) => format!("the node did not respond within {} s", PATIENCE.as_secs()),
            };
            return Err(Failure::Refused(format!("copy {}: {why}", self.subject)));
        }
    }
}
