//! Starts that never finish, due to a bind mount from a file server that does not answer.

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::mount::{MntFlags, MsFlags, mount, umount2};

use crate::support::{Place, bind, within};

/// A FUSE file system that does not answer. A process that opens a file on it blocks until this is dropped, even if
/// killed.
struct Hung {
    device: File,
    dir: PathBuf,
}

impl Hung {
    fn mount(dir: &Path) -> Hung {
        std::fs::create_dir(dir).unwrap();
        let device = File::options().read(true).write(true).open("/dev/fuse").unwrap();
        let options = format!("fd={},rootmode=40000,user_id=0,group_id=0", device.as_raw_fd());
        mount(Some("hung"), dir, Some("fuse"), MsFlags::empty(), Some(options.as_str())).unwrap();
        let mut hung = Hung { device, dir: dir.to_owned() };
        let greeting = hung.request();
        // Answer of FUSE protocol 7.31: length, no error, number of the request; then the version, and defaults for the
        // rest.
        let mut answer = [80u32.to_ne_bytes(), 0u32.to_ne_bytes()].concat();
        answer.extend(&greeting[8..16]);
        answer.extend([7u32, 31, 0, 0, 0, 4096, 1].iter().flat_map(|word| word.to_ne_bytes()));
        answer.resize(80, 0);
        hung.device.write_all(&answer).unwrap();
        hung
    }

    /// Reads the next request, without answering it.
    fn request(&mut self) -> Vec<u8> {
        let mut request = vec![0; 1 << 20];
        let size = self.device.read(&mut request).unwrap();
        request.truncate(size);
        request
    }
}

impl Drop for Hung {
    fn drop(&mut self) {
        // The kernel ends all waiting requests when the device is closed, which happens next.
        let _gone = umount2(&self.dir, MntFlags::MNT_DETACH);
    }
}

#[tokio::test]
async fn a_start_that_hangs_is_stopped_and_removed_when_it_can_be() {
    let place = Place::default();
    let share = place.path("share");
    let mut hung = Hung::mount(&share);
    let mut config = place.shell("true");
    config.mounts = vec![bind(&share.join("data"), "/data", false)];
    place.containers.create("c", config).await.unwrap();
    let containers = place.containers.clone();
    let mut start = tokio::task::JoinSet::new();
    start.spawn(async move { containers.start("c").await.map(drop) });
    let asked = tokio::task::spawn_blocking(move || {
        hung.request();
        hung
    });
    let hung = within(asked).await.unwrap();
    start.shutdown().await;
    let exit = within(place.containers.stop("c", libc::SIGTERM, Duration::from_millis(50))).await.unwrap();
    assert_eq!(exit.error.as_deref(), Some("supervisor lost"));
    let error = within(place.containers.remove("c")).await.unwrap_err();
    assert!(error.to_string().contains("still in use"), "{error}");
    drop(hung);
    within(place.containers.remove("c")).await.unwrap();
    place.assert_clean();
}
