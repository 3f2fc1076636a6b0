//! Cost of a standby copy with many files or extents: its age, the freeze of the task, and the CPU of the daemons.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::time::{ClockId, clock_gettime};
use swarm_proto::v1;
use swarm_types::volume::standby::{COPY_EVERY, MAX_AGE};
use tokio::runtime::Handle;
use tokio::task::block_in_place;

use super::client::{swarmctl, timed};
use super::cluster::{Rig, image_name};
use super::sample::Sample;
use super::table::{Row, Target, Unit};
use super::{Order, cpu};

const FILES: u64 = 50_000;
const FILES_IN_DIRECTORY: u64 = 500;
const EXTENTS: u64 = 100_000;
const PAGE: [u8; 4096] = [7; 4096];
/// Copies after the first one, until both nodes reuse their trees.
const WARM_UP: usize = 4;
/// Time between two changes, and between two looks at the copy.
const STEP: Duration = Duration::from_millis(500);
/// Time between two requests to the task.
const PROBE_EVERY: Duration = Duration::from_millis(5);
const LIMIT: Duration = Duration::from_secs(300);
/// Returns each byte that it gets, unless it is frozen. The FIFOs are outside the volume, which they would change.
const ECHO: &str = "mkfifo /probe-out /probe-in; exec dd bs=1 <>/probe-in 1<>/probe-out";

/// Writes the page with this number into a volume.
type WritePage = fn(&Path, u64) -> Result<()>;

pub(crate) async fn files(order: &Order) -> Result<Vec<Row>> {
    run(order, &format!("{FILES} files"), FILES, |data, page| {
        let dir = data.join((page / FILES_IN_DIRECTORY).to_string());
        fs::create_dir_all(&dir)?;
        write_at(&dir.join(page.to_string()), 0)
    })
    .await
}

pub(crate) async fn extents(order: &Order) -> Result<Vec<Row>> {
    // The holes between the pages make each an extent.
    run(order, &format!("{EXTENTS} extents"), EXTENTS, |data, page| {
        write_at(&data.join("table"), page * 8192)
    })
    .await
}

fn write_at(path: &Path, offset: u64) -> Result<()> {
    let file = File::options().write(true).create(true).truncate(false).open(path);
    file.and_then(|file| file.write_all_at(&PAGE, offset))
        .with_context(|| format!("write {}", path.display()))
}

async fn run(order: &Order, name: &str, pages: u64, write: WritePage) -> Result<Vec<Row>> {
    let rig = Rig::of(order, 1, 2).await?;
    block_in_place(|| {
        let ctl = |words: &[&str]| timed(&mut swarmctl(order, &rig, "m1", words));
        ctl(&["volume", "create", "--snapshots", "data"])?;
        let create = "service create -d --name db --network none --userns host --stop-signal SIGKILL \
                      --failover-after 5m --constraint node.role==worker --mount source=data,target=/data";
        ctl(&[create.split(' ').collect(), vec![image_name(), "sh", "-c", ECHO]].concat())?;
        let first = task_root(&rig, None)?;
        // Backwards, so that the file system allocates nothing in advance.
        (0..pages).rev().try_for_each(|page| write(&first.join("data"), page))?;
        ctl(&["volume", "update", "--standby", "1", "data"])?;
        let bench = Bench { root: task_root(&rig, Some(&first))?, rig: &rig };
        let mut page = 0;
        let mut change = || {
            page = (page + 7919) % pages;
            write(&bench.root.join("data"), page)
        };
        for _ in 0..=WARM_UP {
            bench.until_next_copy(&mut change, |last, next| last.snapshot_id != next.snapshot_id)?;
        }
        let span = COPY_EVERY * u32::try_from(order.times(15, 5))?;
        let mut rows = bench.measure(&format!("{name}, written"), span, &mut change)?;
        bench.until_next_copy(&mut || Ok(()), |last, next| last.snapshot_id == next.snapshot_id)?;
        rows.extend(bench.measure(&format!("{name}, idle"), span, &mut || Ok(()))?);
        Ok(rows)
    })
}

/// Waits for a task other than `former`, and returns the path of its root directory.
fn task_root(rig: &Rig, former: Option<&Path>) -> Result<PathBuf> {
    let began = Instant::now();
    loop {
        let pids = rig.processes().into_iter().filter(|pid| cpu::program(*pid) == "dd");
        let mut roots = pids.map(|pid| PathBuf::from(format!("/proc/{pid}/root")));
        if let Some(root) = roots.find(|root| Some(root.as_path()) != former) {
            return Ok(root);
        }
        ensure!(began.elapsed() < LIMIT, "the task has not started in {} s", LIMIT.as_secs());
        thread::sleep(STEP);
    }
}

