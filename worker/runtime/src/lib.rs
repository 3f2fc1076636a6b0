//! Runs containers, and stores images and volumes on this machine. Uses the kernel, and no state of the cluster.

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
