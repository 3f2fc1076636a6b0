//! Managers and agents in one process: real gRPC, TLS and disk, no containers. All tests are in one program,
//! because linking takes longer than compiling them.
#![allow(clippy::unwrap_used, clippy::print_stdout)] // all of this is test

mod admins;
mod agent;
mod autolock;
mod backup;
mod certificates;
mod docker_api;
mod dry_run;
mod intruders;
mod layers;
mod metrics;
mod middlewares;
mod networks;
mod rights;
mod roles;
mod security;
mod stacks;
mod stored;
mod user_namespaces;
mod volume_backup;
mod web;
mod writes;
