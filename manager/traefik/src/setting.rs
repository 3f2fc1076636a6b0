//! Settings of Traefik's own command that concern the names of other services.
//!
//! Reads:   the arguments, environment, files and ports of Traefik's service.
//! Writes:  nothing.
//! Never:   returns settings without effect on names, which may contain passwords.
//! Start:   [`of`].

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::container::ContainerNetwork;
use swarm_types::data::DataReference;
use swarm_types::domain::is_port_of_domains;
use swarm_types::network::endpoint::Protocol;
use swarm_types::service::ServiceSpec;

use super::proxy::STANDARD;
use super::unquoted;
use super::word::{self, ENTRY_POINT, Effect, PROVIDER};

/// Settings by their names in lower case. Addresses of entry points are `:PORT` with the port that nodes open for them, or
/// empty.
pub type Settings = BTreeMap<String, String>;

/// Name of the setting with the path of a file that contains all others.
pub(super) const FILE: &str = "configfile";
/// Name of the setting that turns off the check of the certificates of tasks.
pub(super) const INSECURE: &str = "serverstransport.insecureskipverify";

/// Returns the settings of a Traefik that concern the names of other services.
pub fn of(spec: &ServiceSpec) -> Settings {
    let all = given(spec);
    let is_needed = |name: &str| match name.split('.').next() {
        Some("entrypoints") => {
            let option = name.splitn(3, '.').nth(2).unwrap_or_default();
            !matches!(word::find(ENTRY_POINT, option), Some(Effect::Ignored(_)))
        }
        Some("providers") => provider_option(name)
            .is_some_and(|option| !matches!(word::find(PROVIDER, option), Some(Effect::Ignored(_)))),
        _ => name == FILE || name == INSECURE,
    };
    let mut needed: Settings = all.into_iter().filter(|(name, _)| is_needed(name)).collect();
    let names: BTreeSet<String> =
        needed.keys().filter_map(|name| entry_point(name)).map(|(n, _)| n.to_owned()).collect();
    for name in names {
        let address = needed.get(&format!("entrypoints.{name}.address")).cloned();
        let standard = STANDARD.iter().find(|(standard, _)| *standard == name);
        let address = address.or_else(|| standard.map(|(_, port)| format!(":{port}"))).unwrap_or_default();
        let open = open_port(spec, &address).map_or(String::new(), |port| format!(":{port}"));
        needed.insert(format!("entrypoints.{name}.address"), open);
    }
    needed
}

/// True if a command has settings of Traefik that make it read labels.
pub fn is_command(spec: &ServiceSpec) -> bool {
    let container = &spec.task.container;
    let mut words = container.entrypoint.iter().chain(&container.args);
    words.any(|word| {
        let word = word.to_ascii_lowercase();
        word.contains("--providers.docker") || word.contains("--providers.swarm")
    })
}

/// True if the environment makes a Traefik read labels. Other services may get the same variables from a shared file, so the
/// image or the ports must fit too.
pub fn is_environment(spec: &ServiceSpec) -> bool {
    let container = &spec.task.container;
    let reads_labels = |pair: &String| {
        pair.starts_with("TRAEFIK_PROVIDERS_DOCKER") || pair.starts_with("TRAEFIK_PROVIDERS_SWARM")
    };
    let image = container.image.rsplit('/').next().unwrap_or_default();
    let fits = image.contains("traefik") || spec.endpoint.ports.iter().any(is_port_of_domains);
    fits && container.env.iter().any(reads_labels)
}

