//! Images of this node: a content-addressed store, filled from archives and registries. Containers use unpacked layers.
//!
//! Reading order: [`Reference`] and [`Digest`] identify images and content, [`ImageConfig`] has the settings for
//! running an image, [`ImageStore`] stores images, [`unpack`] extracts a layer into a directory,
//! [`pull`](ImageStore::pull) and [`load_archive`](ImageStore::load_archive) add images, and
//! [`export`](ImageStore::export) copies them to another node. `serve.rs` and `receive.rs` are the ends of a direct
//! transfer between two nodes.
//!
//! Builds add layers through an [`Ingest`], and read files through a [`view`]. The store knows no container: the runtime
//! takes a lease for each, which keeps its layers. All content is untrusted, and is verified by its digest.

mod archive;
mod auth;
mod beneath;
mod build_cache;
mod built;
mod compression;
mod config;
mod details;
mod digest;
mod download;
mod empty;
mod error;
mod event;
mod export;
mod flight;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod implied_tag;
mod index;
mod ingest;
mod lease;
mod load;
mod manifest;
mod parents;
mod platform;
mod pull;
mod push;
mod receive;
mod reference;
mod registry;
mod remove;
mod repair;
mod search;
mod serve;
mod store;
mod tags;
mod tar_reader;
pub mod unpack;
mod unused;
pub mod view;

#[cfg(feature = "testing")]
pub mod testing;

pub use archive::JSON_MAX;
pub use auth::RegistryAuth;
pub use build_cache::StepUses;
pub use built::is_archive;
pub use compression::Compression;
pub use config::ImageConfig;
pub use details::Usage;
pub use digest::{Digest, DigestError};
pub use download::Expectation;
pub use error::{
    ErrorClass, ExportError, LeaseError, LoadError, OpenError, PullError, PushError, RemoveError, StoreError,
};
pub use event::Event;
pub use flight::Flights;
pub use ingest::{Ingest, LayerError, Temp, prepare_layer};
pub use load::LoadedImage;
pub use platform::architecture;
pub use pull::{Looked, Progress, PullProgress, Pulled};
pub use receive::{ReceiveError, Receiver};
pub use reference::{Reference, ReferenceError};
pub use registry::RegistrySettings;
pub use registry::missing_roots;
pub use remove::Removed;
pub use search::Hit;
pub use store::{Image, ImageStore, Settings};
pub use store::{LayerMeta, layer_files, private_dir};
pub use unpack::{Limits, UnpackError};
