//! Flags shared by `service create` and `service update`. A missing flag leaves the setting unchanged.

use std::sync::Arc;
use std::time::Duration;

use swarm_types::service::{Mode, ServiceSpec};
use swarm_types::task::policy::{FailureAction, RestartCondition, UpdateOrder};
use swarm_types::volume::standby::{self, FAILOVER_LABEL};

use super::container::ContainerFlags;
use super::endpoint::EndpointFlags;
use super::pre_deploy::PreDeployFlags;
use super::rollback::RollbackFlags;
use super::schedule::ScheduleFlags;
use super::{decimal, duration, size, words};

/// Flags for the spec of a service.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct SpecFlags {
    /// Number of tasks [default: 1, for a replicated job --max-concurrent]
    #[arg(long, value_name = "N", allow_hyphen_values = true, value_parser = decimal::count)]
    pub(crate) replicas: Option<u64>,
    /// Number of tasks of a replicated job that run at once [default: --replicas]
    #[arg(long, value_name = "N", allow_hyphen_values = true, value_parser = decimal::count)]
    max_concurrent: Option<u64>,
    /// Maximum number of the service's tasks on one node (0: no limit)
    #[arg(long, value_name = "N", allow_hyphen_values = true, value_parser = decimal::count)]
    replicas_max_per_node: Option<u64>,
    /// Maximum number of CPUs for each task
    #[arg(long, value_name = "CPUS", allow_hyphen_values = true, value_parser = decimal::cpus)]
    limit_cpu: Option<u64>,
    /// Maximum memory of each task
    #[arg(long, value_name = "BYTES", allow_hyphen_values = true, value_parser = size::parse)]
    limit_memory: Option<u64>,
    /// Maximum number of processes of each task (0: no limit)
    #[arg(long, value_name = "N", allow_hyphen_values = true, value_parser = decimal::count)]
    limit_pids: Option<u64>,
    /// CPUs to reserve for each task
    #[arg(long, value_name = "CPUS", allow_hyphen_values = true, value_parser = decimal::cpus)]
    reserve_cpu: Option<u64>,
    /// Memory to reserve for each task
    #[arg(long, value_name = "BYTES", allow_hyphen_values = true, value_parser = size::parse)]
    reserve_memory: Option<u64>,
    /// When to restart tasks that exit: none, on-failure or any [default: any, with --schedule none]
    #[arg(long, value_name = "CONDITION", value_parser = condition)]
    restart_condition: Option<RestartCondition>,
    /// Delay between restart attempts [default: 5s]
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true, value_parser = duration::parse)]
    restart_delay: Option<Duration>,
    /// Double the delay up to this limit while tasks keep failing; 0s keeps it constant [default: that of the cluster]
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true, value_parser = duration::parse)]
    restart_max_delay: Option<Duration>,
    /// Maximum number of restart attempts (0: no limit)
    #[arg(long, value_name = "N", allow_hyphen_values = true, value_parser = decimal::count)]
    pub(crate) restart_max_attempts: Option<u64>,
    /// Only count restart attempts within this window (0: all)
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true, value_parser = duration::parse)]
    restart_window: Option<Duration>,
    /// Time from the loss of a node until tasks start with the standby copy of their volume, 4s to 1h; they stop a little
    /// earlier without managers [default: 9s]
    #[arg(long, value_name = "DURATION", value_parser = failover_time)]
    failover_after: Option<String>,
    /// Number of tasks updated at once (0: all) [default: 1]
    #[arg(long, value_name = "N", allow_hyphen_values = true, value_parser = decimal::count)]
    update_parallelism: Option<u64>,
    /// Time between two batches of an update [default: 0s]
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true, value_parser = duration::parse)]
    update_delay: Option<Duration>,
    /// Order of stopping the old task and starting the new one: stop-first or start-first [default: stop-first]
    #[arg(long, value_name = "ORDER", value_parser = order)]
    update_order: Option<UpdateOrder>,
    /// Time for which a new task must run to count as successful [default: 5s]
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true, value_parser = duration::parse)]
    update_monitor: Option<Duration>,
    /// Action when new tasks fail: pause, continue or rollback [default: pause]
    #[arg(long, value_name = "ACTION", value_parser = action)]
    update_failure_action: Option<FailureAction>,
    /// Share of tasks that may fail in an update, 0 to 1 [default: 0]
    #[arg(long, value_name = "RATIO", allow_hyphen_values = true, value_parser = decimal::permille)]
    update_max_failure_ratio: Option<u32>,
    /// Signal that stops a container [default: the image's, else SIGTERM]
    #[arg(long, value_name = "SIGNAL")]
    stop_signal: Option<String>,
    /// Time between the stop signal and SIGKILL [default: 10s]
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true, value_parser = duration::parse)]
    stop_grace_period: Option<Duration>,
    /// User, as name or uid, with an optional :group
    #[arg(short, long, value_name = "USER[:GROUP]")]
    user: Option<String>,
    /// Working directory in the container
    #[arg(short, long, value_name = "DIR")]
    workdir: Option<String>,
    /// Replace the image's entrypoint; the text is split like in a shell
    #[arg(long, value_name = "COMMAND")]
    entrypoint: Option<String>,
    /// Host name in the container; may be a template such as {{.Task.Slot}}
    #[arg(long, value_name = "NAME")]
    hostname: Option<String>,
    /// Mount the container's root file system read-only
    #[arg(long, num_args = 0..=1, default_missing_value = "true", require_equals = true, value_name = "BOOL")]
    read_only: Option<bool>,
    #[command(flatten)]
    endpoint: EndpointFlags,
    #[command(flatten)]
    pub(crate) schedule: ScheduleFlags,
    #[command(flatten)]
    pre_deploy: PreDeployFlags,
    #[command(flatten)]
    rollback: RollbackFlags,
    #[command(flatten)]
    container: ContainerFlags,
}

