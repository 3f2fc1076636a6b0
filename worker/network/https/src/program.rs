//! `swarmd --https`: the proxy's process. Started by the daemon, it leaves the daemon's session, gives up all rights, and
//! serves clients until the daemon of this node stops it. It outlives daemons.

use std::io;
use std::net::TcpListener as StdListener;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::process::{Command, ExitCode};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::prctl;
use nix::unistd::{Gid, Uid, geteuid, gethostname, setgid, setgroups, setuid};
use swarm_sys::error::chain;
use swarm_sys::lock;
use swarm_types::time::Clock;
use swarm_worker_process::{frame, resident};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{error, info, warn};

use crate::ARGUMENT;
use crate::access_log::AccessLog;
use crate::certificate::{Certificates, tls};
use crate::forward::{Choice, Forwarder};
use crate::message::{Reply, Request};
use crate::server::{Scheme, Server};

/// Second argument of the process that stays. The first one starts it and ends, so that the daemon has no child to wait
/// for.
const STAY: &str = "stay";
/// Settings of the allocator. A thread keeps enough small blocks for the requests that it serves at a time. The fast bins are
/// off, because each allocation of a buffer would merge them.
const MALLOC: &str = "glibc.malloc.tcache_count=128:glibc.malloc.mxfast=0";
/// User and group without rights, `nobody` on all systems.
const NOBODY: u32 = 65_534;
/// Longest time for requests under way when the process is to end.
const DRAIN: Duration = Duration::from_secs(60);
/// Longest time for requests to connect to a task that they have chosen before a change of the routes. Those to a node without
/// power take longer, and need not be awaited.
const CONNECTED_WITHIN: Duration = Duration::from_millis(500);

/// Entry point. Standard input, output and error are those of a [`resident`]. `clock`: for the times of requests.
pub fn main(mut arguments: impl Iterator<Item = std::ffi::OsString>, clock: impl Clock) -> ExitCode {
    if arguments.next().is_none_or(|word| word != STAY) {
        let mut command = Command::new("/proc/self/exe");
        command.args([ARGUMENT, STAY]).env("GLIBC_TUNABLES", MALLOC);
        return match command.spawn() {
            Ok(_) => ExitCode::SUCCESS,
            Err(e) => failed(&e),
        };
    }
    tracing_subscriber::fmt()
        .with_ansi(false)
        .with_writer(io::stderr)
        // Any client can cause the warnings of rustls.
        .with_env_filter("rustls=error,info")
        .init();
    match run(Arc::new(clock)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => failed(&e),
    }
}

fn failed(error: &io::Error) -> ExitCode {
    eprintln!("start the HTTPS process: {error}");
    ExitCode::FAILURE
}

fn run(clock: Arc<dyn Clock>) -> io::Result<()> {
    let build = swarm_sys::build::own_file();
    let socket = begin()?;
    let runtime =
        tokio::runtime::Builder::new_multi_thread().thread_name("swarmd-https").enable_all().build()?;
    let (send, mut orders) = mpsc::unbounded_channel();
    let certificates = Arc::new(Certificates::default());
    let tls = tls(Arc::clone(&certificates)).map_err(io::Error::other)?;
    let node = gethostname().unwrap_or_default().to_string_lossy().into_owned();
    let log = Arc::new(AccessLog::new(clock, node));
    let forwarder = Arc::new(Forwarder::default());
    let control = Control {
        build,
        certificates,
        forwarder: Arc::clone(&forwarder),
        log: Arc::clone(&log),
        orders: send,
        sockets: Vec::new(),
    };
    thread::Builder::new()
        .name("control".into())
        .spawn(move || serve(&socket, &Arc::new(Mutex::new(control))))?;
    let server = Server {
        forwarder,
        log,
        tls: TlsAcceptor::from(Arc::new(tls)),
        clients: TaskTracker::new(),
        stop: CancellationToken::new(),
    };
    info!(version = env!("CARGO_PKG_VERSION"), "HTTPS process started");
    runtime.block_on(async {
        let mut accepting = CancellationToken::new();
        while let Some(Order::Listen(sockets)) = orders.recv().await {
            let next = CancellationToken::new();
            for (socket, scheme) in sockets.into_iter().zip([Scheme::Http, Scheme::Https]) {
                match TcpListener::from_std(socket) {
                    Ok(listener) => {
                        server.clients.spawn(server.clone().listen(listener, scheme, next.clone()));
                    }
                    Err(e) => error!(error = %e, "listening socket cannot be used"),
                }
            }
            std::mem::replace(&mut accepting, next).cancel();
        }
        info!("HTTPS process will exit after in-flight requests finish");
        accepting.cancel();
        server.stop.cancel();
        server.clients.close();
        let drained = async {
            server.clients.wait().await;
            server.forwarder.drained().await;
        };
        if timeout(DRAIN, drained).await.is_err() {
            warn!("connections were still open at exit");
        }
    });
    runtime.shutdown_background();
    Ok(())
}

/// Leaves the daemon's session, listens for daemons, and gives up all rights.
fn begin() -> io::Result<UnixListener> {
    let (listener, ready) = resident::listen(c"swarmd-https")?;
    if geteuid().is_root() {
        setgroups(&[])?;
        setgid(Gid::from_raw(NOBODY))?;
        setuid(Uid::from_raw(NOBODY))?;
    }
    // Its memory contains keys.
    prctl::set_dumpable(false)?;
    prctl::set_no_new_privs()?;
    ready.send()?;
    Ok(listener)
}

/// Message to the part that serves clients.
enum Order {
    Listen(Vec<StdListener>),
    Stop,
}

