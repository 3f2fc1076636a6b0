//! Volumes of a task as managers see them, with the names that apply to its slot.

use std::borrow::Cow;

use crate::container::{Mount, MountKind, VolumeMount};
use crate::id::ServiceId;
use crate::meta::Annotations;
use crate::service::ServiceSpec;
use crate::task::{Task, TaskSpec};
use crate::template::task as template;

const SLOT: &str = ".Task.Slot";

/// A named volume of a task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskVolume<'a> {
    /// Name for the task's slot.
    pub name: Cow<'a, str>,
    /// Settings of the mount for the task's slot.
    pub mount: Cow<'a, VolumeMount>,
    /// True if the task cannot write to the volume.
    pub read_only: bool,
}

/// Owner of a volume, whose properties the template of its name can contain.
#[derive(Debug, Clone, Copy)]
pub struct Owner<'a> {
    /// Id of the service.
    pub service: &'a ServiceId,
    /// Name and labels of the service.
    pub annotations: &'a Annotations,
    /// Slot of the task; 0: unknown, or a global service.
    pub slot: u64,
}

impl<'a> Owner<'a> {
    /// Returns the owner of a task's volumes.
    pub fn of(task: &'a Task) -> Owner<'a> {
        Owner { service: &task.service, annotations: &task.service_annotations, slot: task.slot }
    }
}

/// Returns the named volumes of a template for one slot. Volumes whose names depend on the node or the task
/// (`{{.Node.Hostname}}`, `{{.Task.ID}}`) are omitted: each node has its own.
pub fn volumes<'a>(spec: &'a TaskSpec, owner: Owner<'_>) -> impl Iterator<Item = TaskVolume<'a>> {
    named(spec).filter_map(move |(mount, volume)| {
        let name = resolve(&mount.source, owner)?;
        Some(TaskVolume { name, mount: settings(volume, owner), read_only: mount.read_only })
    })
}

/// True if a task may write to the volume of this name.
pub fn writes(task: &Task, name: &str) -> bool {
    volumes(&task.spec, Owner::of(task)).any(|volume| volume.name == name && !volume.read_only)
}

/// Returns the settings with the templates in labels and options filled in, as far as they do not depend on the node.
fn settings<'a>(mount: &'a VolumeMount, owner: Owner<'_>) -> Cow<'a, VolumeMount> {
    let mut values = mount.labels.values().chain(mount.options.values());
    if !values.any(|value| value.contains("{{")) {
        return Cow::Borrowed(mount);
    }
    let mut mount = mount.clone();
    for value in mount.labels.values_mut().chain(mount.options.values_mut()) {
        let filled = resolve(value, owner).map(Cow::into_owned);
        if let Some(filled) = filled {
            *value = filled;
        }
    }
    Cow::Owned(mount)
}

/// True if the names of some volumes contain the slot, so that each slot has a volume of its own.
pub fn differ_by_slot(spec: &TaskSpec) -> bool {
    named(spec).any(|(mount, _)| mount.source.contains("{{") && mount.source.contains("Task"))
}

/// Returns the mounts of the volume of this name in the slots of a service.
pub fn mounts_of<'a>(
    spec: &'a ServiceSpec,
    service: &'a ServiceId,
    name: &'a str,
) -> impl Iterator<Item = &'a VolumeMount> {
    let owner = move |slot| Owner { service, annotations: &spec.annotations, slot };
    let fits = move |source: &str| {
        let mut slots = std::iter::once(0).chain(slots_of(source, name));
        slots.any(|slot| resolve(source, owner(slot)).is_some_and(|resolved| resolved == name))
    };
    named(&spec.task).filter(move |(mount, _)| fits(&mount.source)).map(|(_, volume)| volume)
}

fn named(spec: &TaskSpec) -> impl Iterator<Item = (&Mount, &VolumeMount)> {
    spec.container.mounts.iter().filter_map(|mount| match &mount.kind {
        MountKind::Volume(volume) if !mount.source.is_empty() => Some((mount, volume)),
        MountKind::Volume(_) | MountKind::Bind { .. } | MountKind::Tmpfs { .. } => None,
    })
}

/// Returns the slots that may have the volume `name`. A template can choose names by conditions: then also the first 100
/// slots are possible.
fn slots_of(source: &str, name: &str) -> Vec<u64> {
    if template::only_inserts_fields(source) {
        return slot_in(source, name).into_iter().collect();
    }
    if !source.contains("Task") {
        return Vec::new();
    }
    let numbers = name.split(|c: char| !c.is_ascii_digit()).filter_map(|digits| digits.parse().ok());
    numbers.filter(|slot| *slot != 0).chain(1..=100).collect()
}

