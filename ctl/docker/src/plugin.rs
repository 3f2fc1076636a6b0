//! Plugins of Docker's command line, such as `docker compose`: programs in certain folders.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;
use swarm_ctl_base::docker_api::DockerApi;
use swarm_ctl_base::endpoint::Target;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::registry;

use crate::missing;

/// Folders for all users, in Docker's order.
const FOLDERS: [&str; 4] = [
    "/usr/local/lib/docker/cli-plugins",
    "/usr/local/libexec/docker/cli-plugins",
    "/usr/lib/docker/cli-plugins",
    "/usr/libexec/docker/cli-plugins",
];
/// Variable with the only folders of plugins, separated by `:`. If it is empty, no plugin is used.
const ONLY_FOLDERS: &str = "SWARM_PLUGIN_PATH";
/// Argument with which a plugin describes itself.
const ABOUT: &str = "docker-cli-plugin-metadata";

/// Words after the command of a plugin, which are parsed here or by the plugin.
#[derive(Debug, clap::Args)]
#[command(disable_help_flag = true)]
pub struct Args {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "ARG")]
    words: Vec<OsString>,
}

impl Args {
    /// Returns the words with the command before them.
    pub fn after(self, command: &str) -> Vec<OsString> {
        std::iter::once(command.into()).chain(self.words).collect()
    }
}

/// Replaces this process by the plugin that has the command `words`.
pub fn run(words: &[OsString], api: &DockerApi) -> Outcome {
    let name = words.first().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    let Some(program) = find(&name) else {
        if let Some(why) = missing(&name).or_else(|| missing::command("", &name)) {
            return Err(Failure::Refused(why));
        }
        return Err(Failure::Refused(format!(
            "docker: '{name}' is not a docker command, and no such plugin was found in {}",
            FOLDERS.join(", ")
        )));
    };
    let called = std::env::args_os().next().unwrap_or_else(|| "docker".into());
    let mut command = Command::new(&program);
    command.args(words).env("DOCKER_CLI_PLUGIN_ORIGINAL_CLI_COMMAND", called);
    let inherited = std::env::var("DOCKER_HOST").unwrap_or_default();
    if inherited.is_empty() || (api.is_named && inherited != api.target().url) {
        select_daemon(&mut command, api.target())?;
    }
    let error = command.exec();
    Err(Failure::io(format!("run {}", program.display()), &error))
}

/// Sets the variables with which a plugin reaches a daemon.
fn select_daemon(command: &mut Command, target: &Target) -> Outcome {
    let folder = target.credentials.first().and_then(|file| file.parent());
    let is_dockers = |folder: &&Path| {
        target.credentials == ["ca.pem", "cert.pem", "key.pem"].map(|name| folder.join(name))
    };
    match folder.filter(is_dockers) {
        Some(folder) => command
            .env("DOCKER_HOST", &target.url)
            .env("DOCKER_TLS_VERIFY", "1")
            .env("DOCKER_CERT_PATH", folder),
        None => command
            .env("DOCKER_HOST", socket(target)?)
            .env_remove("DOCKER_TLS_VERIFY")
            .env_remove("DOCKER_TLS"),
    };
    command.env_remove("DOCKER_CONTEXT");
    Ok(())
}

/// Returns the first socket that accepts connections.
fn socket(target: &Target) -> Outcome<&str> {
    let mut all = target.url.split(',').map(str::trim);
    let is_there = |url: &&str| {
        let path = url.strip_prefix("unix://");
        path.is_some_and(|path| std::os::unix::net::UnixStream::connect(path).is_ok())
    };
    all.find(is_there).ok_or_else(|| {
        Failure::Refused(format!(
            "no socket of {} is responding. To use a plugin with a manager on another machine, set DOCKER_HOST, DOCKER_TLS_VERIFY \
             and DOCKER_CERT_PATH instead of --host and --context: see `swarmctl admin-cert --docker`",
            target.url
        ))
    })
}

/// Returns the path of a plugin that describes itself as one.
pub fn find(name: &str) -> Option<PathBuf> {
    folders().into_iter().map(|folder| folder.join(format!("docker-{name}"))).find(|path| is_plugin(path))
}

/// Returns the folders of plugins, in Docker's order.
fn folders() -> Vec<PathBuf> {
    if let Some(only) = std::env::var_os(ONLY_FOLDERS) {
        return std::env::split_paths(&only).filter(|folder| !folder.as_os_str().is_empty()).collect();
    }
    let own = registry::folder().map(|settings| folders_of(&settings)).unwrap_or_default();
    own.into_iter().chain(FOLDERS.iter().map(PathBuf::from)).collect()
}

