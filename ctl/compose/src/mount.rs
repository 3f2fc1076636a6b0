//! Converts the mounts of a service, with its configs and secrets.

use swarm_gateway_model::request::create::{BindOptions, Host, MountField, TmpfsOptions, VolumeOptions};
use swarm_stack::model::{FileReference, Mount, MountKind, Service};

use super::project::Project;

/// A file that is written into a container before its start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Content {
    /// Absolute path.
    pub(crate) path: String,
    pub(crate) mode: u32,
    pub(crate) uid: u64,
    pub(crate) gid: u64,
    pub(crate) text: String,
}

/// Adds the mounts to the fields of `HostConfig`. Returns the configs and secrets that are no files.
pub(crate) fn apply(project: &Project, service: &Service, host: &mut Host) -> Result<Vec<Content>, String> {
    for one in &service.volumes {
        match bind(project, one) {
            Some(text) => host.binds.push(text),
            None => host.mounts.push(mount(project, one)),
        }
    }
    let mut files = Vec::new();
    let secrets = service.secrets.iter().map(|reference| ("secret", "/run/secrets/", reference));
    let configs = service.configs.iter().map(|reference| ("config", "/", reference));
    for (kind, folder, reference) in secrets.chain(configs) {
        let target = reference.target.as_deref().unwrap_or(&reference.source);
        let target = if target.starts_with('/') { target.to_owned() } else { format!("{folder}{target}") };
        match source(project, kind, &reference.source)? {
            Source::File(path) => host.mounts.push(MountField {
                r#type: "bind".into(),
                source: path,
                target,
                read_only: true,
                ..MountField::default()
            }),
            Source::Text(text) => files.push(content(target, reference, text)?),
        }
    }
    let tmpfs = service.tmpfs.0.iter().map(|text| text.split_once(':').unwrap_or((text, "")));
    host.tmpfs = tmpfs.map(|(path, options)| (path.to_owned(), options.to_owned())).collect();
    host.volumes_from.clone_from(&service.volumes_from);
    Ok(files)
}

/// Returns the keys of a service's volumes.
pub(crate) fn volumes(service: &Service) -> impl Iterator<Item = &str> {
    let volumes = service.volumes.iter().filter(|mount| mount.kind() == MountKind::Volume);
    volumes.filter_map(|mount| mount.source.as_deref()).filter(|key| !key.is_empty())
}

/// True if a missing folder is made for a bind mount: unless the file switches it off, as in the Compose Specification.
fn makes_folder(mount: &Mount) -> bool {
    mount.bind.as_ref().and_then(|bind| bind.create_host_path).is_none_or(|makes| makes.0)
}

/// Returns a mount in the form `SOURCE:TARGET:OPTIONS`, if that can express it. This form makes a missing folder.
fn bind(project: &Project, mount: &Mount) -> Option<String> {
    let source = mount.source.as_deref().filter(|source| !source.is_empty())?;
    let mut options = vec![if mount.read_only { "ro" } else { "rw" }];
    let source = match mount.kind() {
        MountKind::Bind => {
            let bind = mount.bind.as_ref();
            let is_recursive = bind.is_none_or(|bind| bind.recursive.is_none());
            if !makes_folder(mount) || !is_recursive || source.contains(':') {
                return None;
            }
            options.extend(bind.and_then(|bind| bind.selinux.as_deref()));
            options.extend(bind.and_then(|bind| bind.propagation.as_deref()));
            source.to_owned()
        }
        MountKind::Volume => {
            let own = mount.volume.as_ref();
            if own.is_some_and(|own| own.subpath.is_some() || !own.labels.0.is_empty()) {
                return None;
            }
            options.extend(own.filter(|own| own.nocopy).map(|_| "nocopy"));
            project.volume_name(source)
        }
        _ => return None,
    };
    Some(format!("{source}:{}:{}", mount.target, options.join(",")))
}

