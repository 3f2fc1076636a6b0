//! The container of the web interface: an empty image, with this node's `swarmctl` and its sockets. So it needs no registry, and
//! always has the version and the architecture of its node.

use std::path::{Path, PathBuf};

use swarm_types::container::{Mount, MountKind, Propagation};
use swarm_types::web::{PROGRAM, SOCKETS};
use swarm_worker_executor::ExecError;
use swarm_worker_image::Image;

use super::{RuntimeExecutor, blocking};

/// Returns the directory of the sockets for the web interface, beside the daemon's `own`.
pub fn web_sockets(own: &Path) -> PathBuf {
    let mut path = own.as_os_str().to_owned();
    path.push(".web/s");
    path.into()
}

impl RuntimeExecutor {
    /// Returns the image and the mounts of the container.
    pub(super) async fn web_interface(&self) -> Result<(Image, Vec<Mount>), ExecError> {
        let (store, sockets) = (self.images.store.clone(), web_sockets(&self.settings.socket));
        let program = std::env::current_exe().map_err(super::temporary)?.with_file_name("swarmctl");
        blocking(move || {
            let libraries = swarm_sys::libraries::of(&program).map_err(|e| {
                ExecError::Fatal(format!("run {}: {e}: install swarmctl beside swarmd", program.display()))
            })?;
            let own = [bind(&program, PROGRAM), bind(&sockets, SOCKETS)];
            let mounts = libraries.iter().map(|(_, path)| bind(Path::new(path), path)).chain(own);
            Ok((store.empty_image().map_err(super::temporary)?, mounts.collect()))
        })
        .await
    }
}

fn bind(source: &Path, target: &str) -> Mount {
    let propagation = Propagation::default();
    let kind = MountKind::Bind {
        propagation,
        recursive: true,
        writable_below: false,
        make_source: false,
        follow: Default::default(),
    };
    Mount { kind, source: source.to_string_lossy().into_owned(), target: target.into(), read_only: true }
}
