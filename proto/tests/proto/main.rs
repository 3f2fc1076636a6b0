//! Tests of the `.proto` files: the generated code, the releases and the feature levels.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

mod generated;
mod layout;
mod levels;
mod released;
