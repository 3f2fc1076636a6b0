//! Copies are compared with their volumes, and with those of Debian's `restic`.

mod pool;
mod snapshot;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{BufReader, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, symlink};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};

use swarm_sys::lock;
use swarm_sys::walk::Walk;
use swarm_types::container::VolumeMount;
use swarm_types::time::{Clock, Timestamp};
use swarm_worker_executor::saved_volume::{SaveMethod, SavedVolume};
use swarm_worker_executor::volume::{VolumeContent, VolumeStart};
use swarm_worker_repository::{
    Access, Kind, ReadSource, Repository, RepositoryError, SnapshotFile, User, jiff,
};

use super::capture::Copier;
use super::message::{Marks, Message, Request, Work};
use super::program::Job;
use super::source::{AtEnd, Drafted, Pass, VolumeSource};
use crate::Volumes;

const PASSWORD: &str = "a password";

struct Now;
impl Clock for Now {
    #[allow(clippy::disallowed_methods)] // compared with the times of files
    fn now(&self) -> Timestamp {
        let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
        Timestamp(u64::try_from(since.as_millis()).unwrap())
    }
}

/// A node with volumes, and a repository in a folder.
struct Node {
    dir: tempfile::TempDir,
    volumes: Volumes,
}

impl Node {
    fn new() -> Node {
        let dir = tempfile::tempdir().unwrap();
        let volumes = Volumes::open(dir.path().join("volumes"), "/none".into(), Arc::new(Now)).unwrap();
        Node { dir, volumes }
    }

    fn repository(&self) -> PathBuf {
        self.dir.path().join("copies")
    }

    async fn volume(&self, name: &str) -> PathBuf {
        self.volumes.ready(name, &VolumeMount { no_copy: true, ..VolumeMount::default() }, "").await.unwrap()
    }

    /// Runs a job. `prepared` is called when the daemon would freeze the containers.
    fn run(
        &self,
        work: Work,
        prepared: impl Fn() + Send + Sync + 'static,
    ) -> Result<(Vec<Message>, Vec<u8>), RepositoryError> {
        self.run_with(work, prepared, || {})
    }

    /// The same; `thawed` is called when the daemon would thaw them.
    fn run_with(
        &self,
        work: Work,
        prepared: impl Fn() + Send + Sync + 'static,
        thawed: impl Fn() + Send + Sync + 'static,
    ) -> Result<(Vec<Message>, Vec<u8>), RepositoryError> {
        let url = self.repository().display().to_string();
        let access = Access { url, password: PASSWORD.into(), login: BTreeMap::new() };
        let cache = self.dir.path().join("cache");
        let request = Request { access, hostname: "node1".into(), node: "n1".into(), cache, work };
        let (daemon, input) = UnixStream::pair().unwrap();
        let (sent, mut output) = (Arc::new(Mutex::new(Vec::new())), Vec::new());
        let messages = Arc::clone(&sent);
        let answers = daemon.try_clone().unwrap();
        let send = move |message: &Message| {
            if matches!(message, Message::Prepared) {
                prepared();
                (&answers).write_all(b"frozen\n").unwrap();
            }
            if matches!(message, Message::Read) {
                thawed();
            }
            let text = serde_json::to_string(message).unwrap();
            lock(&messages).push(serde_json::from_str(&text).unwrap());
        };
        // The end of the daemon would end this process.
        std::mem::forget(daemon);
        let job = Job::new(request, Arc::new(Now), Arc::new(send));
        job.run(BufReader::new(input), &mut output)?;
        let sent = std::mem::take(&mut *lock(&sent));
        Ok((sent, output))
    }

    fn copies(&self, work: Work) -> Vec<SavedVolume> {
        let (messages, _) = self.run(work, || {}).unwrap();
        messages
            .into_iter()
            .filter_map(|message| if let Message::Copy(copy) = message { Some(copy) } else { None })
            .collect()
    }

    fn save(&self, name: &str, method: SaveMethod) -> SavedVolume {
        let volumes = vec![(name.to_owned(), self.volumes.data(name))];
        self.copies(save(volumes, method)).remove(0)
    }

