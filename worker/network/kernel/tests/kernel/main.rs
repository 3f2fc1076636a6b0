//! Tests with packets in network namespaces of their own. They need root.

mod firewalls;
mod paths;
mod plan;
mod planned;
mod published_ports;
mod rules;
mod scale;
mod support;
