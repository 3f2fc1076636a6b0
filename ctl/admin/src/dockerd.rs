//! [`Docker`]: calls to a daemon of the Docker swarm, and the answers that `adopt` and `check` read.

pub mod answer;

use std::collections::BTreeSet;
use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use swarm_ctl_base::client::NodeApi;
use swarm_ctl_base::docker_api::{DockerApi, Dockerd, Route};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_gateway_model::request::service;
use swarm_gateway_model::summary::{ContainerSummary, VolumeList, VolumeSummary};

use self::answer::{Data, Image, Info, Network, Service, Task, Verbatim};

/// Most hosts that are inspected at once.
pub const AT_ONCE: usize = 16;
/// Time limit of a call.
const LIMIT: Duration = Duration::from_secs(60);
/// Time limit for measuring all volumes of a host.
pub const MEASURE_LIMIT: Duration = Duration::from_secs(1800);
/// Newest version of the API whose answers [`answer`] describes: that of Docker 28.
const KNOWN: ApiVersion = ApiVersion { major: 1, minor: 51 };

/// Answers of a manager, named after their paths.
#[derive(Debug, Clone, Deserialize)]
pub struct SwarmAnswers {
    pub swarm: answer::Settings,
    pub nodes: Vec<answer::Node>,
    pub services: Vec<Service>,
    pub tasks: Vec<Task>,
    pub networks: Vec<Verbatim<Network>>,
    pub secrets: Vec<Data>,
    pub configs: Vec<Data>,
}

/// Answers of one host.
#[derive(Debug, Clone, Default, Deserialize)]
pub struct HostAnswers {
    pub info: Info,
    /// Those that run.
    pub containers: Vec<ContainerSummary>,
    pub volumes: Vec<VolumeSummary>,
    pub images: Vec<Image>,
}

impl HostAnswers {
    pub fn volume(&self, name: &str) -> Option<&VolumeSummary> {
        self.volumes.iter().find(|volume| volume.name == name)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ApiVersion {
    major: u32,
    minor: u32,
}

impl ApiVersion {
    fn parse(text: &str) -> Option<ApiVersion> {
        let (major, minor) = text.split_once('.')?;
        Some(ApiVersion { major: major.parse().ok()?, minor: minor.parse().ok()? })
    }
}

/// Versions of the API that calls to a daemon use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Versions {
    usual: ApiVersion,
    /// The daemon's newest. With an older one, an update would drop the newer settings of a service.
    of_services: ApiVersion,
}

impl Versions {
    fn choose(version: &answer::Version) -> Option<Versions> {
        let newest = ApiVersion::parse(&version.api_version)?;
        let oldest = version.min_api_version.as_deref().and_then(ApiVersion::parse).unwrap_or(newest);
        Some(Versions { usual: KNOWN.min(newest).max(oldest), of_services: newest })
    }
}

pub struct Docker {
    pub api: DockerApi,
    pub socket: String,
    /// For messages.
    pub host: String,
    versions: Versions,
}

impl Docker {
    pub async fn local(socket: &str) -> Outcome<Docker> {
        Docker::connect(
            Dockerd { socket: socket.to_owned(), node: None, only_if_running: false },
            "this host",
        )
        .await
    }

    /// Returns the daemon with the same socket on the host of a node.
    pub async fn beside(&self, node: NodeApi, host: &str) -> Outcome<Docker> {
        Docker::connect(
            Dockerd { socket: self.socket.clone(), node: Some(node), only_if_running: false },
            host,
        )
        .await
    }

    pub(crate) async fn connect(dockerd: Dockerd, host: &str) -> Outcome<Docker> {
        let (socket, host) = (dockerd.socket.clone(), host.to_owned());
        let versions = Versions { usual: KNOWN, of_services: KNOWN };
        let mut docker = Docker { api: DockerApi::of_dockerd(dockerd)?, socket, host, versions };
        let version: answer::Version = docker.fetch(Route::new(&["version"]), LIMIT).await?;
        if version.components.iter().any(|one| one.name == "swarmd") {
            return Err(Failure::Refused(format!(
                "{} belongs to swarmd: set --docker-socket to the socket of Docker",
                docker.socket
            )));
        }
        let invalid =
            || format!("Docker on {} has the invalid API version `{}`", docker.host, version.api_version);
        docker.versions = Versions::choose(&version).ok_or_else(|| Failure::Refused(invalid()))?;
        Ok(docker)
    }

    /// Returns a path below the version of the API.
    pub fn route(&self, path: &[&str]) -> Route {
        let is_service = path.first() == Some(&"services");
        let ApiVersion { major, minor } =
            if is_service { self.versions.of_services } else { self.versions.usual };
        Route::new(&[&[format!("v{major}.{minor}").as_str()], path].concat())
    }

