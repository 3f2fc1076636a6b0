//! Tests of the tunnel in user space, between network namespaces. They need root.

mod helper;
mod net;
mod survival;
mod tunnel;
mod wire;
