//! Runs the containers of this machine. Uses the kernel, and no state of the cluster.
//!
//! [`container`] creates, starts and removes containers through `swarmd-shim`, within the limits of [`cgroup`]. [`executor`]
//! implements the agent's traits with them and with the crates for images, builds and volumes. [`build_steps`] runs the
//! containers of builds.

pub mod apparmor;
pub mod build_steps;
pub mod cdi;
pub mod cgroup;
pub mod clock_state;
pub mod container;
pub mod executor;
mod log_driver;
pub mod selinux;

mod device_filter;
mod hosts_file;
mod kernel_text;
mod resolv_conf;
mod sys;
#[cfg(test)]
mod testing;
mod usage_history;
mod user_namespace;