struct Bench<'a> {
    rig: &'a Rig,
    /// Root directory of the task.
    root: PathBuf,
}

impl Bench<'_> {
    /// Returns the recorded copy, which is empty before the first one.
    fn copy(&self) -> Result<v1::StandbyCopy> {
        let mut control = self.rig.api("m1").control;
        let listed = Handle::current().block_on(control.list_volumes(v1::ListVolumesRequest {}))?;
        let volume = listed.into_inner().volumes.pop().and_then(|entry| entry.volume);
        Ok(volume.and_then(|volume| volume.standby?.copy).unwrap_or_default())
    }

    /// Waits until a copy is recorded that `is_wanted` accepts, with the one before it.
    fn until_next_copy(
        &self,
        change: &mut impl FnMut() -> Result<()>,
        is_wanted: impl Fn(&v1::StandbyCopy, &v1::StandbyCopy) -> bool,
    ) -> Result<()> {
        let (began, mut last) = (Instant::now(), self.copy()?);
        loop {
            ensure!(began.elapsed() < LIMIT, "no such standby copy in {} s", LIMIT.as_secs());
            change()?;
            thread::sleep(STEP);
            let next = self.copy()?;
            if next != last && is_wanted(&last, &next) {
                return Ok(());
            }
            last = next;
        }
    }

    fn daemon_seconds(&self) -> Result<f64> {
        let of =
            |host: &String| cpu::of_process(self.rig.cluster.daemon_pid(host).context("a daemon has ended")?);
        self.rig.hosts().iter().map(of).sum()
    }

    fn measure(
        &self,
        name: &str,
        span: Duration,
        change: &mut impl FnMut() -> Result<()>,
    ) -> Result<Vec<Row>> {
        let (began, used, is_over) = (Instant::now(), self.daemon_seconds()?, AtomicBool::new(false));
        let mut oldest = Duration::ZERO;
        let mut watch = || -> Result<()> {
            while began.elapsed() < span {
                change()?;
                thread::sleep(STEP);
                let now = Duration::from(clock_gettime(ClockId::CLOCK_REALTIME)?);
                oldest = oldest.max(now.saturating_sub(Duration::from_millis(self.copy()?.taken_at_ms)));
            }
            Ok(())
        };
        let root = &self.root;
        let pauses = thread::scope(|scope| {
            let probing = scope.spawn(|| longest_pauses(root, &is_over));
            let watched = watch();
            is_over.store(true, Ordering::Relaxed);
            watched.and(probing.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        })?;
        let percent = (self.daemon_seconds()? - used) / began.elapsed().as_secs_f64() * 100.0;
        Ok(vec![
            Row::new("greatest age of a standby copy", Unit::Seconds, Sample::one(oldest.as_secs_f64()))
                .target(Target::AtMost(MAX_AGE.as_secs_f64()))
                .column(name),
            Row::new("longest pause of the task in a cycle", Unit::Milliseconds, Sample::of(pauses))
                .target(Target::AtMost(100.0))
                .column(name),
            Row::new("CPU of all three daemons", Unit::Percent, Sample::one(percent))
                .target(Target::AtMost(5.0))
                .column(name),
        ])
    }
}

/// Returns the longest response time of the task in each period of a copy, in milliseconds.
fn longest_pauses(root: &Path, is_over: &AtomicBool) -> Result<Vec<f64>> {
    let mut requests = File::options().write(true).open(root.join("probe-in")).context("reach the task")?;
    let mut responses = File::open(root.join("probe-out")).context("reach the task")?;
    let (mut pauses, mut longest, mut period) = (Vec::new(), Duration::ZERO, Instant::now());
    while !is_over.load(Ordering::Relaxed) {
        let sent = Instant::now();
        requests.write_all(b"x").and_then(|()| responses.read_exact(&mut [0])).context("probe the task")?;
        longest = longest.max(sent.elapsed());
        if period.elapsed() >= COPY_EVERY {
            pauses.push(std::mem::take(&mut longest).as_secs_f64() * 1e3);
            period = Instant::now();
        }
        thread::sleep(PROBE_EVERY);
    }
    Ok(pauses)
}
