//! Makes, replaces and removes the containers of services.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use http::Method;
use serde_json::Value;
use swarm_ctl_base::docker_api::{DockerApi, Route, request, streamed};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_gateway_model::request::create::{Create, Host, MountField};
use swarm_types::container::volume::is_anonymous;

use super::body::{self, Request};
use super::mount::Content;
use super::node::Node;
use super::plan::{self, Found, Replace, Step, Wanted};
use super::project::{Project, uses};
use super::resource::VERSION;
use super::{label, order};

/// Settings of `up` and `create`.
pub(crate) struct Settings<'a> {
    pub(crate) scales: BTreeMap<String, u64>,
    /// Ids of the services' images.
    pub(crate) images: BTreeMap<String, String>,
    pub(crate) replace: &'a dyn Fn(&str) -> Replace,
    pub(crate) seconds: Option<i64>,
    /// True if a replaced container keeps its volumes without a name.
    pub(crate) keeps_volumes: bool,
}

/// Makes the containers of the chosen services as their files have them, without starting them.
pub(crate) async fn converge(
    node: &Node<'_>,
    project: &Project,
    services: &BTreeSet<String>,
    settings: &Settings<'_>,
) -> Outcome {
    let mut wanted = Vec::new();
    for name in order::groups(&project.needs()).map_err(Failure::Refused)?.into_iter().flatten() {
        if !services.contains(&name) {
            continue;
        }
        let service = &project.model.services[&name];
        let request = body::request(project, &name, service, 1).map_err(Failure::Refused)?;
        wanted.push(Wanted {
            scale: settings.scales[&name],
            hash: body::hash(&request),
            image: settings.images.get(&name).cloned().unwrap_or_default(),
            uses: uses(service),
            service: name,
        });
    }
    let found = node.containers().await?;
    let steps = plan::steps(&wanted, &found, settings.replace);
    let replaced = steps.iter().filter_map(|step| match step {
        Step::Replace { old } => Some(old.service.as_str()),
        _ => None,
    });
    let restarting = restarting(project, services, &replaced.collect());
    for one in found.iter().filter(|one| !one.is_one_off && restarting.contains(one.service.as_str())) {
        node.stop(one, settings.seconds).await?;
    }
    let hash_of =
        |name: &str| wanted.iter().find(|one| one.service == name).map_or("", |one| one.hash.as_str());
    for step in &steps {
        match step {
            Step::Create { service, number } => {
                let new = New { service, number: *number, hash: hash_of(service), old: None };
                new.create(node, project, settings).await?;
            }
            Step::Replace { old } => {
                let new = New {
                    service: &old.service,
                    number: old.number,
                    hash: hash_of(&old.service),
                    old: Some(old),
                };
                new.create(node, project, settings).await?;
            }
            Step::Remove { old } => {
                node.stop(old, settings.seconds).await?;
                node.remove(old, false).await?;
            }
        }
    }
    Ok(())
}

/// Returns the chosen services that restart with a replaced one (`restart: true` in `depends_on`). Only chosen services are
/// started again after it.
fn restarting<'a>(
    project: &Project,
    chosen: &'a BTreeSet<String>,
    replaced: &BTreeSet<&str>,
) -> BTreeSet<&'a str> {
    let is_restarting = |name: &&str| {
        let mut needed = project.model.services[*name].depends_on.iter();
        !replaced.contains(name)
            && needed.any(|(other, needed)| needed.restart && replaced.contains(other.as_str()))
    };
    chosen.iter().map(String::as_str).filter(is_restarting).collect()
}

/// A container to make.
struct New<'a> {
    service: &'a str,
    number: u64,
    hash: &'a str,
    /// The container that it replaces.
    old: Option<&'a Found>,
}

