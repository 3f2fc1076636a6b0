//! Delivery from a real log to collectors on loopback. `tests/tests/hosts/log_drivers.rs` compares the records with Docker's.

use std::net::SocketAddr;
use std::path::Path;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use swarm_types::container::log::Transport;
use swarm_types::time::zone::TimeZone;
use swarm_worker_shim::config::LogSettings;
use swarm_worker_shim::log::{Line, Stream, Writer, encode};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tokio::sync::watch;

use super::*;

#[derive(Debug, Default)]
struct Report {
    has_ended: bool,
    sent: u64,
    dropped: u64,
    error: String,
}

impl Source for watch::Sender<Report> {
    fn ended_run(&self) -> Option<u32> {
        self.borrow().has_ended.then_some(1)
    }
    fn finish(&self, _: Option<u32>) -> bool {
        true
    }
    fn count(&self, sent: u64, dropped: u64) {
        self.send_modify(|report| {
            (report.sent, report.dropped) = (report.sent + sent, report.dropped + dropped)
        });
    }
    fn set_error(&self, error: String) {
        self.send_modify(|report| report.error = error);
    }
}

fn writer(dir: &Path, run: u32, max_size: u64) -> Writer {
    Writer::open(dir, LogSettings { max_size, max_files: 3 }).unwrap().with_positions(Some(run))
}

fn write(log: &mut Writer, lines: impl IntoIterator<Item = impl ToString>) {
    let mut bytes = Vec::new();
    for text in lines.into_iter().map(|line| line.to_string()) {
        let time_ns = 1_797_858_845_123_456_789;
        encode(
            &Line { time_ns, stream: Stream::Stderr, partial: false, content: text.as_bytes() },
            &mut bytes,
        );
    }
    log.append(&bytes).unwrap();
}

fn settings(driver: &str, options: &[(&str, &str)]) -> Forwarding {
    let options =
        options.iter().map(|(key, value)| (format!("{driver}-{key}"), (*value).to_owned())).collect();
    Forwarding {
        run: 1,
        driver: driver.into(),
        options,
        host: "w1".into(),
        tag: "web".into(),
        ..Forwarding::default()
    }
}

/// A container's log with its sender.
struct Container {
    dir: tempfile::TempDir,
    log: Writer,
    report: watch::Sender<Report>,
    removed: CancellationToken,
    queue: Arc<Mutex<Queue>>,
    sender: tokio::task::JoinSet<()>,
}

impl Container {
    fn start(settings: &Forwarding, max_size: u64) -> Container {
        let dir = tempfile::tempdir().unwrap();
        let (log, queue) =
            (writer(dir.path(), 1, max_size), Arc::new(Mutex::new(Queue::open(dir.path()).unwrap())));
        let (report, removed) = (watch::Sender::default(), CancellationToken::new());
        let mut sender = tokio::task::JoinSet::new();
        sender.spawn(Sender::new(settings, Arc::clone(&queue), report.clone()).unwrap().run(removed.clone()));
        Container { dir, log, report, removed, queue, sender }
    }

    async fn until(&self, condition: impl FnMut(&Report) -> bool) {
        let mut report = self.report.subscribe();
        let found = tokio::time::timeout(Duration::from_secs(120), report.wait_for(condition)).await;
        assert!(found.is_ok(), "{:?}", self.report.borrow());
    }

    /// Ends the container, and returns the numbers of sent and dropped lines when the sender has ended.
    async fn end(&mut self) -> (u64, u64) {
        self.report.send_modify(|report| report.has_ended = true);
        tokio::time::timeout(Duration::from_secs(120), self.sender.join_next())
            .await
            .unwrap()
            .unwrap()
            .unwrap();
        let report = self.report.borrow();
        (report.sent, report.dropped)
    }
}

/// Returns a port that refuses connections until its socket listens, and syslog settings for it.
fn closed_port() -> (TcpSocket, Forwarding) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
    let settings = settings("syslog", &[("address", &format!("tcp://{}", socket.local_addr().unwrap()))]);
    (socket, settings)
}

/// Returns the next `count` numbers that the syslog messages of a connection end with, or all until its end.
async fn numbers(stream: TcpStream, count: usize) -> Vec<u64> {
    let (mut lines, mut all) = (BufReader::new(stream).lines(), Vec::new());
    while all.len() < count
        && let Some(line) = lines.next_line().await.unwrap()
    {
        all.push(line.rsplit(' ').next().unwrap().parse().unwrap());
    }
    all
}

async fn accept(listener: &TcpListener) -> TcpStream {
    tokio::time::timeout(Duration::from_secs(120), listener.accept()).await.unwrap().unwrap().0
}

