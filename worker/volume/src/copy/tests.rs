//! Tests of copies within one directory of volumes, without reflinks.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, symlink};
use std::path::Path;
use std::sync::Arc;

use nix::fcntl::AT_FDCWD;
use nix::mount::{MsFlags, mount, umount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::stat::{Mode, UtimensatFlags, utimensat};
use nix::sys::time::TimeSpec;
use swarm_types::container::VolumeMount;
use swarm_types::meta::Labels;

use super::super::ContainerKind;
use super::super::entry::{Entry, Kind};
use super::*;

struct At(u64);
impl swarm_types::time::Clock for At {
    fn now(&self) -> Timestamp {
        Timestamp(self.0)
    }
}

fn volumes_at(now_ms: u64) -> (tempfile::TempDir, Volumes) {
    let dir = tempfile::tempdir().unwrap();
    let clock = Arc::new(At(now_ms));
    let volumes = Volumes::open(dir.path().join("volumes"), "/none".into(), clock).unwrap();
    (dir, volumes)
}

fn volumes() -> (tempfile::TempDir, Volumes) {
    volumes_at(12)
}

async fn volume(volumes: &Volumes, name: &str) -> PathBuf {
    volumes.ready(name, &VolumeMount { no_copy: true, ..VolumeMount::default() }, "").await.unwrap()
}

fn archive(volumes: &Volumes, name: &str) -> (Vec<u8>, VolumeContent) {
    let mut archive = Vec::new();
    let content = volumes.read_all(name, &mut archive, None, 1).unwrap();
    (archive, content)
}

/// Sends what has changed since the pass before, and returns the number of bytes.
fn pass(volumes: &Volumes, sent: &mut Sent, arriving: &mut Arriving) -> usize {
    let mut archive = Vec::new();
    let content = volumes.read_all("source", &mut archive, Some(sent), 2).unwrap();
    let is_whole = |_: &[u8], copy: &VolumeContent| Ok(*copy == content);
    arriving.pass(&start("copy"), &archive[..], is_whole).unwrap();
    archive.len()
}

fn start(name: &str) -> VolumeStart {
    VolumeStart { name: name.into(), ..VolumeStart::default() }
}

fn write(volumes: &Volumes, start: &VolumeStart, archive: &[u8]) -> Result<VolumeContent, String> {
    let mut arriving = volumes.arriving();
    let written = arriving.pass(start, archive, |_, _| Ok(true));
    let put = written.and_then(|content| arriving.put().map(|_| content));
    put.map_err(|e| swarm_sys::error::chain(&e))
}

fn set_times(path: &Path, seconds: i64) {
    let modified = TimeSpec::new(seconds, 987_654_321);
    utimensat(AT_FDCWD, path, &modified, &modified, UtimensatFlags::NoFollowSymlink).unwrap();
}

/// Creates files with all properties that old versions of tar lose.
fn fill(root: &Path) {
    let own = |path: &Path| std::os::unix::fs::lchown(path, Some(70), Some(3_000_000)).unwrap();
    let deep = root.join("base").join("d".repeat(200));
    fs::create_dir_all(&deep).unwrap();
    fs::create_dir(root.join("empty")).unwrap();
    let odd = deep.join(OsStr::from_bytes(b"not \xff UTF-8\n"));
    fs::write(&odd, "odd").unwrap();
    fs::hard_link(&odd, root.join("twin")).unwrap();
    symlink("x".repeat(300), root.join("dangling")).unwrap();
    nix::unistd::mkfifo(&root.join("pipe"), Mode::from_bits_truncate(0o620)).unwrap();
    let _socket = std::os::unix::net::UnixListener::bind(root.join("socket")).unwrap();
    // A file of 9 GB with data in three pages, one of them all zeros.
    let sparse = File::create(root.join("sparse")).unwrap();
    for (offset, data) in [(1 << 20, [7; 4096]), (2 << 20, [0; 4096]), (9 << 30, [8; 4096])] {
        sparse.write_all_at(&data, offset).unwrap();
    }
    sparse.set_len((9 << 30) + 100_000).unwrap();
    fs::write(root.join("tool"), "run").unwrap();
    own(&root.join("tool"));
    fs::set_permissions(root.join("tool"), fs::Permissions::from_mode(0o6755)).unwrap();
    xattr::set(root.join("tool"), "user.note", b"two\nlines\0").unwrap();
    // ACL: all rights for the owner, read and write for user 70, none for the group and others.
    let entry = |tag: u16, rights: u16, id: u32| {
        [&tag.to_le_bytes()[..], &rights.to_le_bytes(), &id.to_le_bytes()].concat()
    };
    let none = u32::MAX;
    let entries =
        [entry(1, 7, none), entry(2, 6, 70), entry(4, 0, none), entry(16, 7, none), entry(32, 0, none)];
    let acl = [&2u32.to_le_bytes()[..], &entries.concat()].concat();
    xattr::set(root.join("empty"), "system.posix_acl_default", &acl).unwrap();
    xattr::set(root.join("tool"), "system.posix_acl_access", &acl).unwrap();
    own(&root.join("dangling"));
    own(root);
    fs::set_permissions(root.join("base"), fs::Permissions::from_mode(0o500)).unwrap();
    for name in ["twin", "dangling", "pipe", "sparse", "tool", "base", "empty", ""] {
        set_times(&root.join(name), if name == "tool" { -5 } else { 1_700_000_000 });
    }
}

fn described(path: &Path) -> String {
    let meta = fs::symlink_metadata(path).unwrap();
    let modified = (meta.mtime(), meta.mtime_nsec());
    let mut attributes: Vec<_> =
        xattr::list(path).unwrap().map(|name| (name.clone(), xattr::get(path, &name).unwrap())).collect();
    attributes.sort();
    let size = if meta.is_dir() { 0 } else { meta.len() };
    format!(
        "{:o} {}:{} {size} {} {modified:?} {attributes:?}",
        meta.mode(),
        meta.uid(),
        meta.gid(),
        meta.nlink()
    )
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_copy_has_all_that_the_source_has() {
    let (_dir, volumes) = volumes();
    let source = volume(&volumes, "source").await;
    fill(&source);
    let (bytes, content) = archive(&volumes, "source");
    assert!(bytes.len() < 100_000, "holes are not sent: {}", bytes.len());
    assert_eq!(write(&volumes, &start("copy"), &bytes).unwrap(), content);
    assert_eq!(archive(&volumes, "copy"), (bytes, content.clone()), "the same archive again");
    let copy = volumes.data("copy");
    for name in ["", "twin", "dangling", "pipe", "sparse", "tool", "base", "empty"] {
        assert_eq!(described(&copy.join(name)), described(&source.join(name)), "{name}");
    }
    assert!(!copy.join("socket").exists());
    assert!(fs::metadata(copy.join("sparse")).unwrap().blocks() < 100);
    let odd = copy.join("base").join("d".repeat(200)).join(OsStr::from_bytes(b"not \xff UTF-8\n"));
    assert_eq!(fs::metadata(odd).unwrap().ino(), fs::metadata(copy.join("twin")).unwrap().ino());
    fs::write(copy.join("tool"), "ran").unwrap();
    assert_ne!(archive(&volumes, "copy").1.digest, content.digest, "one letter is another");
}

#[tokio::test]
async fn replaced_data_stays_for_a_week_and_can_return() {
    const NOW: u64 = 1_795_000_000_000;
    let (_dir, volumes) = volumes_at(NOW);
    for name in ["db", "saved"] {
        fs::write(volume(&volumes, name).await.join("row"), name).unwrap();
    }
    let (saved, _) = archive(&volumes, "saved");
    let mut arriving = volumes.arriving();
    arriving.pass(&start("db"), &saved[..], |_, _| Ok(true)).unwrap();
    let former = arriving.put().unwrap().unwrap();
    drop(arriving);
    let row = |name: &str| fs::read_to_string(volumes.data(name).join("row")).unwrap();
    assert_eq!([row("db"), row(&former)], ["saved", "db"]);
    assert!(former.starts_with("db.before-2026-11-"), "{former}");
    let record = volumes.record(&former).unwrap();
    assert_eq!((record.is_local, record.kept_until_ms), (true, NOW + 7 * 24 * 3_600_000));
    let huge = VolumeStart { size_bytes: u64::MAX, ..start("db") };
    assert!(write(&volumes, &huge, &saved).unwrap_err().ends_with(&format!("`swarmctl volume rm {former}`")));

    let other = volumes.put_back("db", &former, Labels::new(), 5).unwrap().unwrap();
    assert_eq!([row("db"), row(&other)], ["db", "saved"]);
    let record = volumes.record("db").unwrap();
    assert_eq!((record.is_local, record.kept_until_ms, record.generation), (false, 0, Some(5)));
    assert_eq!(volumes.list().unwrap().len(), 3);
    volumes.note_start(&other, "c1", false, ContainerKind::Standalone).unwrap();
    assert_eq!(volumes.record(&other).unwrap().kept_until_ms, 0, "a container uses it");
}

#[tokio::test]
async fn replaced_data_is_deleted_when_it_expires_or_is_a_duplicate() {
    const WEEK_MS: u64 = 7 * 24 * 3_600_000;
    let (_dir, volumes) = volumes_at(1000);
    fs::write(volume(&volumes, "db").await.join("row"), "1").unwrap();
    let (bytes, _) = archive(&volumes, "db");
    let replace = |is_written: bool| {
        let before = volumes.change_time().unwrap();
        let at = std::iter::repeat_with(|| volumes.change_time().unwrap()).find(|at| *at > before).unwrap();
        let mut arriving = volumes.arriving();
        arriving.pass(&start("db"), &bytes[..], |_, _| Ok(true)).unwrap();
        if is_written {
            fs::write(volumes.data("db").join("row"), "2").unwrap();
        }
        let kept = arriving.put().unwrap().unwrap();
        volumes.delete_if_unchanged(&kept, at).unwrap();
        kept
    };
    assert!(!volumes.data(&replace(false)).exists());
    let [expiring, mounted] = [true, true].map(replace);
    volume(&volumes, &mounted).await;
    for (now_ms, is_kept) in [(999 + WEEK_MS, true), (1000 + WEEK_MS, false)] {
        Volumes::open(volumes.dir.clone(), "/none".into(), Arc::new(At(now_ms))).unwrap();
        assert_eq!([&expiring, &mounted].map(|name| volumes.data(name).exists()), [is_kept, true]);
    }
}

#[tokio::test]
async fn displaced_data_goes_only_with_the_removal_of_its_own_volume() {
    let (_dir, volumes) = volumes();
    let mount = VolumeMount { generation: 5, ..VolumeMount::default() };
    fs::write(volumes.ready("db", &mount, "").await.unwrap().join("row"), "1").unwrap();
    volumes.displace("db", 9).unwrap();
    for (name, up_to, left) in [("db", 0, 1), ("db", 4, 1), ("db", 9, 1), ("other", 7, 1), ("db", 7, 0)] {
        volumes.delete_remains(name, up_to).unwrap();
        assert_eq!(
            (volumes.kept().unwrap().len(), volumes.data("db").exists()),
            (left, false),
            "{name} {up_to}"
        );
    }
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_failed_exchange_keeps_the_data_that_was_to_return() {
    const FORMER: &str = "db.before-2026-11-21T034203Z";
    let none = None::<&str>;
    unshare(CloneFlags::CLONE_NEWNS).unwrap();
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none).unwrap();
    let (_dir, volumes) = volumes();
    for name in ["db", FORMER] {
        fs::write(volume(&volumes, name).await.join("row"), name).unwrap();
    }
    volumes.change(FORMER, |record| (record.is_local, record.kept_until_ms) = (true, 99)).unwrap();
    let before = volumes.list().unwrap();
    let (bytes, _) = archive(&volumes, FORMER);
    // A mount point cannot be renamed.
    let place = volumes.dir.join("db");
    mount(Some(&place), &place, none, MsFlags::MS_BIND, none).unwrap();
    volumes.put_back("db", FORMER, Labels::new(), 5).unwrap_err();
    let mut arriving = volumes.arriving();
    arriving.pass(&start("db"), &bytes[..], |_, _| Ok(true)).unwrap();
    arriving.put().unwrap_err();
    drop(arriving);
    umount(&place).unwrap();
    assert_eq!(volumes.list().unwrap(), before);
    for name in ["db", FORMER] {
        assert_eq!(fs::read_to_string(volumes.data(name).join("row")).unwrap(), name);
    }
    assert_eq!(fs::read_dir(&volumes.dir).unwrap().count(), 3, "with the reserve; the new copy is gone");
}

#[tokio::test]
#[ignore = "needs root"]
async fn later_passes_send_only_changes() {
    // All changes are long ago, so their times count.
    let (dir, volumes) = volumes_at(u64::MAX);
    let source = volume(&volumes, "source").await;
    fill(&source);
    let all: Vec<u8> = (0..4_000_000u32).map(|at| (at / 7).to_le_bytes()[0]).collect();
    fs::write(source.join("table"), &all).unwrap();
    fs::write(source.join("twin-of-table"), &all).unwrap();
    fs::write(source.join("goes"), "away").unwrap();
    let (mut sent, mut arriving) = (Sent::default(), volumes.arriving());
    assert!(pass(&volumes, &mut sent, &mut arriving) > 8_000_000);
    // One row changes, the file grows, others move, go and come, and attributes change.
    let table = File::options().write(true).open(source.join("table")).unwrap();
    table.write_all_at(b"row", 2_000_000).unwrap();
    table.write_all_at(b"end", 4_000_000).unwrap();
    File::options().write(true).open(source.join("twin-of-table")).unwrap().set_len(1000).unwrap();
    fs::remove_file(source.join("goes")).unwrap();
    fs::create_dir(source.join("goes")).unwrap();
    fs::write(source.join("goes/comes"), "new").unwrap();
    fs::rename(source.join("twin"), source.join("empty/twin")).unwrap();
    xattr::remove(source.join("tool"), "user.note").unwrap();
    let changed = pass(&volumes, &mut sent, &mut arriving);
    assert!(changed < 500_000, "{changed}");
    assert!(pass(&volumes, &mut sent, &mut arriving) < 100_000, "no data");
    arriving.put().unwrap();
    assert!(archive(&volumes, "copy") == archive(&volumes, "source"), "times and attributes too");
    drop(arriving);
    let left = fs::read_dir(dir.path().join("volumes")).unwrap().map(|entry| entry.unwrap().file_name());
    let mut left: Vec<_> = left.collect();
    left.sort();
    assert_eq!(left, [swarm_sys::file::RESERVE, "copy", "source"], "nothing is left over");
}

/// A program that writes through a memory mapping changes a file's times only with the first write to a page.
#[tokio::test]
async fn files_that_have_just_changed_are_compared_by_content() {
    let (_dir, volumes) = volumes();
    let source = volume(&volumes, "source").await;
    let path = source.join("table");
    fs::write(&path, vec![1; 1_000_000]).unwrap();
    let (mut sent, mut arriving) = (Sent::default(), volumes.arriving());
    pass(&volumes, &mut sent, &mut arriving);
    let old = fs::metadata(&path).unwrap();
    let is_known = |sent: &mut Sent| {
        sent.begin(u64::MAX, 1);
        sent.has(b"table", &old)
    };
    assert!(!is_known(&mut sent), "it may change again without a new time");
    sent = Sent::default();
    sent.begin(u64::try_from(old.ctime()).unwrap() * 1000 + 10_000, 1);
    let file = File::open(&path).unwrap();
    let record = sent.open(b"table", &file, &old);
    sent.close(b"table".to_vec(), record);
    assert!(is_known(&mut sent), "its last change is long ago");
}

#[tokio::test]
async fn what_comes_broken_changes_nothing() {
    let (dir, volumes) = volumes();
    fs::write(volume(&volumes, "new").await.join("a"), vec![1; 10_000]).unwrap();
    let old = volume(&volumes, "old").await;
    fs::write(old.join("b"), "2").unwrap();
    let (bytes, content) = archive(&volumes, "new");
    for length in [0, 600, 5000, bytes.len() - 1024] {
        write(&volumes, &start("old"), &bytes[..length]).unwrap_err();
    }
    let differs = volumes.arriving().pass(&start("old"), &bytes[..], |_, copy| Ok(*copy != content));
    assert!(matches!(differs, Err(VolumeError::Differs(_))), "{differs:?}");
    let huge = VolumeStart { size_bytes: u64::MAX, ..start("old") };
    let refused = write(&volumes, &huge, &bytes).unwrap_err();
    assert!(refused.contains("MB left"), "{refused}");
    write(&volumes, &start("../old"), &bytes).unwrap_err();
    assert_eq!(fs::read_to_string(old.join("b")).unwrap(), "2");
    write(&volumes, &start("old"), &bytes).unwrap();
    assert!(!old.join("b").exists() && old.join("a").exists(), "replaced, not mixed");
    let left = fs::read_dir(dir.path().join("volumes")).unwrap().map(|entry| entry.unwrap().file_name());
    let mut left: Vec<_> = left.collect();
    left.sort();
    assert_eq!(
        left,
        [swarm_sys::file::RESERVE, "new", "old", "old.before-1970-01-01T000000Z"],
        "nothing else is left"
    );
}

#[test]
fn a_missing_base_is_reported() {
    let (_dir, volumes) = volumes();
    let start = VolumeStart { base: Some("gone".into()), ..start("db") };
    assert!(!volumes.arriving().clone_base(&start).unwrap());
}

#[tokio::test]
async fn no_name_in_an_archive_leads_out_of_the_volume() {
    let (dir, volumes) = volumes();
    let outside = dir.path().join("outside");
    fs::write(&outside, "").unwrap();
    let entry = |path: &str, kind: Kind| {
        let mut bytes = Vec::new();
        Entry { path: path.into(), kind, attributes: Default::default() }.write(&mut bytes).unwrap();
        bytes
    };
    let file = || Kind::File { size: 0, data: Vec::new() };
    let link = || Kind::Symlink(dir.path().as_os_str().as_bytes().to_vec());
    let (root, end) = (entry("", Kind::Folder), vec![0; 1024]);
    let cases = [
        vec![entry("../x", file())],
        vec![entry("/x", file())],
        vec![entry("..", Kind::Folder)],
        vec![entry("link", link()), entry("link/x", file())],
        vec![entry("x", Kind::HardLink(b"../../outside".to_vec()))],
        vec![entry("link", link()), entry("x", Kind::HardLink(b"link/outside".to_vec()))],
    ];
    for entries in cases {
        let archive = [root.clone(), entries.concat(), end.clone()].concat();
        let refused = write(&volumes, &start("bad"), &archive).unwrap_err();
        assert!(!refused.contains("ended"), "{refused}");
    }
    assert_eq!(fs::metadata(&outside).unwrap().nlink(), 1);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
    assert!(volumes.list().unwrap().is_empty());
}
