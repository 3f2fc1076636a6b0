//! Flags and commands of Docker's client that swarmctl lacks, with the reason or an alternative for each.

/// Unsupported flags of Docker's commands. `--X-add` and `--X-rm` belong to `--X`.
const FLAGS: &[(&[&str], &str)] = &[
    (&["credential-spec"], "it is for Windows, and tasks run on Linux"),
    (&["volume", "v"], "use --mount source=NAME,target=/PATH, or type=bind,source=/PATH,target=/PATH"),
    (&["tmpfs-rm"], "use --mount-rm /PATH"),
    (&["restart"], "use --restart-condition any, on-failure or none"),
    (&["external-ca", "ca-cert", "ca-key"], "the cluster uses its built-in CA"),
    (&["memory-swap", "memory-swappiness"], "it only applies to standalone containers (`run`)"),
    (&["link", "link-local-ip", "gw-priority"], "containers find each other by name"),
];

/// Unsupported commands of Docker's client, with alternatives.
pub const COMMANDS: &[(&str, &[&str], &str)] = &[
    (
        "",
        &["builder", "buildx"],
        "use `swarmctl build`; `swarmctl image prune --build-cache` empties its cache",
    ),
    (
        "",
        &["manifest"],
        "nodes only store images for their own platform; to inspect a manifest in a registry, use Docker's buildx plugin: `docker buildx \
         imagetools inspect IMAGE`",
    ),
    ("", &["trust"], "images are not signed; a digest in a name (IMAGE@sha256:…) pins the content"),
    ("", &["plugin"], "the engine does not support plugins"),
    ("", &["checkpoint"], "containers start from their files, without the memory of their processes"),
    (
        "docker plugin",
        &["create", "disable", "enable", "inspect", "install", "push", "rm", "set", "upgrade"],
        NO_PLUGINS,
    ),
];

const NO_PLUGINS: &str = "the engine does not support plugins. Networks span all nodes without one, and volumes mount file servers: `docker volume create -o type=nfs`";

/// Returns the message for an unsupported flag, or `None` if Docker's client lacks it too.
pub fn flag(given: &str) -> Option<String> {
    let name = given.trim_start_matches('-');
    let noun = name.strip_suffix("-add").or_else(|| name.strip_suffix("-rm")).unwrap_or(name);
    let (_, why) = FLAGS.iter().find(|(names, _)| names.contains(&name) || names.contains(&noun))?;
    Some(format!("{given} is not supported yet: {why}"))
}

/// Does the same for a flag of the command `path`, in which its name may have another meaning.
pub fn flag_of(path: &str, given: &str) -> Option<String> {
    match (path, given) {
        ("system df", "-v" | "--verbose") => {
            Some(format!("{given} applies to a single node: run `swarmctl docker system df -v` there"))
        }
        _ => flag(given),
    }
}

/// Returns the message for an unsupported command below `path`, or `None` if Docker's client lacks it too.
pub fn command(path: &str, name: &str) -> Option<String> {
    let known = |(below, names, _): &&(&str, &[&str], _)| *below == path && names.contains(&name);
    let (_, _, instead) = COMMANDS.iter().find(known)?;
    let full = [path, name].join(" ");
    Some(format!("swarmctl does not have Docker's command `{}`: {instead}", full.trim_start()))
}