impl New<'_> {
    async fn create(&self, node: &Node<'_>, project: &Project, settings: &Settings<'_>) -> Outcome {
        let service = &project.model.services[self.service];
        let name = project.container_name(self.service, service, self.number);
        let mut request =
            body::request(project, self.service, service, self.number).map_err(Failure::Refused)?;
        identify(&mut request.create, node, project, self.service);
        let labels = &mut request.create.labels;
        labels.insert(label::NUMBER.into(), self.number.to_string());
        labels.insert(label::ONE_OFF.into(), "False".into());
        labels.insert(label::HASH.into(), self.hash.into());
        labels.insert(label::IMAGE.into(), settings.images.get(self.service).cloned().unwrap_or_default());
        // The old container keeps its name until the new one exists.
        let first_name = match self.old {
            Some(old) => {
                labels.insert(label::REPLACE.into(), old.name.clone());
                if settings.keeps_volumes {
                    keep_volumes(&mut request.create.host_config, &node.inspect(&old.id).await?);
                }
                format!("{}_{name}", old.id.get(..12).unwrap_or(&old.id))
            }
            None => name.clone(),
        };
        let platform = service.platform.as_deref().unwrap_or_default();
        let id = create(node, request, &first_name, platform).await?;
        if let Some(old) = self.old {
            node.stop(old, settings.seconds).await?;
            let removed = node.api.delete(Route::new(&["containers", &old.id]).with("force", 1)).await;
            super::node::gone_is_done(removed)?;
            let renamed =
                node.api.post(Route::new(&["containers", &id, "rename"]).with("name", &name), &Value::Null);
            renamed.await?;
            node.event("Container", &name, "Recreated");
        } else {
            node.event("Container", &name, "Created");
        }
        Ok(())
    }
}

/// Adds the labels by which Compose finds a container of the project.
pub(crate) fn identify(create: &mut Create, node: &Node<'_>, project: &Project, service: &str) {
    let files = project.files.join(",");
    for (label, value) in [
        (label::PROJECT, node.project.as_str()),
        (label::SERVICE, service),
        (label::VERSION, VERSION),
        (label::FILES, &files),
        (label::FOLDER, &project.folder),
    ] {
        create.labels.insert(label.into(), value.into());
    }
}

