//! Volumes on a file server that hangs, or whose mounts have gone stale.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use swarm_types::container::{Mount, MountKind, VolumeMount};
use swarm_types::task::{STANDALONE, Task};
use swarm_worker_executor::{Executor, RemoveVolume};
use swarm_worker_runtime::executor::RuntimeExecutor;

use crate::container_task::{daemon, run, task};
use crate::support::{Place, within};

#[derive(Default)]
struct Server {
    is_hung: AtomicBool,
    is_stale: AtomicBool,
    /// Operations that threads of this process have requested. They are always answered, so that a test fails instead of hanging.
    own_calls: Mutex<Vec<u32>>,
}

impl Server {
    /// Serves an empty directory by FUSE, until its last mount is gone.
    fn serve(&self, mut device: File) {
        const GETATTR: u32 = 3;
        const INIT: u32 = 26;
        let mut request = vec![0; 1 << 20];
        while device.read(&mut request).is_ok_and(|size| size > 0) {
            let word = |at: usize| u32::from_ne_bytes(request[at..at + 4].try_into().unwrap());
            let (operation, thread) = (word(4), word(32));
            if operation != INIT && fs::exists(format!("/proc/self/task/{thread}")).unwrap() {
                self.own_calls.lock().unwrap().push(operation);
            } else {
                while self.is_hung.load(Ordering::SeqCst) {
                    std::thread::sleep(Duration::from_millis(10));
                }
            }
            let (error, body) = match operation {
                INIT => (0, vec![7_u32, 22, 0, 0, 0, 4096]),
                _ if self.is_stale.load(Ordering::SeqCst) => (libc::ESTALE, Vec::new()),
                GETATTR => (0, [&[0; 19][..], &[0o40777, 2, 0, 0, 0, 4096, 0]].concat()),
                _ => (libc::ENOSYS, Vec::new()),
            };
            let size = u32::try_from(16 + 4 * body.len()).unwrap();
            let mut answer = [&size.to_ne_bytes(), &(-error).to_ne_bytes(), &request[8..16]].concat();
            answer.extend(body.iter().flat_map(|word| word.to_ne_bytes()));
            // Some requests take no answer.
            drop(device.write_all(&answer));
        }
    }
}

struct Share(Arc<Server>, PathBuf);

impl Share {
    fn mount(place: &Place) -> Share {
        let share = Share(Arc::default(), place.path("share"));
        fs::create_dir_all(&share.1).unwrap();
        let device = File::options().read(true).write(true).open("/dev/fuse").unwrap();
        let options = format!("fd={},rootmode=40000,user_id=0,group_id=0,allow_other", device.as_raw_fd());
        mount(Some("share"), &share.1, Some("fuse"), MsFlags::empty(), Some(options.as_str())).unwrap();
        let server = Arc::clone(&share.0);
        std::thread::spawn(move || server.serve(device));
        share
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.0.is_hung.store(false, Ordering::SeqCst);
        let _gone = umount2(&self.1, MntFlags::MNT_DETACH);
    }
}

/// Returns a task that prints the mode of the volume `files`.
fn reader(place: &Place, id: &str) -> Task {
    let device = place.path("share").display().to_string();
    let options = [("type", "none"), ("o", "bind"), ("device", &device)];
    let options = options.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let kind = MountKind::Volume(VolumeMount { options, no_copy: true, ..VolumeMount::default() });
    let mount = Mount { kind, source: "files".into(), target: "/data".into(), read_only: false };
    task(id, "stat -c %a /data", |spec| spec.container.mounts.push(mount))
}

async fn remove_all(executor: &RuntimeExecutor, tasks: &[&str]) {
    for id in tasks {
        within(executor.remove((*id).into())).await.unwrap();
    }
    within(executor.volumes().remove(RemoveVolume { name: "files".into(), generation: 0 })).await.unwrap();
}

#[tokio::test]
async fn a_hung_share_affects_only_its_own_tasks() {
    let place = Place::default();
    let (executor, share) = (daemon(&place).await, Share::mount(&place));
    assert_eq!(run(&executor, &reader(&place, "before")).await, (0, "777".into()));
    assert_eq!(*share.0.own_calls.lock().unwrap(), [0; 0]);
    share.0.is_hung.store(true, Ordering::SeqCst);
    let others = async {
        assert_eq!(run(&executor, &task("other", "echo up", |_| {})).await, (0, "up".into()));
        assert_eq!(executor.volumes().list(None, true).await.unwrap().len(), 1);
        executor.volumes().digest("files".into()).await.unwrap_err();
        executor.images().disk_usage().await.unwrap();
    };
    let (waiting, own) =
        (reader(&place, "waiting"), Task { service: STANDALONE.into(), ..reader(&place, "own") });
    let (waiting, own, ()) =
        tokio::join!(executor.prepare(&waiting), executor.make_files(&own), within(others));
    for error in [waiting.unwrap_err(), own.unwrap_err()] {
        assert!(error.to_string().ends_with("its file server is not responding"), "{error}");
    }
    remove_all(&executor, &["before", "other", "waiting", "own"]).await;
    assert_eq!(*share.0.own_calls.lock().unwrap(), [0; 0]);
}

#[tokio::test]
async fn a_stale_mount_is_replaced_and_can_be_removed() {
    let place = Place::default();
    let (executor, old) = (daemon(&place).await, Share::mount(&place));
    let prepared = reader(&place, "prepared");
    executor.prepare(&prepared).await.unwrap();
    old.0.is_stale.store(true, Ordering::SeqCst);
    drop(old);
    fs::remove_dir(place.path("share")).unwrap();
    executor.prepare(&reader(&place, "next")).await.unwrap_err();
    executor.start(&prepared).await.expect_err("it would write to the node's disk");
    let new = Share::mount(&place);
    assert_eq!(run(&executor, &prepared).await, (0, "777".into()));
    new.0.is_stale.store(true, Ordering::SeqCst);
    remove_all(&executor, &["prepared", "next"]).await;
    drop(new);
    place.assert_clean();
}
