//! Tests of the `.proto` files: the generated code, the stamps and the previous release.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

mod generated;
mod released;
mod stamps;
