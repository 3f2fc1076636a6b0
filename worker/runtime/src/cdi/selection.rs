//! Finds the requested devices in the specifications of a node.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;

use swarm_types::container::cdi::{split_kind, split_name};
use swarm_types::task::generic::NamedResource;

use super::NoDevice;
use super::spec::{self, Device, Edits, Spec};

/// File with a specification.
#[derive(Debug)]
pub(super) struct SpecFile {
    pub(super) path: PathBuf,
    /// Number of its folder: the highest one takes precedence.
    pub(super) priority: usize,
    pub(super) content: io::Result<Vec<u8>>,
}

/// Vendors whose GPUs `gpu=NAME` stands for, in this order, as in Docker.
const GPU_VENDORS: [&str; 2] = ["nvidia.com", "amd.com"];

/// The specifications of a node.
#[derive(Debug, Default)]
pub(super) struct Specs {
    /// Files in the order of their names, each with its priority.
    valid: Vec<(PathBuf, usize, Spec)>,
    /// Files that cannot be used, each with the reason.
    invalid: Vec<String>,
}

impl Specs {
    /// Reads the files. Invalid ones only matter for devices that are not found.
    pub(super) fn read(files: &[SpecFile]) -> Specs {
        let mut specs = Specs::default();
        for SpecFile { path, priority, content } in files {
            let parsed =
                content.as_ref().map_err(ToString::to_string).and_then(|content| spec::parse(content));
            match parsed {
                Ok(Some(spec)) => specs.valid.push((path.clone(), *priority, spec)),
                Ok(None) => {}
                Err(why) => specs.invalid.push(format!("{}: {why}", path.display())),
            }
        }
        specs
    }

    /// Returns the qualified names of all devices that can be used, sorted.
    pub(super) fn names(&self) -> Vec<String> {
        let all = self.valid.iter().flat_map(|(_, _, spec)| {
            spec.devices.iter().map(|device| format!("{}={}", spec.kind, device.name))
        });
        let mut names: Vec<String> = all.collect();
        names.sort();
        names.dedup();
        names.retain(|name| matches!(self.find(name), Ok(Some(_))));
        names
    }

    /// Returns all that a container needs for these devices, in their order.
    ///
    /// # Errors
    /// The reason: a device is not described, or by several files.
    pub(super) fn edits(&self, names: &[String]) -> Result<Edits, String> {
        let (mut edits, mut used, mut missing) = (Edits::default(), Vec::new(), Vec::new());
        let mut wanted: Vec<String> = Vec::new();
        for name in names {
            let name = self.qualified(name)?;
            if !wanted.contains(&name) {
                wanted.push(name);
            }
        }
        for name in &wanted {
            let Some((spec, device)) = self.find(name)? else {
                missing.push(name.as_str());
                continue;
            };
            if !used.iter().any(|other| std::ptr::eq(*other, spec)) {
                used.push(spec);
                edits.append(&spec.container_edits);
            }
            edits.append(&device.container_edits);
        }
        if missing.is_empty() { Ok(edits) } else { Err(self.unresolvable(&missing)) }
    }

    /// Returns the qualified name of a resource's device; none if no file describes its kind, and it is not `is_needed`.
    pub(super) fn device_of(
        &self,
        NamedResource { kind, name }: &NamedResource,
        is_needed: bool,
    ) -> Result<Option<String>, NoDevice> {
        // Guides for Docker Swarm use the kind `NVIDIA-GPU`, and the first part of a UUID.
        let lower = kind.to_ascii_lowercase();
        let wanted = if lower.ends_with("-gpu") { "gpu" } else { &lower };
        let is_of_kind = |spec: &&Spec| {
            spec.kind == *kind
                || split_kind(&spec.kind).is_some_and(|(_, class)| class.eq_ignore_ascii_case(wanted))
        };
        let of_kind = Vec::from_iter(self.valid.iter().map(|(_, _, spec)| spec).filter(is_of_kind));
        let named = |fits: &dyn Fn(&str) -> bool| -> BTreeSet<String> {
            let all =
                of_kind.iter().flat_map(|spec| spec.devices.iter().map(|device| (&spec.kind, &device.name)));
            all.filter(|(_, own)| fits(own)).map(|(kind, own)| format!("{kind}={own}")).collect()
        };
        let mut found = named(&|own| own == name);
        if found.is_empty() {
            found = named(&|own| {
                name.starts_with("GPU-") && own.strip_prefix(name).is_some_and(|rest| rest.starts_with('-'))
            });
        }
        let about = |why: String| format!("generic resource {kind}={name}: {why}");
        match found.len() {
            1 => Ok(found.pop_first()),
            0 if is_needed => Err(NoDevice::NotYet(about(self.unresolvable(&[&format!("{wanted}={name}")])))),
            // An invalid file may be the one for this kind.
            0 if of_kind.is_empty() && self.invalid.is_empty() => Ok(None),
            0 => Err(NoDevice::Wrong(about(self.unresolvable(&[&format!("{kind}={name}")])))),
            _ => {
                let names = Vec::from_iter(found).join(", ");
                Err(NoDevice::Wrong(about(format!("{names} all match: use vendor/class as the kind"))))
            }
        }
    }

