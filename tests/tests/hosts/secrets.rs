//! Secrets and configs: files in tasks, updates, and the places where their content can be found.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use nix::sys::statfs::{FsType, statfs};
use swarm_tests::hosts::{Hosts, TaskRow, until};

/// `RAMFS_MAGIC` of linux/magic.h.
const RAMFS: FsType = FsType(0x8584_58f6);
/// Program that runs until it is stopped.
const RUN: &str = "--update-monitor 200ms demo:1 sh -c 'trap \"exit 0\" TERM; sleep 1000 & wait'";

#[test]
fn secrets_and_configs_of_tasks() {
    let hosts = Hosts::patient(3, 1);
    files_have_target_owner_and_mode(&hosts);
    update_replaces_a_secret(&hosts);
    a_new_version_is_rolled_out_and_back(&hosts);
    what_is_in_use_stays(&hosts);
    secrets_are_in_memory_only(&hosts);
    hosts.end();
}

/// Writes a file and creates a secret or config from it, through a manager that does not lead.
fn create(h: &Hosts, kind: &str, name: &str, bytes: &[u8], flags: &str) {
    let file = h.scratch().join(name);
    fs::write(&file, bytes).unwrap();
    h.ok("m2", &format!("{kind} create {flags} {name} {}", file.display()));
}

/// Returns the path of a file in a task, as this machine sees it.
fn file(h: &Hosts, task: &TaskRow, path: &str) -> PathBuf {
    PathBuf::from(format!("/proc/{}/root{path}", h.pid_of("m1", &task.id)))
}

fn read(h: &Hosts, task: &TaskRow, path: &str) -> String {
    let path = file(h, task, path);
    fs::read(&path)
        .map_or_else(|e| format!("{}: {e}", path.display()), |b| String::from_utf8_lossy(&b).into_owned())
}

fn files_have_target_owner_and_mode(h: &Hosts) {
    use std::os::unix::fs::MetadataExt;
    let bytes = b"\xef\xbb\xbfa\r\n\0\xff no newline";
    create(h, "secret", "c35", bytes, "-l tier=db");
    create(h, "config", "c36", b"listen {{.Task.Slot}} {{secret \"key\"}}\n", "--template-driver golang");
    create(h, "secret", "key", b"k1", "");
    h.ok(
        "m2",
        &format!(
            "service create --network none -q --name c35 --secret c35 --secret source=key,target=other,uid=7,gid=8,mode=0400 \
             --config source=c36,target=/etc/app/c36.conf {RUN}"
        ),
    );
    let task = h.until_running("m3", "c35", 1).remove(0);
    // The id on the host of the container's root.
    let first = |map: &str| -> u32 {
        let text = fs::read_to_string(format!("/proc/{}/{map}", h.pid_of("m1", &task.id))).unwrap();
        text.split_whitespace().nth(1).unwrap().parse().unwrap()
    };
    let look = |path: &str| {
        let meta = fs::metadata(file(h, &task, path)).unwrap();
        (meta.uid() - first("uid_map"), meta.gid() - first("gid_map"), meta.mode() & 0o7777)
    };
    assert_eq!(fs::read(file(h, &task, "/run/secrets/c35")).unwrap(), bytes);
    assert_eq!(look("/run/secrets/c35"), (0, 0, 0o444));
    assert_eq!(look("/run/secrets/other"), (7, 8, 0o400));
    assert_eq!(read(h, &task, "/etc/app/c36.conf"), "listen 1 k1\n");
    h.refused(
        "m2",
        &format!("service create --network none --secret c35 --secret source=key,target=c35 {RUN}"),
        "duplicate target",
    );
    h.refused("m2", &format!("service create --network none --secret none {RUN}"), "none");
    h.ok("m2", "service rm c35");
}

fn update_replaces_a_secret(h: &Hosts) {
    create(h, "secret", "old", b"1", "");
    create(h, "secret", "new", b"2", "");
    h.ok("m2", &format!("service create --network none -q --name c15 --secret source=old,target=pass {RUN}"));
    h.ok("m2", "service update -q --secret-rm old --secret-add source=new,target=pass c15");
    let task = h.until_running("m2", "c15", 1).remove(0);
    assert_eq!(read(h, &task, "/run/secrets/pass"), "2");
    // A rollback still needs the old secret.
    h.ok("m2", "service rm c15");
    h.ok("m2", "secret rm old new");
}

fn a_new_version_is_rolled_out_and_back(h: &Hosts) {
    create(h, "secret", "rotated", b"one", "");
    h.ok("m2", &format!("service create --network none -q --name follows --secret rotated {RUN}"));
    h.ok(
        "m2",
        &format!("service create --network none -q --name pinned --secret source=rotated,pinned {RUN}"),
    );
    let kept = h.until_running("m2", "pinned", 1);
    let next = h.scratch().join("next");
    fs::write(&next, b"two").unwrap();
    let said = h.ctl("m3", &format!("secret update rotated {}", next.display()));
    assert!(said.code == 0 && said.err.contains("follows gets version 2"), "{said}");
    let secret = |service: &str| read(h, &h.until_running("m2", service, 1)[0], "/run/secrets/rotated");
    assert_eq!((secret("follows").as_str(), secret("pinned").as_str()), ("two", "one"));
    assert_eq!(h.until_running("m2", "pinned", 1), kept, "it is not touched");
    h.ok("m2", "service rollback -q follows");
    assert_eq!(secret("follows"), "one", "the old text is back");
    let versions = h.rows("m2", "secret ls --all --filter name=rotated");
    assert_eq!(versions.len(), 2, "{versions:?}");
    h.ok("m3", "service rollback -q --to 2 follows");
    assert_eq!(secret("follows"), "two", "the text of version 2");
    let history = h.rows("m2", "service history follows");
    assert_eq!(history.len(), 4, "{history:?}");
    h.refused("m2", "service rollback --to 9 follows", "available versions are 1 to 4");
    h.ok("m2", "service rm follows pinned");
    h.ok("m2", "secret rm rotated");
}

