//! The commands of `swarmctl image` that act on the images of all nodes.

pub mod history;
pub mod inspect;
pub mod load;
pub mod ls;
pub mod prune;
pub mod pull;
pub mod push;
mod report;
pub mod rm;
pub mod save;
pub mod tag;
