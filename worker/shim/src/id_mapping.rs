//! [`IdMapping`]: the user namespace of a container, for the processes that set the container up or enter it.
//!
//! They work with the host's capabilities, and enter the namespace only before they become the container's user. Layers,
//! the upper directory and binds are idmapped mounts, so files on disk have the ids that the container sees.
//!
//! Some obstacles show only during the start. It then fails with [`RULED_OUT`], and the supervisor repeats it without a user
//! namespace.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, IsTerminal};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};
use std::os::unix::fs::{MetadataExt, chown, fchown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::errno::Errno;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns};
use nix::sys::prctl::{get_pdeathsig, set_pdeathsig};
use nix::sys::stat::fstat;
use nix::sys::statfs::{FsType, fstatfs, statfs};
use nix::unistd::{Gid, Uid};
use swarm_sys::file::if_exists;

use crate::bundle::Bundle;
use crate::config::{ContainerConfig, FileMount, IdMap, IdRange, Mount, Network, UserNamespace};
use crate::exec::reason;
use crate::mounts::Prepared;
use crate::record::{self, Cause, Durability, Process, StartFailure};
use crate::user::User;
use crate::{sys, user_namespace};

/// Code of a start that may succeed without a user namespace. Its message is the reason.
const RULED_OUT: i32 = 124;

/// `RAMFS_MAGIC` of linux/magic.h. This file system holds secrets and configs, and cannot map owners.
const RAMFS: FsType = FsType(0x8584_58f6);

/// Group `tty`, which owns terminals.
const TTY_GROUP: u32 = 5;

/// The sysctl whose value consists of group ids.
const PING_GROUPS: &str = "net.ipv4.ping_group_range";

type Done = Result<(), StartFailure>;

/// Returns the failure of a start that is repeated without a user namespace.
fn ruled_out(why: String) -> StartFailure {
    StartFailure { code: RULED_OUT, ..StartFailure::setup(why) }
}

/// True for the errors with which the kernel refuses a user namespace or mapped owners. Others, such as a full disk or a lack
/// of memory, may be gone at the second start, and must not cost the container its user namespace.
fn is_refusal(error: &io::Error) -> bool {
    matches!(
        error.raw_os_error(),
        Some(libc::EINVAL | libc::EPERM | libc::EACCES | libc::EOVERFLOW | libc::EOPNOTSUPP | libc::ENOSYS)
    )
}

/// Returns the failure of a step that uses idmapped mounts if the container has a user namespace.
pub(crate) fn failure_of(config: &ContainerConfig, what: &str, error: &io::Error) -> StartFailure {
    let message = format!("{what}: {}", reason(error));
    match config.user_namespace.range().is_some() && is_refusal(error) {
        true => ruled_out(format!("with one, the node cannot {message}")),
        false => StartFailure::setup(message),
    }
    .because(Cause::of(error))
}

fn unmapped(what: &str, id: u32) -> StartFailure {
    if id < IdRange::SIZE {
        return ruled_out(format!(
            "{what} {id} is not mapped, to make room for IDs above {}",
            IdRange::SIZE - 1
        ));
    }
    ruled_out(format!("{what} {id} is above {}", IdRange::SIZE - 1))
}

fn step(what: &str, done: io::Result<()>) -> Done {
    done.map_err(|e| StartFailure::of(what, &e))
}

/// Open user namespace of a container.
pub(crate) struct IdMapping {
    namespace: File,
    ids: IdMap,
    /// Network namespace of a container that has only a loopback interface.
    network: Option<File>,
}

impl IdMapping {
    /// Opens or creates the namespace of a container that starts, and replaces the ids in its settings with the host's.
    pub(crate) fn for_start(config: &mut ContainerConfig) -> Result<Option<Self>, StartFailure> {
        let Some(ids) = config.id_map() else { return Ok(None) };
        shift_settings(config, &ids)?;
        // `ENOSPC` stands for `user.max_user_namespaces`, with which hosts turn them off.
        let failed = |e: io::Error| match is_refusal(&e) || e.raw_os_error() == Some(libc::ENOSPC) {
            true => ruled_out(format!("the node cannot create one: {}", reason(&e))),
            false => StartFailure::of("open the user namespace", &e),
        };
        let namespace = match (&config.network, config.isolation.pid_of.or(config.isolation.ipc_of)) {
            (Network::Host, _) => return Err(ruled_out("it uses the host's network".into())),
            (Network::Namespace(path), _) => {
                File::open(path).and_then(|network| sys::owner_of_namespace(network.as_fd())).map(File::from)
            }
            (Network::None, Some(other)) => user_namespace::of_process(other),
            (Network::None, None) => user_namespace::create(&ids),
        };
        let namespace = namespace.map_err(failed)?;
        if user_namespace::is_own(&namespace).map_err(failed)? {
            return Err(ruled_out("the node could not create its network namespace in one".into()));
        }
        let network = (config.network == Network::None).then(|| user_namespace::create_network(&namespace));
        let network = network.transpose().map_err(failed)?;
        Ok(Some(Self { namespace, ids, network }))
    }