    /// Restores a copy as the volume `name`.
    fn restore(&self, snapshot: &str, name: &str) {
        let (messages, archive) = self.run(Work::Restore { snapshot: snapshot.into() }, || {}).unwrap();
        let sizes = |message: &Message| {
            if let Message::Archived { files, bytes } = message { Some((*files, *bytes)) } else { None }
        };
        let size = messages.iter().find_map(sizes).unwrap();
        let mut arriving = self.volumes.arriving();
        let is_whole = |_, content: &VolumeContent| Ok((content.files, content.bytes) == size);
        let start = VolumeStart { name: name.into(), ..VolumeStart::default() };
        arriving.pass(&start, &archive[..], is_whole).unwrap();
        arriving.put().unwrap();
    }

    fn content(&self, name: &str) -> VolumeContent {
        self.volumes.read_all(name, std::io::sink(), None, 1).unwrap()
    }

    fn restic(&self, args: &[&str]) -> String {
        let mut command = Command::new("restic");
        command
            .arg("--no-cache")
            .arg("-r")
            .arg(self.repository())
            .args(args)
            .env("RESTIC_PASSWORD", PASSWORD);
        let output = command.output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(output.status.success(), "{args:?}: {text}{}", String::from_utf8_lossy(&output.stderr));
        text
    }
}

fn save(volumes: Vec<(String, PathBuf)>, method: SaveMethod) -> Work {
    let (cluster, cluster_id) = ("shop".into(), "c1".into());
    let is_prepared = method == SaveMethod::Frozen;
    let marks = Marks { is_prepared, is_requested: !is_prepared, is_unfinished: false };
    Work::Save { volumes, method, cluster, cluster_id, marks, origins: Vec::new() }
}

/// Bytes that cannot be compressed.
fn noise(length: usize) -> Vec<u8> {
    let mut state = 7u64;
    let mut next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        state.to_be_bytes()[0]
    };
    (0..length).map(|_| next()).collect()
}

fn fill(root: &Path) {
    fs::create_dir_all(root.join("base/deep")).unwrap();
    fs::create_dir(root.join("empty")).unwrap();
    fs::write(root.join("base/table"), noise(1_500_000)).unwrap();
    fs::write(root.join("base/deep").join(OsStr::from_bytes(b"odd \"\xff\"\n")), "odd").unwrap();
    fs::hard_link(root.join("base/table"), root.join("twin")).unwrap();
    symlink("base/none", root.join("link")).unwrap();
    nix::unistd::mkfifo(&root.join("pipe"), nix::sys::stat::Mode::from_bits_truncate(0o620)).unwrap();
    let sparse = File::create(root.join("sparse")).unwrap();
    sparse.write_all_at(b"data", 20 << 20).unwrap();
    fs::write(root.join("tool"), "run").unwrap();
    std::os::unix::fs::lchown(root.join("tool"), Some(70), Some(3_000_000)).unwrap();
    std::os::unix::fs::lchown(root.join("link"), Some(70), Some(70)).unwrap();
    fs::set_permissions(root.join("tool"), fs::Permissions::from_mode(0o4755)).unwrap();
    fs::set_permissions(root.join("base"), fs::Permissions::from_mode(0o1700)).unwrap();
    xattr::set(root.join("tool"), "user.note", b"two\nlines\0").unwrap();
}

