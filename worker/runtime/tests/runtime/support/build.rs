//! A node that builds images.

use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use swarm_worker_build::{Builder, ProcessSettings};
use swarm_worker_executor::ArchiveStream;
use swarm_worker_executor::build::{Build, BuildEventKind};
use swarm_worker_image::ImageStore;
use swarm_worker_runtime::build_steps::BuildSteps;
use swarm_worker_runtime::cgroup::Controllers;
use swarm_worker_runtime::container::Settings;

use super::{DEADLINE, SystemClock, daemon, shim, within};

/// A node that builds.
pub struct Node {
    pub dir: tempfile::TempDir,
    pub images: ImageStore,
    pub builder: Arc<Builder>,
    cgroup: String,
}

impl Node {
    pub fn new(name: &str) -> Node {
        Node::with_memory(name, 1 << 30)
    }

    /// Creates a node with this memory limit for each build.
    pub fn with_memory(name: &str, memory_bytes: u64) -> Node {
        assert!(nix::unistd::geteuid().is_root(), "these tests make containers: run them as root");
        let dir = tempfile::tempdir().unwrap();
        let images = ImageStore::open(dir.path().join("images")).unwrap();
        let cgroup = format!("/swarmd-test-{}-{name}", std::process::id());
        let place = Settings { root: dir.path().join("none"), cgroup_parent: cgroup.clone(), shim: shim() };
        let process = ProcessSettings { program: daemon(), memory_bytes };
        let (build_dir, clock) = (dir.path().join("build"), Arc::new(SystemClock));
        let steps = Arc::new(BuildSteps::open(&build_dir, place, clock.clone()).unwrap());
        let builder = Builder::new(images.clone(), build_dir, steps, process, clock);
        Node { dir, images, builder: Arc::new(builder), cgroup }
    }

    /// Builds an image, and returns its ID and all output, or the error.
    pub async fn build(
        &self,
        text: &str,
        files: &[(&str, &str)],
        build: Build,
    ) -> Result<(String, String), String> {
        self.build_with(text, context(files), build).await
    }

    /// Builds an image with any files as context.
    pub async fn build_with(
        &self,
        text: &str,
        context: ArchiveStream,
        build: Build,
    ) -> Result<(String, String), String> {
        let build = Build { dockerfile: Bytes::from(text.to_owned()), ..build };
        let mut events = self.builder.build(build, context);
        let mut said = String::new();
        while let Some(event) = within(events.next()).await {
            match event.map_err(|e| format!("{e}\n{said}"))?.kind {
                BuildEventKind::Step(text) => said += &format!("\n{text}\n"),
                BuildEventKind::Output(bytes) | BuildEventKind::ErrorOutput(bytes) => {
                    said += &String::from_utf8_lossy(&bytes);
                }
                BuildEventKind::Exited { args, code } => said += &format!("EXIT {code} of {args:?}\n"),
                BuildEventKind::StepDone { cached, .. } => said += if cached { "CACHED\n" } else { "DONE\n" },
                BuildEventKind::Warning(text) => said += &format!("Warning: {text}\n"),
                BuildEventKind::StepFailed(why) => said += &format!("ERROR {why}\n"),
                BuildEventKind::FailedAt(line) => said += &format!("FAILED AT {line}\n"),
                BuildEventKind::Report(json) => said += &json,
                BuildEventKind::ContextFiles(..) | BuildEventKind::Files(_) => {}
                BuildEventKind::Done(id) => return Ok((id, said)),
            }
        }
        Err(format!("it ended without a word\n{said}"))
    }

    /// Returns the processes of a build, such as `b1`; `None` if it has no control group.
    pub fn processes(&self, build: &str) -> Option<Vec<i32>> {
        let (controllers, parent) = (Controllers::probe().unwrap(), format!("{}/build", self.cgroup));
        let exists = controllers.ids(&parent).contains(build);
        exists.then(|| controllers.processes(&parent, build).into_iter().collect())
    }

    /// Checks that no container or file of a build is left.
    pub async fn assert_clean(&self) {
        let count = |dir: &str| std::fs::read_dir(self.dir.path().join(dir)).map_or(0, Iterator::count);
        let until = std::time::Instant::now() + DEADLINE;
        while count("build/tmp") + count("build/containers") + count("images/tmp") > 0 {
            assert!(std::time::Instant::now() < until, "something is left in {}", self.dir.path().display());
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _unmounted = nix::mount::umount(&self.dir.path().join("build/secrets")); // only there if a test had secrets
        let controllers = Controllers::probe().unwrap();
        for parent in ["/build/containers", "/build", "/standalone/containers", "/standalone", ""] {
            controllers.remove_parent(&format!("{}{parent}", self.cgroup));
        }
    }
}

pub fn context(files: &[(&str, &str)]) -> ArchiveStream {
    let mut tar = tar::Builder::new(Vec::new());
    let mut put = |name: &str, mode: u32, content: &[u8]| {
        let mut header = tar::Header::new_gnu();
        header.set_mode(mode);
        header.set_size(content.len() as u64);
        header.set_mtime(1_000_000_000);
        tar.append_data(&mut header, name, content).unwrap();
    };
    put("busybox", 0o755, &std::fs::read(swarm_sys::testing::program("busybox")).expect("read busybox"));
    files.iter().for_each(|(name, text)| put(name, 0o644, text.as_bytes()));
    let bytes = tar.into_inner().unwrap();
    futures::stream::iter([Ok(Bytes::from(bytes))]).boxed()
}

pub fn tagged(tag: &str) -> Build {
    Build { tags: vec![tag.to_owned()], ..Build::default() }
}
