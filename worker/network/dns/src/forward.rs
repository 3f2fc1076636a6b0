//! Forwards queries for names outside the cluster to the host's resolvers, from the host's network namespace.
//!
//! Identical queries of several clients are sent once; answers are cached for a short while. Sockets are opened by
//! the thread that runs this, which is in the daemon's network namespace.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use hickory_proto::op::ResponseCode;
use hickory_proto::rr::{DNSClass, Name, RecordType};
use swarm_sys::lock;
use swarm_types::network::set::NetworkProblem;
use tokio::sync::OnceCell;
use tracing::{info, warn};

use crate::listener::Settings;
use crate::message::Request;
use crate::resolv_conf::{ResolvConf, is_dockers};
use crate::upstream;
use crate::views::{Answer, Views};
use crate::wire::Relayed;

/// Time for one server to answer. libc gives up after 5 s and retries; the answer is then about to arrive.
const PATIENCE: Duration = Duration::from_secs(2);
/// Number of times that each server is tried.
const ROUNDS: usize = 2;
/// Time during which a server that did not answer is tried last.
const SHUN: Duration = Duration::from_secs(30);
/// Time for which a failure is cached before the servers are queried again.
const KEEP_FAILURE: Duration = Duration::from_secs(1);
/// Time for which a failure is listed as a problem of the node, unless a resolver answers before.
const KEEP_PROBLEM: Duration = Duration::from_secs(60);
/// Limit on cached answers.
const MAX_KEPT: usize = 1024;

/// A query to another server, with all that makes two queries differ; the key of the cache.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Question {
    /// In lower case.
    pub(crate) name: Name,
    pub(crate) kind: RecordType,
    pub(crate) class: DNSClass,
    /// See [`Request::edns`].
    pub(crate) edns: Option<bool>,
    pub(crate) recursion: bool,
    pub(crate) checking_disabled: bool,
    pub(crate) authentic_data: bool,
    /// The task's own resolvers; empty: the host's.
    pub(crate) resolvers: Arc<[IpAddr]>,
}

impl Question {
    pub(crate) fn new(request: &Request) -> Self {
        Self {
            name: request.query.name.to_lowercase(),
            kind: request.query.query_type,
            class: request.query.query_class,
            edns: request.edns,
            recursion: request.metadata.recursion_desired,
            checking_disabled: request.metadata.checking_disabled,
            authentic_data: request.metadata.authentic_data,
            resolvers: request.resolvers.clone(),
        }
    }
}

/// The result of a forwarded query, with the time it was received and the time it expires.
#[derive(Debug)]
struct Outcome {
    found: Found,
    at: Instant,
    until: Instant,
}

#[derive(Debug)]
enum Found {
    /// A response of a resolver.
    Answer(Relayed),
    /// The name does not exist: answered with NXDOMAIN.
    NoName,
    /// No server answered: SERVFAIL.
    Nothing,
}

impl Outcome {
    fn to(&self, request: &Request, now: Instant) -> Vec<u8> {
        let failed = || request.error(ResponseCode::ServFail);
        match &self.found {
            Found::Answer(answer) => answer.to(request, now.duration_since(self.at)),
            Found::NoName => request.answer(Answer::NoName).unwrap_or_else(failed),
            Found::Nothing => failed(),
        }
    }
}

/// Queries the host's resolvers and caches their answers.
#[derive(Debug)]
pub(crate) struct Forwarder {
    world: Arc<ArcSwap<Views>>,
    kept: Mutex<HashMap<Question, Arc<OnceCell<Outcome>>>>,
    upstreams: Mutex<Upstreams>,
    limits: (usize, usize),
    under_way: Mutex<(usize, HashMap<IpAddr, usize>)>,
}

#[derive(Debug)]
struct Upstreams {
    conf: ResolvConf,
    shunned: HashMap<SocketAddr, Instant>,
    answered: Option<Instant>,
    failed: Option<(Instant, String)>,
}

