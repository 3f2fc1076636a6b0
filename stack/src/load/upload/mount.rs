//! Bind mounts of relative paths. An upload has no directory on the nodes, so files become configs, and directories volumes.

use std::collections::BTreeSet;

use super::{PathUse, ROOT, Upload};
use crate::message::Report;
use crate::model::{Config, FileReference, Mount, MountKind, Project, Secret, Volume};
use crate::value::path::HostPath;
use crate::value::scalar::Permissions;

/// Most characters that a name takes from a path. The name of the stack comes before it.
const LONGEST_NAME: usize = 24;

/// Replaces these mounts, and reports those for which the user has chosen nothing. Notes the files of secrets and configs, so that the
/// user sees them all at once.
pub(in crate::load) fn replace_mounts(project: &mut Project, upload: &Upload, report: &mut Report) {
    let secrets = project.secrets.values().map(|secret| &secret.file);
    for file in secrets.chain(project.configs.values().map(|config| &config.file)).flatten() {
        upload.note(&file.0, PathUse::Read);
    }
    let declared = project.volumes.keys().chain(project.configs.keys()).chain(project.secrets.keys());
    let taken: BTreeSet<String> = declared.cloned().collect();
    for (service_name, service) in &mut project.services {
        for mount in std::mem::take(&mut service.volumes) {
            let is_relative = |source: &&String| mount.kind() == MountKind::Bind && source.starts_with(ROOT);
            let Some(path) = mount.source.as_ref().filter(is_relative) else {
                service.volumes.push(mount);
                continue;
            };
            upload.note(path, PathUse::Mount);
            let Mount { at, target, read_only, .. } = mount.clone();
            if upload.volumes.contains(path) {
                let name = name_of(path, &taken);
                project.volumes.entry(name.clone()).or_insert(Volume { at, ..Volume::default() });
                let kind = Some(MountKind::Volume);
                service.volumes.push(Mount {
                    at,
                    kind,
                    source: Some(name),
                    target,
                    read_only,
                    ..Mount::default()
                });
                continue;
            }
            if upload.files_at(path).next().is_none() {
                let text = format!(
                    "service {service_name}: the nodes do not have the path {path}: use a volume for it, or add its files"
                );
                report.error(at, text);
            }
            for (rest, content) in upload.files_at(path) {
                let file = format!("{path}{rest}");
                let (name, file) = (name_of(&file, &taken), Some(HostPath(file)));
                // A browser does not tell the mode of a file.
                let mode = content.starts_with(b"#!").then_some(Permissions(0o555));
                let target = Some(format!("{}{rest}", target.trim_end_matches('/')));
                let reference =
                    FileReference { at, source: name.clone(), target, mode, ..FileReference::default() };
                if has_private_key(content) {
                    project.secrets.insert(name, Secret { at, file, ..Secret::default() });
                    service.secrets.push(reference);
                } else {
                    project.configs.insert(name, Config { at, file, ..Config::default() });
                    service.configs.push(reference);
                }
            }
        }
    }
}

/// Viewers can read a config.
fn has_private_key(content: &[u8]) -> bool {
    String::from_utf8_lossy(content).contains("PRIVATE KEY-----")
}

/// Returns `db_data` for `db/data`. A path that cannot be recovered from its name gets a digest too, so that no two share one.
/// The name does not depend on the other mounts, or a volume would start empty after an edit.
fn name_of(path: &str, taken: &BTreeSet<String>) -> String {
    let path = Upload::shown(path);
    let is_kept = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-.".contains(c);
    let plain: String = path.to_lowercase().chars().map(|c| if is_kept(c) { c } else { '_' }).collect();
    let end = plain[plain.len().saturating_sub(LONGEST_NAME)..].trim_matches(['.', '-', '_']);
    if end.replace('_', "/") == path && !taken.contains(end) {
        return end.to_owned();
    }
    let digest =
        path.bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    format!("{end}-{digest:08x}").trim_start_matches('-').to_owned()
}
