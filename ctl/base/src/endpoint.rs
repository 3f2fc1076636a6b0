//! Selects the daemon for a command: by URL, or by context, which is a named file with a URL.

mod managers;

use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use swarm_deploy_dev::{Places, mark};
use swarm_sys::file::{if_exists, remove_if_exists};

use crate::docker_name::{self, Called};
use crate::error::{Failure, Outcome};
use crate::ssh::Destination;

/// Default address of the daemon.
pub const DEFAULT_SOCKET: &str = "unix:///run/swarmd.sock";

/// The flags that select the daemon. Only this file reads the corresponding environment variables.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct Globals {
    /// Address of the daemon: unix:///PATH (also SWARM_HOST) [default: unix:///run/swarmd.sock]
    #[arg(short = 'H', long, global = true, value_name = "URL", help_heading = "Global Options")]
    pub host: Option<String>,
    /// Context to use, or NAME@HOST for one of its hosts (also SWARM_CONTEXT)
    #[arg(long, global = true, value_name = "NAME", help_heading = "Global Options")]
    pub context: Option<String>,
    /// Accept a possibly stale response from the connected manager; works without a quorum
    #[arg(long, global = true, help_heading = "Global Options")]
    pub stale: bool,
    /// Settings of a program that was called as `docker`.
    #[arg(skip)]
    pub docker: Option<Called>,
}

/// Content of a context's file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Context {
    pub name: String,
    /// `unix:///…` or `tcp://host:port`. Several addresses, separated by commas, are tried in turn.
    pub endpoint: String,
    /// Addresses of the managers at the last connection over TCP. They are tried after those of `endpoint`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub managers: Vec<String>,
    /// Sockets of single hosts, for `--context NAME@HOST`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub hosts: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// PEM file with key, certificate and CA certificates, for `tcp://`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<PathBuf>,
    /// Mark of the local cluster (`swarmctl dev`) to which the addresses belong.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_cluster: Option<String>,
    /// Machines that were added over ssh, by node id.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub ssh: BTreeMap<String, Destination>,
}

/// Address of one daemon, or of several managers of one cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Target {
    pub url: String,
    /// PEM files with key, certificate and CA certificates, together or one each.
    pub credentials: Vec<PathBuf>,
    /// True if neither flags, environment nor context select a daemon.
    pub is_default: bool,
    /// Name of the context, if `url` has all of its addresses.
    pub context: Option<String>,
}

impl Globals {
    /// Returns the name of the current context, if there is one.
    pub fn context(&self) -> Option<String> {
        self.context.clone().or_else(|| env("SWARM_CONTEXT")).or_else(|| Contexts::open().ok()?.current())
    }

    /// Returns the environment variable that takes precedence over the selected context, if one is set.
    pub fn variable() -> Option<&'static str> {
        ["SWARM_HOST", "SWARM_CONTEXT"].into_iter().find(|name| env(name).is_some())
    }

    /// Returns the daemon selected by these flags, the environment or the current context, in this order.
    pub fn target(&self) -> Outcome<Target> {
        if let Some(host) = &self.host {
            if self.context.is_some() {
                return Err(Failure::Usage("--host and --context conflict: specify only one".into()));
            }
            return self.plain(host);
        }
        if let Some(context) = &self.context {
            return Contexts::open()?.target(context);
        }
        if let Some(host) = env("SWARM_HOST") {
            return plain(&host);
        }
        if let Some(context) = env("SWARM_CONTEXT") {
            return Contexts::open()?.target(&context);
        }
        match Contexts::open().ok().and_then(|contexts| contexts.current()) {
            Some(context) => Contexts::open()?.target(&context).map_err(|failure| match failure {
                Failure::NotFound(why) => Failure::NotFound(format!("no context is selected: {why}")),
                other => other,
            }),
            None => Ok(Target { is_default: true, ..plain(DEFAULT_SOCKET)? }),
        }
    }

    /// Returns the daemon at an address. Called as `docker`, the program uses the certificate of Docker's clients.
    fn plain(&self, url: &str) -> Outcome<Target> {
        let files = self.docker.as_ref().map(|called| &called.certificate);
        match files.filter(|files| url.starts_with("tcp://") && files.iter().all(|file| file.exists())) {
            Some(files) => {
                Ok(Target { url: url.to_owned(), credentials: files.clone(), ..Target::default() })
            }
            None => plain(url),
        }
    }

    /// Returns a text with the commands of the program that was called: `swarmctl` or `docker`.
    pub fn worded(&self, text: &str) -> String {
        if self.docker.is_some() { docker_name::renamed(text) } else { text.to_owned() }
    }
}