    /// Limits the time of a call, and names the host in errors other than that of a missing object.
    pub fn call<T>(&self, call: impl Future<Output = Outcome<T>>) -> impl Future<Output = Outcome<T>> {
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

    /// Reads the answer to a call of `route`.
    fn read<T: DeserializeOwned>(&self, route: &Route, json: Value) -> Outcome<T> {
        serde_json::from_value(json).map_err(|e| {
            Failure::Refused(format!(
                "read the response of Docker on {} to {}: {e}. This version of Docker is not supported",
                self.host,
                route.uri()
            ))
        })
    }

    async fn fetch<T: DeserializeOwned>(&self, route: Route, limit: Duration) -> Outcome<T> {
        let json = self.within(limit, Box::pin(self.api.get_raw(route.clone()))).await?;
        self.read(&route, json)
    }

    pub async fn get<T: DeserializeOwned>(&self, path: &[&str]) -> Outcome<T> {
        self.fetch(self.route(path), LIMIT).await
    }

    /// Some releases return null for an empty list.
    async fn list<T: DeserializeOwned>(&self, route: Route) -> Outcome<Vec<T>> {
        Ok(self.fetch::<Option<Vec<T>>>(route, LIMIT).await?.unwrap_or_default())
    }

    /// Creates an object, and returns its ID.
    pub async fn create(&self, path: &[&str], body: &Value) -> Outcome<String> {
        let route = self.route(path);
        let json = self.call(self.api.post(route.clone(), body)).await?;
        Ok(self.read::<answer::Created>(&route, json)?.id)
    }

    /// Removes an object, if it exists.
    pub async fn remove(&self, route: Route) -> Outcome {
        match self.call(self.api.delete(route)).await {
            Err(failure) if !failure.is_missing() => Err(failure),
            _ => Ok(()),
        }
    }

    pub async fn tasks_of(&self, services: &[&str]) -> Outcome<Vec<Task>> {
        let filters: Vec<String> = services.iter().map(|id| format!("service={id}")).collect();
        self.list(self.route(&["tasks"]).filtered(&filters)?).await
    }

    /// Returns the containers that run.
    pub async fn containers(&self) -> Outcome<Vec<ContainerSummary>> {
        self.list(self.route(&["containers", "json"])).await
    }

    /// Returns none if the daemon does not have the image.
    pub async fn image(&self, name: &str) -> Outcome<Option<Image>> {
        match self.get(&["images", name, "json"]).await {
            Err(failure) if failure.is_missing() => Ok(None),
            found => found.map(Some),
        }
    }

    pub async fn read_swarm(&self) -> Outcome<SwarmAnswers> {
        if !self.get::<Info>(&["info"]).await?.swarm.control_available {
            return Err(Failure::Refused(
                "Docker on this host is not a swarm manager: run this command on a manager of the Docker swarm".into(),
            ));
        }
        let (swarm, nodes, services, tasks, mut networks, secrets, configs) = tokio::try_join!(
            self.get(&["swarm"]),
            self.list(self.route(&["nodes"])),
            self.list::<Service>(self.route(&["services"])),
            self.list(self.route(&["tasks"])),
            self.list::<Verbatim<Network>>(self.route(&["networks"])),
            self.list(self.route(&["secrets"])),
            self.list(self.route(&["configs"])),
        )?;
        // The list has `host` and `bridge` with the IDs of this host, while services refer to those of the swarm.
        let used: BTreeSet<String> =
            services.iter().flat_map(|one| service::networks(&one.spec.json)).collect();
        for id in used {
            if !networks.iter().any(|network| network.id == id) {
                let mut json = self.get::<Verbatim<Network>>(&["networks", &id]).await?.json;
                json["Id"] = id.as_str().into();
                networks.push(self.read(&self.route(&["networks", &id]), json)?);
            }
        }
        Ok(SwarmAnswers { swarm, nodes, services, tasks, networks, secrets, configs })
    }

    /// Returns the volumes without their sizes.
    pub async fn read_host(&self) -> Outcome<HostAnswers> {
        let (info, containers, VolumeList { volumes, .. }, images) = tokio::try_join!(
            self.get(&["info"]),
            self.containers(),
            self.get(&["volumes"]),
            self.list(self.route(&["images", "json"])),
        )?;
        Ok(HostAnswers { info, containers, volumes, images })
    }

    /// Adds the sizes. Docker omits the volumes of plugins, and in some releases those with options.
    pub async fn measure(&self, volumes: &mut [VolumeSummary]) -> Outcome {
        if !volumes.iter().any(VolumeSummary::is_plain) {
            return Ok(());
        }
        let route = self.route(&["system", "df"]).with("type", "volume");
        let VolumeList { volumes: measured, .. } = self.fetch(route, MEASURE_LIMIT).await?;
        for volume in volumes {
            volume.usage_data =
                measured.iter().find(|one| one.name == volume.name).and_then(|one| one.usage_data);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn calls_use_the_known_version_if_the_daemon_has_it() {
        for (oldest, newest, usual) in
            [("1.12", "1.41", "1.41"), ("1.44", "1.53", "1.51"), ("1.55", "1.60", "1.55")]
        {
            let version =
                serde_json::from_value(json!({ "ApiVersion": newest, "MinAPIVersion": oldest })).unwrap();
            let [usual, of_services] = [usual, newest].map(|text| ApiVersion::parse(text).unwrap());
            assert_eq!(Versions::choose(&version), Some(Versions { usual, of_services }));
        }
    }
}