fn what_is_in_use_stays(h: &Hosts) {
    create(h, "config", "used", b"x", "");
    h.ok("m2", &format!("service create --network none -q --name user --config used {RUN}"));
    h.refused("m3", "config rm used", "in use by service user");
    h.ok("m2", "service rm user");
    h.ok("m2", "config rm used");
    h.refused("m2", "config inspect used", "no such config: used");
}

/// Unique text, in the encodings in which it could be stored.
struct Marker(Vec<Vec<u8>>);

impl Marker {
    fn new(text: &str) -> Marker {
        let numbers: Vec<_> = text.bytes().take(12).map(|b| b.to_string()).collect();
        let hex: String = text.bytes().map(|b| format!("{b:02x}")).collect();
        Marker(vec![text.into(), numbers.join(",").into(), numbers.join(", ").into(), hex.into()])
    }
    fn is_in(&self, bytes: &[u8]) -> bool {
        self.0.iter().any(|form| bytes.windows(form.len()).any(|part| part == form.as_slice()))
    }
    /// Returns the files below a directory that contain the text, with true for those on a file system that is
    /// never written to a disk.
    fn files(&self, dir: &Path) -> BTreeMap<PathBuf, bool> {
        let (mut open, mut found) = (vec![dir.to_owned()], BTreeMap::new());
        while let Some(dir) = open.pop() {
            for entry in fs::read_dir(&dir).into_iter().flatten().flatten() {
                let (path, kind) = (entry.path(), entry.file_type());
                if kind.as_ref().is_ok_and(fs::FileType::is_dir) {
                    open.push(path);
                } else if kind.is_ok_and(|kind| kind.is_file())
                    && fs::read(&path).is_ok_and(|bytes| self.is_in(&bytes))
                {
                    let is_memory = statfs(&path).is_ok_and(|fs| fs.filesystem_type() == RAMFS);
                    found.insert(path, is_memory);
                }
            }
        }
        found
    }
}

/// Returns a host's state directory as its daemon sees it, with the daemon's mounts.
fn seen_by_daemon(h: &Hosts, host: &str) -> PathBuf {
    let (pid, state) = (h.cluster.daemon_pid(host).unwrap(), h.cluster.state_dir(host));
    PathBuf::from(format!("/proc/{pid}/root{}", state.parent().unwrap().display()))
}

fn secrets_are_in_memory_only(h: &Hosts) {
    let text = format!("marker-{}-of-a-secret", h.cluster.name());
    let marker = Marker::new(&text);
    create(h, "secret", "hidden", text.as_bytes(), "");
    fs::remove_file(h.scratch().join("hidden")).unwrap();
    h.ok(
        "m2",
        &format!("service create --network none -q --name hidden --constraint node.hostname==w1 --secret hidden {RUN}"),
    );
    let task = h.until_running("m2", "hidden", 1).remove(0);
    let there = || read(h, &task, "/run/secrets/hidden") == text;
    assert!(there());
    // After a restart the daemon has the secrets of its tasks, and none was written to the disk meanwhile.
    h.cluster.kill_daemon("w1").unwrap();
    h.cluster.start("w1").unwrap();
    h.until_node("m1", "w1", "Status", "Ready");
    assert_eq!(h.until_running("m2", "hidden", 1), std::slice::from_ref(&task), "the task went on");
    assert!(there());
    for host in ["m1", "m2", "m3", "w1"] {
        let found = marker.files(&seen_by_daemon(h, host));
        assert_eq!(!found.is_empty(), host == "w1", "{host}: {found:?}");
        assert!(found.values().all(|is_memory| *is_memory), "{host}: {found:?}");
        let log = fs::read(h.cluster.log(host)).unwrap();
        assert!(!log.is_empty() && !marker.is_in(&log), "the log of {host}");
    }
    for line in [
        "secret ls --all --format json",
        "secret inspect hidden",
        "secret inspect --pretty hidden",
        "service inspect hidden",
        "service ps --format json hidden",
        "service logs hidden",
        "service history hidden",
        "events --audit",
        &format!("task inspect {}", task.id),
    ] {
        let said = h.ctl("m2", line);
        assert!(said.code == 0 && !marker.is_in(format!("{said}").as_bytes()), "{line}: {said}");
    }
    h.ok("m2", "service rm hidden");
    until("it went with its last task", || marker.files(&seen_by_daemon(h, "w1")).is_empty());
}
