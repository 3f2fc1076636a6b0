//! [`DirectoryWatch`]: waits for changes of a directory. All watches of the process share one inotify instance, because
//! root has only 128 by default, and systemd needs them too.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};

use nix::errno::Errno;
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify, WatchDescriptor};
use swarm_sys::lock;
use tokio::sync::watch;

/// Created for the first watch, with a thread that reads its events.
static INSTANCE: Mutex<Option<Arc<Instance>>> = Mutex::new(None);

struct Instance {
    inotify: Inotify,
    /// Watches of one directory have the same descriptor. The number counts them.
    watches: Mutex<BTreeMap<WatchDescriptor, (usize, watch::Sender<()>)>>,
}

impl Instance {
    fn get() -> io::Result<Arc<Instance>> {
        let mut current = lock(&INSTANCE);
        if let Some(instance) = &*current {
            return Ok(Arc::clone(instance));
        }
        let instance =
            Arc::new(Instance { inotify: Inotify::init(InitFlags::IN_CLOEXEC)?, watches: Mutex::default() });
        let reader = Arc::clone(&instance);
        std::thread::Builder::new().name("inotify".into()).spawn(move || reader.dispatch())?;
        Ok(Arc::clone(current.insert(instance)))
    }

    fn dispatch(&self) {
        loop {
            let events = match self.inotify.read_events() {
                Ok(events) => events,
                Err(Errno::EINTR) => continue,
                Err(error) => return tracing::warn!(%error, "cannot watch log files: followers are delayed"),
            };
            let watches = lock(&self.watches);
            for (_, changes) in events.iter().filter_map(|event| watches.get(&event.wd)) {
                changes.send_replace(());
            }
        }
    }
}

/// Watches a directory for files that are written, created or moved, and for its own removal.
pub(crate) struct DirectoryWatch {
    instance: Arc<Instance>,
    descriptor: WatchDescriptor,
    changes: watch::Receiver<()>,
}

impl DirectoryWatch {
    pub(crate) fn new(dir: &Path) -> io::Result<DirectoryWatch> {
        let flags = AddWatchFlags::IN_MODIFY
            | AddWatchFlags::IN_CREATE
            | AddWatchFlags::IN_MOVE
            | AddWatchFlags::IN_MOVE_SELF
            | AddWatchFlags::IN_DELETE_SELF;
        let instance = Instance::get()?;
        let mut watches = lock(&instance.watches);
        let descriptor = instance.inotify.add_watch(dir, flags)?;
        let (count, changes) = watches.entry(descriptor).or_default();
        *count += 1;
        Ok(DirectoryWatch { instance: Arc::clone(&instance), descriptor, changes: changes.subscribe() })
    }

    /// Returns when the directory has changed since the last call.
    pub(crate) async fn changed(&mut self) {
        self.changes.changed().await.expect("the sender lives as long as its watches");
    }
}

impl Drop for DirectoryWatch {
    fn drop(&mut self) {
        let mut watches = lock(&self.instance.watches);
        match watches.get_mut(&self.descriptor) {
            Some((count, _)) if *count > 1 => *count -= 1,
            _ => {
                watches.remove(&self.descriptor);
                // Fails if the directory is gone, which has ended the watch.
                let _ended = self.instance.inotify.rm_watch(self.descriptor);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn watches_share_one_instance_and_outlive_each_other() {
        let dir = tempfile::tempdir().unwrap();
        let mut watches: Vec<_> = (0..16).map(|_| DirectoryWatch::new(dir.path()).unwrap()).collect();
        let open =
            fs::read_dir("/proc/self/fd").unwrap().filter_map(|fd| fs::read_link(fd.ok()?.path()).ok());
        assert_eq!(open.filter(|target| target.ends_with("anon_inode:inotify")).count(), 1);
        watches.truncate(2);
        fs::write(dir.path().join("log"), "line").unwrap();
        let descriptor = watches[0].descriptor;
        for mut watch in watches {
            tokio::time::timeout(Duration::from_secs(60), watch.changed()).await.unwrap();
        }
        assert_eq!(
            Instance::get().unwrap().inotify.rm_watch(descriptor),
            Err(Errno::EINVAL),
            "already removed"
        );
    }
}
