//! The commands of `swarmctl image` that act on the images of all nodes.

pub(crate) mod history;
pub(crate) mod inspect;
pub(crate) mod load;
pub(crate) mod ls;
pub(crate) mod prune;
pub(crate) mod pull;
pub(crate) mod push;
mod report;
pub(crate) mod rm;
pub(crate) mod save;
pub(crate) mod tag;