    /// Opens the namespace of a running container, if it has one.
    pub(crate) fn of_running(config: &ContainerConfig, first: Process) -> io::Result<Option<Self>> {
        let Some(ids) = config.id_map() else { return Ok(None) };
        Ok(Some(Self { namespace: user_namespace::of_process(first)?, ids, network: None }))
    }

    /// Returns the ids of the namespace.
    pub(crate) fn ids(&self) -> IdMap {
        self.ids.clone()
    }

    /// Returns the descriptor of the namespace.
    pub(crate) fn descriptor(&self) -> RawFd {
        self.namespace.as_raw_fd()
    }

    /// Joins the network namespace that was created with the user namespace, if there is one.
    pub(crate) fn join_network(&self) -> Done {
        let joined = self.network.as_ref().map_or(Ok(()), |file| setns(file, CloneFlags::CLONE_NEWNET));
        step("join the network namespace", joined.map_err(Into::into))
    }

    /// Maps the owners of all that the container mounts. Files that this process creates afterwards belong to its root.
    pub(crate) fn map_mounts(&self, bundle: &Bundle, config: &ContainerConfig, binds: &[Prepared]) -> Done {
        // Another step of the same build may have changed them already.
        let to_host = |id: u32| self.ids.to_host(id).filter(|_| self.ids.to_container(id).is_none());
        let given = change_secret_owners(&config.files, to_host);
        step("give secrets to the container's users", given)?;
        for (target, tree) in binds.iter().filter_map(Prepared::bind) {
            self.map_bind(target, tree)?;
        }
        let mut dirs = config.layers.clone();
        dirs.push(bundle.dir().to_owned());
        self.map_in_place(&dirs).map_err(|e| {
            ruled_out(format!("the file system of its image cannot map owners: {}", reason(&e)))
        })?;
        step("create files as the container's root", self.create_as_root())
    }

    fn map_bind(&self, target: &Path, tree: BorrowedFd<'_>) -> Done {
        let at = target.display();
        let owners = || fstat(tree).into_iter().flat_map(|about| [about.st_uid, about.st_gid]);
        let is_mapped = |id: u32| self.ids.to_container(id).is_some();
        if owners().any(|id| self.ids.to_host(id).is_none() && !is_mapped(id)) {
            return Err(ruled_out(format!("the owner of the mount at {at} is above {}", IdRange::SIZE - 1)));
        }
        let is_secret = fstatfs(tree).is_ok_and(|about| about.filesystem_type() == RAMFS);
        let is_done = is_secret || sys::map_owners(tree, self.namespace.as_fd()).is_ok();
        match is_done && owners().all(is_mapped) {
            true => Ok(()),
            false => Err(ruled_out(format!("the mount at {at} cannot map owners"))),
        }
    }