fn mount(project: &Project, mount: &Mount) -> MountField {
    let kind = mount.kind();
    let source = mount.source.as_deref().unwrap_or_default();
    let source = match kind {
        MountKind::Volume if !source.is_empty() => project.volume_name(source),
        _ => source.to_owned(),
    };
    let bind =
        (kind == MountKind::Bind).then(|| mount.bind.clone().unwrap_or_default()).map(|bind| BindOptions {
            follow: String::new(),
            propagation: bind.propagation.as_deref().unwrap_or_default().to_owned(),
            non_recursive: bind.recursive.is_some_and(|recursive| recursive.as_str() == "disabled"),
            read_only_non_recursive: false,
            create_mountpoint: makes_folder(mount),
        });
    let volume = mount.volume.as_ref().map(|volume| VolumeOptions {
        no_copy: volume.nocopy,
        labels: volume.labels.0.clone(),
        subpath: volume.subpath.as_deref().unwrap_or_default().to_owned(),
        ..VolumeOptions::default()
    });
    let tmpfs = mount.tmpfs.as_ref().map(|tmpfs| TmpfsOptions {
        size_bytes: tmpfs.size.map_or(0, |size| size.0),
        mode: tmpfs.mode.map_or(0, |mode| mode.0),
        options: Vec::new(),
    });
    MountField {
        r#type: kind.as_str().to_owned(),
        source,
        target: mount.target.clone(),
        read_only: mount.read_only,
        bind_options: bind.unwrap_or_default(),
        volume_options: volume.unwrap_or_default(),
        tmpfs_options: tmpfs.unwrap_or_default(),
    }
}

/// Origin of a config or secret.
enum Source {
    File(String),
    Text(String),
}

fn source(project: &Project, kind: &str, name: &str) -> Result<Source, String> {
    let (file, variable, text) = match kind {
        "secret" => {
            let secret = project.model.secrets.get(name);
            secret.map(|secret| (&secret.file, &secret.environment, None)).unwrap_or((&None, &None, None))
        }
        _ => {
            let config = project.model.configs.get(name);
            let config = config.map(|config| (&config.file, &config.environment, config.content.as_ref()));
            config.unwrap_or((&None, &None, None))
        }
    };
    if let Some(file) = file {
        return Ok(Source::File(file.0.clone()));
    }
    if let Some(text) = text {
        return Ok(Source::Text(text.clone()));
    }
    let Some(variable) = variable else {
        return Err(format!(
            "the {kind} {name} belongs to the cluster and is not available to standalone containers: give it a `file`, or use \
             `swarmctl stack deploy`"
        ));
    };
    let text = project.content(variable);
    text.map(|text| Source::Text(text.to_owned())).ok_or_else(|| {
        format!("the {kind} {name} requires the environment variable {variable}, which is not set")
    })
}

fn content(path: String, reference: &FileReference, text: String) -> Result<Content, String> {
    let id = |text: &Option<String>| {
        let text = text.as_deref().unwrap_or("0");
        text.parse::<u64>()
            .map_err(|_| format!("{}: invalid owner \"{text}\": expected a number", reference.source))
    };
    let (uid, gid) = (id(&reference.uid)?, id(&reference.gid)?);
    Ok(Content { path, mode: reference.mode.map_or(0o444, |mode| mode.0), uid, gid, text })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_missing_folder_is_made_unless_the_file_switches_it_off() {
        let made = |options: &str| {
            let project = Project::of(&format!(
                "services: {{web: {{image: a, volumes: [{{type: bind, source: /a, target: /b{options}}}]}}}}"
            ));
            let mut host = Host::default();
            apply(&project, &project.model.services["web"], &mut host).unwrap();
            json!(host)
        };
        assert_eq!(made("")["Binds"], json!(["/a:/b:rw"]));
        assert_eq!(made(", bind: {propagation: rshared}")["Binds"], json!(["/a:/b:rw,rshared"]));
        let options = |text: &str| made(text)["Mounts"][0]["BindOptions"].clone();
        assert_eq!(
            options(", bind: {recursive: disabled}"),
            json!({"NonRecursive": true, "CreateMountpoint": true})
        );
        assert_eq!(
            options(", bind: {propagation: rshared, create_host_path: false}"),
            json!({"Propagation": "rshared"})
        );
    }
}
