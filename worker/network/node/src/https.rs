//! HTTPS for the domains of services: the process that serves it ([`swarm_worker_network_https`]) runs while a service
//! has a domain, with the routes of the network set.
//!
//! The process outlives the daemon. One of another version is replaced without a pause: the new one gets its certificates
//! and listening sockets, and the old one completes its requests.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::sys::socket::{
    AddressFamily, Backlog, SockFlag, SockType, SockaddrStorage, bind, listen, setsockopt, socket, sockopt,
};
use swarm_sys::error::chain;
use swarm_types::domain::acme::DomainCertificates;
use swarm_types::domain::{HTTP, HTTPS};
use swarm_types::network::set::{NetworkProblem, NetworkSet};
use swarm_types::time::Timestamp;
use swarm_worker_executor::{CertificateState, DomainCertificate, ExecError};
use swarm_worker_network_https::route::Routes;
use swarm_worker_network_https::{Certificate, Proxy, Request};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tracing::{info, warn};

use crate::settings::Settings;

/// Program of this daemon, also after its file was replaced.
const PROGRAM: &str = "/proc/self/exe";
/// Folder, within that of the process, in which one is found while it is replaced.
const REPLACED: &str = "replaced";
/// Connections that wait until the process accepts them.
const BACKLOG: i32 = 4096;
/// Time between two checks whether the process still answers.
const WATCH_EVERY: Duration = Duration::from_secs(5);
/// Time limit for the process to close its ports.
const FREED_WITHIN: Duration = Duration::from_millis(500);

/// Names that need a certificate, and the end and state of the one that they have.
pub(crate) type CertificateEnds = BTreeMap<String, CertificateState>;

/// The process for HTTPS, and what it was sent last.
pub(crate) struct Https {
    dir: PathBuf,
    hostname: String,
    proxy: Option<Proxy>,
    /// Process that completes its requests after it was replaced. They need the present routes.
    replaced: Option<Proxy>,
    routes: Routes,
    states: watch::Sender<CertificateEnds>,
    /// Certificates that the managers have.
    wanted: DomainCertificates,
    /// Ids of the certificates that this daemon has received, by name.
    received: BTreeMap<String, String>,
    problem: Option<NetworkProblem>,
    /// True if an earlier daemon may have left a process.
    may_be_left: bool,
    /// Last check whether the process answers.
    watch: Option<(Instant, JoinHandle<()>)>,
}

impl Https {
    pub(crate) fn new(settings: &Settings, states: watch::Sender<CertificateEnds>) -> Self {
        let (proxy, replaced, routes, problem, wanted, received) = Default::default();
        let (dir, hostname) = (settings.https(), settings.hostname.clone());
        let may_be_left = true;
        Self {
            dir,
            hostname,
            proxy,
            replaced,
            routes,
            states,
            wanted,
            received,
            problem,
            may_be_left,
            watch: None,
        }
    }

    /// Looks whether the process still answers, in a thread of its own: the engine must not wait for that. One that hangs is killed,
    /// and the next update starts another one.
    pub(crate) fn watch(&mut self) {
        let is_watched =
            |(begun, work): &(Instant, JoinHandle<()>)| !work.is_finished() || begun.elapsed() < WATCH_EVERY;
        if self.proxy.is_none() || self.watch.as_ref().is_some_and(is_watched) {
            return;
        }
        let dir = self.dir.clone();
        let work = tokio::task::spawn_blocking(move || {
            // Fails if there is none: that is found without this check.
            if Proxy::kill_if_silent(&dir).unwrap_or(false) {
                warn!("HTTPS process did not respond, replacing it");
            }
        });
        self.watch = Some((Instant::now(), work));
    }

    /// Makes the process serve the domains of the set; ends it if there are none.
    pub(crate) fn update(&mut self, set: &NetworkSet) {
        let routes = if set.own.is_some() { Routes::of(set) } else { Routes::default() };
        let wanted = set.own.as_ref().map(|own| own.certificates.clone()).unwrap_or_default();
        if routes == self.routes && wanted == self.wanted && !self.is_due() && !self.may_be_left {
            return;
        }
        self.wanted = wanted;
        let served = if routes.is_empty() { self.end() } else { self.serve(&routes) };
        if let Err(e) = &served {
            // One that does not answer is found again, and ended, by the next attempt.
            self.may_be_left |= self.proxy.is_none();
            if self.problem.is_none() {
                warn!(error = chain(e), "cannot serve service domains over HTTPS");
            }
        }
        self.problem = served.err().map(|e| problem(&e));
        self.routes = routes;
        self.publish();
    }

