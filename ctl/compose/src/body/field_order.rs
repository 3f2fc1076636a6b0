//! Order of the fields in the JSON of a request.
//!
//! A container has the hash of that text in a label, and `up` replaces it if the hash differs. With another order, an
//! upgrade of `swarmctl` would replace all containers. Fields that are not listed come last, so a new one needs no entry.

use std::collections::BTreeMap;

use serde_json::Value;
use swarm_stack::model::Service;

use crate::network::{self, Ports};
use crate::project::Project;

const CREATE: &str = "Image AttachStdout AttachStderr HostConfig Hostname Domainname User WorkingDir StopSignal \
    MacAddress Tty OpenStdin Cmd Entrypoint Env StopTimeout Healthcheck Labels ExposedPorts NetworkingConfig";

const HOST: &str = "PortBindings Memory NanoCpus MemoryReservation PidsLimit MemorySwap MemorySwappiness \
    OomKillDisable OomScoreAdj CpuShares CpuQuota CpuPeriod CpusetCpus ShmSize DeviceCgroupRules StorageOpt Ulimits \
    BlkioWeight BlkioWeightDevice BlkioDeviceReadBps BlkioDeviceReadIOps BlkioDeviceWriteBps BlkioDeviceWriteIOps \
    Devices DeviceRequests CapAdd CapDrop GroupAdd SecurityOpt Privileged ReadonlyRootfs Annotations Sysctls Init \
    IpcMode PidMode UTSMode UsernsMode CgroupnsMode CgroupParent Runtime Isolation LogConfig RestartPolicy Binds \
    Mounts Tmpfs VolumesFrom ExtraHosts Dns DnsSearch DnsOptions Links NetworkMode";

/// Order in the mounts of `volumes`. Those of configs and secrets have the order of their type.
const VOLUME: &str = "Type Target Source ReadOnly BindOptions VolumeOptions TmpfsOptions";

/// Sorts the fields of a service's request. `written`: number of configs and secrets that are not mounted.
pub(super) fn apply(project: &Project, service: &Service, ports: &Ports, written: usize, body: &mut Value) {
    sort(body.pointer_mut("/ExposedPorts"), &ports.exposed);
    sort(body.pointer_mut("/HostConfig/PortBindings"), ports.published.iter().map(|(target, _)| target));
    let tmpfs = service.tmpfs.0.iter().filter_map(|text| text.split(':').next());
    sort(body.pointer_mut("/HostConfig/Tmpfs"), tmpfs);
    let networks = network::keys(service).into_iter().map(|key| project.network_name(key));
    sort(body.pointer_mut("/NetworkingConfig/EndpointsConfig"), networks);
    if let Some(Value::Array(mounts)) = body.pointer_mut("/HostConfig/Mounts") {
        let mounted = service.secrets.len() + service.configs.len() - written;
        for mount in mounts.iter_mut().rev().skip(mounted) {
            sort(Some(mount), VOLUME.split(' '));
        }
    }
    sort(body.pointer_mut("/HostConfig"), HOST.split(' '));
    sort(Some(body), CREATE.split(' '));
}

fn sort(object: Option<&mut Value>, order: impl IntoIterator<Item = impl AsRef<str>>) {
    let Some(Value::Object(fields)) = object else { return };
    let mut rest: BTreeMap<String, Value> = std::mem::take(fields).into_iter().collect();
    for name in order {
        let name: &str = name.as_ref();
        fields.extend(rest.remove_entry(name));
    }
    fields.extend(rest);
}
