//! Errors of image operations: one enum for each operation, with messages known from Docker.

use std::io;
use std::sync::Arc;

use super::digest::Digest;
use super::reference::ReferenceError;
use super::unpack::{UnpackError, is_disk_full};

/// Class of an error, which determines if another attempt makes sense.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorClass {
    /// The same call may succeed later.
    Temporary,
    /// The same call will fail again.
    Fatal,
}

/// Failure to open the image store.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Another process uses the store.
    #[error("image store `{root}` is in use by another process")]
    InUse { root: String },
    /// The index is damaged; the store does not guess its content.
    #[error("read image index `{path}`")]
    Index {
        path: String,
        #[source]
        source: serde_json::Error,
    },
    /// A disk operation failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Failure of a disk operation.
#[derive(Debug, thiserror::Error)]
#[error("{what}")]
pub struct StoreError {
    what: String,
    #[source]
    source: io::Error,
}

impl StoreError {
    pub(crate) fn of(what: impl Into<String>) -> impl FnOnce(io::Error) -> StoreError {
        let what = what.into();
        move |source| StoreError { what, source }
    }
    /// True if the disk is full or over quota.
    pub fn is_disk_full(&self) -> bool {
        is_disk_full(&self.source)
    }
}

/// Failure to load an archive. Nothing of it is in the index.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The stream ended early, or is not a tar archive.
    #[error("read archive")]
    Read {
        #[source]
        source: io::Error,
    },
    /// The archive has a name that the user may not change.
    #[error(
        "the image {name} belongs to a service or container with host access: give yours another name, or ask an admin"
    )]
    Protected { name: String },
    /// The data does not begin like a tar archive.
    #[error("this is not a docker save archive or an OCI layout")]
    NoArchive,
    /// The archive contains neither `manifest.json` nor `index.json`.
    #[error(
        "this is not a docker save archive or an OCI layout: it contains neither manifest.json nor index.json"
    )]
    NoImages,
    /// The archive contains the files of a container, not an image.
    #[error("this archive was created by docker export and contains no image: use docker save instead")]
    Exported,
    /// The archive refers to a file that it does not contain.
    #[error("invalid archive: `{path}` is missing")]
    Missing { path: String },
    /// A JSON file of the archive cannot be parsed.
    #[error("invalid archive: read `{path}`")]
    Json {
        path: String,
        #[source]
        source: serde_json::Error,
    },
    /// The content of a file does not match the digest in its name.
    #[error("invalid archive: `{path}` has digest {actual}")]
    Digest { path: String, actual: Digest },
    /// The size of a file is not the announced one.
    #[error("invalid archive: `{path}` has {actual} bytes, want {wanted}")]
    Size { path: String, wanted: u64, actual: u64 },
    /// A file exceeds its size limit.
    #[error("invalid archive: `{path}` is larger than {limit} bytes")]
    TooLarge { path: String, limit: u64 },
    /// The archive exceeds a limit.
    #[error("invalid archive: more than {limit} {what}")]
    Limit { what: &'static str, limit: u64 },
    /// The numbers of layers in the manifest and in the configuration differ.
    #[error("invalid archive: {layers} layers, but the configuration has {diff_ids}")]
    Layers { layers: usize, diff_ids: usize },
    /// The archive contains no image for this machine's platform.
    #[error("no image for {platform} in the archive, only for {others}")]
    Platform { platform: String, others: String },
    /// An image name in the archive is invalid.
    #[error("invalid archive: name `{name}`")]
    Name {
        name: String,
        #[source]
        source: ReferenceError,
    },
    /// A layer cannot be unpacked.
    #[error("unpack layer {diff_id}")]
    Unpack {
        diff_id: Digest,
        #[source]
        source: UnpackError,
    },
    /// A disk operation failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The daemon ended during the operation.
    #[error("loading was interrupted")]
    Interrupted,
}

impl LoadError {
    pub fn is_disk_full(&self) -> bool {
        match self {
            LoadError::Store(e) => e.is_disk_full(),
            LoadError::Unpack { source, .. } => source.is_disk_full(),
            _ => false,
        }
    }
    /// Returns the class of the error. A full disk and an interruption are temporary; a damaged archive is not.
    pub fn class(&self) -> ErrorClass {
        match self {
            LoadError::Store(_) | LoadError::Interrupted => ErrorClass::Temporary,
            LoadError::Unpack { source, .. } if source.is_disk_full() => ErrorClass::Temporary,
            _ => ErrorClass::Fatal,
        }
    }
}

