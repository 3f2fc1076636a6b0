//! What every command of `swarmctl` needs: the connection to a daemon, errors, and output. It has no command.
//!
//! | Step of a command | Modules |
//! |---|---|
//! | select the daemon | [`endpoint`] (flags and contexts), [`own_certificate`], [`ssh`] |
//! | call it | [`client`] (gRPC), [`docker_api`], [`retry`], [`level`] |
//! | read from the user | [`arguments`], [`prompt`], [`confirm`], [`text_file`], [`stack_source`], [`registry`] |
//! | print | [`output`], [`inspect`], [`docker_name`] |
//! | fail | [`error`], which has the messages and the exit codes |
//!
//! Only [`system`] reads the clock, and only [`output`] writes to the terminal.
#![allow(rustdoc::broken_intra_doc_links)] // help texts are documentation too, with brackets that are no links

pub mod arguments;
pub mod client;
pub mod confirm;
pub mod docker_api;
pub mod docker_name;
pub mod endpoint;
pub mod error;
pub mod inspect;
pub mod output;
pub mod own_certificate;
pub mod prompt;
pub mod registry;
pub mod retry;
pub mod ssh;
pub mod stack_source;
pub mod system;
pub mod text_file;
