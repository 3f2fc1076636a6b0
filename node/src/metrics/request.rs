//! Requests to the domains of services, as this node's process for HTTPS counts them.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use swarm_sys::error::chain;
use swarm_worker_network_https::{Counters, LATENCIES_MS, Proxy, Request};
use tokio::sync::Mutex;

use super::exposition::{Kind, Labels, Page};

/// Time limit for the answer of the process, which takes a millisecond if the machine is not busy.
const PATIENCE: Duration = Duration::from_secs(1);
/// Classes of a status, in the order of [`Counters::responses`].
const CODES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];

/// Reads the numbers of the process for HTTPS.
pub(crate) struct RequestCounters {
    /// Folder of the process.
    dir: PathBuf,
    /// Held by the thread that waits for the process: one that does not answer costs one thread, not one for each scrape.
    turn: Arc<Mutex<()>>,
}

impl RequestCounters {
    /// `run_dir`: the daemon's.
    pub(crate) fn new(run_dir: &Path) -> Self {
        RequestCounters { dir: run_dir.join("https"), turn: Arc::default() }
    }

    /// Returns the numbers by the name of the service; none if no process serves HTTPS, or it does not answer in time.
    pub(super) async fn read(&self) -> BTreeMap<String, Counters> {
        let reading = async {
            let (turn, dir) = (Arc::clone(&self.turn).lock_owned().await, self.dir.clone());
            let read = move || {
                let _turn = turn;
                read(&dir)
            };
            tokio::task::spawn_blocking(read).await.unwrap_or_else(|e| Err(io::Error::other(e)))
        };
        let counters = tokio::time::timeout(PATIENCE, reading).await;
        counters.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).unwrap_or_else(|e| {
            tracing::warn!(error = %chain(&e), "cannot read request metrics");
            BTreeMap::new()
        })
    }
}

fn read(dir: &Path) -> io::Result<BTreeMap<String, Counters>> {
    let Some(mut proxy) = Proxy::open(dir)? else { return Ok(BTreeMap::new()) };
    Ok(proxy.ask(&Request::Counters, &[])?.counters.clone())
}

/// Adds the metrics of requests.
pub(super) fn add(page: &mut Page, counters: &BTreeMap<String, Counters>) {
    let all: Vec<(Labels, &Counters)> =
        counters.iter().map(|(service, one)| (Labels::of(&[("service", service)]), one)).collect();
    let help = "Requests to the domains of each service, by response status class.";
    let mut requests = page.family("swarm_http_requests_total", Kind::Counter, help);
    for (labels, one) in &all {
        for (code, count) in CODES.iter().zip(one.responses) {
            requests.add(&labels.with("code", code), count);
        }
    }
    drop(requests);
    let help = "Requests that no task served, for which the node returned a 5xx status.";
    let mut unserved = page.family("swarm_http_unserved_requests_total", Kind::Counter, help);
    all.iter().for_each(|(labels, one)| unserved.add(labels, one.unserved));
    drop(unserved);
    let help = "Response body bytes.";
    let mut sent = page.family("swarm_http_sent_bytes_total", Kind::Counter, help);
    all.iter().for_each(|(labels, one)| sent.add(labels, one.sent_bytes));
    drop(sent);
    let help = "Time from a request to its response headers.";
    let mut durations = page.family("swarm_http_request_duration_seconds", Kind::Histogram, help);
    let bounds = LATENCIES_MS.map(|ms| Duration::from_millis(ms).as_secs_f64());
    for (labels, one) in &all {
        durations.add_histogram(
            labels,
            &bounds,
            &one.latencies,
            Duration::from_micros(one.latency_us).as_secs_f64(),
        );
    }
}

#[cfg(test)]
pub(super) mod tests {
    use nix::sys::socket::{Backlog, SockType, listen};
    use swarm_sys::unix_socket;

    use super::*;

    /// Returns the numbers of one service.
    pub(in crate::metrics) fn counters() -> BTreeMap<String, Counters> {
        let mut web = Counters {
            responses: [0, 5, 0, 1, 2],
            unserved: 1,
            sent_bytes: 4096,
            latency_us: 7_250_000,
            ..Counters::default()
        };
        (web.latencies[0], web.latencies[2], web.latencies[LATENCIES_MS.len()]) = (4, 3, 1);
        [("web".to_owned(), web)].into()
    }

    #[test]
    fn requests_by_service_status_and_duration() {
        let mut page = Page::default();
        add(&mut page, &counters());
        let text = page.into_text();
        let metrics: Vec<&str> = text.lines().filter(|line| !line.starts_with("# HELP")).collect();
        let expected = r#"# TYPE swarm_http_requests_total counter
swarm_http_requests_total{service="web",code="1xx"} 0
swarm_http_requests_total{service="web",code="2xx"} 5
swarm_http_requests_total{service="web",code="3xx"} 0
swarm_http_requests_total{service="web",code="4xx"} 1
swarm_http_requests_total{service="web",code="5xx"} 2
# TYPE swarm_http_unserved_requests_total counter
swarm_http_unserved_requests_total{service="web"} 1
# TYPE swarm_http_sent_bytes_total counter
swarm_http_sent_bytes_total{service="web"} 4096
# TYPE swarm_http_request_duration_seconds histogram
swarm_http_request_duration_seconds_bucket{service="web",le="0.001"} 4
swarm_http_request_duration_seconds_bucket{service="web",le="0.002"} 4
swarm_http_request_duration_seconds_bucket{service="web",le="0.005"} 7
swarm_http_request_duration_seconds_bucket{service="web",le="0.01"} 7
swarm_http_request_duration_seconds_bucket{service="web",le="0.02"} 7
swarm_http_request_duration_seconds_bucket{service="web",le="0.05"} 7
swarm_http_request_duration_seconds_bucket{service="web",le="0.1"} 7
swarm_http_request_duration_seconds_bucket{service="web",le="0.2"} 7
swarm_http_request_duration_seconds_bucket{service="web",le="0.5"} 7
swarm_http_request_duration_seconds_bucket{service="web",le="1"} 7
swarm_http_request_duration_seconds_bucket{service="web",le="2"} 7
swarm_http_request_duration_seconds_bucket{service="web",le="5"} 7
swarm_http_request_duration_seconds_bucket{service="web",le="+Inf"} 8
swarm_http_request_duration_seconds_sum{service="web"} 7.25
swarm_http_request_duration_seconds_count{service="web"} 8"#;
        assert_eq!(metrics.join("\n"), expected);
    }

    #[tokio::test]
    async fn a_process_that_does_not_answer_delays_no_page() {
        let dir = tempfile::tempdir().unwrap();
        let source = RequestCounters::new(dir.path());
        assert!(source.read().await.is_empty(), "there is no process");
        let socket = unix_socket::bind(&source.dir, SockType::Stream).unwrap();
        listen(&socket, Backlog::new(16).unwrap()).unwrap();
        // Neither the scrape that waits for the answer nor the next one, which waits for the first, takes longer.
        for _ in 0..2 {
            let read = tokio::time::timeout(PATIENCE * 3, source.read()).await;
            assert!(read.expect("the page waits for the process").is_empty());
        }
        assert!(source.turn.try_lock().is_err(), "more than one thread can wait");
        // Ends the connection, and with it the thread.
        drop(socket);
    }
}
