//! The services of the benchmark, and the user who works with another one meanwhile.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures::{StreamExt, TryStreamExt, stream};
use swarm_proto::v1;

use super::pause;
use crate::api::Api;
use crate::cluster::sleepers;
use crate::sample::Sample;

const TASKS_PER_AGENT: usize = 30;
const REPLICAS: usize = 100;
/// Clients that create services at the same time.
const CLIENTS: usize = 4;
const FIRST_PORT: usize = 10_000;
const FIT_DEFAULT_INGRESS: usize = 50_000;
const LARGE_INGRESS: &str = "10.252.0.0/14";
const PROBE: &str = "probe";
const PROBE_PAUSE: Duration = Duration::from_millis(100);

/// Services of [`REPLICAS`] tasks, each on an overlay network of its own.
pub(super) struct Workload {
    services: usize,
    pub(super) has_ports: bool,
}

fn name(number: usize) -> String {
    format!("s{number}")
}

impl Workload {
    pub(super) fn new(agents: usize, has_ports: bool) -> Workload {
        Workload { services: (agents * TASKS_PER_AGENT).div_ceil(REPLICAS), has_ports }
    }

    pub(super) fn tasks(&self) -> usize {
        self.services * REPLICAS
    }

    /// Replaces the ingress network if it is too small: each task has an address there for its outbound access.
    pub(super) async fn prepare(&self, api: &Api) -> Result<()> {
        if self.tasks() <= FIT_DEFAULT_INGRESS {
            return Ok(());
        }
        let (mut control, name) = (api.control.clone(), "ingress".to_owned());
        control
            .remove_network(v1::RemoveNetworkRequest { reference: name.clone() })
            .await
            .context("remove ingress")?;
        let spec = v1::NetworkSpec {
            annotations: Some(v1::Annotations { name, ..Default::default() }),
            subnets: vec![v1::SubnetSpec { subnet: LARGE_INGRESS.into(), ..Default::default() }],
            ingress: true,
            ipv6: true,
            ..Default::default()
        };
        control
            .create_network(v1::CreateNetworkRequest { spec: Some(spec) })
            .await
            .map(drop)
            .context("create ingress")
    }

    pub(super) async fn create(&self, api: &Api) -> Result<()> {
        stream::iter(0..self.services)
            .map(Ok)
            .try_for_each_concurrent(CLIENTS, |n| self.create_one(api, n))
            .await
    }

    async fn create_one(&self, api: &Api, number: usize) -> Result<()> {
        let mut service = sleepers(&name(number), REPLICAS as u64);
        let spec = Some(v1::NetworkSpec { annotations: service.annotations.clone(), ..Default::default() });
        let created = api.control.clone().create_network(v1::CreateNetworkRequest { spec }).await;
        let network_id = created.context("create a network")?.into_inner().network_id;
        if let Some(task) = &mut service.task {
            task.container.iter_mut().for_each(|container| container.network = Default::default());
            (task.node_bridge, task.networks) =
                (false, vec![v1::AttachmentSpec { network_id, ..Default::default() }]);
        }
        if self.has_ports {
            let port =
                v1::Port { target: 80, published: (FIRST_PORT + number).try_into()?, ..Default::default() };
            service.endpoint = Some(v1::EndpointSpec { ports: vec![port], ..Default::default() });
        }
        api.create(service).await.map(drop).context("create a service")
    }

    /// Waits until the managers count all tasks of each service as running. A list adds much to the load, so it is only
    /// repeated when the service that was furthest behind runs.
    pub(super) async fn until_running(&self, api: &Api) -> Result<()> {
        let began = Instant::now();
        loop {
            let listed = api.control.clone().list_services(v1::ListServicesRequest::default()).await;
            let entries = listed.context("list services")?.into_inner().services.into_iter();
            let count =
                |entry: v1::ServiceEntry| Some((entry.service?.spec?.annotations?.name, entry.running_tasks));
            let counts: BTreeMap<_, _> = entries.filter_map(count).collect();
            let own =
                (0..self.services).map(name).map(|name| (counts.get(&name).copied().unwrap_or(0), name));
            let Some((_, name)) = own.min().filter(|(running, _)| *running < REPLICAS as u64) else {
                return Ok(());
            };
            loop {
                pause(began, &format!("the tasks of {name}")).await?;
                if inspect(api, &name).await?.running_tasks >= REPLICAS as u64 {
                    break;
                }
            }
        }
    }

    /// Returns the ids of all tasks, including ended ones.
    pub(super) async fn task_ids(&self, api: &Api) -> Result<BTreeSet<String>> {
        let mut ids = BTreeSet::new();
        for name in (0..self.services).map(name) {
            let request = v1::ListTasksRequest { services: vec![name], ..Default::default() };
            let tasks =
                api.control.clone().list_tasks(request).await.context("list tasks")?.into_inner().tasks;
            ids.extend(tasks.into_iter().map(|task| task.id));
        }
        Ok(ids)
    }
}

async fn inspect(api: &Api, name: &str) -> Result<v1::ServiceEntry> {
    let request = v1::GetServiceRequest { reference: name.to_owned() };
    let response =
        api.control.clone().get_service(request).await.with_context(|| format!("inspect {name}"))?;
    response.into_inner().entry.context("the response has no service")
}

/// Scales and inspects one service in turns until `work` ends. Returns the seconds that each of the two calls took.
pub(super) async fn probe_during(api: &Api, work: impl Future<Output = Result<()>>) -> Result<[Sample; 2]> {
    api.create(sleepers(PROBE, 0)).await.context("create a service")?;
    let (mut work, mut has_ended) = (Box::pin(work), false);
    let (mut scaling, mut inspecting) = (Vec::new(), Vec::new());
    while !has_ended {
        let mut round = Box::pin(probe(api, 1 + scaling.len() as u64 % 2));
        // The last round is completed: it may be the slowest.
        let [scaled, inspected] = tokio::select! {
            seconds = &mut round => seconds?,
            ended = &mut work => {
                has_ended = true;
                ended?;
                round.await?
            }
        };
        scaling.push(scaled);
        inspecting.push(inspected);
    }
    api.remove(PROBE).await.context("remove a service")?;
    Ok([scaling, inspecting].map(Sample::of))
}

/// Returns the seconds of `service scale`, which reads the service and updates it, and those of the read alone.
async fn probe(api: &Api, replicas: u64) -> Result<[f64; 2]> {
    tokio::time::sleep(PROBE_PAUSE).await;
    let began = Instant::now();
    let service = inspect(api, PROBE).await?.service.context("the response has no service")?;
    let inspected = began.elapsed();
    let mode = Some(v1::service_spec::Mode::Replicated(v1::ReplicatedMode { replicas }));
    let request = v1::UpdateServiceRequest {
        service_id: service.id,
        version: service.meta.unwrap_or_default().version,
        spec: service.spec.map(|spec| v1::ServiceSpec { mode, ..spec }),
        ..Default::default()
    };
    api.control.clone().update_service(request).await.context("scale a service")?;
    Ok([began.elapsed(), inspected].map(|time| time.as_secs_f64()))
}
