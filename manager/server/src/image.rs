//! Images on nodes: an archive from a user is sent to every node; all nodes pull and remove images at the same time.
//!
//! Files in reading order: `outdated.rs`, `transfer.rs`, `relay.rs`, `build_step.rs`. In other crates:
//! `types/src/image.rs`, `manager/core/src/image.rs`.

pub(crate) mod build_step;
pub(crate) mod outdated;
pub(crate) mod relay;
pub(crate) mod transfer;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::stream::{self, BoxStream, Stream, StreamExt};
use swarm_manager_core::store::View;
use swarm_proto::v1;
use swarm_sys::file::if_exists;
use swarm_types::id::NodeId;
use swarm_types::node::NodeState;
use tokio::io::AsyncWriteExt;
use tokio::time::Instant;
use tonic::{Status, Streaming};

use crate::node::client::{Failure, ImageCall, NodeClient};
use crate::shared::Shared;

/// Attempts of a call to a node whose session breaks meanwhile.
const TRIES: u32 = 3;
/// Time for which the node's return is awaited, and the interval of the checks.
const RETURN: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(200);

/// Returns the images of all services, including those of their previous specs, which a rollback needs.
pub(crate) fn of_services(view: &View) -> Vec<String> {
    let specs = view
        .services()
        .flat_map(|service| [Some(&service.spec), Some(service.newest_spec()), service.previous_spec()]);
    let images: BTreeSet<&String> = specs.flatten().map(|spec| &spec.task.container.image).collect();
    images.into_iter().cloned().collect()
}

/// Progress of a call on its nodes.
pub type ProgressStream = Pin<Box<dyn Stream<Item = Result<v1::ImageProgress, Status>> + Send>>;

/// Archives on their way from a user to the nodes.
#[derive(Clone)]
pub struct Transfers {
    dir: PathBuf,
    open: Arc<Mutex<BTreeMap<String, PathBuf>>>,
}

/// An archive that nodes can fetch as long as this value exists.
pub struct Transfer {
    id: String,
    transfers: Transfers,
}

impl Transfers {
    /// Stores archives in `dir`, which is emptied first: files that a crash left behind are useless.
    ///
    /// # Errors
    /// If the folder cannot be created.
    pub fn new(dir: PathBuf) -> std::io::Result<Self> {
        if_exists(std::fs::remove_dir_all(&dir))?;
        std::fs::create_dir_all(&dir)?;
        Ok(Transfers { dir, open: Arc::default() })
    }

    /// Returns the file of a transfer.
    pub fn path(&self, id: &str) -> Option<PathBuf> {
        self.open.lock().expect("no code panics while it holds the list").get(id).cloned()
    }

    /// Writes the archive that the user sends to a file.
    ///
    /// # Errors
    /// If the user stops midway, or the disk is full.
    pub async fn receive(
        &self,
        id: String,
        chunks: &mut Streaming<v1::LoadImageRequest>,
    ) -> Result<Transfer, Status> {
        let path = self.dir.join(&id);
        let transfer = Transfer { id: id.clone(), transfers: self.clone() };
        self.open.lock().expect("no code panics while it holds the list").insert(id, path.clone());
        let io = |e: std::io::Error| {
            Status::resource_exhausted(format!("store the archive in {}: {e}", path.display()))
        };
        let mut file = tokio::fs::File::create(&path).await.map_err(io)?;
        let mut unchecked = LOOK_AFTER;
        while let Some(message) = chunks.message().await? {
            match message.message {
                Some(v1::load_image_request::Message::Chunk(bytes)) => {
                    unchecked += bytes.len();
                    if unchecked >= LOOK_AFTER {
                        unchecked = 0;
                        self.leave_room()?;
                    }
                    file.write_all(&bytes).await.map_err(io)?
                }
                Some(v1::load_image_request::Message::Header(_)) | None => {
                    return Err(Status::invalid_argument(
                        "the archive header must be sent once, before its data",
                    ));
                }
            }
        }
        file.flush().await.map_err(io)?;
        Ok(transfer)
    }

    /// Returns an error if the disk is almost full. It also holds the managers' log, and a manager that cannot write
    /// its log cannot lead.
    fn leave_room(&self) -> Result<(), Status> {
        let disk = nix::sys::statvfs::statvfs(&self.dir)
            .map_err(|e| Status::internal(format!("check free space in {}: {e}", self.dir.display())))?;
        let bytes = |blocks: u64| blocks.saturating_mul(disk.fragment_size());
        let (free, whole) = (bytes(disk.blocks_available()), bytes(disk.blocks()));
        if free >= LOG_ROOM.min(whole / 10) {
            return Ok(());
        }
        Err(Status::resource_exhausted(format!(
            "store the archive in {}: only {} MB are free, and the raft log needs them; free up space on \
             this manager, or load the archive through another one",
            self.dir.display(),
            free / 1_000_000
        )))
    }
}

/// Number of received bytes after which the free disk space is checked.
const LOOK_AFTER: usize = 32 << 20;
/// Disk space that is kept free for the log, in bytes; on a small disk a tenth of it.
const LOG_ROOM: u64 = 1 << 30;

