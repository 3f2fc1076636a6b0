//! Reads what the process for HTTPS reports: requests to the domains of a service, and the domains that it serves.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::{BoxStream, poll_fn};
use swarm_sys::error::chain;
use swarm_types::domain::Domain;
use swarm_types::network::set::NetworkSet;
use swarm_worker_executor::{Answered, ExecError, LogLine, LogOptions, LogStream};
use swarm_worker_network_https::route::Routes;
use swarm_worker_network_https::{Line, Proxy, Request};
use tokio::sync::{Mutex, mpsc};

/// Requests in one answer.
const MOST: usize = 1000;
/// Pause between two requests for new lines.
const PAUSE: Duration = Duration::from_millis(200);
/// Time limit for the numbers of requests.
const PATIENCE: Duration = Duration::from_secs(1);
/// Lines that may wait for the reader.
const WINDOW: usize = 512;

type Read = Result<LogLine, ExecError>;
/// Requests, each as a line of JSON.
pub(crate) type Lines = BoxStream<'static, Read>;

/// Returns the requests to a service. `dir`: folder of the process.
pub(crate) fn lines(dir: PathBuf, service: String, options: LogOptions) -> Lines {
    let (send, mut lines) = mpsc::channel(WINDOW);
    // Ends when the stream is dropped.
    let reading = move || {
        let mut reader = Reader { dir, service, options, send };
        if let Err(e) = reader.run() {
            // Fails if the reader is gone.
            let _gone =
                reader.send.blocking_send(Err(ExecError::Temporary(format!("read requests: {}", chain(&e)))));
        }
    };
    drop(tokio::task::spawn_blocking(reading));
    poll_fn(move |context| lines.poll_recv(context)).boxed()
}

struct Reader {
    dir: PathBuf,
    service: String,
    options: LogOptions,
    send: mpsc::Sender<Read>,
}

impl Reader {
    fn run(&mut self) -> io::Result<()> {
        let mut proxy = Proxy::open(&self.dir)?;
        let mut from = 0;
        let mut existing = VecDeque::new();
        while let Some(open) = &mut proxy {
            let lines = self.next(open, &mut from)?;
            if lines.is_empty() {
                break;
            }
            existing.extend(lines);
            let most = self.options.tail.and_then(|tail| usize::try_from(tail).ok()).unwrap_or(usize::MAX);
            existing.drain(..existing.len().saturating_sub(most));
        }
        self.pass_on(existing);
        while self.options.follow && !self.send.is_closed() {
            let lines = match &mut proxy {
                Some(open) => self.next(open, &mut from),
                None => Ok(Vec::new()),
            };
            match lines {
                Ok(lines) if lines.is_empty() => {}
                Ok(lines) => {
                    self.pass_on(lines);
                    continue;
                }
                // Another process, such as that of a new version, begins its log anew.
                Err(_) => (proxy, from) = (None, 0),
            }
            thread::sleep(PAUSE);
            if proxy.is_none() {
                proxy = Proxy::open(&self.dir)?;
            }
        }
        Ok(())
    }

    /// Returns the next requests; none if there are no more for now.
    fn next(&self, proxy: &mut Proxy, from: &mut u64) -> io::Result<Vec<Line>> {
        let request = Request::Log { service: self.service.clone(), from: *from, most: MOST };
        let log = proxy.ask(&request, &[])?.log.clone();
        *from = log.next;
        Ok(log.lines)
    }

    fn pass_on(&self, lines: impl IntoIterator<Item = Line>) {
        for line in lines.into_iter().filter(|line| line.at_ms >= self.options.since.0) {
            let (at_ns, data) = (line.at_ms.saturating_mul(1_000_000), line.text.into());
            let line = LogLine { at_ns, stream: LogStream::Stdout, data, partial: false };
            if self.send.blocking_send(Ok(line)).is_err() {
                return;
            }
        }
    }
}

/// Returns the requests that the process has answered, by the name of the service.
pub(crate) async fn answered(dir: PathBuf) -> Result<BTreeMap<String, Answered>, ExecError> {
    /// Held by the thread that waits for the process, so that one that does not answer costs only this thread.
    static TURN: Mutex<()> = Mutex::const_new(());
    let reading = async {
        let turn = TURN.lock().await;
        let read = move || {
            let _turn = turn;
            let Some(mut proxy) = Proxy::open(&dir)? else { return Ok(BTreeMap::new()) };
            Ok(proxy.ask(&Request::Counters, &[])?.counters.clone())
        };
        tokio::task::spawn_blocking(read).await.unwrap_or_else(|e| Err(io::Error::other(e)))
    };
    let counters = tokio::time::timeout(PATIENCE, reading).await;
    let counters = counters.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    let counters =
        counters.map_err(|e| ExecError::Temporary(format!("read the request counts: {}", chain(&e))))?;
    let answered = counters.into_iter().map(|(service, one)| {
        let all = one.responses.iter().sum();
        (service, Answered { all, errors: one.responses[4] })
    });
    Ok(answered.collect())
}

/// Returns the domains for which a client gets a response of a task, or is led elsewhere.
pub(crate) async fn served(dir: PathBuf, set: Arc<NetworkSet>) -> Result<Vec<Domain>, ExecError> {
    let served = tokio::task::spawn_blocking(move || now_served(&dir, &set)).await;
    let served = served.unwrap_or_else(|e| Err(io::Error::other(e)));
    served.map_err(|e| ExecError::Temporary(format!("read the served domains: {}", chain(&e))))
}

fn now_served(dir: &Path, set: &NetworkSet) -> io::Result<Vec<Domain>> {
    let Some(mut proxy) = Proxy::open(dir)? else { return Ok(Vec::new()) };
    let reply = proxy.ask(&Request::Hello, &[])?;
    let routes = Routes::of(set);
    let served = routes.iter().filter(|(name, route)| {
        reply.listens
            && reply.certificates.contains_key(*name)
            && (!route.tasks.is_empty() || !route.rules.redirect.is_empty())
    });
    let domain = |(name, route): (&String, &swarm_worker_network_https::route::Route)| Domain {
        name: name.clone(),
        path: route.path.clone(),
        ..Domain::default()
    };
    Ok(served.map(domain).collect())
}