#[tokio::test]
async fn lines_wait_for_a_collector_that_starts_late_and_restarts() {
    let (socket, settings) = closed_port();
    let mut container = Container::start(&settings, 10 << 20);
    container.until(|report| report.error.contains("refused")).await;
    write(&mut container.log, 0..2000);
    let listener = socket.listen(1).unwrap();
    assert_eq!(numbers(accept(&listener).await, 2000).await, Vec::from_iter(0..2000));
    container.until(|report| report.sent == 2000 && report.error.is_empty()).await;
    // The first connection is closed. A sleep of any length lets the runtime poll its sockets and notice that.
    tokio::time::sleep(Duration::from_millis(20)).await;
    write(&mut container.log, 2000..22_000);
    let (counts, rest) =
        tokio::join!(container.end(), async { numbers(accept(&listener).await, usize::MAX).await });
    assert_eq!((counts, rest), ((22_000, 0), Vec::from_iter(2000..22_000)));
    assert!(Queue::open(container.dir.path()).unwrap().is_finished(1));
}

#[tokio::test]
async fn lines_that_leave_the_log_before_they_are_sent_are_counted() {
    let (socket, settings) = closed_port();
    let mut container = Container::start(&settings, 1000);
    write(&mut container.log, 0..10);
    container.until(|report| !report.error.is_empty()).await;
    write(&mut container.log, 10..5000);
    let listener = socket.listen(1).unwrap();
    let ((sent, dropped), got) =
        tokio::join!(container.end(), async { numbers(accept(&listener).await, usize::MAX).await });
    assert!(
        dropped > 4000 && got.is_sorted() && got.starts_with(&[0]) && got.ends_with(&[4999]),
        "{dropped} {got:?}"
    );
    assert_eq!((sent, sent + dropped), (got.len() as u64, 5000));
}

#[tokio::test]
async fn the_lines_of_a_removed_container_are_still_sent_or_else_counted() {
    for is_back in [true, false] {
        let (socket, settings) = closed_port();
        let mut container = Container::start(&settings, 50_000);
        container.until(|report| !report.error.is_empty()).await;
        write(&mut container.log, 0..3000);
        lock(&container.queue).open_all().unwrap();
        std::fs::remove_dir_all(container.dir.path()).unwrap();
        container.removed.cancel();
        if is_back {
            let listener = socket.listen(1).unwrap();
            let (counts, got) =
                tokio::join!(container.end(), async { numbers(accept(&listener).await, usize::MAX).await });
            assert_eq!((counts, got), ((3000, 0), Vec::from_iter(0..3000)));
        } else {
            tokio::time::pause();
            assert_eq!(container.end().await, (0, 3000));
        }
    }
}

#[tokio::test]
async fn a_collector_that_does_not_read_is_reported() {
    let (socket, settings) = closed_port();
    let listener = socket.listen(1).unwrap();
    let mut container = Container::start(&settings, 100 << 20);
    let unread = accept(&listener).await;
    write(&mut container.log, std::iter::repeat_n("x".repeat(16_000), 1500));
    unread.peek(&mut [0]).await.unwrap();
    tokio::time::pause();
    container.until(|report| report.error.contains("does not accept data")).await;
}

#[tokio::test]
async fn a_refused_datagram_is_sent_again() {
    // A connected socket keeps the port, and refuses the datagrams of others.
    let collector = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let own = collector.local_addr().unwrap();
    collector.connect(own).await.unwrap();
    let mut container =
        Container::start(&settings("syslog", &[("address", &format!("udp://{own}"))]), 10 << 20);
    write(&mut container.log, ["first"]);
    container.until(|report| report.error.contains("refused")).await;
    drop(collector);
    let (collector, mut buffer) = (UdpSocket::bind(own).await.unwrap(), [0; 100]);
    assert_eq!(container.end().await, (1, 0));
    let length = collector.recv(&mut buffer).await.unwrap();
    assert!(buffer[..length].ends_with(b"]: first"));
}

#[tokio::test]
async fn a_record_is_repeated_until_fluentd_acknowledges_it() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let mut container =
        Container::start(&settings("fluentd", &[("address", &address), ("request-ack", "true")]), 10 << 20);
    write(&mut container.log, ["important"]);
    let (mut first, mut record) = (Vec::with_capacity(1000), Vec::with_capacity(1000));
    accept(&listener).await.read_buf(&mut first).await.unwrap();
    let mut stream = accept(&listener).await;
    stream.read_buf(&mut record).await.unwrap();
    assert_eq!((&first, container.report.borrow().sent), (&record, 0));
    stream.write_all(&[b"\x81\xa3ack\xb8", &record[record.len() - 24..]].concat()).await.unwrap();
    container.until(|report| report.sent == 1).await;
}

