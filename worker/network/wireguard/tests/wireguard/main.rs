//! Tests of the tunnel in user space, between network namespaces. They need root.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

mod helper;
mod net;
mod survival;
mod tunnel;
mod wire;
