//! Test that a value has the same meaning wherever users type it: in flags, in stack files and in requests of Docker's
//! clients.

mod table;

use clap::Parser;
use serde_json::{Value, json};
use swarm_ctl_base::output;
use swarm_gateway_model::filter::Filters;
use swarm_gateway_model::{request, standalone};
use swarm_stack::{Choice, Source};
use swarm_types::container::{ContainerSpec, Mount, MountKind};
use swarm_types::network::endpoint::Port;
use swarm_types::service::ServiceSpec;
use swarm_types::text::duration;
use swarm_types::time::Timestamp;
use swarm_types::valid;

use super::create::CreateFlags;
use super::since;
use super::standalone::{Attached, Files, StandaloneFlags};
use table::Kind::{self, Command, Cpus, Duration, Ports, Ratio, Size, Template, Time, Tmpfs, Volume};
use table::VALUES;

/// Present of the tests.
const NOW: Timestamp = Timestamp(1_700_000_000_000);

#[test]
fn all_interfaces_read_the_same() {
    let mut wrong = Vec::new();
    for (kind, text, expected) in VALUES {
        let mut check = |interface: &str, found: Result<String, String>| {
            if found.as_ref().ok().map(String::as_str) != *expected {
                wrong.push(format!("{kind:?} {text:?} in {interface}: {found:?}, expected {expected:?}"));
            }
        };
        check("flags", flags(*kind, text));
        if let Some(found) = stack(*kind, text) {
            check("stack files", found);
        }
        if let Some(found) = api(*kind, text) {
            check("Docker's API", found);
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Days and weeks are the one difference: Compose has them, Docker's flags and its API do not.
#[test]
fn compose_has_days() {
    assert_eq!(stack(Duration, "1w1d").unwrap().unwrap(), "192h0m0s");
    assert!(flags(Duration, "1d").unwrap_err().contains("`1d` is not a duration"));
    assert_eq!(api(Duration, "1d").unwrap().unwrap(), "24h0m0s");
}

/// Returns the value that has arrived in a spec.
fn value(kind: Kind, spec: &ServiceSpec) -> String {
    let task = &spec.task;
    match kind {
        Duration => duration::format(spec.update.delay),
        Size => task.container.shm_bytes.to_string(),
        Cpus => output::human::cpus(task.resources.limits.nano_cpus),
        Ratio => spec.update.max_failure_permille.to_string(),
        Command => task.container.entrypoint.join("|"),
        Ports => ports(&spec.endpoint.ports),
        Volume | Kind::Mount | Tmpfs => mounts(&task.container.mounts),
        Time => unreachable!("no service has such a value"),
        Template => task.container.env.join(" "),
    }
}

fn mounts(mounts: &[Mount]) -> String {
    let mount = |mount: &Mount| {
        let Mount { source, target, .. } = mount;
        let mode = if mount.read_only { " ro" } else { "" };
        match &mount.kind {
            MountKind::Tmpfs { size_bytes, mode, options } => {
                format!("{target} {size_bytes} {mode:o} {}", options.join(","))
            }
            MountKind::Bind { propagation, .. } => {
                format!("bind {source} {target}{mode} {}", propagation.as_str())
            }
            MountKind::Volume(volume) => {
                let copy = if volume.no_copy { " nocopy" } else { "" };
                let subpath = Some(&volume.subpath).filter(|path| !path.is_empty());
                let subpath = subpath.map(|path| format!(" {path}")).unwrap_or_default();
                format!("volume {source} {target}{mode}{copy}{subpath}")
            }
        }
    };
    mounts.iter().map(mount).collect()
}

/// Checks a service like managers do when they receive it.
fn checked(kind: Kind, spec: &ServiceSpec) -> Result<String, String> {
    valid::service(spec).map_err(|error| error.to_string())?;
    Ok(value(kind, spec))
}

fn ports(ports: &[Port]) -> String {
    let port = |port: &Port| {
        let ip = port.host_ip.map(|ip| format!("{ip} ")).unwrap_or_default();
        format!("{ip}{}:{}/{}", port.published, port.target, port.protocol.as_str())
    };
    ports.iter().map(port).collect::<Vec<_>>().join(" ")
}

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    flags: CreateFlags,
}

#[derive(Parser)]
#[command(disable_help_flag = true)]
struct RunLine {
    #[command(flatten)]
    flags: StandaloneFlags,
}

fn flags(kind: Kind, text: &str) -> Result<String, String> {
    let flag = match kind {
        Time => return since::parse(text, NOW).map(|at| at.0.to_string()),
        // A flag of `run` only.
        Volume => return run(&format!("--volume={text}")),
        Kind::Mount => "mount",
        Duration => "update-delay",
        Size => "shm-size",
        Cpus => "limit-cpu",
        Ratio => "update-max-failure-ratio",
        Command => "entrypoint",
        Ports => "publish",
        Tmpfs => "tmpfs",
        Template => "env=X",
    };
    let line = Line::try_parse_from(["create", &format!("--{flag}={text}"), "image"]);
    let flags = line.map_err(|error| error.to_string())?.flags;
    let spec = flags.spec("web", &[], &|_| None, &|name| Err(format!("network {name} not found")))?;
    checked(kind, &spec)
}

/// Returns the mounts of a container that `swarmctl run` creates with this flag.
fn run(flag: &str) -> Result<String, String> {
    let line = RunLine::try_parse_from(["run", flag]).map_err(|error| error.to_string())?;
    let body = line.flags.body("image", &[], &Files::default(), &|_| None, Attached::default())?;
    container(&body["HostConfig"]).map(|(spec, _)| mounts(&spec.mounts))
}

/// A stack file at `/compose.yaml`.
struct File(String);

impl Source for File {
    fn read(&self, path: &str, _most: usize) -> std::io::Result<Vec<u8>> {
        match path {
            "/compose.yaml" => Ok(self.0.clone().into_bytes()),
            _ => Err(std::io::ErrorKind::NotFound.into()),
        }
    }
    fn variable(&self, _name: &str) -> Option<String> {
        None
    }
    fn folder(&self) -> String {
        "/".into()
    }
    fn is_file(&self, _path: &str) -> bool {
        false
    }
}

/// Returns `None` if stack files do not have such a value.
fn stack(kind: Kind, text: &str) -> Option<Result<String, String>> {
    let mut service = match kind {
        Time => return None,
        Volume => json!({"volumes": [text]}),
        Kind::Mount => json!({"volumes": [fields(text, false)]}),
        Duration => json!({"deploy": {"update_config": {"delay": text}}}),
        Size => json!({"shm_size": text}),
        Cpus => json!({"deploy": {"resources": {"limits": {"cpus": text}}}}),
        Ratio => json!({"deploy": {"update_config": {"max_failure_ratio": text}}}),
        Command => json!({"entrypoint": text}),
        Ports => json!({"ports": [text]}),
        Tmpfs => json!({"tmpfs": text}),
        Template => json!({"environment": {"X": text}}),
    };
    service["image"] = "image".into();
    // JSON is YAML, too.
    let file = File(
        serde_json::to_string_pretty(&json!({
            "services": {"web": service}, "volumes": {"data": {"name": "data"}},
        }))
        .unwrap(),
    );
    let choice = Choice { files: vec!["compose.yaml".into()], ..Choice::default() };
    let loaded = swarm_stack::load(&choice, &file);
    let specs = swarm_stack::specs(&loaded, "shop", &file);
    Some(match specs.stack {
        Some(stack) if loaded.errors.is_empty() => checked(kind, &stack.services[0].spec),
        _ => Err(loaded.errors.iter().chain(&specs.errors).map(ToString::to_string).collect()),
    })
}

/// Returns a mount such as `type=bind,source=/srv,target=/srv` as an object of a stack file or of Docker's API.
fn fields(text: &str, is_api: bool) -> Value {
    const NAMES: [(&str, &str, &str); 7] = [
        ("type", "/type", "/Type"),
        ("source", "/source", "/Source"),
        ("target", "/target", "/Target"),
        ("readonly", "/read_only", "/ReadOnly"),
        ("volume-nocopy", "/volume/nocopy", "/VolumeOptions/NoCopy"),
        ("volume-subpath", "/volume/subpath", "/VolumeOptions/Subpath"),
        ("bind-propagation", "/bind/propagation", "/BindOptions/Propagation"),
    ];
    let mut mount = json!({});
    for part in text.split(',') {
        let (name, value) =
            part.split_once('=').map_or((part, true.into()), |(name, v)| (name, Value::from(v)));
        let (_, stack, api) = NAMES.iter().find(|names| names.0 == name).expect("a known field");
        let path: Vec<&str> = if is_api { api } else { stack }.split('/').skip(1).collect();
        let object = path[..path.len() - 1].iter().fold(&mut mount, |object, key| &mut object[*key]);
        object[path[path.len() - 1]] = value;
    }
    mount
}

/// Returns `None` if Docker's API does not have such a value as text.
fn api(kind: Kind, text: &str) -> Option<Result<String, String>> {
    match kind {
        // The filter `until`. Numbers without a unit are seconds since 1970.
        Duration => {
            let is_number = text.parse::<f64>().is_ok();
            (!is_number).then(|| until(text).map(|at| duration::format(NOW.since(at))))
        }
        Time => Some(until(text).map(|at| at.0.to_string())),
        Volume => Some(container(&json!({"Binds": [text]})).map(|(spec, _)| mounts(&spec.mounts))),
        Kind::Mount => Some(service(kind, &json!({"Mounts": [fields(text, true)]}))),
        Size => Some(container(&json!({"Tmpfs": {"/run": format!("size={text}")}})).map(|(spec, _)| {
            let Some(MountKind::Tmpfs { size_bytes, .. }) = spec.mounts.first().map(|mount| &mount.kind)
            else {
                panic!("a tmpfs: {:?}", spec.mounts)
            };
            size_bytes.to_string()
        })),
        Tmpfs => {
            let (target, options) = text.split_once(':').unwrap_or((text, ""));
            Some(container(&json!({"Tmpfs": {target: options}})).map(|(spec, _)| mounts(&spec.mounts)))
        }
        Template => Some(service(kind, &json!({"Env": [format!("X={text}")]}))),
        // A number in JSON.
        Ratio => {
            let ratio: Value = serde_json::from_str(text).ok()?;
            let spec = json!({
                "Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "image"}},
                "UpdateConfig": {"MaxFailureRatio": ratio},
            });
            let spec = request::service::read(spec, &[]).map_err(|error| error.to_string());
            Some(spec.map(|spec| value(kind, &spec)))
        }
        // Docker's clients split these themselves, and send integers and lists.
        Cpus | Command => None,
        Ports if text.contains('-') => None,
        Ports => {
            let (outside, target) = text.rsplit_once(':').unwrap_or(("", text));
            let (ip, published) = outside.rsplit_once(':').unwrap_or(("", outside));
            let binding = json!({"HostIp": ip, "HostPort": published});
            Some(container(&json!({"PortBindings": {target: [binding]}})).map(|(_, found)| ports(&found)))
        }
    }
}

/// Returns the time of the filter `until`.
fn until(text: &str) -> Result<Timestamp, String> {
    let filters = Filters::from_json(&json!({"until": [text]}).to_string(), &["until"]);
    let time = filters.and_then(|filters| filters.until(NOW)).map_err(|error| error.to_string())?;
    Ok(time.expect("a filter"))
}

/// Reads the request of `docker service create` with these fields of `ContainerSpec`.
fn service(kind: Kind, container: &Value) -> Result<String, String> {
    let mut container = container.clone();
    container["Image"] = "image".into();
    let spec = json!({"Name": "web", "TaskTemplate": {"ContainerSpec": container}});
    let spec = request::service::read(spec, &[]).map_err(|error| error.to_string())?;
    checked(kind, &spec)
}

/// Reads the request of `docker run` with this `HostConfig`.
fn container(host: &Value) -> Result<(ContainerSpec, Vec<Port>), String> {
    let body = json!({"Image": "image", "HostConfig": host});
    let wanted = request::standalone::read(body, "box").map_err(|error| error.to_string())?;
    let (task, _) = standalone::read(wanted.container).map_err(|error| error.to_string())?;
    Ok((task.spec.container.clone(), task.spec.host_ports.clone()))
}