    /// Ends the process if no domain is left, and waits until its ports are free.
    pub(crate) fn make_way(&mut self, set: &NetworkSet) {
        if self.routes.is_empty() || !Routes::of(set).is_empty() {
            return;
        }
        self.update(set);
        let is_free = |port: &u16| {
            let any = TcpListener::bind((Ipv6Addr::UNSPECIFIED, *port));
            any.or_else(|_| TcpListener::bind((Ipv4Addr::UNSPECIFIED, *port))).is_ok()
        };
        let end = Instant::now() + FREED_WITHIN;
        while ![HTTP, HTTPS].iter().all(is_free) && Instant::now() < end {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// True if the process must be started again, or the last attempt failed.
    pub(crate) fn is_due(&self) -> bool {
        self.problem.is_some() || !self.routes.is_empty() && !self.proxy.as_ref().is_some_and(Proxy::is_alive)
    }

    pub(crate) fn problems(&self) -> impl Iterator<Item = &NetworkProblem> {
        self.problem.iter()
    }

    /// Passes a certificate to the process.
    pub(crate) fn certify(&mut self, certificate: DomainCertificate) -> Result<(), ExecError> {
        let DomainCertificate { name, chain: certificates, key, expires, id } = certificate;
        let Some(proxy) = &mut self.proxy else {
            return Err(ExecError::Temporary("no process serves HTTPS".into()));
        };
        let received = (name.clone(), id);
        let certificate = Certificate { name, chain: certificates, key, expires_ms: expires.as_millis() };
        let taken = proxy.ask(&Request::Certificate(certificate), &[]).map(|_| ());
        self.received.extend(taken.is_ok().then_some(received));
        self.publish();
        taken.map_err(|e| ExecError::Temporary(format!("use the certificate: {}", chain(&e))))
    }

    fn serve(&mut self, routes: &Routes) -> io::Result<()> {
        let (mut proxy, sockets) = match self.proxy.take().filter(Proxy::is_alive) {
            Some(proxy) => (proxy, Vec::new()),
            None => self.find_or_start(routes)?,
        };
        proxy.ask(&Request::Node(self.hostname.clone()), &[])?;
        set_routes(&mut proxy, routes)?;
        proxy.ask(&Request::ChallengeKey(self.wanted.challenge_key.clone()), &[])?;
        proxy.ask(&Request::TlsChallenges(self.wanted.tls_challenges.clone()), &[])?;
        let listens = match proxy.last().listens {
            true => Ok(()),
            false => listen_on(&mut proxy, sockets),
        };
        self.proxy = Some(proxy);
        if listens.is_ok() {
            self.finish_replaced(routes);
        }
        listens
    }

    /// Ends the replaced process, if there is one, as soon as it has no more requests.
    fn finish_replaced(&mut self, routes: &Routes) {
        // In this order: an earlier version that cannot read the routes ends nevertheless.
        let orders = [Request::Stop, Request::Routes(routes.clone())];
        let Some(old) = &mut self.replaced else { return };
        // It fails when the process has ended.
        if orders.iter().any(|order| old.ask(order, &[]).is_err()) {
            self.replaced = None;
        }
    }

    /// Returns the process that an earlier daemon has left, and notes one that it was replacing.
    fn find_left(&mut self) -> io::Result<Option<Proxy>> {
        self.replaced = Proxy::find(&self.dir.join(REPLACED))?;
        let found = Proxy::find(&self.dir)?;
        self.may_be_left = false;
        Ok(found)
    }

    /// Returns the process of an earlier daemon, or a new one with the sockets on which it is to listen, if there are any.
    fn find_or_start(&mut self, routes: &Routes) -> io::Result<(Proxy, Vec<OwnedFd>)> {
        let old = match self.find_left()? {
            Some(proxy) if proxy.last().build == swarm_sys::build::own_file() => {
                return Ok((proxy, Vec::new()));
            }
            Some(old) => {
                self.finish_replaced(routes);
                // This daemon may end before the process does.
                Proxy::set_aside(&self.dir, &self.dir.join(REPLACED))?;
                Some(old)
            }
            // The one that was to replace it has not started.
            None => self.replaced.take_if(|old| old.last().listens),
        };
        let Some(mut old) = old else {
            info!("starting the HTTPS process");
            return Ok((Proxy::start(&self.dir, PROGRAM.as_ref())?, Vec::new()));
        };
        info!("replacing the HTTPS process with one of this version");
        let (certificates, sockets) = old.hand_over().unwrap_or_else(|e| {
            warn!(error = chain(&e), "HTTPS process of another version cannot be replaced without downtime");
            Default::default()
        });
        let started = Proxy::start(&self.dir, PROGRAM.as_ref());
        if started.is_err() {
            // It goes on serving, which it must not do by routes that were restricted since. The error of the start is reported.
            drop(set_routes(&mut old, routes));
        }
        let mut new = started?;
        self.replaced = Some(old);
        for certificate in certificates {
            new.ask(&Request::Certificate(certificate), &[])?;
        }
        Ok((new, sockets))
    }

    /// Ends the process, because no service has a domain.
    fn end(&mut self) -> io::Result<()> {
        let left = if self.may_be_left { self.find_left()? } else { None };
        self.finish_replaced(&Routes::default());
        for mut proxy in self.proxy.take().into_iter().chain(left) {
            info!("no service has a domain, stopping the HTTPS process");
            for order in [Request::Routes(Routes::default()), Request::Stop] {
                // If it does not answer, it has ended already.
                drop(proxy.ask(&order, &[]).map(|_| ()));
            }
            swarm_sys::unix_socket::remove(&self.dir)?;
        }
        Ok(())
    }

    /// Publishes the names that need a certificate, if they have changed.
    fn publish(&self) {
        let known = self.proxy.as_ref().map(|proxy| &proxy.last().certificates);
        let state = |name: &String| {
            let shared = self.wanted.stored.get(name);
            // Managers of earlier versions send no ids.
            let wanted = Some(shared.unwrap_or(&self.wanted.issuer)).filter(|id| !id.is_empty());
            CertificateState {
                end: Timestamp(known.and_then(|known| known.get(name)).copied().unwrap_or(0)),
                is_shared: shared.is_some(),
                is_outdated: wanted.is_some_and(|id| self.received.get(name) != Some(id)),
                id: self.received.get(name).cloned().unwrap_or_default(),
            }
        };
        let names = self.routes.names().filter(|_| known.is_some());
        let now: CertificateEnds = names.map(|name| (name.clone(), state(name))).collect();
        self.states.send_if_modified(|states| {
            let changed = *states != now;
            *states = now;
            changed
        });
    }
}

/// True if this node has to serve domains.
pub(crate) fn is_needed(set: &NetworkSet) -> bool {
    set.own.is_some() && !Routes::of(set).is_empty()
}

fn set_routes(proxy: &mut Proxy, routes: &Routes) -> io::Result<()> {
    proxy.ask(&Request::Routes(routes.clone()), &[]).map(|_| ())
}

/// Makes a process listen on the sockets of the one that it replaces, or opens the ports for it.
fn listen_on(proxy: &mut Proxy, mut sockets: Vec<OwnedFd>) -> io::Result<()> {
    if sockets.is_empty() {
        sockets.extend(open_ports()?);
    }
    let sockets: Vec<_> = sockets.iter().map(AsFd::as_fd).collect();
    proxy.ask(&Request::Listen, &sockets).map(|_| ())
}

fn problem(error: &io::Error) -> NetworkProblem {
    NetworkProblem {
        subject: "https".into(),
        text: format!("service domains are not served on this node: {}", chain(error)),
        target: None,
    }
}

/// Opens the ports of HTTP and HTTPS, in this order.
fn open_ports() -> io::Result<[OwnedFd; 2]> {
    let open = |port| {
        open(port).map_err(|e| match e.raw_os_error().map(Errno::from_raw) {
            Some(Errno::EADDRINUSE) => io::Error::other(format!(
                "another program on this node is using port {port}: stop it, or move it to another port"
            )),
            _ => io::Error::other(format!("open port {port}: {e}")),
        })
    };
    Ok([open(HTTP)?, open(HTTPS)?])
}

/// Opens a port on all addresses. The next process for HTTPS can open it too, before this one has ended.
fn open(port: u16) -> io::Result<OwnedFd> {
    let open = |family, addr: SocketAddr| -> nix::Result<OwnedFd> {
        let socket =
            socket(family, SockType::Stream, SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK, None)?;
        setsockopt(&socket, sockopt::ReuseAddr, &true)?;
        setsockopt(&socket, sockopt::ReusePort, &true)?;
        if addr.is_ipv6() {
            setsockopt(&socket, sockopt::Ipv6V6Only, &false)?;
        }
        bind(socket.as_raw_fd(), &SockaddrStorage::from(addr))?;
        listen(&socket, Backlog::new(BACKLOG)?)?;
        Ok(socket)
    };
    match open(AddressFamily::Inet6, (Ipv6Addr::UNSPECIFIED, port).into()) {
        // The host has no IPv6.
        Err(Errno::EAFNOSUPPORT | Errno::EADDRNOTAVAIL) => {
            Ok(open(AddressFamily::Inet, (Ipv4Addr::UNSPECIFIED, port).into())?)
        }
        other => Ok(other?),
    }
}