impl SpecFlags {
    /// Applies the given flags to `spec`.
    pub(crate) fn apply(&self, spec: &mut ServiceSpec) -> Result<(), String> {
        self.mode(&mut spec.mode)?;
        self.schedule.apply(spec)?;
        self.endpoint.apply(&mut spec.endpoint);
        self.policies(spec);
        self.rollback.apply(spec);
        self.pre_deploy.apply(spec)?;
        spec.annotations
            .labels
            .extend(self.failover_after.clone().map(|time| (FAILOVER_LABEL.to_owned(), time)));
        self.resources(spec);
        self.container(spec)
    }

    fn mode(&self, mode: &mut Mode) -> Result<(), String> {
        let is_policy = self.rollback.is_given() || self.has_update_policy();
        if mode.is_job() && is_policy {
            // Same message as in Docker.
            return Err("update and rollback configuration is not supported for jobs".into());
        }
        match (&mut *mode, self.replicas) {
            (_, None) => {}
            (Mode::Replicated { replicas }, Some(wanted)) => *replicas = wanted,
            (Mode::ReplicatedJob { completions, concurrent }, Some(wanted)) => {
                *concurrent = if concurrent == completions { wanted } else { (*concurrent).min(wanted) };
                *completions = wanted;
            }
            (Mode::Global | Mode::GlobalJob, Some(_)) => {
                return Err("--replicas can only be used with replicated mode".into());
            }
        }
        match (mode, self.max_concurrent) {
            (_, None) => Ok(()),
            (Mode::ReplicatedJob { concurrent, .. }, Some(wanted)) => {
                *concurrent = wanted;
                Ok(())
            }
            (Mode::Replicated { .. } | Mode::Global | Mode::GlobalJob, Some(_)) => {
                Err("--max-concurrent can only be used with replicated-job mode".into())
            }
        }
    }

    fn has_update_policy(&self) -> bool {
        self.update_parallelism.is_some()
            || self.update_delay.is_some()
            || self.update_order.is_some()
            || self.update_monitor.is_some()
            || self.update_failure_action.is_some()
            || self.update_max_failure_ratio.is_some()
    }

