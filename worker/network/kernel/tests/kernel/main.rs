//! Tests with packets in network namespaces of their own. They need root.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

mod firewalls;
mod forwarding;
mod paths;
mod plan;
mod planned;
mod published_ports;
mod rules;
mod scale;
mod support;
