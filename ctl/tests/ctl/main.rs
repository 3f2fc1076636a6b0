//! Tests that run the binary `swarmctl`.

mod plugin;
mod printed;
mod terminal;