/// Permission for one more pending query; dropping it makes place for another.
#[derive(Debug)]
pub(crate) struct Permit {
    of: Arc<Forwarder>,
    source: IpAddr,
}

impl Forwarder {
    pub(crate) fn new(settings: &Settings, world: Arc<ArcSwap<Views>>) -> Self {
        let conf = ResolvConf::new(settings.resolv_conf.clone(), settings.upstream_port);
        Self {
            world,
            kept: Mutex::default(),
            upstreams: Mutex::new(Upstreams { conf, shunned: HashMap::new(), answered: None, failed: None }),
            limits: (settings.forwards, settings.forwards_per_source),
            under_way: Mutex::default(),
        }
    }

    /// Returns the cached answer, if there is a fresh one.
    pub(crate) fn known(&self, request: &Request, now: Instant) -> Option<Vec<u8>> {
        let cell = lock(&self.kept).get(&Question::new(request)).cloned()?;
        cell.get().filter(|outcome| outcome.until > now).map(|outcome| outcome.to(request, now))
    }

    /// Returns a permit for one more query of `source`; none if too many are pending, of this source or in total.
    pub(crate) fn admit(self: &Arc<Self>, source: IpAddr) -> Option<Permit> {
        let mut under_way = lock(&self.under_way);
        let (all, sources) = &mut *under_way;
        let own = sources.get(&source).copied().unwrap_or(0);
        if *all >= self.limits.0 || own >= self.limits.1 {
            return None;
        }
        *all += 1;
        sources.insert(source, own + 1);
        Some(Permit { of: self.clone(), source })
    }

    /// Queries the resolvers, or waits for the answer to an identical query that is pending.
    pub(crate) async fn resolve(&self, request: &Request, _permit: &Permit) -> Vec<u8> {
        let question = Question::new(request);
        let cell = self.cell(&question, Instant::now());
        let outcome = cell.get_or_init(|| self.ask(&question)).await;
        outcome.to(request, Instant::now())
    }

    /// Returns the cache entry of a question: a fresh or pending one, or a new one.
    fn cell(&self, question: &Question, now: Instant) -> Arc<OnceCell<Outcome>> {
        // Pending queries have entries too. If they counted, each further query of a burst would scan them all.
        let most = MAX_KEPT + lock(&self.under_way).0;
        let mut kept = lock(&self.kept);
        let is_fresh = |cell: &OnceCell<Outcome>| cell.get().is_none_or(|outcome| outcome.until > now);
        if let Some(cell) = kept.get(question).filter(|cell| is_fresh(cell)) {
            return cell.clone();
        }
        if kept.len() >= most {
            kept.retain(|_, cell| is_fresh(cell));
        }
        if kept.len() >= most {
            // the cache is full of fresh answers, as in a flood: keep only those that are pending
            kept.retain(|_, cell| Arc::strong_count(cell) > 1);
        }
        let cell = Arc::new(OnceCell::new());
        kept.insert(question.clone(), cell.clone());
        cell
    }

    async fn ask(&self, question: &Question) -> Outcome {
        let start = Instant::now();
        let servers = self.servers(start, &question.resolvers);
        let (mut refusal, mut last) = (None, None);
        for server in servers.iter().cycle().take(servers.len() * ROUNDS) {
            match upstream::ask(*server, question, PATIENCE).await {
                Ok(answer) => {
                    self.note_answer(*server);
                    if [ResponseCode::NoError, ResponseCode::NXDomain].contains(&answer.code()) {
                        return outcome(Found::Answer(answer));
                    }
                    refusal = Some(answer); // another server may have the answer
                }
                Err(error) => {
                    lock(&self.upstreams).shunned.insert(*server, Instant::now() + SHUN);
                    last = Some((*server, error));
                }
            }
            if refusal.is_some() && servers.len() == 1 {
                break; // the only server has answered; a retry would return the same
            }
        }
        outcome(match refusal {
            None => {
                // A task's own resolvers are the user's to check: their failure is no problem of the node.
                if question.resolvers.is_empty() {
                    self.note_failure(start, &servers, last);
                }
                Found::Nothing
            }
            // systemd-resolved does not forward names without a dot and returns SERVFAIL or REFUSED. Clients would
            // take that for a temporary failure, and musl would wait for 5 s.
            Some(_) if question.name.num_labels() == 1 => Found::NoName,
            Some(refusal) => Found::Answer(refusal),
        })
    }

