//! Objects, specs, ids and states of the cluster, and the checks which values of them are valid.
//!
//! Depends on no other crate of swarmd, does no I/O and contains no serialization. Modules in reading order:

pub mod id;
pub mod slewed_clock;
pub mod time;
pub mod time_zone;

pub mod meta;
pub mod resources;
pub mod rollout;

pub mod backup_command;
pub mod backup_file;
pub mod cdi;
pub mod container;
pub mod container_setting;
pub mod container_signal;
pub mod container_volume;
pub mod cronjob_label;
pub mod data;
pub mod health;
pub mod image_name;
pub mod job_run;
pub mod job_schedule;
pub mod path_pattern;
pub mod placement;
pub mod policy;
pub mod pre_deploy;
pub mod replaced_volume;
pub mod schedule;
pub mod security_label;
pub mod service;
pub mod service_version;
pub mod standby;
pub mod tmpfs;
pub mod version;
pub mod volume;
pub mod volume_backup;
pub mod volume_snapshot;

pub mod task;
pub mod task_origin;
pub mod task_reason;
pub mod task_state;
pub mod task_volume;

pub mod acme;
pub mod domain;
pub mod endpoint;
pub mod isolation;
pub mod kernel_limits;
pub mod link_local;
pub mod mac_address;
pub mod network;
pub mod node_network;
pub mod port_source;
pub mod site;
pub mod standalone;
pub mod standalone_settings;

pub mod admin_certificate;
pub mod alert;
pub mod cluster;
pub mod node;
pub mod redact;
pub mod rights;
pub mod trusted_proxy;

pub mod assignment;
pub mod log_cursor;
pub mod network_set;
pub mod published_ports;
pub mod rule_name;
pub mod template;
pub mod text;
pub mod upgrade;
pub mod user_namespace;

pub mod defaults;
pub mod hash;
pub mod valid;

#[cfg(any(test, feature = "testing"))]
pub mod testing;
