//! Tests that run the binary `swarmctl`.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

mod plugin;
mod printed;
mod terminal;
