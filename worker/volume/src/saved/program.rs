//! Program of the process that works on a repository: `swarmd --repository GROUP...`, started only by the daemon.
//!
//! Standard input has a [`Request`], standard error gets [`Message`]s, and standard output the archive of a restored copy. The
//! process ends when the daemon ends.

mod snapshots;

use std::ffi::OsString;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Stdin, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::Receiver;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use swarm_sys::lock;
use swarm_sys::walk::size;
use swarm_types::time::Clock;
use swarm_worker_executor::saved_volume::SaveMethod;
use swarm_worker_repository::jiff::{Timestamp, tz::TimeZone};
use swarm_worker_repository::{Kind, Repository, RepositoryError, SnapshotFile, User, Writer};

use super::backup;
use super::capture::{Capture, Copier};
use super::message::{CLUSTER_ID, Message, Request, Work, describe, tag};
use super::restore::{ArchiveError, archive};
use super::source::{AtEnd, Drafted, Pass, VolumeSource};
use super::watchdog::Watchdog;
use crate::sys::{run_in_background, run_in_foreground};

/// First argument with which the daemon's program works on a repository. The control groups to enter follow.
pub const ARGUMENT: &str = "--repository";
/// Shortest time between two reports of progress.
const REPORTED_EVERY_MS: u64 = 200;
/// Time after which this process thaws containers. A daemon that works has done it 10 s earlier at the latest.
const FROZEN_LIMIT: Duration = Duration::from_secs(45);