    /// Covers each directory with an idmapped mount of itself, in the mount namespace of this process only. Before Linux
    /// 6.15, overlayfs accepts no detached mounts as layers.
    pub(crate) fn map_in_place(&self, dirs: &[PathBuf]) -> io::Result<()> {
        let none = None::<&str>;
        mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none)?;
        // A layer may be listed twice, and the kernel maps a mount only once.
        let dirs: BTreeSet<&PathBuf> = dirs.iter().collect();
        dirs.into_iter().try_for_each(|dir| {
            let place = File::open(dir)?;
            let tree = sys::open_tree_of(place.as_fd(), false)?;
            sys::map_owners(tree.as_fd(), self.namespace.as_fd())?;
            sys::move_mount(tree.as_fd(), place.as_fd())
        })
    }

    /// Makes the container's root the owner of the files that this process creates. An overlay writes to its upper directory
    /// with the ids of the process that has mounted it, which an idmapped mount refuses for the host's root.
    pub(crate) fn create_as_root(&self) -> io::Result<()> {
        let signal = get_pdeathsig()?;
        nix::unistd::setfsgid(Gid::from_raw(self.ids.range.root()));
        nix::unistd::setfsuid(Uid::from_raw(self.ids.range.root()));
        // The change has reset these three.
        sys::set_capabilities(u64::MAX)?;
        sys::prctl(libc::PR_SET_DUMPABLE, 0)?;
        Ok(set_pdeathsig(signal)?)
    }

    /// Gives the terminals and the message queues in `/dev` the container's ids. Must precede the user's mounts.
    pub(crate) fn map_dev(&self) -> Done {
        let map = || -> io::Result<()> {
            let (none, root) = (None::<&str>, self.ids.range.root());
            let options = format!("ptmxmode=0666,mode=0620,gid={}", root + TTY_GROUP);
            let flags = MsFlags::MS_REMOUNT | MsFlags::MS_NOSUID | MsFlags::MS_NOEXEC;
            mount(none, "/dev/pts", none, flags, Some(options.as_str()))?;
            chown("/dev/pts", Some(root), Some(root))?;
            if_exists(chown("/dev/mqueue", Some(root), Some(root))).map(drop)
        };
        step("give /dev to the container's root", map())
    }

    /// Gives the pipes or the terminal of this process to the user, so that `/dev/stdout` can be opened, and enters the
    /// namespace. The process then has all capabilities in it and none on the host, and has to change its ids next.
    pub(crate) fn enter_for(self, user: &User) -> Done {
        let to_host = |what: &str, id: u32| self.ids.to_host(id).ok_or_else(|| unmapped(what, id));
        let (uid, gid) = (to_host("its user", user.uid)?, to_host("its group", user.gid)?);
        user.groups.iter().try_for_each(|id| to_host("its group", *id).map(drop))?;
        let (input, output, errors) = (io::stdin(), io::stdout(), io::stderr());
        for stream in [input.as_fd(), output.as_fd(), errors.as_fd()] {
            let is_pipe = fstat(stream).is_ok_and(|about| about.st_mode & libc::S_IFMT == libc::S_IFIFO);
            if is_pipe || stream.is_terminal() {
                step("give the output to the user", fchown(stream, Some(uid), is_pipe.then_some(gid)))?;
            }
        }
        step("enter the user namespace", self.enter())
    }

    /// Enters the namespace as its root, with all capabilities in it.
    pub(crate) fn enter_as_root(self) -> io::Result<()> {
        self.enter()?;
        let (uid, gid) = (Uid::from_raw(0), Gid::from_raw(0));
        nix::unistd::setgroups(&[])?;
        nix::unistd::setresgid(gid, gid, gid)?;
        nix::unistd::setresuid(uid, uid, uid)?;
        sys::prctl(libc::PR_SET_DUMPABLE, 0)
    }

    fn enter(self) -> io::Result<()> {
        // The kernel refuses a process with several threads, and counts one for a moment after it was joined.
        for _ in 0..1000 {
            match setns(&self.namespace, CloneFlags::CLONE_NEWUSER) {
                Err(Errno::EINVAL) => std::thread::sleep(Duration::from_millis(1)),
                entered => return Ok(entered?),
            }
        }
        Err(Errno::EINVAL.into())
    }
}

/// Adds the remedy to the failure of a program that cannot enter the namespace that its container has.
pub(crate) fn with_remedy(failure: StartFailure) -> StartFailure {
    if failure.code != RULED_OUT {
        return failure;
    }
    StartFailure::setup(format!(
        "run the program in the container's user namespace: {}: create the container with --userns=host",
        failure.message
    ))
    .because(failure.cause)
}

/// Keeps a failure that the content of the image has caused from costing the container its user namespace.
pub(crate) fn caused_by_image(config: &ContainerConfig, failure: StartFailure) -> StartFailure {
    if config.has_unknown_ids || config.requires_user_namespace { failure } else { with_remedy(failure) }
}

/// Records that the container runs in a user namespace, if it does.
pub(crate) fn note_start(bundle: &Bundle, config: &ContainerConfig) -> Done {
    if config.user_namespace.range().is_none() {
        return Ok(());
    }
    step("record the user namespace", File::create(bundle.had_user_namespace()).map(drop))
}

/// Prepares the bundle for another start, without a user namespace. Fails if `failure` has another cause, or if the
/// container must have one.
pub(crate) fn fall_back(bundle: &Bundle, failure: StartFailure) -> Done {
    if failure.code != RULED_OUT {
        return Err(failure);
    }
    // Its programs may have made the obstacle, such as a line in `/etc/group`, to get root's id on the host.
    if bundle.had_user_namespace().try_exists().unwrap_or(true) {
        return Err(with_remedy(failure));
    }
    let read = || -> io::Result<ContainerConfig> {
        record::read(&bundle.config())?.ok_or_else(|| io::ErrorKind::NotFound.into())
    };
    let mut config = read().map_err(|e| StartFailure::of("read the container's settings", &e))?;
    if config.requires_user_namespace {
        let message = swarm_types::container::user_namespace::refusal(&failure.message);
        return Err(StartFailure { code: 125, message, ..failure });
    }
    let reset = || -> io::Result<()> {
        if let Some(ids) = config.id_map() {
            change_secret_owners(&config.files, |id| ids.to_container(id))?;
        }
        // The kernel refuses the work directory of an overlay that was mounted with `volatile`.
        bundle.clear_work()?;
        config.user_namespace = UserNamespace::RuledOut(failure.message);
        record::write(&bundle.config(), &config, Durability::Synced)
    };
    step("start without a user namespace", reset())
}