/// Returns all settings that Traefik finds: in a file, or else in its arguments, or else in its environment.
fn given(spec: &ServiceSpec) -> Settings {
    let container = &spec.task.container;
    let mut settings = Settings::new();
    let words = container.entrypoint.iter().chain(&container.args);
    // A shell gets all arguments as one.
    let words = words.flat_map(|word| match word.starts_with('-') || !word.contains(" -") {
        true => vec![word.as_str()],
        false => word.split_whitespace().collect(),
    });
    let mut words = words.peekable();
    while let Some(word) = words.next() {
        let Some(flag) = word.strip_prefix("--").or(word.strip_prefix('-')).filter(|flag| !flag.is_empty())
        else {
            continue;
        };
        let (name, value) = match flag.split_once('=') {
            Some((name, value)) => (name, value),
            None => (flag, words.next_if(|next| !next.starts_with('-')).unwrap_or("true")),
        };
        add(&mut settings, name.to_ascii_lowercase(), unquoted(value));
    }
    // `-c` of a shell is no setting.
    settings.remove("c");
    if settings.is_empty() {
        for (name, value) in container.env.iter().filter_map(|pair| pair.split_once('=')) {
            let Some(name) = name.strip_prefix("TRAEFIK_") else { continue };
            let is_read = ["ENTRYPOINTS_", "PROVIDERS_", "SERVERSTRANSPORT_"]
                .iter()
                .any(|start| name.starts_with(start));
            if is_read {
                add(&mut settings, name.to_ascii_lowercase().replace('_', "."), value.trim());
            }
        }
    }
    let names_any =
        settings.keys().any(|name| name.starts_with("entrypoints.") || name.starts_with("providers."));
    if let Some(file) = file(spec, names_any) {
        settings.entry(FILE.to_owned()).or_insert(file);
    }
    settings
}

/// Adds a setting. Lists may be given in several parts.
fn add(settings: &mut Settings, name: String, value: &str) {
    let is_list = name.ends_with(".middlewares");
    match settings.get_mut(&name).filter(|_| is_list) {
        Some(list) => *list = format!("{list},{value}"),
        None => drop(settings.insert(name, value.to_owned())),
    }
}

/// Returns the file from which Traefik reads its settings, as far as the service shows it. `has_others`: it has settings in its
/// arguments, which a file would replace.
fn file(spec: &ServiceSpec, has_others: bool) -> Option<String> {
    let container = &spec.task.container;
    let mounted = container.mounts.iter().map(|mount| mount.target.clone());
    let mut paths = mounted.chain(container.data.iter().map(DataReference::path));
    paths.find(|path| {
        let (folder, name) = path.rsplit_once('/').unwrap_or(("", path));
        let is_file = matches!(name, "traefik.yml" | "traefik.yaml" | "traefik.toml")
            && matches!(folder, "" | "/etc/traefik" | "/root/.config");
        is_file || !has_others && path.trim_end_matches('/') == "/etc/traefik"
    })
}

/// Returns the port that nodes open for an address of the container; none if clients from elsewhere do not get there.
fn open_port(spec: &ServiceSpec, address: &str) -> Option<u16> {
    let (host, port) = address.strip_suffix("/tcp").unwrap_or(address).rsplit_once(':')?;
    let port: u16 = port.parse().ok().filter(|_| matches!(host, "" | "0.0.0.0" | "[::]"))?;
    let ports = &spec.endpoint.ports;
    if ports.is_empty() || spec.task.container.network == ContainerNetwork::Host {
        return Some(port);
    }
    let mut published = ports.iter().filter(|p| p.protocol == Protocol::Tcp && p.target == port);
    published.find(|port| port.single_addr().is_none()).map(|port| port.published)
}

/// Returns the name of the entry point that a setting belongs to, and its option.
pub(super) fn entry_point(name: &str) -> Option<(&str, &str)> {
    let rest = name.strip_prefix("entrypoints.")?;
    Some(rest.split_once('.').unwrap_or((rest, "")))
}

/// Returns the option of a setting that belongs to the provider of Docker or Swarm.
pub(super) fn provider_option(name: &str) -> Option<&str> {
    let rest = name.strip_prefix("providers.docker").or(name.strip_prefix("providers.swarm"))?;
    (rest.is_empty() || rest.starts_with('.')).then(|| rest.trim_start_matches('.'))
}
