//! [`ImageStore`]: the images of this node on disk, shared by all parts of the daemon.
//!
//! ```text
//! lock                      locked while a process uses the store
//! index.json                names -> image ids -> layers
//! blobs/sha256/<hex>        configurations, manifests and packed layers, by content
//! layers/<diff id>/diff     an unpacked layer: a lower directory for overlayfs
//! layers/<diff id>/layer.json
//! layers/<diff id>/implied  directories in it that its archive does not list
//! parents/<image id>/diff   the image's own topmost layer, with such directories as defined by the layers below
//! build-cache.json          layers of finished build steps
//! leases/<owner>            image ID and layers that a container uses
//! tmp/                      unfinished content; emptied at open
//! ```
//!
//! New content is created in `tmp` and moved into place when it is complete; the index is written last. After a crash,
//! an image is therefore either complete or missing, and the next open removes the remains.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};
use serde::{Deserialize, Serialize};
use swarm_sys::tree;
use tokio::sync::broadcast;
use tracing::warn;

use super::auth::RegistryAuth;
use super::build_cache::BuildCache;
use super::config::ImageConfig;
use super::digest::Digest;
use super::download::Downloads;
use super::error::{OpenError, PullError, StoreError};
use super::event::{self, Event};
use super::flight::Flights;
use super::index::Index;
use super::lease::Lease;
use super::pull::Pulled;
use super::reference::Reference;
use super::registry::{Pauses, RegistrySettings};
use super::unpack::Limits;

/// Settings of the store.
#[derive(Debug, Clone, Default)]
pub struct Settings {
    /// Settings for registries.
    pub registry: RegistrySettings,
    /// Limits for layers and archives.
    pub limits: Limits,
}

/// The images of this node. Clones share one store.
#[derive(Clone)]
pub struct ImageStore {
    pub(crate) inner: Arc<Inner>,
}

type PullKey = (String, Option<RegistryAuth>);

pub(crate) struct Inner {
    pub(crate) root: PathBuf,
    pub(crate) settings: Settings,
    state: Mutex<State>,
    temp_number: AtomicU64,
    pub(crate) pauses: Pauses,
    /// The last lookup of each name, which stays valid as long as the registry has the same digest.
    pub(crate) looked: Mutex<std::collections::BTreeMap<Reference, super::Looked>>,
    pub(crate) events: broadcast::Sender<Event>,
    pub(crate) pulls: Flights<PullKey, Result<Pulled, Arc<PullError>>>,
    pub(crate) layer_flights: Flights<Digest, bool>,
    pub(crate) downloads: Downloads,
    _lock: Flock<File>,
}

/// State in memory. Files are changed first, and only while this is locked.
pub(crate) struct State {
    pub(crate) index: Index,
    pub(crate) configs: BTreeMap<Digest, Arc<ImageConfig>>,
    pub(crate) layers: BTreeMap<Digest, LayerMeta>,
    pub(crate) leases: BTreeMap<String, Lease>,
    pub(crate) build_cache: BuildCache,
    /// Content that running operations are about to use, with the number of operations.
    pub(crate) pins: BTreeMap<Digest, u32>,
}

/// Description of an unpacked layer, stored next to it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayerMeta {
    /// Digest of the compressed layer.
    pub(crate) blob: Digest,
    pub(crate) packed_bytes: u64,
    pub(crate) bytes: u64,
}

/// A complete image of this node.
#[derive(Debug, Clone)]
pub struct Image {
    /// Digest of the configuration.
    pub id: Digest,
    /// Names with a tag, in familiar form: `nginx:1`.
    pub repo_tags: Vec<String>,
    /// Names with a digest, in familiar form: `nginx@sha256:…`.
    pub repo_digests: Vec<String>,
    /// Settings for running the image.
    pub config: Arc<ImageConfig>,
    /// Directories of the unpacked layers, bottom first: reverse them for overlayfs' `lowerdir`.
    pub layers: Vec<PathBuf>,
    /// Size in bytes of all unpacked layers.
    pub size: u64,
    /// Creation time as in RFC 3339, as written by the builder.
    pub created: Option<String>,
    /// True if it was built on this node, and has not been pushed.
    pub is_built: bool,
    /// True if it was loaded from an archive, and has not been pulled or pushed since.
    pub is_loaded: bool,
}

impl ImageStore {
    /// Opens the store at `root` with default settings, and creates it if it does not exist.
    pub fn open(root: PathBuf) -> Result<ImageStore, OpenError> {
        ImageStore::open_with(root, Settings::default())
    }

