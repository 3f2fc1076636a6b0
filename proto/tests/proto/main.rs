//! Tests of the `.proto` files: the generated code, the releases and the feature levels.

mod generated;
mod layout;
mod levels;
mod released;
