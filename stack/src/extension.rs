//! [`Extension`]: the keys of stack files that are swarmd's own. Every other key that starts with `x-` is for other programs,
//! or holds values to refer to, and has no effect.

use swarm_types::domain::Domain;

use crate::node::{Entry, Kind, Node};
use crate::value::Context;
use crate::value::object::edits;

/// Key of a stack file that starts with `x-` and has an effect in a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extension {
    /// The names under which a service is reached by HTTPS.
    Domains,
    /// Secrets with certificates for these names.
    DomainCertificates,
    /// The times at which a job runs.
    Schedule,
    /// Step before each release of a service.
    PreDeploy,
    /// Schedule and method of the backups of a volume.
    Backup,
    /// Place of a volume on a file system with reflinks.
    Snapshots,
    /// Number of standby copies of a volume.
    Standby,
    /// Choice between tasks that wait for the newest copy of a volume, and caches.
    Follow,
    /// The clients that a published port admits.
    From,
    /// Limit of the growing restart delay.
    MaxDelay,
    /// The number of replicas was set by hand.
    Scaled,
    /// A service keeps its version of a secret or config.
    KeepVersion,
}

/// Mapping of a stack file in which one of these keys has its effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Level {
    Service,
    Mount,
    Volume,
    Port,
    RestartPolicy,
    Deploy,
    Reference,
}

impl Level {
    /// Returns the level of the mapping at this path.
    fn of(path: &[String]) -> Option<Level> {
        match path {
            [section, _] if section == "services" => Some(Level::Service),
            [section, _, key] if section == "services" && key == "volumes" => Some(Level::Mount),
            [section, _, key] if section == "services" && key == "ports" => Some(Level::Port),
            [section, _, deploy, key]
                if section == "services" && deploy == "deploy" && key == "restart_policy" =>
            {
                Some(Level::RestartPolicy)
            }
            [section, _, key] if section == "services" && key == "deploy" => Some(Level::Deploy),
            [section, _, key] if section == "services" && (key == "secrets" || key == "configs") => {
                Some(Level::Reference)
            }
            [section, _] if section == "volumes" => Some(Level::Volume),
            _ => None,
        }
    }

    fn noun(self) -> &'static str {
        match self {
            Level::Service => "a service",
            Level::Mount => "a mount of a service",
            Level::Volume => "a volume",
            Level::Port => "a port of a service",
            Level::RestartPolicy => "the restart policy of a service",
            Level::Deploy => "`deploy` of a service",
            Level::Reference => "a secret or config of a service",
        }
    }
}

impl Extension {
    pub(crate) const ALL: [Extension; 12] = [
        Extension::Domains,
        Extension::DomainCertificates,
        Extension::Schedule,
        Extension::PreDeploy,
        Extension::Backup,
        Extension::Snapshots,
        Extension::Standby,
        Extension::Follow,
        Extension::From,
        Extension::MaxDelay,
        Extension::Scaled,
        Extension::KeepVersion,
    ];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Extension::Domains => "x-domains",
            Extension::DomainCertificates => "x-domain-certificates",
            Extension::Schedule => "x-schedule",
            Extension::PreDeploy => "x-pre_deploy",
            Extension::Backup => "x-backup",
            Extension::Snapshots => "x-snapshots",
            Extension::Standby => "x-standby",
            Extension::Follow => "x-follow",
            Extension::From => "x-from",
            Extension::MaxDelay => "x-max_delay",
            Extension::Scaled => "x-scaled",
            Extension::KeepVersion => "x-keep_version",
        }
    }

    /// Returns the mappings in which the key has its effect.
    pub(crate) const fn levels(self) -> &'static [Level] {
        match self {
            Extension::Domains
            | Extension::DomainCertificates
            | Extension::Schedule
            | Extension::PreDeploy => &[Level::Service],
            Extension::Backup | Extension::Snapshots | Extension::Standby => &[Level::Volume],
            Extension::Follow => &[Level::Mount, Level::Volume],
            Extension::From => &[Level::Port],
            Extension::MaxDelay => &[Level::RestartPolicy],
            Extension::Scaled => &[Level::Deploy],
            Extension::KeepVersion => &[Level::Reference],
        }
    }

    /// Returns the effect, for the table in `docs/stack-file-keys.md`.
    pub(crate) const fn effect(self) -> &'static str {
        match self {
            Extension::Domains => "its [domains](domains.md)",
            Extension::DomainCertificates => {
                "your own [certificates](domains.md#your-own-certificates) for them"
            }
            Extension::Schedule => "makes it a [scheduled job](jobs.md#schedules)",
            Extension::PreDeploy => "a [pre-deploy step](pre-deploy.md)",
            Extension::Backup => "[saves it](stack-files.md#backups-of-volumes)",
            Extension::Snapshots => "enables [snapshots](snapshots.md)",
            Extension::Standby => "gives it a [standby copy](standby.md)",
            Extension::Follow => "whether a task [waits for the newest copy](volumes.md#caches)",
            Extension::From => "the [allowed clients](networks.md#sources-of-a-port)",
            Extension::MaxDelay => "the limit of a [growing restart delay](services.md#restart-policy)",
            Extension::Scaled => "`replicas` counts as a [manual scale](stack-files-reference.md#export)",
            Extension::KeepVersion => {
                "this deploy [keeps the service's version](stack-files-reference.md#export) of it"
            }
        }
    }

    /// True if it decides who can reach a service. A deploy without it would close, or open, what the file does not.
    const fn decides_access(self) -> bool {
        matches!(self, Extension::Domains | Extension::DomainCertificates | Extension::From)
    }

    /// Returns the levels as part of a sentence.
    pub(crate) fn place(self) -> String {
        self.levels().iter().map(|level| level.noun()).collect::<Vec<_>>().join(" or ")
    }

    /// True if the key has its effect in the mapping at this path.
    fn is_at(self, path: &[String]) -> bool {
        Level::of(path).is_some_and(|level| self.levels().contains(&level))
    }

    /// Returns the names of the keys that have their effect at this path.
    pub(crate) fn names_at(path: &[String]) -> impl Iterator<Item = &'static str> {
        Extension::ALL.into_iter().filter(|own| own.is_at(path)).map(Extension::name)
    }
}

