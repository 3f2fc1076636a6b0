//! Load on a service: new connections at a steady rate, connections that stay open, and long requests. Every
//! request without a complete answer counts as a failure.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use super::Inside;

/// Time that a request may take in addition to its own delay.
pub(super) const DEADLINE: Duration = Duration::from_secs(15);
/// A connection that takes longer lost its first packet (the kernel's first retry comes after a second), or the
/// machine was suspended.
const SLOW: Duration = Duration::from_millis(950);
/// Most new connections at the same time, so that a machine that cannot keep up is not overloaded further.
const MOST: usize = 100;

const REFUSED: &str = "connect: Connection refused";

/// Load of one source.
#[derive(Debug, Clone)]
pub struct Load {
    /// Addresses, used in turn.
    pub targets: Vec<SocketAddr>,
    /// New connections each second, with one short request each.
    pub fresh_per_second: u32,
    /// Connections that stay open, with a request every 50 ms.
    pub kept: u32,
    /// Duration in milliseconds and number of long requests, each on a connection of its own.
    pub long: (u32, u64),
}

/// Results of a load.
#[derive(Debug, Clone, Default)]
pub struct Report {
    pub answered: u64,
    /// Number of answers from each server, by its name.
    pub by_server: BTreeMap<String, u64>,
    /// Failures, with the time since the start and the reason.
    pub failures: Vec<String>,
    /// Failures in which the connection was refused.
    pub refused: Vec<String>,
    /// Number of connections whose first packet had to be sent again.
    pub slow_connects: u64,
}

#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    answered: AtomicU64,
    report: Mutex<Report>,
}

/// Load that continues until it is stopped.
#[derive(Debug)]
pub struct Traffic {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

impl Traffic {
    /// Starts the load in this network namespace.
    pub fn start(from: Inside, load: Load) -> Traffic {
        Traffic::of(from, load.targets.clone(), |source| drive(source, load))
    }

    /// Starts clients in this network namespace. They end when [`Source::goes_on`] is false.
    pub(super) fn of<F: Future<Output = ()> + 'static>(
        from: Inside,
        targets: Vec<SocketAddr>,
        clients: impl FnOnce(Arc<Source>) -> F + Send + 'static,
    ) -> Traffic {
        let shared = Arc::new(Shared::default());
        let source =
            Source { shared: shared.clone(), targets, next: AtomicU64::new(0), began: Instant::now() };
        let thread = std::thread::spawn(move || {
            from.run(|| {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
                runtime.block_on(clients(Arc::new(source)));
            });
        });
        Traffic { shared, thread: Some(thread) }
    }

    /// Returns the number of answered requests.
    pub fn answered(&self) -> u64 {
        self.shared.answered.load(Ordering::Relaxed)
    }

    /// Starts no new requests, waits for those in progress, and returns the results.
    pub fn stop(mut self) -> Report {
        self.end();
        let mut report = std::mem::take(&mut *self.shared.report.lock().unwrap());
        report.answered = self.answered();
        report
    }

    fn end(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // the thread has printed its panic already
            thread.join().ok();
        }
    }
}

impl Drop for Traffic {
    fn drop(&mut self) {
        self.end();
    }
}

async fn drive(source: Arc<Source>, load: Load) {
    let mut work = JoinSet::new();
    for _ in 0..load.kept {
        work.spawn(keep(source.clone()));
    }
    for _ in 0..load.long.0 {
        work.spawn(long(source.clone(), load.long.1));
    }
    if load.fresh_per_second > 0 {
        work.spawn(fresh(source, load.fresh_per_second));
    }
    while work.join_next().await.is_some() {}
}

/// Counts the requests of a load.
pub(super) struct Source {
    shared: Arc<Shared>,
    targets: Vec<SocketAddr>,
    next: AtomicU64,
    began: Instant,
}

impl Source {
    pub(super) fn goes_on(&self) -> bool {
        !self.shared.stop.load(Ordering::Relaxed)
    }

    pub(super) fn target(&self) -> SocketAddr {
        let next = usize::try_from(self.next.fetch_add(1, Ordering::Relaxed)).unwrap_or(0);
        self.targets[next % self.targets.len()]
    }

