//! Copies of the DNS sockets in a process that outlives the daemon. Queries that arrive while no daemon runs
//! wait for the next one, instead of being refused.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::os::fd::{AsFd, OwnedFd};
use std::path::PathBuf;

use swarm_worker_network_dns::{Listener, Sockets};
use swarm_worker_network_fdstore::{Keeper, Kept};
use tracing::warn;

/// Place of sockets: the inode number of their namespace, which changes if the namespace is recreated, and
/// their addresses.
pub(super) type Seat = (u64, Vec<SocketAddr>);

/// The process, and the sockets that it has or must get.
pub(super) struct Keeping {
    dir: PathBuf,
    program: PathBuf,
    keeper: Option<Keeper>,
    /// Sockets of the previous daemon that are not taken over yet.
    found: Kept,
    has_looked: bool,
    /// Copies of the current sockets, for another process if this one ends.
    ours: BTreeMap<String, Vec<OwnedFd>>,
    /// True if the last attempt to start the process failed.
    has_failed: bool,
}

impl Keeping {
    /// `dir`: folder for the socket of the process only; `program`: path of `swarmd-shim`.
    pub(super) fn new(dir: PathBuf, program: PathBuf) -> Self {
        let (found, ours) = (Kept::new(), BTreeMap::new());
        Self { dir, program, keeper: None, found, has_looked: false, ours, has_failed: false }
    }

    /// Looks once for the process and the sockets that the previous daemon left.
    pub(super) fn find(&mut self) {
        if std::mem::replace(&mut self.has_looked, true) {
            return;
        }
        match Keeper::find(&self.dir) {
            Ok(None) => {}
            Ok(Some((keeper, found))) => (self.keeper, self.found) = (Some(keeper), found),
            Err(e) => {
                self.has_looked = false;
                warn!(error = %e, "DNS sockets of the previous daemon cannot be taken over");
            }
        }
    }

    /// Returns the previous daemon's sockets for this place. Others of the same listener are closed, because
    /// they may use its addresses.
    pub(super) fn take(&mut self, location: Listener, seat: &Seat) -> Option<Sockets> {
        // UDP and TCP alternate, as they were sent to the process.
        let found = self.found.remove(&word(location, seat));
        self.forget_found(|name| name.starts_with(&beginning(&location)));
        let mut found = found?.into_iter();
        let mut sockets = Sockets::default();
        for _ in &seat.1 {
            sockets.udp.push(UdpSocket::from(found.next()?));
            sockets.tcp.push(TcpListener::from(found.next()?));
        }
        Some(sockets)
    }

    /// Closes the found sockets of all other listeners, which only keep removed namespaces alive. This includes
    /// sockets that another version of this program named differently.
    pub(super) fn forget_others<'a>(&mut self, locations: impl Iterator<Item = &'a Listener>) {
        let wanted: Vec<_> = locations.map(beginning).collect();
        self.forget_found(|name| !wanted.iter().any(|beginning| name.starts_with(beginning)));
    }

    fn forget_found(&mut self, is_useless: impl Fn(&str) -> bool) {
        let names: Vec<_> = self.found.keys().filter(|name| is_useless(name)).cloned().collect();
        for name in names {
            self.found.remove(&name);
            self.tell(|keeper| keeper.forget(&name));
        }
    }

    /// Gives copies of the sockets to the process.
    pub(super) fn keep(&mut self, location: Listener, seat: &Seat, sockets: Vec<OwnedFd>) {
        let name = word(location, seat);
        let borrowed: Vec<_> = sockets.iter().map(AsFd::as_fd).collect();
        self.tell(|keeper| keeper.keep(&name, &borrowed));
        drop(borrowed);
        self.ours.insert(name, sockets);
        self.tend();
    }

    pub(super) fn forget(&mut self, location: Listener, seat: &Seat) {
        let name = word(location, seat);
        self.ours.remove(&name);
        self.tell(|keeper| keeper.forget(&name));
    }

    /// Starts the process if there are sockets to keep and it does not run (yet or any more).
    pub(super) fn tend(&mut self) {
        if self.ours.is_empty() || self.keeper.as_ref().is_some_and(Keeper::is_alive) {
            return;
        }
        // The previous process may still run although its connection is closed.
        if let Some(last) = self.keeper.take() {
            last.end();
        }
        let started = Keeper::start(&self.dir, &self.program).and_then(|keeper| {
            let mut all = self.ours.iter();
            let given = all.try_for_each(|(name, sockets)| {
                keeper.keep(name, &sockets.iter().map(AsFd::as_fd).collect::<Vec<_>>())
            });
            match given {
                Ok(()) => Ok(keeper),
                Err(e) => {
                    keeper.end();
                    Err(e)
                }
            }
        });
        if let Err(e) = &started
            && !self.has_failed
        {
            warn!(error = %e, "DNS sockets cannot be preserved, queries fail while the daemon restarts");
        }
        self.has_failed = started.is_err();
        self.keeper = started.ok();
    }

    /// Ends the process, because there are no sockets to keep any more.
    pub(super) fn end(&mut self) {
        self.found.clear();
        self.ours.clear();
        if let Some(keeper) = self.keeper.take() {
            keeper.end();
        }
    }

    /// Sends a request to the process. If it fails, the process is ended, and [`Self::tend`] starts another.
    fn tell(&mut self, what: impl FnOnce(&Keeper) -> io::Result<()>) {
        let Some(keeper) = &self.keeper else { return };
        if let Err(e) = what(keeper) {
            warn!(error = %e, "process that preserves the DNS sockets is not responding, replacing it");
            if let Some(keeper) = self.keeper.take() {
                keeper.end();
            }
        }
    }
}

/// Returns the name under which the process keeps the sockets of a listener.
fn word(location: Listener, (namespace, addrs): &Seat) -> String {
    format!("{}{addrs:?} {namespace}", beginning(&location))
}

/// Returns the beginning of all names of a listener's sockets.
fn beginning(location: &Listener) -> String {
    format!("{location:?} ")
}
