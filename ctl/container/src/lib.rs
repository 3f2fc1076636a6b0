//! Operations on containers and images that the cluster's commands, Docker's and those of Compose share: a file for each
//! verb, `build`, and the rows of their lists.
//!
//! Tasks are reached by `NodeApi`, which daemons serve on every address; containers of the called node by
//! Docker's API. A verb takes either as a `subject::Subject`, and differs between the two only in its requests.
#![allow(rustdoc::broken_intra_doc_links)] // help texts are documentation too, with brackets that are no links

mod archive;
pub mod attach;
pub mod build;
pub mod commit;
pub mod container_row;
pub mod cp;
pub mod detach_keys;
pub mod diff;
pub mod exec;
pub mod export;
pub mod image_archive;
pub mod image_node;
pub mod image_row;
pub mod logs;
pub mod port;
mod session;
mod signal;
pub mod subject;
pub mod task;
pub mod terminal;