    fn policies(&self, spec: &mut ServiceSpec) {
        let task = Arc::make_mut(&mut spec.task);
        set(&mut task.restart.condition, self.restart_condition);
        set(&mut task.restart.delay, self.restart_delay);
        task.restart.max_delay = self.restart_max_delay.or(task.restart.max_delay);
        set(&mut task.restart.max_attempts, self.restart_max_attempts);
        set(&mut task.restart.window, self.restart_window);
        set(&mut task.placement.max_replicas_per_node, self.replicas_max_per_node);
        set(&mut spec.update.parallelism, self.update_parallelism);
        set(&mut spec.update.delay, self.update_delay);
        set(&mut spec.update.order, self.update_order);
        set(&mut spec.update.monitor, self.update_monitor);
        set(&mut spec.update.failure_action, self.update_failure_action);
        set(&mut spec.update.max_failure_permille, self.update_max_failure_ratio);
    }

    fn resources(&self, spec: &mut ServiceSpec) {
        let resources = &mut Arc::make_mut(&mut spec.task).resources;
        set(&mut resources.limits.nano_cpus, self.limit_cpu);
        set(&mut resources.limits.memory_bytes, self.limit_memory);
        set(&mut resources.limits.pids, self.limit_pids);
        set(&mut resources.reservations.nano_cpus, self.reserve_cpu);
        set(&mut resources.reservations.memory_bytes, self.reserve_memory);
    }

    fn container(&self, spec: &mut ServiceSpec) -> Result<(), String> {
        let container = &mut Arc::make_mut(&mut spec.task).container;
        set(&mut container.stop_signal, self.stop_signal.clone());
        set(&mut container.stop_grace_period, self.stop_grace_period.map(Some));
        set(&mut container.user, self.user.clone());
        set(&mut container.dir, self.workdir.clone());
        set(&mut container.hostname, self.hostname.clone());
        set(&mut container.read_only, self.read_only);
        if let Some(text) = &self.entrypoint {
            container.entrypoint = words::split(text)?;
        }
        self.container.apply(container)
    }
}

fn set<T>(to: &mut T, value: Option<T>) {
    if let Some(value) = value {
        *to = value;
    }
}

fn failover_time(text: &str) -> Result<String, String> {
    match standby::failover_after(&[(FAILOVER_LABEL.to_owned(), text.to_owned())].into()) {
        Ok(_) => Ok(text.to_owned()),
        Err(_) => Err("expected a duration from 4s to 1h".into()),
    }
}

fn condition(text: &str) -> Result<RestartCondition, String> {
    let all = [RestartCondition::None, RestartCondition::OnFailure, RestartCondition::Any];
    all.into_iter().find(|c| c.as_str() == text).ok_or_else(|| "expected none, on-failure or any".into())
}

pub(crate) fn order(text: &str) -> Result<UpdateOrder, String> {
    match text {
        "stop-first" => Ok(UpdateOrder::StopFirst),
        "start-first" => Ok(UpdateOrder::StartFirst),
        _ => Err("expected stop-first or start-first".into()),
    }
}

pub(crate) fn action(text: &str) -> Result<FailureAction, String> {
    match text {
        "pause" => Ok(FailureAction::Pause),
        "continue" => Ok(FailureAction::Continue),
        "rollback" => Ok(FailureAction::Rollback),
        _ => Err("expected pause, continue or rollback".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_failover_time_is_a_label() {
        let mut spec = ServiceSpec::default();
        let flags = SpecFlags { failover_after: failover_time("1m").ok(), ..SpecFlags::default() };
        flags.apply(&mut spec).unwrap();
        SpecFlags::default().apply(&mut spec).unwrap();
        assert_eq!(standby::failover_after(&spec.annotations.labels), Ok(Duration::from_secs(60)));
        assert!(["3s", "2h", "soon"].into_iter().all(|text| failover_time(text).is_err()));
    }
}