    /// Opens the store at `root`, and removes the remains of a crash. Blocks.
    pub fn open_with(root: PathBuf, settings: Settings) -> Result<ImageStore, OpenError> {
        for dir in ["", "blobs", "blobs/sha256", "layers", "leases", "parents"] {
            private_dir(&root.join(dir))?;
        }
        let lock = lock(&root)?;
        let temp = root.join("tmp");
        tree::remove_if_exists(&temp).map_err(StoreError::of(format!("clean `{}`", temp.display())))?;
        private_dir(&temp)?;
        let state = read_state(&root)?;
        let inner = Inner {
            root,
            settings,
            state: Mutex::new(state),
            temp_number: AtomicU64::new(0),
            pauses: Pauses::default(),
            looked: Mutex::default(),
            events: event::channel(),
            pulls: Flights::default(),
            layer_flights: Flights::default(),
            downloads: Downloads::default(),
            _lock: lock,
        };
        let store = ImageStore { inner: Arc::new(inner) };
        store.forget_incomplete()?;
        store.collect()?;
        Ok(store)
    }

    /// Returns the image for `reference`: a name with tag or digest, an ID, or the unique start of an ID.
    pub fn resolve(&self, reference: &str) -> Option<Image> {
        let state = self.inner.state();
        let id = state.find(reference)?;
        Some(self.image(&state, &id))
    }

    /// Returns the directory of the store.
    pub fn root(&self) -> &Path {
        &self.inner.root
    }

    /// Returns all images, ordered by ID.
    pub fn list(&self) -> Vec<Image> {
        let state = self.inner.state();
        state.index.images.keys().map(|id| self.image(&state, id)).collect()
    }

    /// Adds a name to an image. False if the image does not exist.
    pub fn tag(&self, image: &str, name: &Reference) -> Result<bool, StoreError> {
        let mut state = self.inner.state();
        let Some(id) = state.find(image) else { return Ok(false) };
        let name = name.canonical().to_string();
        if state.index.references.get(&name) == Some(&id) && !state.index.implied.contains(&name) {
            return Ok(true); // writing the index takes a sync of the disk
        }
        let mut index = state.index.clone();
        index.set_name(name, id);
        self.inner.save(&mut state, index)?;
        Ok(true)
    }

    pub(crate) fn image(&self, state: &State, id: &Digest) -> Image {
        let record = &state.index.images[id];
        let config = Arc::clone(&state.configs[id]);
        let (mut repo_tags, mut repo_digests) = (Vec::new(), Vec::new());
        for name in state.index.names_of(id).filter_map(|n| Reference::parse(n).ok()) {
            let list = if name.digest().is_some() { &mut repo_digests } else { &mut repo_tags };
            list.push(name.familiar());
        }
        let layers = record.layers.iter().map(|l| self.inner.layer_dir(l).join("diff"));
        Image {
            id: id.clone(),
            repo_tags,
            repo_digests,
            layers: layers.chain(self.inner.parents_layer(id)).collect(),
            size: record.layers.iter().filter_map(|l| state.layers.get(l)).map(|l| l.bytes).sum(),
            created: config.created.clone(),
            is_built: state.index.built.contains(id),
            is_loaded: state.index.loaded.contains(id),
            config,
        }
    }

    /// Removes images from the index whose files are incomplete, as after a manual deletion.
    fn forget_incomplete(&self) -> Result<(), StoreError> {
        let mut state = self.inner.state();
        let mut index = state.index.clone();
        let State { configs, layers, .. } = &*state;
        index.images.retain(|id, record| {
            let whole = configs.contains_key(id) && record.layers.iter().all(|l| layers.contains_key(l));
            if !whole {
                warn!(image.id = %id, "image is incomplete on disk and no longer available: pull it again");
            }
            whole
        });
        let Index { references, images, .. } = &mut index;
        references.retain(|_, id| images.contains_key(id));
        if index.images.len() == state.index.images.len()
            && index.references.len() == state.index.references.len()
        {
            return Ok(());
        }
        self.inner.save(&mut state, index)
    }
}

impl State {
    /// Returns the ID of the image to which `text` refers.
    pub(crate) fn find(&self, text: &str) -> Option<Digest> {
        if let Ok(id) = Digest::parse(text) {
            return self.index.images.contains_key(&id).then_some(id);
        }
        if let Some(id) = Digest::from_hex(text) {
            return self.index.images.contains_key(&id).then_some(id);
        }
        let named =
            Reference::parse(text).ok().and_then(|r| self.index.references.get(&r.canonical().to_string()));
        named.cloned().or_else(|| self.find_by_start(text))
    }

    fn find_by_start(&self, text: &str) -> Option<Digest> {
        let start = text.strip_prefix("sha256:").unwrap_or(text);
        if start.is_empty() || !start.bytes().all(|b| b.is_ascii_hexdigit()) {
            return None;
        }
        let mut fitting = self.index.images.keys().filter(|id| id.hex().starts_with(start));
        let first = fitting.next()?;
        fitting.next().is_none().then(|| first.clone())
    }

    /// Returns the digests of all content in use by images, containers, the build cache and running operations.
    pub(crate) fn live(&self) -> BTreeSet<Digest> {
        let mut live: BTreeSet<Digest> = self.pins.keys().cloned().collect();
        live.extend(self.build_cache.layers().cloned());
        live.extend(
            self.leases.values().flat_map(|lease| lease.layers.iter().chain([&lease.image])).cloned(),
        );
        for (id, record) in &self.index.images {
            live.insert(id.clone());
            live.extend(record.documents.iter().cloned());
            live.extend(record.layers.iter().cloned());
        }
        let blobs: Vec<_> = live.iter().filter_map(|d| self.layers.get(d)).map(|l| l.blob.clone()).collect();
        live.extend(blobs);
        live
    }
}