#[test]
fn syslog_and_journald_have_their_formats() {
    use swarm_types::container::log::Transport::{Tcp, Tls, Udp, Unixgram};
    let line =
        Line { time_ns: 1_797_858_845_123_456_789, stream: Stream::Stderr, partial: false, content: b"full" };
    let micro = "<27>1 2026-12-21T13:14:05.123456Z w1 web PID web - full\n";
    let framed = format!("{} {micro}", micro.replace("PID", &std::process::id().to_string()).len());
    for (driver, option, transport, expected) in [
        ("syslog", ("facility", "local3"), Udp, "<155>Dec 21 13:14:05 web[PID]: full"),
        ("syslog", ("format", "rfc3164"), Tls, "<27>Dec 21 13:14:05 w1 web[PID]: full\n"),
        ("syslog", ("format", "rfc5424"), Tcp, "<27>1 2026-12-21T13:14:05.123Z w1 web PID web - full\n"),
        ("syslog", ("format", "rfc5424micro"), Tls, &framed),
        (
            "journald",
            ("", ""),
            Unixgram,
            "PRIORITY=3\nSYSLOG_TIMESTAMP=2026-12-21T13:14:05.123456789Z\nMESSAGE=full\n",
        ),
    ] {
        let mut batch = format::Batch::default();
        format::new(&settings(driver, &[option]), transport, TimeZone::default).add(&line, &mut batch);
        assert_eq!(
            String::from_utf8_lossy(&batch.bytes),
            expected.replace("PID", &std::process::id().to_string())
        );
    }
}

/// Returns the records of lines, each of which is partial if it ends with `…`, on a host in Berlin.
fn records(settings: &Forwarding, lines: &[&str]) -> String {
    let mut format = format::new(settings, Transport::Tcp, || TimeZone::parse("Europe/Berlin").unwrap());
    let mut batch = format::Batch::default();
    for text in lines {
        let (time_ns, partial) = (1_797_858_845_123_456_789, text.ends_with('…'));
        format.add(&Line { time_ns, stream: Stream::Stdout, partial, content: text.as_bytes() }, &mut batch);
    }
    String::from_utf8(batch.bytes).unwrap()
}

#[test]
fn syslog_has_local_times_and_no_empty_records() {
    let expected = format!("<30>Dec 21 14:14:05 web[{}]: a\n", std::process::id());
    assert_eq!(records(&settings("syslog", &[]), &["", "a"]), expected);
}

#[test]
fn the_journal_gets_values_with_several_lines_and_the_parts_of_long_lines() {
    let settings = Forwarding { fields: [("KEY".into(), "a\nb".into())].into(), ..settings("journald", &[]) };
    let text = records(&settings, &["one…", "two", "three"]);
    assert_eq!(text.matches("KEY\n\x03\0\0\0\0\0\0\0a\nb\nMESSAGE=").count(), 3);
    let parts = Vec::from_iter(text.lines().filter_map(|line| line.strip_prefix("CONTAINER_PARTIAL_")));
    let id = parts[0];
    assert_eq!(parts, [id, "ORDINAL=1", "LAST=false", "MESSAGE=true", id, "ORDINAL=2", "LAST=true"]);
}

/// The collector reads nothing, so most lines are still in the node's kernel when it resets the connection.
#[tokio::test]
async fn lines_that_tcp_has_not_delivered_are_sent_again() {
    let (socket, settings) = closed_port();
    socket.set_recv_buffer_size(1024).unwrap();
    let listener = socket.listen(8).unwrap();
    let mut container = Container::start(&settings, 1 << 20);
    write(&mut container.log, 0..300);
    let unread = accept(&listener).await;
    unread.peek(&mut [0]).await.unwrap();
    assert_eq!(container.report.borrow().sent, 0);
    drop(unread);
    assert_eq!(numbers(accept(&listener).await, 300).await, Vec::from_iter(0..300));
    assert_eq!(container.end().await, (300, 0));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, failure_persistence: None, rng_seed: RngSeed::Fixed(1), ..Default::default() })]

    /// Steps: the container writes, the sender sends, the daemon is killed with a batch in hand, the container starts again.
    #[test]
    fn each_line_is_sent_once_in_order_or_is_counted(steps in prop::collection::vec((0..7u8, 1..60u64), 1..40)) {
        let dir = tempfile::tempdir().unwrap();
        write(&mut writer(dir.path(), 1, 400).with_positions(None), ["of an earlier release"]);
        let (mut run, mut written, mut got, mut missed) = (1, 0, Vec::new(), 0);
        let (mut log, mut queue) = (writer(dir.path(), run, 400), Queue::open(dir.path()).unwrap());
        let mut send = |queue: &mut Queue, mut count: u64| {
            queue.read(|line| {
                got.push(std::str::from_utf8(line.content).unwrap().parse::<u64>().unwrap());
                count -= 1;
                count > 0
            }).unwrap();
            missed += queue.take_missed();
            queue.commit(None);
        };
        for (step, count) in steps {
            match step {
                0..=2 => {
                    write(&mut log, written..written + count);
                    written += count;
                }
                3 | 4 => send(&mut queue, count),
                5 => {
                    queue.read(|_| false).unwrap();
                    queue = Queue::open(dir.path()).unwrap();
                }
                _ => {
                    send(&mut queue, u64::MAX);
                    run += 1;
                    log = writer(dir.path(), run, 400);
                }
            }
        }
        send(&mut queue, u64::MAX);
        prop_assert!(got.is_sorted_by(|a, b| a < b), "{:?}", got);
        prop_assert_eq!((got.len() as u64 + missed, got.last().map_or(0, |last| last + 1)), (written, written));
    }
}
