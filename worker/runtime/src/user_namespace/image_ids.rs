//! Ids above 65535 that an image needs. They are mapped one by one, so that no image rules a user namespace out.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use swarm_types::container::ContainerSpec;
use swarm_worker_shim::config::{IdMap, Mount};
use swarm_worker_shim::fill::is_empty;

use swarm_worker_image::view::View;

const ACCOUNTS: [&str; 2] = ["/etc/passwd", "/etc/group"];

/// Returns the candidates for [`IdMap::extra`]: the user, the owners in `volumes`, `others`, and the other accounts of an image, in this order.
///
/// What cannot be read is left out: the container does not start if it needs such an id.
pub(crate) fn extra_ids(
    layers: &[PathBuf],
    user: &str,
    groups: &[String],
    volumes: &[Mount],
    others: Vec<u32>,
) -> Vec<u32> {
    let view = View::of_layers(layers);
    let [passwd, group] = ACCOUNTS.map(|path| view.read(path).ok().flatten().unwrap_or_default());
    let [passwd, group] = [&passwd, &group].map(|text| String::from_utf8_lossy(text));
    let (own, accounts) = swarm_worker_shim::user::ids(user, groups, &passwd, &group);
    let mut owners = BTreeSet::new();
    for volume in volumes {
        let Mount::Bind { source, target, fill, .. } = volume else { continue };
        owners.extend(fs::metadata(source).into_iter().flat_map(|about| [about.uid(), about.gid()]));
        if *fill && is_empty(source).unwrap_or(false) {
            add_owners(&view, Path::new(target), &mut owners).ok();
        }
    }
    let all = own.into_iter().chain(owners).chain(others).chain(accounts);
    all.filter(|id| IdMap::may_be_extra(*id)).collect()
}

/// Returns the values of variables such as `PUID` and `GROUP_ID`, to which entrypoints change their user and files.
pub(crate) fn ids_in_variables(env: &[String]) -> impl Iterator<Item = u32> {
    env.iter().filter_map(|pair| {
        let (name, value) = pair.split_once('=')?;
        let is_id = ["UID", "GID", "USER_ID", "GROUP_ID"].iter().any(|end| name.ends_with(end));
        value.parse().ok().filter(|_| is_id)
    })
}

/// Adds the owners of a directory and of all files below it.
fn add_owners(view: &View, dir: &Path, owners: &mut BTreeSet<u32>) -> io::Result<()> {
    let dir = view.resolve(dir)?;
    let mut open = Vec::from_iter(view.find(&dir)?.map(|found| (dir, found)));
    while let Some((path, found)) = open.pop() {
        owners.extend([found.about.uid(), found.about.gid()]);
        if found.about.is_dir() {
            open.extend(view.list(&path)?.into_iter().map(|(name, found)| (path.join(name), found)));
        }
    }
    Ok(())
}

/// True if a mount, secret or config replaces the accounts of the image.
pub(crate) fn mounts_accounts(spec: &ContainerSpec) -> bool {
    let of_mounts = spec.mounts.iter().map(|mount| &mount.target);
    let mut targets = of_mounts.chain(spec.data.iter().map(|file| &file.name));
    targets
        .any(|target| !target.is_empty() && ACCOUNTS.iter().any(|file| Path::new(file).starts_with(target)))
}