/// Mounts the volumes without a name of the old container, as far as the new one has nothing else there.
fn keep_volumes(host: &mut Host, old: &Value) {
    // A mount without a source is a volume without a name.
    let mounts = host.mounts.iter().filter(|mount| !mount.source.is_empty() || mount.r#type != "volume");
    let mut taken: BTreeSet<String> = mounts.map(|mount| mount.target.clone()).collect();
    taken.extend(host.binds.iter().filter_map(|bind| Some(bind.split(':').nth(1)?.to_owned())));
    taken.extend(host.tmpfs.keys().cloned());
    for mount in old["Mounts"].as_array().into_iter().flatten().filter(|mount| mount["Type"] == "volume") {
        let [source, target] =
            ["Name", "Destination"].map(|field| mount[field].as_str().unwrap_or_default().to_owned());
        if is_anonymous(&source) && !taken.contains(&target) {
            host.mounts.retain(|own| own.target != target);
            host.mounts.push(MountField { r#type: "volume".into(), source, target, ..MountField::default() });
        }
    }
}

/// Makes a container with its files, and returns its id.
pub(crate) async fn create(node: &Node<'_>, request: Request, name: &str, platform: &str) -> Outcome<String> {
    let Request { mut create, files, .. } = request;
    refer(node, &mut create.host_config).await?;
    let route = Route::new(&["containers", "create"]).with("name", name).with("platform", platform);
    let created = node.api.post(route, &create.to_json()).await?;
    let warnings = created["Warnings"].as_array().into_iter().flatten().filter_map(Value::as_str);
    output::warnings(&warnings.map(str::to_owned).collect::<Vec<_>>());
    let id = created["Id"].as_str().unwrap_or_default().to_owned();
    if !files.is_empty()
        && let Err(failure) = write(node.api, &id, &files).await
    {
        // Without its files the container must not start.
        let removed = node.api.delete(Route::new(&["containers", &id]).with("force", 1)).await;
        super::node::gone_is_done(removed)?;
        return Err(failure);
    }
    Ok(id)
}

/// Replaces `service:NAME` by the container of that service.
async fn refer(node: &Node<'_>, host: &mut Host) -> Outcome {
    let modes = [&mut host.network_mode, &mut host.ipc_mode, &mut host.pid_mode];
    if host.volumes_from.is_empty() && !modes.iter().any(|mode| mode.starts_with("service:")) {
        return Ok(());
    }
    let found = node.containers().await?;
    let id = |service: &str| {
        let own = found.iter().filter(|one| one.service == service && !one.is_one_off);
        let first = own.min_by_key(|one| one.number);
        first.map(|one| one.id.clone()).ok_or_else(|| {
            Failure::Refused(format!("service {service} has no container to share with: start it first"))
        })
    };
    for mode in modes {
        if let Some(service) = mode.strip_prefix("service:") {
            *mode = format!("container:{}", id(service)?);
        }
    }
    for from in &mut host.volumes_from {
        let (name, mode) = from.split_once(':').unwrap_or((from, ""));
        *from = match name {
            "container" => mode.to_owned(),
            _ if mode.is_empty() => id(name)?,
            _ => format!("{}:{mode}", id(name)?),
        };
    }
    Ok(())
}

/// Writes files into a container that does not run yet.
async fn write(api: &DockerApi, id: &str, files: &[Content]) -> Outcome {
    let mut archive = tar::Builder::new(Vec::new());
    for file in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(file.text.len() as u64);
        header.set_mode(file.mode);
        header.set_uid(file.uid);
        header.set_gid(file.gid);
        let added = archive.append_data(&mut header, file.path.trim_start_matches('/'), file.text.as_bytes());
        added.map_err(|e| Failure::io(format!("pack {}", file.path), &e))?;
    }
    let bytes = archive.into_inner().map_err(|e| Failure::io("pack configs and secrets", &e))?;
    let route = Route::new(&["containers", id, "archive"]).with("path", "/");
    let body = streamed(futures::stream::iter([Bytes::from(bytes)]));
    api.send(request(Method::PUT, route, body)).await.map(drop)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_chosen_services_restart_with_a_replaced_one() {
        let project = Project::of(
            "
services:
  db: {image: a}
  api: {image: a, depends_on: {db: {condition: service_started, restart: true}}}
  web: {image: a, depends_on: [db]}
",
        );
        let show = |chosen: &[&str]| {
            let chosen = chosen.iter().map(|name| (*name).to_owned()).collect();
            restarting(&project, &chosen, &BTreeSet::from(["db"])).into_iter().collect::<Vec<_>>().join(" ")
        };
        assert_eq!(show(&["api", "db", "web"]), "api");
        assert_eq!(show(&["db", "web"]), "", "`up db web` would not start it again");
    }

    #[test]
    fn a_new_container_keeps_the_volumes_without_a_name() {
        let volume = |name: &str, path: &str| json!({"Type": "volume", "Name": name, "Destination": path});
        let anonymous = |number: u8| format!("8nexfd4mm4bxy0cgt6pg90svg-{number}");
        let old = json!({"Mounts": [
            volume(&anonymous(0), "/cache"), volume(&anonymous(1), "/of-image"), volume(&anonymous(2), "/now-named"),
            volume(&anonymous(3), "/now-tmpfs"),
            volume("shop_data", "/data"), {"Type": "bind", "Source": "/srv", "Destination": "/srv"},
        ]});
        let mut host: Host = serde_json::from_value(json!({
            "Binds": ["shop_new:/now-named:rw"],
            "Tmpfs": {"/now-tmpfs": ""},
            "Mounts": [{"Type": "volume", "Target": "/cache"}, {"Type": "tmpfs", "Target": "/run"}],
        }))
        .unwrap();
        keep_volumes(&mut host, &old);
        assert_eq!(
            json!(host.mounts),
            json!([
                {"Type": "tmpfs", "Target": "/run"},
                {"Type": "volume", "Source": anonymous(0), "Target": "/cache"},
                {"Type": "volume", "Source": anonymous(1), "Target": "/of-image"},
            ])
        );
    }
}
