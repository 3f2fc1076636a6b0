//! Version, state and disk usage of the daemon and its machine.

use http::StatusCode;
use http::header::{CACHE_CONTROL, HeaderValue};
use serde_json::{Value, json};
use swarm_gateway_model::cluster;
use swarm_gateway_model::image_reference::is_named;
use swarm_gateway_model::summary::{BuildCache, DiskUsage, ImageSummary};
use swarm_proto::v1;
use swarm_types::cluster::Cluster;
use swarm_types::image::name::HUB_LOGIN;
use swarm_types::task::placement::go_architecture;

use super::sent;
use crate::call::{NEWEST, OLDEST};
use crate::daemon::Daemon;
use crate::problem::Outcome;
use crate::reply::{self, Reply};

/// Answers the first request of a client, which reads the builder version and the swarm state from the headers.
pub(crate) async fn ping(daemon: &Daemon) -> Reply {
    let mut reply = reply::with(StatusCode::OK, "text/plain; charset=utf-8", "OK");
    let headers = reply.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache, no-store, must-revalidate"));
    headers.insert("builder-version", HeaderValue::from_static("1"));
    let info = daemon.info().await.unwrap_or_default();
    let state = match (info.state.as_str(), info.is_manager) {
        ("active", true) => "active/manager",
        ("active", false) => "active/worker",
        ("pending", _) => "pending",
        ("locked", _) => "locked",
        ("error", _) => "error",
        _ => "inactive",
    };
    headers.insert("swarm", HeaderValue::from_static(state));
    reply
}

/// Docker release of the implemented API. Clients such as cAdvisor refuse older ones.
const ENGINE: &str = "28.2.0+swarmd";

pub(crate) async fn version(daemon: &Daemon) -> Outcome<Reply> {
    let info = daemon.info().await?;
    let arch = go_architecture(&info.architecture);
    let api = |(major, minor)| format!("{major}.{minor}");
    let (commit, time) = info.build.split_once(' ').unwrap_or((&info.build, ""));
    let details = json!({
        "ApiVersion": api(NEWEST), "MinAPIVersion": api(OLDEST), "Os": info.os, "Arch": arch,
        "KernelVersion": info.kernel, "GitCommit": commit, "GoVersion": "", "BuildTime": time, "Experimental": "false",
    });
    Ok(reply::json(&json!({
        "Platform": {"Name": format!("swarmd {}", info.version)},
        "Components": [
            {"Name": "Engine", "Version": ENGINE, "Details": details}, {"Name": "swarmd", "Version": info.version},
        ],
        "Version": ENGINE, "ApiVersion": api(NEWEST), "MinAPIVersion": api(OLDEST),
        "GitCommit": commit, "GoVersion": "", "BuildTime": time, "Os": info.os, "Arch": arch,
        "KernelVersion": info.kernel,
    })))
}

pub(crate) async fn info(daemon: &Daemon) -> Outcome<Reply> {
    let info = daemon.info().await?;
    let images = own_images(daemon).await?.len();
    let mut swarm = json!({
        "NodeID": info.node_id, "NodeAddr": info.node_addr, "LocalNodeState": info.state,
        "ControlAvailable": info.is_manager && !info.is_removed, "Error": info.error,
        "RemoteManagers": remote_managers(&info),
    });
    if info.is_manager {
        swarm["Nodes"] = info.node_count.into();
        swarm["Managers"] = info.manager_count.into();
        // Fails without a quorum. The other fields are still useful.
        if let Ok(answer) = daemon.control().get_cluster(v1::GetClusterRequest {}).await {
            let stored = Cluster::try_from(sent(answer.into_inner().cluster)?)?;
            swarm["Cluster"] = cluster::cluster(&stored);
        }
    }
    let all = super::container::all(daemon, info.is_manager).await.unwrap_or_default();
    let running = all.iter().filter(|container| container.is_running()).count();
    let stopped = all.len() - running;
    let mut out = machine(&info, swarm, images, (running, stopped));
    out["SystemTime"] = daemon.now().to_string().into();
    // A node that has just started may not answer yet. The other fields are still useful.
    if let Ok(state) = daemon.own_node().get_machine_state(v1::GetMachineStateRequest {}).await {
        out["DiscoveredDevices"] = devices(&state.into_inner().cdi_devices);
    }
    // Docker has no word for machines with both versions, on which limits are those of version 1.
    if info.cgroup_version == "hybrid" {
        out["CgroupVersion"] = "1".into();
    }
    Ok(reply::json(&out))
}