/// Returns the merge function of a key that starts with `x-`; none if a later file replaces its value.
pub(crate) fn merge_of(name: &str) -> Option<fn(&mut Node, Node)> {
    if name == Extension::Domains.name() { Some(merge_domains) } else { None }
}

/// Replaces the domains, but keeps the restricted ones whose requests a shorter path or a wildcard of `over` would get.
fn merge_domains(base: &mut Node, over: Node) {
    let items = |node: &Node| match &node.kind {
        Kind::List(items) => items.clone(),
        _ => vec![node.clone()],
    };
    let parse = |node: &Node| node.as_text().and_then(|text| text.parse::<Domain>().ok());
    let mut all = items(&over);
    let later: Vec<Domain> = all.iter().filter_map(parse).collect();
    let is_bypassed = |old: Domain| {
        let gets_requests = |new: &Domain| {
            let is_below = new.name.strip_prefix('*').is_some_and(|parent| old.name.ends_with(parent));
            (new.name == old.name || is_below) && new.covers(&old.path)
        };
        (old.rules.is_restricted() || !old.rules.middlewares.is_empty())
            && later.iter().any(gets_requests)
            && !later.iter().any(|new| new.clashes(&old))
    };
    let mut kept = items(base);
    kept.retain(|node| parse(node).is_some_and(is_bypassed));
    if kept.is_empty() {
        *base = over;
    } else {
        all.append(&mut kept);
        *base = Node::list(over.at, all);
    }
}