    /// Returns the search domains of the host's resolv.conf.
    pub(crate) fn domains(&self) -> Arc<[String]> {
        lock(&self.upstreams).conf.domains(Instant::now())
    }

    /// Returns the resolvers to query, in order: those that did not answer lately come last.
    fn servers(&self, now: Instant, own: &[IpAddr]) -> Vec<SocketAddr> {
        let world = self.world.load();
        let mut upstreams = lock(&self.upstreams);
        let port = upstreams.conf.port();
        let own: Vec<SocketAddr> = own.iter().map(|addr| SocketAddr::new(*addr, port)).collect();
        let servers = if own.is_empty() { upstreams.conf.servers(now) } else { &own }.iter();
        let others = servers.filter(|s| !world.gateways.contains(&s.ip()) && !is_dockers(s.ip()));
        let mut servers: Vec<SocketAddr> = others.copied().collect();
        upstreams.shunned.retain(|_, until| *until > now);
        servers.sort_by_key(|server| upstreams.shunned.contains_key(server));
        servers
    }

    fn note_answer(&self, server: SocketAddr) {
        let mut upstreams = lock(&self.upstreams);
        upstreams.answered = Some(Instant::now());
        upstreams.shunned.remove(&server);
        if upstreams.failed.take().is_some() {
            info!(server.address = %server, "a host resolver is responding again");
        }
    }

    fn note_failure(&self, start: Instant, servers: &[SocketAddr], last: Option<(SocketAddr, io::Error)>) {
        let mut upstreams = lock(&self.upstreams);
        if upstreams.answered.is_some_and(|at| at >= start) {
            return; // a resolver answered other queries meanwhile: only this query failed
        }
        let path = upstreams.conf.path().display().to_string();
        let text = match last {
            None => format!(
                "{path} lists no usable resolver: tasks cannot resolve external names; add a `nameserver` \
                 line with a resolver's address"
            ),
            Some((server, error)) => {
                let all: Vec<String> = servers.iter().map(|s| s.ip().to_string()).collect();
                let all = all.join(", ");
                format!(
                    "no resolver in {path} ({all}) is responding: tasks cannot resolve external names; the \
                     last one, {}, failed with: {error}; check that it is running and reachable from this \
                     node",
                    server.ip()
                )
            }
        };
        if upstreams.failed.is_none() {
            warn!(reason = text, "cannot resolve external names");
        }
        upstreams.failed = Some((Instant::now(), text));
    }

    /// Returns the problem to list while the resolvers do not answer, or while there are none.
    pub(crate) fn problem(&self, now: Instant) -> Option<NetworkProblem> {
        let upstreams = lock(&self.upstreams);
        let (at, text) = upstreams.failed.as_ref()?;
        let is_recent = now.duration_since(*at) < KEEP_PROBLEM;
        is_recent.then(|| NetworkProblem { subject: "resolver".into(), text: text.clone(), target: None })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut under_way = lock(&self.of.under_way);
        let (all, sources) = &mut *under_way;
        *all -= 1;
        if let Some(own) = sources.get_mut(&self.source) {
            *own -= 1;
            if *own == 0 {
                sources.remove(&self.source);
            }
        }
    }
}

fn outcome(found: Found) -> Outcome {
    let at = Instant::now();
    let ttl = match &found {
        Found::Answer(answer) if [ResponseCode::NoError, ResponseCode::NXDomain].contains(&answer.code()) => {
            answer.ttl
        }
        Found::Answer(_) | Found::NoName | Found::Nothing => KEEP_FAILURE,
    };
    Outcome { found, at, until: at + ttl }
}