    /// Adds the vendor to `gpu=NAME`: the first one whose GPUs the node describes.
    fn qualified(&self, name: &str) -> Result<String, String> {
        if !name.starts_with("gpu=") {
            return Ok(name.to_owned());
        }
        match GPU_VENDORS.iter().find(|vendor| self.has_gpus_of(vendor)) {
            Some(vendor) => Ok(format!("{vendor}/{name}")),
            None => Err(self.unresolvable(&[name])),
        }
    }

    fn has_gpus_of(&self, vendor: &str) -> bool {
        self.valid.iter().any(|(_, _, spec)| split_kind(&spec.kind) == Some((vendor, "gpu")))
    }

    /// Finds a device in the files with the highest priority.
    fn find(&self, name: &str) -> Result<Option<(&Spec, &Device)>, String> {
        let Some((vendor, class, own)) = split_name(name) else { return Ok(None) };
        let kind = Some((vendor, class));
        let all = self.valid.iter().filter(|(_, _, spec)| split_kind(&spec.kind) == kind);
        let all = all.filter_map(|(path, priority, spec)| {
            Some((path, *priority, spec, spec.devices.iter().find(|device| device.name == own)?))
        });
        let all: Vec<_> = all.collect();
        let highest = all.iter().map(|(_, priority, ..)| *priority).max();
        let mut best = all.into_iter().filter(|(_, priority, ..)| Some(*priority) == highest);
        match (best.next(), best.next()) {
            (Some((a, ..)), Some((b, ..))) => Err(format!(
                "conflicting device {name}: {} and {} describe it, remove one of them",
                a.display(),
                b.display()
            )),
            (first, _) => Ok(first.map(|(_, _, spec, device)| (spec, device))),
        }
    }

    /// Returns the reason why devices were not found, with what can be done.
    fn unresolvable(&self, missing: &[&str]) -> String {
        let mut why = format!("unresolvable CDI devices {}", missing.join(", "));
        let known = self.names();
        if !self.invalid.is_empty() {
            why.push_str(&format!(": invalid specification {}", self.invalid.join("; ")));
        } else if !known.is_empty() {
            why.push_str(&format!(": this node has {}", known.join(", ")));
        }
        let is_gpu = |name: &&str| {
            name.starts_with("gpu=") || GPU_VENDORS.iter().any(|vendor| name.starts_with(vendor))
        };
        match GPU_VENDORS.iter().any(|vendor| self.has_gpus_of(vendor)) {
            false if missing.iter().any(is_gpu) => why.push_str(NO_GPUS),
            false if known.is_empty() && self.invalid.is_empty() => why.push_str(NO_DEVICES),
            _ => {}
        }
        why
    }
}

const NO_GPUS: &str = ": there is no valid CDI specification for GPUs in /etc/cdi or /var/run/cdi: generate \
                       one with `nvidia-ctk cdi generate --output=/etc/cdi/nvidia.yaml`, or `amd-ctk cdi \
                       generate --output=/etc/cdi/amd.json`";
const NO_DEVICES: &str = ": there is no CDI specification in /etc/cdi or /var/run/cdi";

#[cfg(test)]
mod tests;
