//! Converts the cluster's objects to and from JSON with the field names and units of Docker's Engine API, and selects
//! them by Docker's filters. No I/O.

pub mod cluster;
mod container;
mod container_setting;
mod data;
pub mod docker_service;
pub mod endpoint;
mod extension;
pub mod filter;
pub mod image;
pub mod image_reference;
pub mod inspect;
pub mod log_details;
pub mod moment;
pub mod mount_point;
pub mod name;
pub mod network;
pub mod node_network;
pub mod node_path;
pub mod pattern;
pub mod platform;
pub mod port_range;
pub mod request;
mod security_label;
mod sent;
pub mod settings;
pub mod standalone;
pub mod summary;
pub mod task_container;

pub use container::{health, mount};
pub use data::{data, volume};