/// Returns the slot number that `name` contains at the place of the slot placeholder in `source`. The text before it
/// has no other placeholder, or one of the service, whose length is unknown: then the digits are searched from the end.
fn slot_in(source: &str, name: &str) -> Option<u64> {
    let (_, after) = source.split_once(SLOT)?;
    let (_, after) = after.split_once("}}")?;
    let plain = after.split("{{").next().unwrap_or_default();
    let digits_end = if plain.is_empty() { name.len() } else { name.rfind(plain)? };
    let head = &name[..digits_end];
    let digits = head.len() - head.trim_end_matches(|c: char| c.is_ascii_digit()).len();
    head[head.len() - digits..].parse().ok().filter(|slot| *slot != 0)
}

fn resolve<'a>(source: &'a str, owner: Owner<'_>) -> Option<Cow<'a, str>> {
    template::name(source, owner.service, owner.annotations, owner.slot)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(source: &str, slot: u64) -> Vec<String> {
        let mount = Mount {
            kind: MountKind::Volume(VolumeMount::default()),
            source: source.into(),
            ..Mount::default()
        };
        let mut spec = TaskSpec::default();
        spec.container.mounts = vec![mount, Mount::default()];
        let labels = [("tier".to_owned(), "back".to_owned())].into();
        let annotations = Annotations { name: "db".into(), labels };
        let owner = Owner { service: &"s1".into(), annotations: &annotations, slot };
        volumes(&spec, owner).map(|volume| volume.name.into_owned()).collect()
    }

    #[test]
    fn each_slot_has_its_own_volume() {
        assert_eq!(names("data", 3), ["data"]);
        assert_eq!(names("{{.Service.Name}}-{{ .Task.Slot }}-{{.Service.Labels.tier}}", 3), ["db-3-back"]);
        for of_the_node in ["data-{{.Node.Hostname}}", "{{.Task.ID}}", "{{.Service.Labels.none}}", ""] {
            assert!(names(of_the_node, 3).is_empty(), "{of_the_node}");
        }
        assert!(names("data-{{.Task.Slot}}", 0).is_empty(), "a global service has none");
    }

    #[test]
    fn labels_are_those_of_the_slot() {
        let labels = [("slot", "{{.Task.Slot}}"), ("on", "{{.Node.Hostname}}"), ("plain", "x")];
        let labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let volume = VolumeMount { labels, ..VolumeMount::default() };
        let owner = Owner { service: &"s1".into(), annotations: &Annotations::default(), slot: 3 };
        let labels = settings(&volume, owner).into_owned().labels;
        assert_eq!(labels.into_values().collect::<Vec<_>>(), ["{{.Node.Hostname}}", "x", "3"]);
    }

    #[test]
    fn a_service_uses_the_volumes_of_all_its_slots() {
        let uses = |source: &str, name: &str| {
            let kind = MountKind::Volume(VolumeMount::default());
            let mut spec = ServiceSpec::default();
            spec.annotations.name = "db2".into();
            std::sync::Arc::make_mut(&mut spec.task).container.mounts =
                vec![Mount { kind, source: source.into(), ..Mount::default() }];
            super::mounts_of(&spec, &"s1".into(), name).next().is_some()
        };
        for (source, name) in [
            ("data", "data"),
            ("data-{{.Task.Slot}}", "data-12"),
            ("{{.Task.Slot}}.data", "7.data"),
            ("{{.Service.Name}}-{{.Task.Slot}}", "db2-5"),
            ("data{{if ne .Task.Slot \"1\"}}-{{.Task.Slot}}{{end}}", "data"),
            ("data{{if ne .Task.Slot \"1\"}}-{{.Task.Slot}}{{end}}", "data-2000"),
        ] {
            assert!(uses(source, name), "{source} {name}");
        }
        for (source, name) in [
            ("data", "data-1"),
            ("data-{{.Task.Slot}}", "data-"),
            ("data-{{.Task.Slot}}", "data-0"),
            ("data-{{.Task.Slot}}", "data-x1"),
            ("data-{{.Task.Slot}}", "other-1"),
            ("data{{if ne .Task.Slot \"1\"}}-{{.Task.Slot}}{{end}}", "data-1"),
        ] {
            assert!(!uses(source, name), "{source} {name}");
        }
    }
}