/// Works on a repository. `groups` are the directories of the control groups to enter.
pub fn main(groups: impl Iterator<Item = OsString>, clock: impl Clock) -> ExitCode {
    let done = start(groups).and_then(|(request, input)| {
        Job::new(request, Arc::new(clock), Arc::new(send_and_yield)).run(input, io::stdout())
    });
    let is_done = done.is_ok();
    send(&Message::Done(done));
    if is_done { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn start(groups: impl Iterator<Item = OsString>) -> Result<(Request, BufReader<Stdin>), RepositoryError> {
    let failed = |what: &str, e: &dyn std::fmt::Display| RepositoryError::Temporary(format!("{what}: {e}"));
    // The process has only one thread yet, and later ones inherit its control group and priority.
    swarm_worker_process::job::enter(groups).map_err(|e| RepositoryError::Temporary(e.to_string()))?;
    run_in_background().map_err(|e| failed("lower the priority", &e))?;
    let (mut input, mut line) = (BufReader::new(io::stdin()), String::new());
    input.read_line(&mut line).map_err(|e| failed("read the request", &e))?;
    Ok((serde_json::from_str(&line).map_err(|e| failed("read the request", &e))?, input))
}

/// Sends a message to the daemon, whose end ends this process too.
fn send(message: &Message) {
    let line = swarm_worker_process::job::line(message).unwrap_or_default();
    let _gone = io::stderr().lock().write_all(&line);
}

/// Sends a message, and lets other programs go first again when no container waits for this one any more.
fn send_and_yield(message: &Message) {
    send(message);
    if matches!(message, Message::Read) {
        let _same = run_in_background();
    }
}

/// Receives the messages of a job.
pub(super) type Messages = Arc<dyn Fn(&Message) + Send + Sync>;

/// Progress of the current volume.
struct Progress {
    messages: Messages,
    volume: Mutex<(String, u64)>,
    done: AtomicU64,
    reported_ms: AtomicU64,
}

impl Progress {
    fn begin(&self, volume: &str, total_bytes: u64) {
        *lock(&self.volume) = (volume.to_owned(), total_bytes);
        self.done.store(0, Ordering::Relaxed);
    }

    fn add(&self, bytes: u64, now_ms: u64) {
        let done_bytes = self.done.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let last = self.reported_ms.load(Ordering::Relaxed);
        let is_due = now_ms >= last + REPORTED_EVERY_MS;
        if is_due
            && self.reported_ms.compare_exchange(last, now_ms, Ordering::Relaxed, Ordering::Relaxed).is_ok()
        {
            let (volume, total_bytes) = lock(&self.volume).clone();
            (self.messages)(&Message::Progress { volume, done_bytes, total_bytes });
        }
    }
}

/// A request that is being worked on.
pub(super) struct Job {
    request: Request,
    user: User,
    clock: Arc<dyn Clock>,
    messages: Messages,
    progress: Arc<Progress>,
    watchdog: Watchdog,
}

impl Job {
    pub(super) fn new(request: Request, clock: Arc<dyn Clock>, messages: Messages) -> Job {
        let progress = Arc::new(Progress {
            messages: Arc::clone(&messages),
            volume: Mutex::default(),
            done: AtomicU64::new(0),
            reported_ms: AtomicU64::new(0),
        });
        let (reported, time) = (Arc::clone(&progress), Arc::clone(&clock));
        let user = User {
            hostname: request.hostname.clone(),
            node: request.node.clone(),
            cache: Some(request.cache.clone()),
            clock: Arc::clone(&clock),
            report: Arc::new(move |bytes| reported.add(bytes, time.now().0)),
        };
        Job { request, user, clock, messages, progress, watchdog: Watchdog::default() }
    }

    fn send(&self, message: Message) {
        (self.messages)(&message);
    }

    /// Does the work. `input`: what the daemon sends after the request; `output`: receives the archive of a copy.
    pub(super) fn run(
        self,
        input: BufReader<impl Read + Send + 'static>,
        output: impl Write,
    ) -> Result<(), RepositoryError> {
        let lines = self.watchdog.start(input, FROZEN_LIMIT, || std::process::exit(1));
        let open = |creates: bool| Repository::open(&self.request.access, &self.user, creates);
        match &self.request.work {
            Work::Save { volumes, method, cluster, cluster_id, marks, origins } => {
                let writer = open(false)?.writer()?;
                let mut tags = vec![tag("cluster", cluster), tag(CLUSTER_ID, cluster_id)];
                tags.retain(|tag| !tag.ends_with('='));
                tags.extend(marks.tags());
                match origins.is_empty() {
                    true => self.save(writer, volumes, *method, &tags, &lines)?,
                    false => self.save_snapshots(writer, volumes, origins, *method, &tags)?,
                }
            }
            Work::List { creates } => {
                let copies = open(*creates)?.snapshots()?;
                copies.iter().for_each(|snapshot| self.send(Message::Copy(describe(snapshot))));
                match backup::list(&self.request.access) {
                    Ok(backups) => backups
                        .into_iter()
                        .for_each(|(name, size_bytes)| self.send(Message::Backup { name, size_bytes })),
                    // A new place must have room for both.
                    Err(e) if *creates => return Err(e),
                    // Volumes are restored without them.
                    Err(e) => self.send(Message::Unlisted(e.to_string())),
                }
                match Repository::host_keys(&self.request.access) {
                    Ok(keys) if keys.is_empty() && !*creates => {}
                    Ok(keys) => self.send(Message::HostKeys(backup::with_fingerprints(&keys))),
                    Err(e) if *creates => return Err(e),
                    // A list is complete without them.
                    Err(_) => {}
                }
            }
            Work::Remove { snapshots, backups } => {
                backup::remove(&self.request.access, backups)?;
                let freed = if snapshots.is_empty() { 0 } else { open(false)?.remove(snapshots)? };
                self.send(Message::Freed(freed));
            }
            Work::Unlock => {
                open(false)?.unlock()?.into_iter().for_each(|owner| self.send(Message::Unlocked(owner)));
            }
            Work::PutBackup { name, data } => backup::put(&self.request.access, name, data)?,
            Work::FetchBackup { name } => {
                let (name, size_bytes) = backup::fetch(&self.request.access, name.as_deref(), output)?;
                self.send(Message::Backup { name, size_bytes });
            }
            Work::Check { snapshot } => {
                self.read(open(false)?, snapshot, io::sink())?;
            }
            Work::Restore { snapshot } => {
                self.read(open(false)?, snapshot, BufWriter::with_capacity(1 << 20, output))?;
            }
        }
        Ok(())
    }

    /// Writes the files of a copy as an archive.
    fn read(&self, repository: Repository, id: &str, out: impl Write) -> Result<(), RepositoryError> {
        let reader = repository.reader()?;
        let snapshot = reader.snapshot(id)?;
        let copy = describe(&snapshot);
        self.progress.begin(&copy.volume, copy.size_bytes);
        self.send(Message::Copy(copy));
        match archive(&reader, &snapshot, out, &|bytes| (self.user.report)(bytes)) {
            Ok(size) => {
                self.send(Message::Archived { files: size.files, bytes: size.bytes });
                Ok(())
            }
            Err(ArchiveError::Copy(e)) => Err(e),
            // The daemon has the reason.
            Err(ArchiveError::Output) => Ok(()),
        }
    }

    fn now(&self) -> Timestamp {
        let now_ms = i64::try_from(self.clock.wall().0).unwrap_or_default();
        Timestamp::from_millisecond(now_ms).unwrap_or_default()
    }

    fn save(
        &self,
        mut writer: Writer,
        volumes: &[(String, PathBuf)],
        mut method: SaveMethod,
        tags: &[String],
        lines: &Receiver<String>,
    ) -> Result<(), RepositoryError> {
        let first = self.now();
        let (mut pass, mut parents) = (Pass { began: first, first }, vec![None; volumes.len()]);
        let mut captures = None;
        if method == SaveMethod::Frozen {
            let drafted = Drafted::default();
            parents = self.save_drafts(&mut writer, volumes, tags, first, &drafted)?;
            let copiers = self.or_advise(self.prepare(&writer, volumes, first, &drafted));
            self.send(Message::Prepared);
            let named = lines.recv().ok().and_then(|line| SaveMethod::parse(line.trim()));
            let ended = || RepositoryError::Temporary("save volumes: the daemon has exited".into());
            method = named.ok_or_else(ended)?;
            // Tasks wait for the rest. Without the right to raise the priority it takes longer.
            let _slower = run_in_foreground();
            pass = self.pass_after(first);
            let copiers = copiers.filter(|_| method == SaveMethod::Frozen);
            captures = copiers.and_then(|copiers| self.or_advise(capture(copiers, &writer, volumes, pass)));
        }
        let (messages, watchdog) = (Arc::clone(&self.messages), self.watchdog.clone());
        let mut read = Some(AtEnd::call(move || {
            watchdog.confirm();
            messages(&Message::Read);
        }));
        if captures.is_some() {
            drop(read.take());
        }
        let (mut captures, mut saved) = (captures.into_iter().flatten(), Vec::with_capacity(volumes.len()));
        for (at, ((volume, data), parent)) in volumes.iter().zip(&parents).enumerate() {
            // Containers may be frozen now if there is a first pass, which has counted the files.
            let counted = parent.as_ref().map(|parent| describe(parent).size_bytes);
            self.progress.begin(volume, counted.unwrap_or_else(|| size(data)));
            let (path, snapshot) = (path(volume, method), self.snapshot(volume, method, tags, pass.began));
            saved.push(match captures.next() {
                Some(capture) => writer.save(&capture, &path, snapshot, parent.as_ref(), Kind::Final)?,
                None => {
                    let end = if at + 1 == volumes.len() { read.take() } else { None };
                    let end = end.unwrap_or_else(|| AtEnd::call(|| {}));
                    let source = VolumeSource::new(data, &path, pass, writer.failures(), end);
                    writer.save(&source, &path, snapshot, parent.as_ref(), Kind::Final)?
                }
            });
        }
        writer.confirm(&saved)?;
        saved.iter().for_each(|snapshot| self.send(Message::Copy(describe(snapshot))));
        Ok(())
    }

    /// Returns a pass that begins now, and after the first one even if the clock has been set.
    fn pass_after(&self, first: Timestamp) -> Pass {
        Pass { began: self.now().max(first + Duration::from_nanos(1)), first }
    }

    /// Saves most data, before the containers are frozen. Returns the parents of the copies.
    fn save_drafts(
        &self,
        writer: &mut Writer,
        volumes: &[(String, PathBuf)],
        tags: &[String],
        first: Timestamp,
        drafted: &Drafted,
    ) -> Result<Vec<Option<SnapshotFile>>, RepositoryError> {
        let (method, pass) = (SaveMethod::Frozen, Pass { began: first, first });
        let mut parents = Vec::with_capacity(volumes.len());
        for (volume, data) in volumes {
            self.progress.begin(volume, size(data));
            let source = source_of(writer, volume, data, pass).recording(drafted);
            let snapshot = self.snapshot(volume, method, tags, first);
            parents.push(Some(writer.save(&source, &path(volume, method), snapshot, None, Kind::Draft)?));
        }
        writer.reload()?;
        Ok(parents)
    }

    /// Does as much for the captures as can be done before the containers are frozen.
    fn prepare(
        &self,
        writer: &Writer,
        volumes: &[(String, PathBuf)],
        first: Timestamp,
        drafted: &Drafted,
    ) -> io::Result<Vec<Copier>> {
        let (mut copiers, mut mirrored) = (Vec::with_capacity(volumes.len()), 0);
        for (volume, data) in volumes {
            self.progress.begin(volume, size(data));
            let pass = self.pass_after(first);
            let mut copier = Copier::new(data, drafted.clone(), Arc::clone(&self.user.report));
            mirrored +=
                copier.prepare(&source_of(writer, volume, data, pass), self.now().as_millisecond())?;
            copiers.push(copier);
        }
        if mirrored > 0 {
            self.send(Message::Advice(format!(
                "files of {} MiB are in use, and are read while the tasks are frozen, because their file system has no reflinks: \
                 keep the volumes of this node on XFS or Btrfs, or use --dump or --backup-method stop",
                mirrored >> 20
            )));
        }
        Ok(copiers)
    }

    /// Passes an error on as advice: without captures, the volumes themselves are saved while the containers are frozen.
    fn or_advise<T>(&self, result: io::Result<T>) -> Option<T> {
        let advice = |e: io::Error| {
            format!(
                "changed files are sent while the tasks are frozen, because they cannot be copied on the \
                 disk of this node ({e}): free up space there, or use --backup-method stop"
            )
        };
        result.map_err(|e| self.send(Message::Advice(advice(e)))).ok()
    }

    fn snapshot(&self, volume: &str, method: SaveMethod, tags: &[String], time: Timestamp) -> SnapshotFile {
        let mut snapshot = SnapshotFile {
            time: time.to_zoned(TimeZone::UTC),
            program_version: concat!("swarmd ", env!("CARGO_PKG_VERSION")).to_owned(),
            hostname: self.request.hostname.clone(),
            username: "root".to_owned(),
            ..SnapshotFile::default()
        };
        let own = [tag("volume", volume), tag("method", method.name())];
        own.iter().chain(tags).for_each(|tag| snapshot.tags.add(tag.clone()));
        snapshot
    }
}

/// Returns the files of a volume for a pass whose end is not reported.
fn source_of(writer: &Writer, volume: &str, data: &Path, pass: Pass) -> VolumeSource {
    VolumeSource::new(data, &path(volume, SaveMethod::Frozen), pass, writer.failures(), AtEnd::call(|| {}))
}

/// Captures all volumes, while their containers are frozen.
fn capture(
    copiers: Vec<Copier>,
    writer: &Writer,
    volumes: &[(String, PathBuf)],
    pass: Pass,
) -> io::Result<Vec<Capture>> {
    let all = copiers.into_iter().zip(volumes);
    all.map(|(copier, (volume, data))| {
        copier.capture(&source_of(writer, volume, data, pass), writer.failures())
    })
    .collect()
}

/// Returns the path of a volume, or of its dump, in snapshots.
fn path(volume: &str, method: SaveMethod) -> String {
    if method == SaveMethod::Dumped { format!("/{volume}.dump") } else { format!("/{volume}") }
}