/// Reports a key that starts with `x-`, has no effect, and resembles one that has. An error if that one decides who can
/// reach a service.
pub(crate) fn check(name: &str, entry: &Entry, context: &mut Context<'_>) {
    let is_here = |own: Extension| own.is_at(&context.path);
    // A value with an anchor at the root of the file is there for others to refer to.
    let is_shared = context.path.is_empty() && entry.has_anchor;
    let is_own = Extension::ALL.into_iter().any(|own| own.name() == name && is_here(own));
    if is_own || is_shared || context.is_local {
        return;
    }
    let edits = |own: Extension| edits(name, own.name());
    let near = Extension::ALL.into_iter().filter(|own| edits(*own) <= if is_here(*own) { 2 } else { 1 });
    let Some(meant) = near.min_by_key(|own| (edits(*own), !is_here(*own))) else { return };
    let place = if is_here(meant) { String::new() } else { format!(" of {}", meant.place()) };
    let text = format!(
        "`{name}` has no effect here: did you mean `{}`{place}? If it is for another program, rename it",
        meant.name()
    );
    // Elsewhere, or with an anchor, a word that is only similar may well be that of another program.
    let is_sure = name == meant.name() || (is_here(meant) && !entry.has_anchor);
    match meant.decides_access() && is_sure {
        true => context.error(entry.at, text),
        false => context.warning(entry.at, text),
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;
    use crate::{Choice, Loaded, Source, load};

    /// A machine with one file, `compose.yaml`.
    struct File(String);

    impl Source for File {
        fn read(&self, path: &str, _most: usize) -> io::Result<Vec<u8>> {
            let text = path.ends_with("compose.yaml").then(|| self.0.clone().into_bytes());
            text.ok_or_else(|| io::ErrorKind::NotFound.into())
        }
        fn variable(&self, _name: &str) -> Option<String> {
            None
        }
        fn folder(&self) -> String {
            "/app".into()
        }
        fn is_file(&self, path: &str) -> bool {
            path == "/app/compose.yaml"
        }
    }

    /// Returns the errors and the warnings of a file in which `line` is at a level; `None` is the root of the file.
    fn messages(level: Option<Level>, line: &str) -> [String; 2] {
        let at = |here| if level == Some(here) { line } else { "labels: {}" };
        let mount = if level == Some(Level::Mount) { line } else { "read_only: false" };
        let port = if level == Some(Level::Port) { line } else { "protocol: tcp" };
        let restart = if level == Some(Level::RestartPolicy) { line } else { "delay: 1s" };
        let deploy = if level == Some(Level::Deploy) { line } else { "replicas: 1" };
        let reference = if level == Some(Level::Reference) { line } else { "target: /key" };
        let text = format!(
            "secrets: {{key: {{external: true}}}}\nservices:\n  web:\n    image: a\n    {}\n    volumes:\n      - type: volume\n        source: data\n        \
             target: /data\n        {mount}\n    ports:\n      - target: 80\n        {port}\n    secrets:\n      \
             - source: key\n        {reference}\n    deploy:\n      {deploy}\n      restart_policy:\n        {restart}\nvolumes:\n  data:\n    {}\n{}\n",
            at(Level::Service),
            at(Level::Volume),
            if level.is_none() { line } else { "" },
        );
        let choice = Choice { files: vec!["compose.yaml".into()], ..Choice::default() };
        let Loaded { errors, warnings, .. } = load(&choice, &File(text));
        [errors, warnings].map(|all| all.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))
    }

    const LEVELS: [Option<Level>; 8] = [
        None,
        Some(Level::Service),
        Some(Level::Mount),
        Some(Level::Volume),
        Some(Level::Port),
        Some(Level::RestartPolicy),
        Some(Level::Deploy),
        Some(Level::Reference),
    ];

    /// Returns the name in other letters, with other separators, and with typing errors.
    fn misspelt(name: &str) -> Vec<String> {
        let rest = &name[2..];
        let (first, last) = rest.split_at(1);
        let swapped: String = last.chars().take(1).chain(first.chars()).chain(last.chars().skip(1)).collect();
        vec![
            format!("X-{rest}"),
            name.replace('-', "_"),
            format!("x-{}", rest.to_uppercase()),
            format!("x-{swapped}"),
            format!("x-{last}"),
            format!("{name}es"),
            name[..name.len() - 1].to_owned(),
        ]
    }

    #[test]
    fn a_misspelt_key_is_named_with_the_right_one() {
        for key in Extension::ALL {
            for level in key.levels() {
                assert_eq!(messages(Some(*level), &format!("{}: a", key.name())), ["", ""], "{key:?}");
                for wrong in misspelt(key.name()) {
                    let [errors, warnings] = messages(Some(*level), &format!("{wrong}: a"));
                    let is_error = key.decides_access() || !wrong.starts_with("x-");
                    let (full, empty) = if is_error { (errors, warnings) } else { (warnings, errors) };
                    assert!(full.contains(&format!("`{wrong}`")), "{full}");
                    assert!(
                        full.contains(&format!("did you mean `{}`?", key.name())) && empty.is_empty(),
                        "{full}"
                    );
                }
            }
        }
    }

    #[test]
    fn a_key_at_another_level_is_named_with_its_place() {
        for key in Extension::ALL {
            let is_elsewhere =
                |level: &Option<Level>| level.is_none_or(|level| !key.levels().contains(&level));
            for level in LEVELS.into_iter().filter(is_elsewhere) {
                let [errors, warnings] = messages(level, &format!("{}: a", key.name()));
                let found = if key.decides_access() { errors } else { warnings };
                assert!(
                    found.contains(&format!("did you mean `{}` of {}?", key.name(), key.place())),
                    "{found}"
                );
            }
        }
    }

    #[test]
    fn keys_of_other_programs_and_values_to_refer_to_are_silent() {
        for level in LEVELS {
            for line in ["x-logging: {driver: json-file}", "x-common: a", "x-aws-role: {}", "x-d: 1"] {
                assert_eq!(messages(level, line), ["", ""], "{level:?} {line}");
            }
        }
        for key in Extension::ALL {
            for name in [key.name(), &key.name()[..key.name().len() - 1]] {
                assert_eq!(messages(None, &format!("{name}: &shared a")), ["", ""]);
            }
        }
    }
}