impl Drop for Transfer {
    fn drop(&mut self) {
        let path =
            self.transfers.open.lock().expect("no code panics while it holds the list").remove(&self.id);
        if let Some(path) = path {
            // The file may be gone already. If it cannot be removed now, the next start removes it.
            let _left_for_the_next_start = std::fs::remove_file(path);
        }
    }
}

/// Returns ids and names of the nodes in `references`; of all nodes in the cluster if it is empty.
///
/// # Errors
/// If a reference matches no node.
pub fn nodes(view: &View, references: &[String]) -> Result<Vec<(NodeId, String)>, Status> {
    let named = |n: &Arc<swarm_types::node::Node>| (n.id, n.display_name().to_owned());
    if references.is_empty() {
        return Ok(view.nodes().map(named).collect());
    }
    references
        .iter()
        .map(|r| {
            let found = swarm_manager_core::control::resolve::node(view, r);
            found.map(named).map_err(|e| crate::call::status::denied(&e))
        })
        .collect()
}

/// Makes a call to all `nodes` and streams their progress. `held` is kept until all are done.
pub(crate) fn everywhere<T: Send + 'static>(
    shared: &Arc<Shared>,
    view: &View,
    nodes: Vec<(NodeId, String)>,
    call: &ImageCall,
    held: T,
) -> ProgressStream {
    let each =
        nodes.into_iter().map(|(node, name)| one(shared, view, node, name, call.clone())).collect::<Vec<_>>();
    Box::pin(async_stream::stream! {
        let _held = held;
        let mut all = stream::select_all(each);
        while let Some(progress) = all.next().await {
            yield Ok(progress);
        }
    })
}

/// Waits until a disconnected node is back.
async fn again(shared: &Arc<Shared>, node: NodeId) -> Option<NodeClient> {
    let until = Instant::now() + RETURN;
    while Instant::now() < until {
        tokio::time::sleep(PAUSE).await;
        if let Ok(client) = shared.node_client(node) {
            return Some(client);
        }
    }
    None
}

fn one(
    shared: &Arc<Shared>,
    view: &View,
    node: NodeId,
    name: String,
    call: ImageCall,
) -> BoxStream<'static, v1::ImageProgress> {
    let (node_id, node_name) = (node.to_string(), name);
    let named = move |progress: v1::ImageProgress| v1::ImageProgress {
        node_id: node_id.clone(),
        node_name: node_name.clone(),
        ..progress
    };
    let unreached = |failure: Failure| v1::ImageProgress { is_unknown: true, ..failure.progress() };
    let is_down = move |view: &View| view.node(&node).is_none_or(|n| n.status.state != NodeState::Ready);
    // A removal that is repeated finds no image.
    let mut tries = if matches!(call, ImageCall::Remove(_)) { 1 } else { TRIES };
    if is_down(view) && shared.node_client(node).is_err() {
        return stream::iter([named(unreached(Failure::Down))]).boxed();
    }
    let shared = Arc::clone(shared);
    Box::pin(async_stream::stream! {
        // One late heartbeat ends a session, and the node opens the next one at once.
        let client = match shared.node_client(node) {
            Ok(client) => Ok(client),
            Err(e) => again(&shared, node).await.ok_or(e),
        };
        let client = match client {
            Ok(client) => client,
            Err(e) => {
                let failure = if is_down(&shared.state.view()) { Failure::Down } else { Failure::Refused(e.to_string()) };
                yield named(unreached(failure));
                return;
            }
        };
        let mut answers = client.image(call.clone());
        loop {
            match answers.next().await {
                Some(Ok(progress)) => {
                    let is_last = progress.done;
                    yield named(progress);
                    if is_last {
                        return;
                    }
                }
                Some(Err(failure @ (Failure::Refused(_) | Failure::NoSuchImage(_) | Failure::Down))) => {
                    yield named(failure.progress());
                    return;
                }
                Some(Err(Failure::Gone)) | None => {
                    tries -= 1;
                    if tries > 0 && let Some(client) = again(&shared, node).await {
                        answers = client.image(call.clone());
                        continue;
                    }
                    yield named(unreached(Failure::Gone));
                    return;
                }
            }
        }
    })
}

/// Returns the images of each of `nodes`.
pub(crate) async fn list(shared: &Arc<Shared>, nodes: Vec<(NodeId, String)>) -> Vec<v1::NodeImages> {
    let each = nodes.into_iter().map(|(node, node_name)| async move {
        let listed = match shared.node_client(node) {
            Ok(client) => client.list_images().await,
            Err(_) => Err(Failure::Down),
        };
        let named = v1::NodeImages { node_id: node.to_string(), node_name, ..v1::NodeImages::default() };
        match listed {
            Ok(images) => v1::NodeImages { images, ..named },
            Err(failure) => {
                v1::NodeImages { error: failure.to_string(), failure: failure.kind().into(), ..named }
            }
        }
    });
    futures::future::join_all(each).await
}