fn described(path: &Path) -> String {
    let about = fs::symlink_metadata(path).unwrap();
    let note = xattr::get(path, "user.note").unwrap_or_default();
    let size = if about.is_dir() { 0 } else { about.len() };
    let modified = (about.mtime(), about.mtime_nsec());
    format!(
        "{:o} {}:{} {size} {} {modified:?} {note:?}",
        about.mode(),
        about.uid(),
        about.gid(),
        about.nlink()
    )
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, restic"]
async fn restic_reads_our_copies_and_we_read_those_of_restic() {
    let node = Node::new();
    assert!(node.copies(Work::List { creates: true }).is_empty());
    let data = node.volume("db").await;
    fill(&data);
    let saved = node.save("db", SaveMethod::Stopped);
    assert_eq!(
        (saved.volume.as_str(), saved.method(), saved.hostname.as_str()),
        ("db", SaveMethod::Stopped, "node1")
    );
    assert!(saved.added_bytes > 1_500_000 && saved.added_bytes < 2_500_000, "{saved:?}");

    let snapshots =
        node.restic(&["snapshots", "--host", "node1", "--tag", "volume=db,method=stopped,cluster=shop"]);
    assert!(snapshots.contains("/db"), "{snapshots}");
    let checked = node.restic(&["check", "--read-data"]);
    assert!(checked.contains("no errors were found"), "{checked}");
    let target = node.dir.path().join("target");
    node.restic(&["restore", &saved.snapshot_id, "--target", &target.display().to_string()]);
    for name in ["", "base", "base/table", "twin", "link", "pipe", "sparse", "tool", "empty"] {
        assert_eq!(described(&target.join("db").join(name)), described(&data.join(name)), "{name}");
    }
    assert!(fs::read(target.join("db/base/table")).unwrap() == noise(1_500_000));
    assert!(target.join("db/base/deep").join(OsStr::from_bytes(b"odd \"\xff\"\n")).exists());

    node.restore(&saved.snapshot_id, "copy");
    assert_eq!(node.content("copy"), node.content("db"));
    let copy = node.volumes.data("copy");
    assert_eq!(described(&copy.join("tool")), described(&data.join("tool")));
    assert!(fs::metadata(copy.join("sparse")).unwrap().blocks() < 5000, "holes stay");

    node.restic(&["backup", "--host", "other", &data.display().to_string()]);
    let copies = node.copies(Work::List { creates: false });
    assert_eq!(copies.len(), 2);
    assert_eq!((copies[1].volume.as_str(), copies[1].hostname.as_str()), ("_data", "other"));
    node.restore(&copies[1].snapshot_id, "theirs");
    assert_eq!(node.content("theirs"), node.content("db"));
}

#[tokio::test(flavor = "multi_thread")]
async fn later_copies_send_what_has_changed_up_to_the_frozen_moment() {
    let node = Node::new();
    node.copies(Work::List { creates: true });
    let table = node.volume("db").await.join("table");
    fs::write(&table, noise(30_000_000)).unwrap();
    let first = node.save("db", SaveMethod::Running);
    assert!(first.added_bytes > 30_000_000);
    let write = |path: &Path, text: &[u8], at: u64| {
        File::options().write(true).open(path).unwrap().write_all_at(text, at).unwrap();
    };
    write(&table, b"row", 10_000_000);
    let volumes = vec![("db".to_owned(), node.volumes.data("db"))];
    let changing = table.clone();
    let work = save(volumes, SaveMethod::Frozen);
    let (messages, _) = node.run(work, move || write(&changing, b"late", 20_000_000)).unwrap();
    let place = |is: fn(&Message) -> bool| messages.iter().position(is).unwrap();
    let read = place(|message| matches!(message, Message::Read));
    assert!(place(|message| matches!(message, Message::Prepared)) < read);
    assert!(
        read < place(|message| matches!(message, Message::Copy(_))),
        "the tasks go on before the copy is checked"
    );
    let copies = node.copies(Work::List { creates: false });
    assert_eq!(copies.len(), 2, "the first pass is no copy");
    assert_eq!((copies[1].method(), copies[1].prepared), (SaveMethod::Frozen, true));
    assert_eq!((copies[0].prepared, copies[0].cluster_id.as_str()), (false, "c1"));
    assert!(copies[0].requested && !copies[1].requested);
    assert!(
        copies[1].added_bytes < 17_000_000,
        "both changes, with the pieces around them: {}",
        copies[1].added_bytes
    );
    node.restore(&copies[1].snapshot_id, "copy");
    assert_eq!(node.content("copy"), node.content("db"));
    node.run(Work::Check { snapshot: copies[0].snapshot_id.clone() }, || {}).unwrap();
    let (messages, _) = node
        .run(Work::Remove { snapshots: vec![copies[0].snapshot_id.clone()], backups: Vec::new() }, || {})
        .unwrap();
    assert!(messages.iter().any(|message| matches!(message, Message::Freed(_))));
    node.run(Work::Check { snapshot: copies[1].snapshot_id.clone() }, || {}).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn a_copy_has_the_frozen_moment_of_all_volumes_though_it_is_sent_after_the_thaw() {
    let node = Node::new();
    node.copies(Work::List { creates: true });
    let (db, log) = (node.volume("db").await, node.volume("log").await);
    fs::write(db.join("table"), noise(5_000_000)).unwrap();
    fs::hard_link(db.join("table"), db.join("twin")).unwrap();
    fill(&log);
    let volumes = vec![("db".to_owned(), db.clone()), ("log".to_owned(), log.clone())];
    let change = move |text: &str| {
        let table = File::options().write(true).open(db.join("table")).unwrap();
        table.write_all_at(text.as_bytes(), 3_000_000).unwrap();
        fs::write(log.join("tool"), text).unwrap();
        fs::write(log.join(text), text).unwrap();
    };
    let (early, store, frozen) = (change.clone(), node.volumes.clone(), Arc::new(Mutex::new(Vec::new())));
    let found = Arc::clone(&frozen);
    let thawed = move || {
        for name in ["db", "log"] {
            lock(&found).push(store.read_all(name, std::io::sink(), None, 1).unwrap());
        }
        change("after");
    };
    let (messages, _) =
        node.run_with(save(volumes, SaveMethod::Frozen), move || early("before"), thawed).unwrap();
    let is_refused =
        |message: &Message| matches!(message, Message::Advice(text) if text.contains("cannot be copied"));
    assert!(!messages.iter().any(is_refused), "{messages:?}");
    for copy in node.copies(Work::List { creates: false }) {
        node.restore(&copy.snapshot_id, &format!("{}-copy", copy.volume));
    }
    assert_eq!(*lock(&frozen), [node.content("db-copy"), node.content("log-copy")]);
    assert_ne!(node.content("db-copy"), node.content("db"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unchanged_file_that_the_target_lacks_is_saved_only_as_it_was_frozen() {
    let node = Node::new();
    node.copies(Work::List { creates: true });
    let data = node.volume("db").await;
    fs::write(data.join("row"), "42").unwrap();
    let url = node.repository().display().to_string();
    let access = Access { url, password: PASSWORD.into(), login: BTreeMap::new() };
    let (hostname, clock, report) = ("node1".to_owned(), Arc::new(Now), Arc::new(|_: u64| {}));
    let user = User { hostname, node: "n1".into(), cache: None, clock, report };
    let mut writer = Repository::open(&access, &user, false).unwrap().writer().unwrap();
    // Long after the file was written.
    let pass = Pass { began: jiff::Timestamp::MAX, first: jiff::Timestamp::MAX };
    let failures = writer.failures();
    let source = || VolumeSource::new(&data, "/db", pass, failures.clone(), AtEnd::call(|| {}));
    let drafted = Drafted::default();
    assert_eq!(source().recording(&drafted).entries().count(), 2);
    let capture = || {
        let copier = Copier::new(&data, drafted.clone(), Arc::clone(&user.report));
        copier.capture(&source(), failures.clone()).unwrap()
    };
    let (same, changed) = (capture(), capture());
    let row = same.entries().flatten().find_map(|entry| entry.open).unwrap();
    assert_eq!(std::io::read_to_string(row).unwrap(), "42");
    fs::write(data.join("row"), "4711").unwrap();
    let refused = writer.save(&changed, "/db", SnapshotFile::default(), None, Kind::Final).unwrap_err();
    assert!(refused.to_string().contains("has changed since the freeze"), "{refused}");
    assert!(node.copies(Work::List { creates: false }).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_are_listed_though_the_backups_of_clusters_are_not() {
    let node = Node::new();
    node.copies(Work::List { creates: true });
    fs::write(node.volume("db").await.join("row"), "42").unwrap();
    node.save("db", SaveMethod::Stopped);
    fs::write(node.repository().join("cluster"), "no folder").unwrap();
    let (messages, _) = node.run(Work::List { creates: false }, || {}).unwrap();
    let [Message::Copy(copy), Message::Unlisted(why)] = &messages[..] else { panic!("{messages:?}") };
    assert_eq!(copy.volume, "db");
    let folder = format!("list cluster/ at {}: Not a directory", node.repository().display());
    assert!(why.starts_with(&folder), "{why}");
    let refused = node.run(Work::List { creates: true }, || {}).map(drop).unwrap_err();
    assert!(refused.to_string().starts_with(&folder), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_that_the_target_has_lost_is_saved_again() {
    let node = Node::new();
    node.copies(Work::List { creates: true });
    let (data, packs) = (node.volume("db").await, node.repository().join("data"));
    fs::create_dir(data.join("same")).unwrap();
    symlink("target", data.join("same/link")).unwrap();
    node.save("db", SaveMethod::Stopped);
    let first: Vec<_> = Walk::new(&packs).unwrap().flatten().filter(|entry| entry.about.is_file()).collect();
    assert!(!first.is_empty());
    // The second copy has the directories above `same` in a pack of its own.
    fs::write(data.join("new"), "1").unwrap();
    node.save("db", SaveMethod::Stopped);
    for entry in first {
        fs::remove_file(packs.join(entry.path)).unwrap();
    }
    let saved = node.save("db", SaveMethod::Stopped);
    node.restore(&saved.snapshot_id, "copy");
    assert_eq!(fs::read_link(node.volumes.data("copy").join("same/link")).unwrap(), Path::new("target"));
}