/// Failure to pull an image. Nothing of it is in the index, but complete layers are kept for the next attempt until
/// collected.
#[derive(Debug, thiserror::Error)]
pub enum PullError {
    /// The name is invalid.
    #[error(transparent)]
    Reference(#[from] ReferenceError),
    /// The registry does not have the image.
    #[error("manifest for {reference} not found: manifest unknown")]
    ManifestUnknown { reference: String },
    /// The registry requires credentials, or hides that the repository does not exist; none were given.
    #[error("pull access denied for {name}, repository does not exist or may require credentials")]
    Denied { name: String },
    /// The registry has rejected the given credentials.
    #[error("unauthorized: registry {registry} rejected the credentials of {username}")]
    Unauthorized { registry: String, username: String },
    /// The registry has sent nothing for this time.
    #[error("registry {registry} timed out: nothing received for {seconds} s while trying to {what}")]
    Stalled { registry: String, what: String, seconds: u64 },
    /// The name of the registry does not resolve.
    #[error("{registry} does not resolve")]
    Unresolved { registry: String },
    /// The registry rejects requests until the time that it has announced.
    #[error("registry {registry} is rate limiting requests for the next {seconds} s")]
    TooManyRequests { registry: String, seconds: u64 },
    /// There is no connection: the registry does not answer, or is not trusted.
    #[error("no connection to registry {registry}: {why}")]
    Unreached { registry: String, why: String },
    /// The registry answered with an error, or closed the connection.
    #[error("{what} at registry {registry}")]
    Registry {
        registry: String,
        what: String,
        class: ErrorClass,
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The image exists, but not for this machine's platform.
    #[error("no matching manifest for {platform} in the manifest list entries of {reference}")]
    Platform { reference: String, platform: String },
    /// The received data does not match its digest.
    #[error("{what} has digest {actual}, want {wanted}")]
    Digest { what: String, wanted: Digest, actual: Digest },
    /// The received data is larger or smaller than announced.
    #[error("{what} does not have the expected size of {wanted} bytes")]
    Size { what: String, wanted: u64 },
    /// A manifest or configuration cannot be parsed.
    #[error("read {what}")]
    Json {
        what: String,
        #[source]
        source: serde_json::Error,
    },
    /// The numbers of layers in the manifest and in the configuration differ.
    #[error("image has {layers} layers, but its configuration has {diff_ids}")]
    Layers { layers: usize, diff_ids: usize },
    /// A layer cannot be unpacked.
    #[error("unpack layer {digest}")]
    Unpack {
        digest: Digest,
        #[source]
        source: UnpackError,
    },
    /// A disk operation failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Another pull of the same image failed while this one waited for it.
    #[error(transparent)]
    Shared(#[from] Arc<PullError>),
    /// The daemon ended during the operation.
    #[error("pulling was interrupted")]
    Interrupted,
}

impl PullError {
    pub fn is_disk_full(&self) -> bool {
        match self {
            PullError::Store(e) => e.is_disk_full(),
            PullError::Unpack { source, .. } => source.is_disk_full(),
            PullError::Shared(inner) => inner.is_disk_full(),
            _ => false,
        }
    }
    /// True if the registry requires other credentials, or any at all.
    pub fn is_refusal(&self) -> bool {
        match self {
            PullError::Unauthorized { .. } | PullError::Denied { .. } => true,
            PullError::Shared(inner) => inner.is_refusal(),
            _ => false,
        }
    }
    /// Returns the class of the error: temporary if a later pull may succeed.
    pub fn class(&self) -> ErrorClass {
        match self {
            PullError::Stalled { .. }
            | PullError::Unresolved { .. }
            | PullError::TooManyRequests { .. }
            | PullError::Unreached { .. }
            | PullError::Store(_)
            | PullError::Interrupted => ErrorClass::Temporary,
            PullError::Registry { class, .. } => *class,
            PullError::Unpack { source, .. } if source.is_disk_full() => ErrorClass::Temporary,
            PullError::Shared(inner) => inner.class(),
            _ => ErrorClass::Fatal,
        }
    }
}

/// Failure to push an image. The registry may remove the parts that it has received, or use them for the next attempt.
#[derive(Debug, thiserror::Error)]
pub enum PushError {
    /// No image has this name.
    #[error("No such image: {0}")]
    NoSuchImage(String),
    /// The name has a digest, but no tag under which the registry could store the image.
    #[error("push {0}: specify a tag, not a digest")]
    Digest(String),
    /// The registry requires a login.
    #[error("push to {name} was denied: log in first, with `swarmctl login{host}`")]
    Denied { name: String, host: String },
    /// The registry has rejected the image.
    #[error(transparent)]
    Registry(#[from] PullError),
    /// A disk operation failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Failure to remove an image.
#[derive(Debug, thiserror::Error)]
pub enum RemoveError {
    /// No image has this name.
    #[error("No such image: {0}")]
    NoSuchImage(String),
    /// A container uses the image.
    #[error(
        "conflict: unable to remove {reference} (must force) - container {owner} is using its referenced image {image}"
    )]
    InUse { reference: String, owner: String, image: String },
    /// The image was given by its ID, and has several names.
    #[error(
        "conflict: unable to delete {image} (must be forced) - image is referenced in multiple repositories"
    )]
    ManyNames { image: String },
    /// A disk operation failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Failure to lease an image.
#[derive(Debug, thiserror::Error)]
pub enum LeaseError {
    /// No image has this name.
    #[error("No such image: {0}")]
    NoSuchImage(String),
    /// The name of the owner is not valid as a file name.
    #[error(
        "invalid lease owner `{0}`: want 1 to 128 of a-z, A-Z, 0-9, `.`, `_`, `-`, not starting with `.`"
    )]
    Owner(String),
    /// A disk operation failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Failure to export an image.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// No image has this name.
    #[error("No such image: {0}")]
    NoSuchImage(String),
    /// A blob of the image cannot be read.
    #[error(transparent)]
    Store(#[from] StoreError),
}
