//! A client that inserts rows into Postgres through its published port, and records those that were confirmed.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::process::Stdio;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use swarm_tests::hosts::{Hosts, run, until};

use super::Output;

/// Limit of the whole load, if the test hangs.
const LIMIT: Duration = Duration::from_secs(1200);

pub(super) struct Database<'a> {
    hosts: &'a Hosts,
    password: &'a str,
    next: AtomicU64,
    confirmed: Mutex<Vec<(u64, Instant)>>,
}

/// Ends the load, also if the test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl<'a> Database<'a> {
    pub(super) fn new(hosts: &'a Hosts, password: &'a str) -> Self {
        Database { hosts, password, next: AtomicU64::new(1), confirmed: Mutex::default() }
    }

    fn run(&self, statement: &str, limit: Duration) -> Output {
        let server =
            format!("postgres://postgres@{}/postgres", self.hosts.address("w1").replace(":2377", ":5432"));
        let psql = super::postgres().join("psql");
        let argv = [psql.to_str().unwrap(), "-qAt", "-c", statement, &server].map(OsString::from);
        let mut command = self.hosts.cluster.command("client", &argv).unwrap();
        command.env("PGPASSWORD", self.password).env("PGCONNECT_TIMEOUT", "2").stdin(Stdio::null());
        run(command, limit)
    }

    pub(super) fn query(&self, statement: &str) -> String {
        until("Postgres responds", || self.run("select 1", Duration::from_secs(5)).code == 0);
        let result = self.run(statement, Duration::from_secs(600));
        assert_eq!(result.code, 0, "{statement}\n{result}");
        result.out.trim().to_owned()
    }

    fn insert(&self) {
        let id = self.next.fetch_add(1, Ordering::Relaxed);
        // Also changes pages all over the large table, whose file must then be compared.
        let statement = format!(
            "insert into confirmed values ({id}); update bulk set n = n + 1 where id in (select 1 + ({id} * 7919 + i * 104729) % {} from \
             generate_series(1, 10) i)",
            super::ROWS
        );
        match self.run(&statement, Duration::from_secs(3)).code {
            0 => self.confirmed.lock().unwrap().push((id, Instant::now())),
            _ => std::thread::sleep(Duration::from_millis(100)),
        }
    }

    fn count(&self) -> usize {
        self.confirmed.lock().unwrap().len()
    }

    /// Runs `work` under load. Returns the longest time without a confirmed row.
    pub(super) fn under_load(&self, work: impl FnOnce()) -> Duration {
        let (first, is_stopped, began) = (self.count(), AtomicBool::new(false), Instant::now());
        std::thread::scope(|scope| {
            let _stop = Stop(&is_stopped);
            scope.spawn(|| {
                while !is_stopped.load(Ordering::Relaxed) && began.elapsed() < LIMIT {
                    self.insert();
                }
            });
            until("rows are confirmed", || self.count() > first + 10);
            work();
            let during = self.count();
            until("rows are confirmed again", || self.count() > during + 10);
        });
        let confirmed = self.confirmed.lock().unwrap();
        confirmed[first..].windows(2).map(|pair| pair[1].1 - pair[0].1).max().unwrap()
    }

    /// Returns the confirmed rows that the database lacks, and the others.
    fn compare(&self) -> (Vec<u64>, Vec<u64>) {
        let stored: BTreeSet<u64> =
            self.query("select id from confirmed").lines().map(|id| id.parse().unwrap()).collect();
        assert_eq!(self.query("select count(*) from bulk"), super::ROWS.to_string());
        self.confirmed.lock().unwrap().iter().map(|(id, _)| *id).partition(|id| !stored.contains(id))
    }

    pub(super) fn has_all_rows(&self) {
        let (missing, present) = self.compare();
        assert_eq!(missing, [0; 0], "of {} confirmed rows", present.len() + missing.len());
        println!("all {} confirmed rows are present", present.len());
    }

    /// Checks that exactly the rows after the last stop of Docker's database are missing, and forgets those.
    pub(super) fn has_rows_until(&self, stopped_at: Instant) {
        let (missing, _) = self.compare();
        let mut confirmed = self.confirmed.lock().unwrap();
        let later: Vec<u64> =
            confirmed.extract_if(.., |(_, at)| *at > stopped_at).map(|(id, _)| id).collect();
        assert!(!later.is_empty());
        assert_eq!(missing, later);
    }
}
