//! [`Docker`]: calls to a daemon of the Docker swarm, and the answers on which a plan is based.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;
use swarm_gateway_model::request::service;
use swarm_proto::client::NodeApi;

use crate::docker_api::{DockerApi, Dockerd, Route};
use crate::error::{Failure, Outcome};

/// Time limit of a call.
const LIMIT: Duration = Duration::from_secs(60);
/// Time limit for measuring all volumes of a host.
const MEASURE_LIMIT: Duration = Duration::from_secs(1800);

/// Answers of a manager, named after their paths.
#[derive(Debug, Clone, Default, Deserialize)]
pub(super) struct SwarmAnswers {
    pub(super) swarm: Value,
    pub(super) nodes: Vec<Value>,
    pub(super) services: Vec<Value>,
    pub(super) tasks: Vec<Value>,
    pub(super) networks: Vec<Value>,
    pub(super) secrets: Vec<Value>,
    pub(super) configs: Vec<Value>,
}

/// Answers of one host.
#[derive(Debug, Clone, Default, Deserialize)]
pub(super) struct HostAnswers {
    pub(super) info: Value,
    /// Those that run.
    pub(super) containers: Vec<Value>,
    /// With their sizes.
    pub(super) volumes: Vec<Value>,
}

/// Returns the text at a JSON pointer; empty if there is none.
pub(super) fn text<'a>(value: &'a Value, pointer: &str) -> &'a str {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

/// Returns the list at a JSON pointer; empty if there is none.
pub(super) fn items<'a>(value: &'a Value, pointer: &str) -> &'a [Value] {
    value.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

pub(super) struct Docker {
    pub(super) api: DockerApi,
    socket: String,
    /// For messages.
    pub(super) host: String,
}

impl Docker {
    pub(super) fn local(socket: &str) -> Outcome<Docker> {
        let api = DockerApi::of_dockerd(Dockerd { socket: socket.to_owned(), node: None })?;
        Ok(Docker { api, socket: socket.to_owned(), host: "this host".into() })
    }

    /// Returns the daemon with the same socket on the host of a node.
    pub(super) fn beside(&self, node: NodeApi, host: &str) -> Outcome<Docker> {
        let api = DockerApi::of_dockerd(Dockerd { socket: self.socket.clone(), node: Some(node) })?;
        Ok(Docker { api, socket: self.socket.clone(), host: host.to_owned() })
    }

    /// Limits the time of a call, and names the host in errors other than that of a missing object.
    pub(super) fn call<T>(&self, call: impl Future<Output = Outcome<T>>) -> impl Future<Output = Outcome<T>> {
        self.within(LIMIT, Box::pin(call))
    }

    async fn within<T>(&self, limit: Duration, call: impl Future<Output = Outcome<T>>) -> Outcome<T> {
        let late = |_| {
            Failure::Refused(format!("Docker on {} did not respond within {} s", self.host, limit.as_secs()))
        };
        tokio::time::timeout(limit, call).await.map_err(late)?.map_err(|failure| match failure {
            Failure::Daemon { status: 404, message, .. } => Failure::NotFound(message),
            Failure::Daemon { message, .. } => {
                Failure::Refused(format!("Docker on {}: {message}", self.host))
            }
            other => other,
        })
    }

    pub(super) async fn get(&self, path: &[&str]) -> Outcome<Value> {
        self.call(self.api.get(Route::new(path))).await
    }

    pub(super) async fn list(&self, path: &[&str]) -> Outcome<Vec<Value>> {
        Ok(items(&self.get(path).await?, "").to_vec())
    }

    /// Removes an object, if it exists.
    pub(super) async fn remove(&self, route: Route) -> Outcome {
        match self.call(self.api.delete(route)).await {
            Err(failure) if !failure.is_missing() => Err(failure),
            _ => Ok(()),
        }
    }

    pub(super) async fn tasks_of(&self, services: &[&str]) -> Outcome<Vec<Value>> {
        let filters: Vec<String> = services.iter().map(|id| format!("service={id}")).collect();
        let tasks = self.call(self.api.get(Route::new(&["tasks"]).filtered(&filters)?)).await?;
        Ok(items(&tasks, "").to_vec())
    }

    pub(super) async fn read_swarm(&self) -> Outcome<SwarmAnswers> {
        let version = self.get(&["version"]).await?;
        if items(&version, "/Components").iter().any(|one| one["Name"] == "swarmd") {
            return Err(Failure::Refused(format!(
                "{} belongs to swarmd: set --docker-socket to the socket of Docker",
                self.socket
            )));
        }
        if self.get(&["info"]).await?["Swarm"]["ControlAvailable"] != true {
            return Err(Failure::Refused(
                "Docker on this host is not a swarm manager: run this command on a manager of the Docker swarm".into(),
            ));
        }
        let (swarm, nodes, services, tasks, mut networks, secrets, configs) = tokio::try_join!(
            self.get(&["swarm"]),
            self.list(&["nodes"]),
            self.list(&["services"]),
            self.list(&["tasks"]),
            self.list(&["networks"]),
            self.list(&["secrets"]),
            self.list(&["configs"]),
        )?;
        // The list has `host` and `bridge` with the IDs of this host, while services refer to those of the swarm.
        let used: BTreeSet<String> =
            services.iter().flat_map(|one| service::networks(&one["Spec"])).collect();
        for id in used {
            if !networks.iter().any(|network| network["Id"] == id) {
                let mut network = self.get(&["networks", &id]).await?;
                network["Id"] = id.into();
                networks.push(network);
            }
        }
        Ok(SwarmAnswers { swarm, nodes, services, tasks, networks, secrets, configs })
    }

    pub(super) async fn read_host(&self) -> Outcome<HostAnswers> {
        let (info, containers) = tokio::try_join!(self.get(&["info"]), self.list(&["containers", "json"]))?;
        let usage = self.api.get(Route::new(&["system", "df"]).with("type", "volume"));
        let measured = self.within(MEASURE_LIMIT, Box::pin(usage)).await?;
        // That omits the volumes of plugins, and in some releases those with options.
        let mut volumes = items(&self.get(&["volumes"]).await?, "/Volumes").to_vec();
        for volume in &mut volumes {
            let same = items(&measured, "/Volumes").iter().find(|one| one["Name"] == volume["Name"]);
            volume["UsageData"] = same.map(|one| one["UsageData"].clone()).unwrap_or_default();
        }
        Ok(HostAnswers { info, containers, volumes })
    }
}
