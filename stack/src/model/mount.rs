//! Mounts of a service, in the short form `[SOURCE:]TARGET[:OPTIONS]` and the long form.

use swarm_types::text::volume;

use crate::node::{Kind, Node, quoted};
use crate::value::Context;
use crate::value::Support::{Ignored, Unneeded, Used};
use crate::value::object::object;
use crate::value::pairs::Labels;
use crate::value::path;
use crate::value::scalar::{Bytes, Flag, Permissions, words};

words! {
    /// Type of a mount.
    MountKind {
        Volume = "volume", Bind = "bind", Tmpfs = "tmpfs", Image = "image", Cluster = "cluster", Npipe = "npipe",
    }
    /// Treatment of mounts below the source of a bind mount.
    Recursion { Enabled = "enabled", Disabled = "disabled", Writable = "writable", Readonly = "readonly", }
}

object! {
    /// A mount of a service.
    Mount {
        /// Type of the mount.
        kind as "type": Option<MountKind> = Used("`volume`, `bind` and `tmpfs`; others are errors");
        /// Source: a path on the node, the name of a volume, or an image.
        source: Option<String> = Used("a relative path is resolved from the directory of its file");
        /// Path in the container.
        target: String = Used("");
        /// True if the container cannot write to the mount.
        read_only: bool = Used("");
        /// Consistency requirement, for hosts that share files with a virtual machine.
        consistency: Option<String> = Unneeded("nodes run Linux, where mounts are always consistent");
        /// Options for `type: bind`.
        bind: Option<BindOptions> = Used("");
        /// Options for `type: volume`.
        volume: Option<VolumeOptions> = Used("");
        /// Options for `type: tmpfs`.
        tmpfs: Option<TmpfsOptions> = Used("");
        /// Options for `type: image`.
        image: Option<ImageOptions> = Ignored("mounts of images are not supported: copy the files into a volume");
    }
    with {
        fn same_item(node: &Node) -> Option<String> {
            Some(node.text_of("target")?.trim_end_matches('/').to_owned())
        }
        fn long(node: &mut Node, context: &mut Context<'_>) {
            if let Kind::Scalar { text, .. } = &node.kind {
                match parse(text, node) {
                    Ok(long) => *node = long,
                    Err(why) => {
                        context.error(node.at, format!("invalid mount {}: {why}", quoted(text)));
                        node.kind = Kind::Invalid;
                    }
                }
            }
            check(node, context);
        }
    }
}

object! {
    /// Options of bind mounts.
    BindOptions {
        /// Propagation: `rprivate`, `private`, `rshared`, `shared`, `rslave` or `slave`.
        propagation: Option<String> = Used("");
        /// True if a missing source is created as a directory.
        create_host_path: Option<Flag> = Used("nodes create a missing directory; the short syntax implies it");
        /// Treatment of mounts below the source.
        recursive: Option<Recursion> = Used("");
        /// SELinux label: `z` (shared) or `Z` (private).
        selinux: Option<String> = Used("on nodes with `swarmd --selinux-enabled`");
    }
}

object! {
    /// Options of volume mounts.
    VolumeOptions {
        /// Labels of a volume that is created for this mount.
        labels: Labels = Used("");
        /// True if a new volume stays empty, without the image's files.
        nocopy: bool = Used("");
        /// Directory of the volume to mount; default: the whole volume.
        subpath: Option<String> = Used("");
    }
}

object! {
    /// Options of tmpfs mounts.
    TmpfsOptions {
        /// Maximum size in bytes.
        size: Option<Bytes> = Used("");
        /// Permissions of the root directory.
        mode: Option<Permissions> = Used("");
    }
}

object! {
    /// Options of image mounts.
    ImageOptions {
        /// Directory of the image to mount; default: the whole image.
        subpath: Option<String> = Used("");
    }
}

impl Mount {
    /// Returns the type of the mount; default: a volume.
    pub fn kind(&self) -> MountKind {
        self.kind.unwrap_or(MountKind::Volume)
    }
}

/// Expands a short form.
fn parse(text: &str, node: &Node) -> Result<Node, String> {
    let at = node.at;
    let short = volume::parse(text)?;
    let is_bind = short.source.is_some_and(|source| source.starts_with(['/', '.', '~']));
    let mut mount = Node::map(
        at,
        [
            ("type", Node::text(at, if is_bind { "bind" } else { "volume" })),
            ("target", Node::text(at, short.target)),
        ],
    );
    let on = || Node::literal(at, true);
    if let Some(source) = short.source {
        mount.insert("source", Node::text(at, source));
    }
    if short.read_only {
        mount.insert("read_only", on());
    }
    if short.no_copy {
        mount.insert("volume", Node::map(at, [("nocopy", on())]));
    }
    if let Some(consistency) = short.consistency {
        mount.insert("consistency", Node::text(at, consistency));
    }
    if is_bind {
        // As in Docker, a missing directory is created for the short form.
        let mut bind = Node::map(at, [("create_host_path", on())]);
        if let Some(label) = short.selinux {
            bind.insert("selinux", Node::text(at, label));
        }
        if let Some(propagation) = short.propagation {
            bind.insert("propagation", Node::text(at, propagation.as_str()));
        }
        mount.insert("bind", bind);
    }
    Ok(mount)
}

/// Checks a long form, and makes the source of a bind mount an absolute path.
fn check(node: &mut Node, context: &mut Context<'_>) {
    if !matches!(node.kind, Kind::Map(_)) {
        return;
    }
    let problem = match node.text_of("target") {
        None | Some("") => Some("`target` is missing: the path in the container".into()),
        Some(target) if !target.starts_with('/') => {
            Some(format!("the target {} is not absolute: start it with `/`", quoted(target)))
        }
        Some(_) => None,
    };
    let source = node.text_of("source").filter(|source| !source.is_empty());
    let problem = problem.or_else(|| match (node.text_of("type"), source) {
        (Some("bind" | "image"), None) => Some("`source` is missing: what to mount".into()),
        (Some("tmpfs"), Some(_)) => Some("a tmpfs is empty when it starts: remove `source`".into()),
        (Some("npipe"), _) => {
            Some("named pipes are for Windows, and nodes run Linux: mount a socket with `type: bind`".into())
        }
        (None, _) => Some("`type` is missing: write volume, bind or tmpfs".into()),
        _ => None,
    });
    let problem = problem.or_else(|| foreign_options(node));
    if let Some(problem) = problem {
        context.error(node.at, problem);
        node.kind = Kind::Invalid;
    } else if node.text_of("type") == Some("bind")
        && let Kind::Map(map) = &mut node.kind
        && let Some(source) = map.get_mut("source")
    {
        path::resolve(&mut source.value, context);
    }
}

/// Returns an error message for options of another type than the mount's.
fn foreign_options(node: &Node) -> Option<String> {
    let own = node.text_of("type")?;
    let is_foreign = |key: &&str| *key != own && node.get(key).is_some_and(|options| !options.is_null());
    let key = ["bind", "volume", "tmpfs", "image"].into_iter().find(is_foreign)?;
    Some(format!(
        "`{key}` options require `type: {key}`, but this mount has `type: {own}`: remove them, or change the type"
    ))
}