fn env(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn plain(url: &str) -> Outcome<Target> {
    if url.starts_with("tcp://") {
        return Err(Failure::Usage(format!(
            "{url} needs a certificate: create one on a manager with `swarmctl admin-cert NAME -o FILE`, then run `swarmctl context import NAME FILE` here. When invoked as docker, swarmctl uses the files in DOCKER_CERT_PATH"
        )));
    }
    match url.starts_with('/') {
        true => Ok(Target { url: format!("unix://{url}"), ..Target::default() }),
        false => Ok(Target { url: url.to_owned(), ..Target::default() }),
    }
}

/// The directory with the files of all contexts.
pub struct Contexts {
    dir: PathBuf,
}

impl Contexts {
    /// Uses the directory in `SWARM_CONFIG_DIR`, or `~/.config/swarm`.
    pub fn open() -> Outcome<Self> {
        let env = |name| std::env::var_os(name).filter(|v| !v.is_empty()).map(PathBuf::from);
        let dir = env("SWARM_CONFIG_DIR").or_else(|| env("HOME").map(|home| home.join(".config/swarm")));
        dir.map(Contexts::at)
            .ok_or_else(|| Failure::Refused("neither SWARM_CONFIG_DIR nor HOME is set".into()))
    }
    pub fn at(dir: PathBuf) -> Self {
        Contexts { dir }
    }
    fn file(&self, name: &str, ending: &str) -> Outcome<PathBuf> {
        let good = |b: u8| b.is_ascii_alphanumeric() || b"-_.".contains(&b);
        if name.is_empty() || name.starts_with('.') || !name.bytes().all(good) {
            return Err(Failure::Refused(format!(
                "invalid context name `{name}`: use letters, digits, `-`, `_` and `.`"
            )));
        }
        Ok(self.dir.join("contexts").join(format!("{name}.{ending}")))
    }
    pub fn read(&self, name: &str) -> Outcome<Context> {
        let path = self.file(name, "json")?;
        let text = std::fs::read_to_string(&path).map_err(|e| match e.kind() {
            std::io::ErrorKind::NotFound => {
                Failure::NotFound(format!("no such context: {name} (see `swarmctl context ls`)"))
            }
            _ => Failure::io(format!("read {}", path.display()), &e),
        })?;
        let context = serde_json::from_str::<Context>(&text);
        context.map_err(|e| Failure::Refused(format!("read {}: {e}", path.display())))
    }
    /// Returns a context. `default` is the local daemon unless it has a file.
    pub fn known(&self, name: &str) -> Outcome<Context> {
        match self.read(name) {
            Err(failure) if name == "default" && failure.is_missing() => {
                Ok(Context { name: name.into(), endpoint: DEFAULT_SOCKET.into(), ..Context::default() })
            }
            other => other,
        }
    }
    pub fn list(&self) -> Outcome<Vec<Context>> {
        let dir = self.dir.join("contexts");
        let entries = if_exists(std::fs::read_dir(&dir))
            .map_err(|e| Failure::io(format!("read {}", dir.display()), &e))?;
        let Some(entries) = entries else { return Ok(Vec::new()) };
        let files = entries.filter_map(|e| e.ok()?.file_name().into_string().ok());
        let mut names: Vec<_> = files.filter_map(|f| Some(f.strip_suffix(".json")?.to_owned())).collect();
        names.sort();
        names.iter().map(|name| self.read(name)).collect()
    }
    /// Stores a context, and its credentials (PEM) if there are any. Removes those that it does not have any more.
    pub fn write(&self, mut context: Context, pem: Option<&str>) -> Outcome {
        let path = self.file(&context.name, "json")?;
        if let Some(pem) = pem {
            let file = self.file(&context.name, "pem")?;
            put(&file, pem.as_bytes())?;
            context.credentials = Some(file);
        }
        let mut text = serde_json::to_string_pretty(&context).expect("strings can be written as JSON");
        text.push('\n');
        put(&path, text.as_bytes())?;
        if context.credentials.is_none() { self.remove_credentials(&context.name) } else { Ok(()) }
    }
    pub fn remove(&self, name: &str) -> Outcome {
        self.read(name)?;
        let path = self.file(name, "json")?;
        std::fs::remove_file(&path).map_err(|e| Failure::io(format!("remove {}", path.display()), &e))?;
        self.remove_credentials(name)
    }
    fn remove_credentials(&self, name: &str) -> Outcome {
        remove_if_exists(&self.file(name, "pem")?).map_err(|e| Failure::io("remove credentials", &e))
    }
    /// Returns the name of the selected context, if there is one.
    pub fn current(&self) -> Option<String> {
        let text = std::fs::read_to_string(self.dir.join("current-context")).ok()?;
        Some(text.trim().to_owned()).filter(|name| !name.is_empty())
    }
    /// Selects a context, or the local daemon for `None`.
    pub fn choose(&self, name: Option<&str>) -> Outcome {
        let path = self.dir.join("current-context");
        let Some(name) = name else {
            return remove_if_exists(&path)
                .map_err(|e| Failure::io(format!("remove {}", path.display()), &e));
        };
        self.read(name)?;
        put(&path, format!("{name}\n").as_bytes())
    }
    pub fn target(&self, reference: &str) -> Outcome<Target> {
        let (name, host) = match reference.split_once('@') {
            Some((name, host)) => (name, Some(host)),
            None => (reference, None),
        };
        if name == "default" && host.is_none() && self.read(name).is_err() {
            return plain(DEFAULT_SOCKET);
        }
        let context = self.read(name)?;
        // The addresses were valid only in namespaces that no longer exist. Now they may belong to other machines.
        if let Some(marked) =
            context.local_cluster.as_deref().filter(|m| !mark::is_there(&Places::from_env(), m))
        {
            let cluster = mark::name(marked);
            return Err(Failure::NotFound(format!(
                "context {name} belongs to the local cluster {cluster}, which no longer exists. Choose another with `swarmctl context \
                 use NAME`, and remove this one with `swarmctl context rm -f {name}`"
            )));
        }
        let url = match host {
            None => context.addresses(),
            Some(host) => context.hosts.get(host).cloned().ok_or_else(|| {
                let known: Vec<_> = context.hosts.keys().map(String::as_str).collect();
                Failure::NotFound(format!(
                    "context {name} has no host {host}; available hosts: {}",
                    known.join(" ")
                ))
            })?,
        };
        let credentials = Vec::from_iter(context.credentials);
        Ok(Target { url, credentials, is_default: false, context: host.is_none().then_some(context.name) })
    }
}

/// Returns the mark of the local cluster to which an address belongs. After the removal of the cluster, the address
/// must not be used.
pub fn local_cluster(url: &str) -> Option<String> {
    let host = url.trim().strip_prefix("tcp://")?;
    let ip = host.parse().or_else(|_| host.parse().map(|addr: std::net::SocketAddr| addr.ip())).ok()?;
    mark::owner(&Places::from_env(), ip)
}

/// Writes a file atomically. Only its owner may read it.
pub fn put(path: &Path, bytes: &[u8]) -> Outcome {
    let attempt = || format!("write {}", path.display());
    let dir = path.parent().filter(|d| !d.as_os_str().is_empty()).unwrap_or(Path::new("."));
    std::fs::create_dir_all(dir).map_err(|e| Failure::io(attempt(), &e))?;
    // Uses a temporary file with a unique name, because several commands may write the same file at once.
    let write = || {
        let mut file = tempfile::NamedTempFile::new_in(dir)?;
        file.write_all(bytes)?;
        file.as_file().sync_all()?;
        file.persist(path).map(drop).map_err(|e| e.error)
    };
    write().map_err(|e| Failure::io(attempt(), &e))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contexts_are_kept_chosen_and_removed() {
        let dir = tempfile::tempdir().unwrap();
        let contexts = Contexts::at(dir.path().to_owned());
        assert_eq!(contexts.list().unwrap(), []);
        let mut context =
            Context { name: "dev-1".into(), endpoint: "unix:///a".into(), ..Context::default() };
        context.hosts.insert("m2".into(), "unix:///b".into());
        contexts.write(context.clone(), None).unwrap();
        assert_eq!(contexts.list().unwrap(), [context]);
        assert_eq!(contexts.current(), None);
        contexts.choose(Some("dev-1")).unwrap();
        assert_eq!(contexts.current().as_deref(), Some("dev-1"));
        assert_eq!(contexts.target("dev-1").unwrap().url, "unix:///a");
        assert_eq!(contexts.target("dev-1@m2").unwrap().url, "unix:///b");
        assert_eq!(
            contexts.target("dev-1@m9").unwrap_err().to_string(),
            "context dev-1 has no host m9; available hosts: m2"
        );
        assert!(contexts.choose(Some("nope")).is_err());
        assert!(contexts.read("../x").is_err());
        contexts.remove("dev-1").unwrap();
        assert!(contexts.read("dev-1").is_err());
    }

    #[test]
    fn the_address_of_a_local_cluster_that_is_gone_is_never_dialled() {
        let dir = tempfile::tempdir().unwrap();
        let contexts = Contexts::at(dir.path().to_owned());
        let context = Context {
            name: "lost".into(),
            endpoint: "tcp://127.0.0.1:1".into(),
            local_cluster: Some("nothere:1.0".into()),
            ..Context::default()
        };
        contexts.write(context, None).unwrap();
        let why = contexts.target("lost").unwrap_err().to_string();
        assert!(
            why.starts_with("context lost belongs to the local cluster nothere, which no longer exists. "),
            "{why}"
        );
    }

    #[test]
    fn credentials_are_for_their_owner_alone() {
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().unwrap();
        let contexts = Contexts::at(dir.path().to_owned());
        let context = Context { name: "far".into(), endpoint: "tcp://m:2377".into(), ..Context::default() };
        contexts.write(context, Some("pem")).unwrap();
        let file = contexts.read("far").unwrap().credentials.unwrap();
        assert_eq!(std::fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
        let context =
            Context { endpoint: "unix:///a".into(), credentials: None, ..contexts.read("far").unwrap() };
        contexts.write(context, None).unwrap();
        assert!(!file.exists(), "the key of the former address");
    }

    #[test]
    fn tcp_without_a_certificate_says_what_to_do() {
        assert!(plain("tcp://m1:2377").unwrap_err().to_string().contains("context import"));
        assert_eq!(plain("/run/x.sock").unwrap().url, "unix:///run/x.sock");
    }
}