/// Returns the folders of plugins that belong to a folder with Docker's settings.
fn folders_of(settings: &Path) -> Vec<PathBuf> {
    let text = std::fs::read(settings.join("config.json")).unwrap_or_default();
    let config: Value = serde_json::from_slice(&text).unwrap_or_default();
    let extra = config["cliPluginsExtraDirs"].as_array().into_iter().flatten().filter_map(Value::as_str);
    extra.map(PathBuf::from).chain([settings.join("cli-plugins")]).collect()
}

/// True if a program is a plugin.
fn is_plugin(path: &Path) -> bool {
    about(path).is_some()
}

/// Returns the short description of a plugin, which prints its vendor and the version of the description too. Returns
/// `None` for any other program.
fn about(path: &Path) -> Option<String> {
    if !path.is_file() {
        return None;
    }
    let printed = Command::new(path).arg(ABOUT).stdin(Stdio::null()).stderr(Stdio::null()).output().ok()?;
    let about = serde_json::from_slice::<Value>(&printed.stdout).ok()?;
    let text = |field: &str| about[field].as_str().unwrap_or_default();
    let is_known = text("SchemaVersion").starts_with("0.") && !text("Vendor").is_empty();
    is_known.then(|| text("ShortDescription").to_owned())
}

/// Returns the commands of the installed plugins with their descriptions, by name.
pub fn installed() -> BTreeMap<String, String> {
    installed_in(folders().into_iter())
}

fn installed_in(folders: impl Iterator<Item = PathBuf>) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    for path in folders.filter_map(|folder| std::fs::read_dir(folder).ok()).flatten().flatten() {
        let name = path.file_name().to_string_lossy().strip_prefix("docker-").map(str::to_owned);
        // The first folder takes precedence.
        let Some(name) = name.filter(|name| !found.contains_key(name)) else { continue };
        found.extend(about(&path.path()).map(|about| (name, about)));
    }
    found
}

/// Plugins of Docker whose commands are not here, each with its purpose and an alternative.
const MISSING: &[(&[&str], &str, &str)] = &[
    (
        &["scan", "scout", "sbom"],
        "scans images for known vulnerabilities",
        "save the image with `docker save -o image.tar IMAGE` and scan the file with a tool such as Trivy or Grype",
    ),
    (
        &["init"],
        "writes a Dockerfile and a Compose file for a project",
        "write them by hand: `docker build` and `docker compose` read them",
    ),
    (&["debug"], "opens a shell with tools in a container", "use `swarmctl debug` for tasks"),
    (
        &["ai", "cloud", "desktop", "extension", "mcp", "model", "offload", "sandbox"],
        "is part of Docker Desktop",
        "run a container with the program that you need",
    ),
];

/// Returns the message for a plugin of Docker that is not installed.
fn missing(name: &str) -> Option<String> {
    let (_, about, instead) = MISSING.iter().find(|(names, ..)| names.contains(&name))?;
    Some(format!(
        "`docker {name}` {about}. It is a Docker plugin that is not installed: docker-{name} is not in ~/.docker/cli-plugins, \
         {}. Install it, or {instead}",
        FOLDERS.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_plugin_describes_itself() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = dir.path().join(name);
            std::fs::write(&path, format!("#!/bin/sh\n{text}\n")).unwrap();
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
            path
        };
        let about =
            r#"[ "$1" = docker-cli-plugin-metadata ] && echo '{"SchemaVersion":"0.1.0","Vendor":"A"}'"#;
        assert!(is_plugin(&write("docker-a", about)));
        assert!(!is_plugin(&write("docker-b", "echo no")));
        assert!(!is_plugin(&dir.path().join("docker-c")));
        write("docker-a", &about.replace(r#""A""#, r#""A","ShortDescription":"Say a""#));
        let found = installed_in([dir.path().to_owned(), "/nowhere".into()].into_iter());
        assert_eq!(found, BTreeMap::from([("a".to_owned(), "Say a".to_owned())]));
    }

    #[test]
    fn settings_name_more_folders() {
        let dir = tempfile::tempdir().unwrap();
        let own = dir.path().join("cli-plugins");
        assert_eq!(folders_of(dir.path()), std::slice::from_ref(&own));
        std::fs::write(dir.path().join("config.json"), r#"{"cliPluginsExtraDirs": ["/opt/plugins"]}"#)
            .unwrap();
        assert_eq!(folders_of(dir.path()), [PathBuf::from("/opt/plugins"), own]);
    }

    #[test]
    fn a_missing_plugin_has_an_explanation() {
        let why = missing("scout").unwrap();
        for part in ["vulnerabilities", "a Docker plugin", "/usr/lib/docker/cli-plugins", "docker save"] {
            assert!(why.contains(part), "{part}: {why}");
        }
        assert_eq!(missing("frobnicate"), None);
    }
}
