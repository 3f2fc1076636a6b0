//! Named network namespaces: files in a folder of swarmd, each a bind mount of a namespace.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, File};
use std::io;
use std::net::IpAddr;
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use ipnet::IpNet;
use nix::ifaddrs::InterfaceAddress;
use nix::mount::{MntFlags, MsFlags};
use nix::sched::CloneFlags;
use nix::sys::socket::SockaddrStorage;
use swarm_sys::file::{if_exists, remove_if_exists};
use swarm_sys::lock;
use swarm_types::id::{NetworkId, TaskId};
use swarm_worker_network_plan::kernel::Place;

/// Creates a network namespace, for example in a user namespace, and returns it as an open file.
pub type NewNamespace = Arc<dyn Fn() -> io::Result<File> + Send + Sync>;

/// The folder of swarmd's namespaces, and the functions that create some of them.
#[derive(Clone)]
pub(crate) struct Folder(Arc<PathBuf>, Arc<Mutex<BTreeMap<Place, NewNamespace>>>);

impl fmt::Debug for Folder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Folder").field(&self.0).finish()
    }
}

/// Path of the calling thread's network namespace.
pub(crate) const OWN: &str = "/proc/thread-self/ns/net";

impl Folder {
    /// Creates the folder if it is missing, readable for all users.
    pub(crate) fn new(path: &Path) -> io::Result<Self> {
        fs::create_dir_all(path)?;
        fs::set_permissions(path, fs::Permissions::from_mode(0o755))?;
        Ok(Self(Arc::new(path.to_owned()), Arc::default()))
    }

    /// Sets the function with which [`Folder::open`] creates a namespace; `None` removes it.
    pub(crate) fn create_with(&self, place: Place, new: Option<NewNamespace>) {
        let mut all = lock(&self.1);
        match new {
            Some(new) => drop(all.insert(place, new)),
            None => drop(all.remove(&place)),
        }
    }

    pub(crate) fn path(&self, place: Place) -> Option<PathBuf> {
        match place {
            Place::Host => None,
            Place::Sandbox(network) => Some(self.0.join(format!("n-{network}"))),
            Place::Task(task) => Some(self.0.join(format!("t-{task}"))),
            Place::Standalone(container) => Some(self.0.join(format!("s-{container}"))),
        }
    }

    /// Returns the namespaces in the folder.
    pub(crate) fn list(&self) -> io::Result<Vec<Place>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(&*self.0)? {
            let name = entry?.file_name();
            let name = name.to_string_lossy();
            match name.split_once('-') {
                Some(("n", id)) => found.extend(id.parse::<NetworkId>().map(Place::Sandbox)),
                Some(("t", id)) => found.extend(id.parse::<TaskId>().map(Place::Task)),
                Some(("s", id)) => found.extend(id.parse::<TaskId>().map(Place::Standalone)),
                _ => {}
            }
        }
        found.sort();
        Ok(found)
    }

    /// Opens a namespace, and creates it if it is missing. The calling thread must be free to change its
    /// namespace; afterwards it is in `home` again.
    pub(crate) fn open(&self, place: Place, home: &File) -> io::Result<File> {
        let path = self.path(place).ok_or(io::ErrorKind::InvalidInput)?;
        if let Some(file) = look(&path)? {
            return Ok(file);
        }
        if matches!(place, Place::Standalone(_)) {
            // Only the owner of such a namespace creates it.
            return Err(io::ErrorKind::NotFound.into());
        }
        let new = lock(&self.1).get(&place).cloned();
        match new.map(|new| new()) {
            Some(Ok(file)) => {
                self.adopt(place, Path::new(&format!("/proc/thread-self/fd/{}", file.as_raw_fd())))?;
                return look(&path)?.ok_or_else(|| io::ErrorKind::NotFound.into());
            }
            Some(Err(error)) => {
                tracing::warn!(network.place = %place, %error, "a network namespace belongs to the host's user namespace");
            }
            None => {}
        }
        // a file without a mount is left over from an interrupted creation
        File::create(&path)?;
        nix::sched::unshare(CloneFlags::CLONE_NEWNET)?;
        let none: Option<&str> = None;
        let mounted = nix::mount::mount(Some(OWN), &path, none, MsFlags::MS_BIND, none);
        enter(home)?;
        mounted?;
        look(&path)?.ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// Mounts a namespace that another program created, under the name of `place`.
    pub(crate) fn adopt(&self, place: Place, namespace: &Path) -> io::Result<()> {
        let path = self.path(place).ok_or(io::ErrorKind::InvalidInput)?;
        File::create(&path)?;
        let none: Option<&str> = None;
        Ok(nix::mount::mount(Some(namespace), &path, none, MsFlags::MS_BIND, none)?)
    }

    /// Removes the name of a namespace, if there is one. The namespace itself exists while a process or a socket
    /// is in it.
    pub(crate) fn remove(&self, place: Place) -> io::Result<()> {
        let path = self.path(place).ok_or(io::ErrorKind::InvalidInput)?;
        while nix::mount::umount2(&path, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW).is_ok() {}
        remove_if_exists(&path)
    }
}

/// Returns the addresses in a namespace of another program, with their subnets and devices.
///
/// # Errors
/// If the path is not a namespace, or the namespace cannot be entered.
pub fn addresses(namespace: &Path) -> io::Result<Vec<(String, IpNet)>> {
    let file = look(namespace)?.ok_or(io::ErrorKind::NotFound)?;
    let list = move || {
        enter(&file)?;
        Ok(nix::ifaddrs::getifaddrs()?.filter_map(subnet).collect())
    };
    let thread = std::thread::Builder::new().name("sw-netns".into()).spawn(list)?;
    thread.join().unwrap_or_else(|_| Err(io::Error::other("the inspection thread panicked")))
}

pub(crate) fn subnet(found: InterfaceAddress) -> Option<(String, IpNet)> {
    let ip = |addr: SockaddrStorage| {
        let v4 = addr.as_sockaddr_in().map(|addr| IpAddr::V4(addr.ip()));
        v4.or_else(|| addr.as_sockaddr_in6().map(|addr| IpAddr::V6(addr.ip())))
    };
    let net = IpNet::with_netmask(ip(found.address?)?, ip(found.netmask?)?).ok()?;
    Some((found.interface_name, net))
}

/// Opens a namespace file. None if the file is missing or an ordinary one.
pub(crate) fn look(path: &Path) -> io::Result<Option<File>> {
    let Some(file) = if_exists(File::open(path))? else { return Ok(None) };
    let kind = nix::sys::statfs::fstatfs(&file)?.filesystem_type();
    Ok((kind == nix::sys::statfs::NSFS_MAGIC).then_some(file))
}

/// Moves the calling thread into a namespace. The thread must not run anything else, such as async tasks.
pub(crate) fn enter(namespace: &File) -> io::Result<()> {
    Ok(nix::sched::setns(namespace, CloneFlags::CLONE_NEWNET)?)
}