impl Inner {
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
    pub(crate) fn blob_path(&self, digest: &Digest) -> PathBuf {
        self.root.join("blobs/sha256").join(digest.hex())
    }
    pub(crate) fn layer_dir(&self, diff_id: &Digest) -> PathBuf {
        layer_dir(&self.root, diff_id)
    }
    /// Returns a unique path. If the file remains, the next open removes it.
    pub(crate) fn temp_path(&self) -> PathBuf {
        self.root.join("tmp").join(self.temp_number.fetch_add(1, Ordering::Relaxed).to_string())
    }
    /// Writes `index` to the disk, and then updates the state in memory.
    pub(crate) fn save(&self, state: &mut State, index: Index) -> Result<(), StoreError> {
        index.save(&self.root.join("index.json")).map_err(StoreError::of("write image index"))?;
        if self.events.receiver_count() > 0 {
            event::between(&state.index, &index).into_iter().for_each(|event| drop(self.events.send(event)));
        }
        state.index = index;
        Ok(())
    }
}

fn layer_dir(root: &Path, diff_id: &Digest) -> PathBuf {
    root.join("layers").join(diff_id.hex())
}

/// Returns the directory with the files of a layer, in the store at `root`.
pub fn layer_files(root: &Path, diff_id: &Digest) -> PathBuf {
    layer_dir(root, diff_id).join("diff")
}

/// Creates a directory that only root can read, as layers may contain set-user-ID programs.
pub fn private_dir(path: &Path) -> Result<(), StoreError> {
    let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(path);
    made.map_err(StoreError::of(format!("create `{}`", path.display())))
}

fn lock(root: &Path) -> Result<Flock<File>, OpenError> {
    let path = root.join("lock");
    let options = File::options().create(true).truncate(false).write(true).open(&path);
    let file = options.map_err(StoreError::of(format!("open `{}`", path.display())))?;
    match Flock::lock(file, FlockArg::LockExclusiveNonblock) {
        Ok(lock) => Ok(lock),
        Err((_, Errno::EWOULDBLOCK)) => Err(OpenError::InUse { root: root.display().to_string() }),
        Err((_, e)) => Err(StoreError::of(format!("lock `{}`", path.display()))(e.into()).into()),
    }
}

fn read_state(root: &Path) -> Result<State, OpenError> {
    let path = root.join("index.json");
    let index = match fs::read(&path) {
        Ok(json) => match Index::parse(&json) {
            Err(e) if e.is_syntax() || e.is_eof() => set_aside(&path, &e)?,
            parsed => {
                parsed.map_err(|source| OpenError::Index { path: path.display().to_string(), source })?
            }
        },
        Err(e) if e.kind() == io::ErrorKind::NotFound => Index::default(),
        Err(e) => return Err(StoreError::of(format!("read `{}`", path.display()))(e).into()),
    };
    let layers = read_layers(root).map_err(StoreError::of("read layers"))?;
    let leases = super::lease::read_leases(&root.join("leases")).map_err(StoreError::of("read leases"))?;
    let config = |id: &Digest| {
        let json =
            fs::read(root.join("blobs/sha256").join(id.hex())).ok().filter(|json| Digest::of(json) == *id)?;
        Some((id.clone(), Arc::new(ImageConfig::parse(&json).ok()?)))
    };
    let configs = index.images.keys().filter_map(config).collect();
    let build_cache = BuildCache::read(root);
    Ok(State { index, configs, layers, leases, build_cache, pins: BTreeMap::new() })
}

/// Moves a damaged index away, as the node is more useful without images than not at all: images that tasks need are
/// pulled or loaded again. Layers that containers use have leases, and are kept.
fn set_aside(path: &Path, error: &serde_json::Error) -> Result<Index, OpenError> {
    let aside = path.with_extension("damaged");
    fs::rename(path, &aside).map_err(StoreError::of(format!("move `{}` away", path.display())))?;
    tracing::error!(index = %aside.display(), %error, "damaged image index was moved away: this node has no images now");
    Ok(Index::default())
}

fn read_layers(root: &Path) -> io::Result<BTreeMap<Digest, LayerMeta>> {
    let mut layers = BTreeMap::new();
    for entry in fs::read_dir(root.join("layers"))? {
        let entry = entry?;
        let Some(diff_id) = entry.file_name().to_str().and_then(Digest::from_hex) else { continue };
        let meta = fs::read(entry.path().join("layer.json")).ok();
        let meta: Option<LayerMeta> = meta.and_then(|json| serde_json::from_slice(&json).ok());
        let Some(meta) = meta else { continue };
        if root.join("blobs/sha256").join(meta.blob.hex()).exists() {
            layers.insert(diff_id, meta);
        }
    }
    Ok(layers)
}

#[cfg(test)]
mod tests;
