//! Tests with real containers and image builds. They need root.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

mod container;
mod container_access;
mod container_cdi;
mod container_docker;
mod container_enter;
mod container_files;
mod container_hang;
mod container_lease;
mod container_log;
mod container_misled;
mod container_pace;
mod container_recover;
mod container_snapshot;
mod container_task;
mod container_userns;
mod image_build;
mod image_build_client;
mod image_build_debian;
mod image_build_misled;
mod image_build_projects;
mod shutdown;
mod support;
mod volume_killed;
mod volume_orders;
mod volume_share;
