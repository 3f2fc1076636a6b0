//! Loader for Compose files: converts them to one resolved, typed project, and to the specs of a stack.
//!
//! [`mod@load`] reads the files of a stack through a [`Source`], by the rules of `docker stack deploy` and the Compose
//! Specification, and reports errors with their positions. In reading order:
//!
//! [`mod@yaml`] parses a file into a tree, [`mod@interpolate`] replaces variables, [`mod@value`] expands short forms
//! and merges files, [`mod@load`] follows `extends` and `include`, [`model`] contains the types, `resolve` moves old
//! keys to their new place, `check` validates the project as a whole, `print` writes it as YAML or JSON.
//!
//! [`specs()`] converts a project to specs for the cluster, and [`mod@plan`] compares them with the cluster's state.
//! [`export`] writes a file for that state.

mod check;
mod decode;
pub mod document;
mod env_file;
pub mod export;
mod extension;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod interpolate;
mod load;
mod message;
pub mod model;
mod node;
pub mod plan;
mod print;
mod resolve;
mod specs;
mod support;
pub mod value;
mod variable;
mod yaml;

pub use decode::LARGEST_FILE;
pub use load::{
    Choice, Isolated, Loaded, NamedPath, PathUse, Source, Unresolved, Upload, Written, load, load_written,
    variables_in,
};
pub use message::{Message, Position};
pub use print::{json, yaml};
pub use specs::{
    External, IMAGE_LABEL, NAMESPACE_LABEL, REPLICAS_LABEL, REVISION_LABEL, Specs, StackService, StackSpec,
    specs, valid_name,
};
pub use support::support_table;
pub use variable::Variable;