/// Returns the devices that containers can get by their names in the Container Device Interface.
fn devices(names: &[String]) -> Value {
    names.iter().map(|name| json!({"Source": "cdi", "ID": name})).collect()
}

fn security_options(info: &v1::InfoResponse) -> Vec<String> {
    let modules = info.security_modules.iter().map(|name| format!("name={name}"));
    let mut all: Vec<String> = modules.chain(["name=seccomp,profile=builtin".to_owned()]).collect();
    all.sort();
    all
}

fn remote_managers(info: &v1::InfoResponse) -> Value {
    let id = |addr: &String| info.manager_ids.get(addr).cloned().unwrap_or_default();
    info.managers.iter().map(|addr| json!({"NodeID": id(addr), "Addr": addr})).collect()
}

fn machine(
    info: &v1::InfoResponse,
    swarm: Value,
    images: usize,
    (running, stopped): (usize, usize),
) -> Value {
    let mut out = json!({
        "ID": info.node_id, "Name": info.hostname, "ServerVersion": ENGINE,
        "Containers": running + stopped, "ContainersRunning": running, "ContainersPaused": 0,
        "ContainersStopped": stopped, "Images": images, "DockerRootDir": info.state_dir,
        "CgroupVersion": info.cgroup_version, "KernelVersion": info.kernel, "OperatingSystem": info.os,
        "Architecture": info.architecture, "NCPU": info.cpus, "MemTotal": info.memory_bytes,
        "Warnings": info.warnings, "Swarm": swarm, "SecurityOptions": security_options(info),
    });
    if let (Value::Object(out), Value::Object(abilities)) = (&mut out, abilities()) {
        out.extend(abilities);
    }
    out
}

/// Returns the fields that are the same on every machine.
fn abilities() -> Value {
    json!({
        "Driver": "overlayfs", "DriverStatus": [], "OSVersion": "", "OSType": "linux",
        "Plugins": {
            "Volume": ["local"], "Network": ["bridge", "host", "macvlan", "null", "overlay"],
            "Authorization": null, "Log": swarm_types::container::log::DRIVERS,
        },
        "Debug": false, "ExperimentalBuild": false,
        "MemoryLimit": true, "CpuCfsPeriod": true, "CpuCfsQuota": true, "PidsLimit": true, "IPv4Forwarding": true,
        "LoggingDriver": "json-file", "CgroupDriver": "cgroupfs", "IndexServerAddress": HUB_LOGIN,
        "Labels": [], "LiveRestoreEnabled": true, "InitBinary": "swarmd-shim", "DefaultRuntime": "swarmd-shim",
        "Runtimes": {"swarmd-shim": {"path": "swarmd-shim"}},
        "CDISpecDirs": ["/etc/cdi", "/var/run/cdi"],
    })
}

pub(crate) async fn own_images(daemon: &Daemon) -> Outcome<Vec<v1::ImageInfo>> {
    Ok(daemon.local().list_own_images(v1::ListOwnImagesRequest {}).await?.into_inner().images)
}

pub(crate) async fn disk_usage(daemon: &Daemon) -> Outcome<Reply> {
    let images = own_images(daemon).await?;
    let shared = super::image_size::shared(daemon, &images).await;
    let total =
        images.iter().map(|image| image.size_bytes).sum::<u64>().saturating_sub(shared.repeated_bytes);
    let usage = daemon.own_node().get_disk_usage(v1::GetDiskUsageRequest {}).await?.into_inner();
    let containers = super::container::with_sizes(daemon, &usage.container_bytes, &images).await?;
    let summary = |(image, shared_bytes): (&v1::ImageInfo, u64)| {
        let users = containers.iter().filter(|container| is_named(image, &container.image)).count();
        let containers = i64::try_from(users).unwrap_or(i64::MAX);
        ImageSummary { shared_size: shared_bytes.cast_signed(), containers, ..image.into() }
    };
    let steps = usage.build_cache.unwrap_or_default().size_bytes;
    let cache = BuildCache {
        id: "steps".into(),
        kind: "regular".into(),
        description: "all steps of earlier builds".into(),
        size: steps,
        ..BuildCache::default()
    };
    Ok(reply::typed(&DiskUsage {
        layers_size: total,
        images: images.iter().zip(shared.bytes).map(summary).collect(),
        containers,
        volumes: super::volume::with_sizes(daemon).await?,
        build_cache: if steps == 0 { vec![] } else { vec![cache] },
        builder_size: steps,
    }))
}