/// Changes the owners of those files that are on a ramfs. An id for which `change` returns `None` stays.
fn change_secret_owners(files: &[FileMount], change: impl Fn(u32) -> Option<u32>) -> io::Result<()> {
    let is_secret = |file: &&FileMount| statfs(&file.source).is_ok_and(|of| of.filesystem_type() == RAMFS);
    files.iter().filter(is_secret).try_for_each(|file| {
        let about = fs::metadata(&file.source)?;
        chown(&file.source, change(about.uid()), change(about.gid()))
    })
}

/// Replaces the ids in settings that are applied from outside of the namespace.
fn shift_settings(config: &mut ContainerConfig, ids: &IdMap) -> Done {
    for mount in &mut config.mounts {
        let Mount::Tmpfs { options, .. } = mount else { continue };
        for option in options {
            let Some((name @ ("uid" | "gid"), id)) = option.split_once('=') else { continue };
            let Ok(id) = id.parse::<u32>() else { continue };
            let id = ids.to_host(id).ok_or_else(|| unmapped("the tmpfs owner", id))?;
            *option = format!("{name}={id}");
        }
    }
    for (_, value) in config.sysctls.iter_mut().filter(|(name, _)| name.replace('/', ".") == PING_GROUPS) {
        let shift = |word: &str| {
            let id = word.parse::<u32>().ok().and_then(|id| ids.to_host(id.min(IdRange::SIZE - 1)));
            id.map_or_else(|| word.to_owned(), |id| id.to_string())
        };
        *value = value.split_whitespace().map(shift).collect::<Vec<_>>().join(" ");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_tmpfs(options: &[&str]) -> ContainerConfig {
        let options = options.iter().map(|option| (*option).to_owned()).collect();
        let tmpfs = Mount::Tmpfs { target: "/t".into(), size_bytes: 0, mode: 0, options };
        ContainerConfig { mounts: vec![tmpfs], ..ContainerConfig::default() }
    }

    #[test]
    fn a_full_or_failing_disk_does_not_rule_a_user_namespace_out() {
        let user_namespace = UserNamespace::Range(IdRange::nth(0).unwrap());
        let mapped = ContainerConfig { user_namespace, ..ContainerConfig::default() };
        let rules_out = |config: &ContainerConfig, errno: i32| {
            failure_of(config, "copy", &io::Error::from_raw_os_error(errno)).code == RULED_OUT
        };
        for errno in [libc::ENOSPC, libc::EDQUOT, libc::EIO, libc::ENOMEM, libc::ENOENT] {
            assert!(!rules_out(&mapped, errno), "{errno}");
        }
        assert!(rules_out(&mapped, libc::EOVERFLOW));
        assert!(!rules_out(&ContainerConfig::default(), libc::EOVERFLOW));
    }

    #[test]
    fn an_unmapped_id_within_the_range_is_not_called_too_high() {
        let why = "its user 60600 is not mapped, to make room for IDs above 65535";
        assert_eq!(unmapped("its user", 60_600), ruled_out(why.into()));
    }

    #[test]
    fn ids_in_settings_become_those_of_the_host() {
        let ids = IdMap::from(IdRange::nth(0).unwrap());
        let mut config = with_tmpfs(&["exec", "uid=1000", "gid=0", "nr_inodes=5"]);
        config.sysctls.insert(PING_GROUPS.into(), "1 2147483647".into());
        shift_settings(&mut config, &ids).unwrap();
        let shifted = with_tmpfs(&["exec", "uid=1073742824", "gid=1073741824", "nr_inodes=5"]);
        assert_eq!(config.mounts, shifted.mounts);
        assert_eq!(config.sysctls[PING_GROUPS], "1073741825 1073807359");
        let failure = shift_settings(&mut with_tmpfs(&["uid=65536"]), &ids).unwrap_err();
        assert_eq!(failure, ruled_out("the tmpfs owner 65536 is above 65535".into()));
    }
}
