//! The agent of a node: keeps the session with a manager and performs what `swarm-worker-core` decides.
//!
//! Modules in reading order:

mod agent;
mod driver;
mod operation;
mod other_nodes;

mod commands;
mod farewell;
mod layer_api;
mod layer_client;
mod log_source;
mod logs;
mod managers;
mod network_file;
mod node_api;
mod own_tasks;
mod session;
mod task_states;

pub mod dial;
pub mod event_log;
pub mod journal;
pub mod standalone;
pub mod status;
pub mod task_containers;
pub mod usage_collector;

#[cfg(feature = "testing")]
pub mod fake;

pub use agent::{Agent, Handle, Settings};
pub use dial::{DialError, Dialer};
pub use farewell::say_goodbye;
pub use layer_api::{CallingNode, LayerApi};
pub use node_api::node_api;
pub use status::Status;