    pub(super) fn tell(&self, what: &str, target: SocketAddr, answer: Result<String, String>) {
        let mut report = self.shared.report.lock().unwrap();
        match answer {
            Ok(server) if server.starts_with("late:") => {
                report
                    .failures
                    .push(format!("{:?} {what} at {target}: came to {server}", self.began.elapsed()));
            }
            Ok(server) => {
                self.shared.answered.fetch_add(1, Ordering::Relaxed);
                *report.by_server.entry(server).or_default() += 1;
            }
            Err(why) => {
                let list = if why.starts_with(REFUSED) { &mut report.refused } else { &mut report.failures };
                list.push(format!("{:?} {what} at {target}: {why}", self.began.elapsed()));
            }
        }
    }

    pub(super) async fn connect(&self, target: SocketAddr) -> Result<TcpStream, String> {
        let began = Instant::now();
        let stream = timeout(DEADLINE, TcpStream::connect(target)).await;
        let stream = stream.map_err(|_| "connect: no answer")?.map_err(|e| format!("connect: {e}"))?;
        if began.elapsed() > SLOW {
            self.shared.report.lock().unwrap().slow_connects += 1;
        }
        Ok(stream)
    }

    /// Sends one request on a new connection.
    async fn once(&self, what: &str, path: &str) {
        let target = self.target();
        let answer = async {
            let mut stream = self.connect(target).await?;
            Ok(ask(&mut stream, path, true).await?.0)
        };
        self.tell(what, target, answer.await);
    }
}

async fn fresh(source: Arc<Source>, per_second: u32) {
    let mut ticks = interval(Duration::from_secs(1) / per_second);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
    let mut going = JoinSet::new();
    while source.goes_on() {
        ticks.tick().await;
        while going.try_join_next().is_some() {}
        if going.len() < MOST {
            let source = source.clone();
            going.spawn(async move { source.once("new connection", "/").await });
        }
    }
    while going.join_next().await.is_some() {}
}

async fn long(source: Arc<Source>, ms: u64) {
    while source.goes_on() {
        source.once("long request", &format!("/slow?ms={ms}")).await;
    }
}

async fn keep(source: Arc<Source>) {
    while source.goes_on() {
        let target = source.target();
        let mut stream = match source.connect(target).await {
            Ok(stream) => stream,
            Err(why) => {
                source.tell("kept connection", target, Err(why));
                sleep(Duration::from_millis(50)).await;
                continue;
            }
        };
        let mut answered_at = Instant::now();
        loop {
            let last = !source.goes_on();
            let answer = ask(&mut stream, "/", last).await;
            // The time distinguishes a connection that was cut from one that was too slow for its server.
            let answer =
                answer.map_err(|why| format!("{why}, {:?} after its last use", answered_at.elapsed()));
            answered_at = Instant::now();
            let ends = last || !answer.as_ref().is_ok_and(|(_, kept)| *kept);
            source.tell("kept connection", target, answer.map(|(server, _)| server));
            if ends {
                break;
            }
            sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Sends a request. Returns the server's name, and true if the connection stays open.
async fn ask(stream: &mut TcpStream, path: &str, last: bool) -> Result<(String, bool), String> {
    let close = if last { "Connection: close\r\n" } else { "" };
    let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\n{close}\r\n");
    stream.write_all(request.as_bytes()).await.map_err(|e| format!("send: {e}"))?;
    let mut got = Vec::new();
    loop {
        let mut part = [0; 1024];
        let read = timeout(DEADLINE, stream.read(&mut part)).await;
        let read = read.map_err(|_| format!("no answer after {} bytes", got.len()))?;
        match read.map_err(|e| format!("read after {} bytes: {e}", got.len()))? {
            0 => return Err(format!("closed after {} bytes of the answer", got.len())),
            read => got.extend_from_slice(&part[..read]),
        }
        if let Some(answer) = whole(&got) {
            return Ok(answer);
        }
    }
}

fn whole(got: &[u8]) -> Option<(String, bool)> {
    let text = std::str::from_utf8(got).ok()?;
    let (head, body) = text.split_once("\r\n\r\n")?;
    let head = head.to_ascii_lowercase();
    let field = |name: &str| head.lines().find_map(|line| line.strip_prefix(name));
    let length: usize = field("content-length: ")?.parse().ok()?;
    let server = body.split(' ').next()?.to_owned();
    (body.len() == length).then(|| (server, field("connection: ") == Some("keep-alive")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_counts_when_it_is_whole() {
        let all = b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\nConnection: close\r\n\r\na sees b\n";
        assert_eq!(whole(all), Some(("a".into(), false)));
        assert_eq!(whole(&all[..all.len() - 1]), None);
    }
}