/// The part that executes the daemon's requests.
struct Control {
    build: String,
    certificates: Arc<Certificates>,
    forwarder: Arc<Forwarder>,
    log: Arc<AccessLog>,
    orders: mpsc::UnboundedSender<Order>,
    /// The listening sockets, for the process that takes over.
    sockets: Vec<StdListener>,
}

/// Accepts connections of daemons: one that configures the process, and others that read its log and counters.
fn serve(socket: &UnixListener, control: &Arc<Mutex<Control>>) {
    loop {
        let control = Arc::clone(control);
        let served = socket.accept().and_then(|(daemon, _)| {
            thread::Builder::new().name("daemon".into()).spawn(move || obey(&daemon, &control))
        });
        if let Err(e) = served {
            warn!(error = %e, "daemon cannot be reached");
            thread::sleep(Duration::from_secs(1));
        }
    }
}

/// Serves a daemon until it disconnects.
fn obey(daemon: &UnixStream, control: &Mutex<Control>) {
    while let Ok((request, files)) = frame::receive::<Request>(daemon) {
        let (reply, files) = lock(control).reply(request, files);
        let files: Vec<_> = files.iter().map(AsFd::as_fd).collect();
        if let Err(e) = frame::send(daemon, &reply, &files) {
            warn!(error = %e, "cannot reply to the daemon");
            return;
        }
    }
}

impl Control {
    /// Returns the answer to a request, with the open files that belong to it.
    fn reply(&mut self, request: Request, files: Vec<OwnedFd>) -> (Reply, Vec<OwnedFd>) {
        let (mut reply, mut sent) = (Reply::default(), Vec::new());
        match request {
            Request::Counters => reply.counters = self.log.counters.all(),
            Request::Log { service, from, most } => reply.log = self.log.read(&service, from, most),
            Request::HandOver => match copies(&self.sockets) {
                Ok(sockets) => (reply.handed_over, sent) = (self.certificates.all(), sockets),
                Err(e) => reply.error = chain(&e),
            },
            other => reply.error = self.execute(other, files).err().map_or(String::new(), |e| chain(&e)),
        }
        (reply.build, reply.certificates) = (self.build.clone(), self.certificates.ends());
        reply.listens = !self.sockets.is_empty();
        (reply, sent)
    }

    fn execute(&mut self, request: Request, files: Vec<OwnedFd>) -> io::Result<()> {
        match request {
            Request::Hello => {}
            Request::Node(name) => self.log.set_node(name),
            Request::ChallengeKey(key) => crate::challenge::set_key(key),
            Request::TlsChallenges(names) => crate::tls_challenge::set(names),
            Request::Routes(routes) => {
                self.certificates.keep_only(&routes);
                self.log.counters.keep_only(|service| routes.has_service(service));
                until_connected(&self.forwarder.set_routes(routes));
            }
            Request::Certificate(certificate) => {
                self.certificates.put(certificate).map_err(io::Error::other)?;
            }
            Request::Listen => {
                let sockets: Vec<StdListener> = files.into_iter().map(StdListener::from).collect();
                sockets.iter().try_for_each(|socket| socket.set_nonblocking(true))?;
                self.sockets = copies(&sockets)?.into_iter().map(StdListener::from).collect();
                self.order(Order::Listen(sockets))?;
            }
            Request::Stop => {
                self.sockets.clear();
                self.order(Order::Stop)?;
            }
            Request::HandOver | Request::Counters | Request::Log { .. } => {}
        }
        Ok(())
    }

    fn order(&self, order: Order) -> io::Result<()> {
        self.orders.send(order).map_err(|_| io::Error::other("the process is shutting down"))
    }
}

/// Waits until no request is on its way to a task by routes that were replaced. When the daemon has the answer, tasks that
/// have left the routes are stopped.
fn until_connected(before: &Choice) {
    let end = Instant::now() + CONNECTED_WITHIN;
    while Arc::strong_count(before) > 1 && Instant::now() < end {
        thread::sleep(Duration::from_millis(1));
    }
}

/// Returns further descriptors of the same sockets.
fn copies(sockets: &[StdListener]) -> io::Result<Vec<OwnedFd>> {
    sockets.iter().map(|socket| socket.as_fd().try_clone_to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpStream};

    use swarm_types::time::Timestamp;

    use super::*;

    struct Stopped;

    impl Clock for Stopped {
        fn now(&self) -> Timestamp {
            Timestamp::ZERO
        }
    }

    #[test]
    fn a_change_of_routes_waits_for_requests_that_connect() {
        let before = Choice::default();
        let request = Choice::clone(&before);
        let connecting = thread::spawn(move || {
            thread::sleep(Duration::from_millis(20));
            drop(request);
        });
        until_connected(&before);
        assert_eq!(Arc::strong_count(&before), 1);
        connecting.join().unwrap();
    }

    #[test]
    fn connections_that_wait_are_handed_over() {
        let (orders, received) = mpsc::unbounded_channel();
        let mut control = Control {
            build: String::new(),
            certificates: Arc::default(),
            forwarder: Arc::default(),
            log: Arc::new(AccessLog::new(Arc::new(Stopped), "m1".into())),
            orders,
            sockets: Vec::new(),
        };
        let socket = StdListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let addr = socket.local_addr().unwrap();
        assert!(control.reply(Request::Listen, vec![socket.into()]).0.listens);
        let client = TcpStream::connect(addr).unwrap();
        let (_, mut sockets) = control.reply(Request::HandOver, Vec::new());
        assert!(!control.reply(Request::Stop, Vec::new()).0.listens);
        drop((control, received));
        let next = StdListener::from(sockets.remove(0));
        assert_eq!(next.accept().unwrap().1, client.local_addr().unwrap());
        drop(next);
        assert!(TcpStream::connect(addr).is_err(), "no other descriptor is left");
    }
}
