//! Metrics of containers, under the names of cAdvisor.

use std::time::Duration;

use swarm_types::container::health::{HealthState, HealthStatus};
use swarm_types::meta::STACK_LABEL;
use swarm_types::task::Task;
use swarm_types::time::Timestamp;
use swarm_worker_executor::task_access::TaskUsage;
use swarm_worker_executor::usage::Counters;

use super::exposition::{Kind, Labels, Page, as_name};

/// Length of a period of the CPU limit in microseconds, as `docker inspect` and cAdvisor show it.
const CPU_PERIOD_US: u64 = 100_000;

/// A running container.
pub(super) struct Container {
    labels: Labels,
    usage: TaskUsage,
    health: Option<HealthStatus>,
    nano_cpus: u64,
    is_paused: bool,
}

impl Container {
    /// `id`: its id for Docker's clients. `more`: names of further container labels that become labels of the metrics.
    pub(super) fn new(
        task: &Task,
        id: &str,
        usage: TaskUsage,
        health: Option<HealthStatus>,
        is_paused: bool,
        more: &[String],
    ) -> Container {
        let nano_cpus = task.spec.resources.limits.nano_cpus;
        Container { labels: labels(task, id, more), usage, health, nano_cpus, is_paused }
    }

    pub(super) fn is_paused(&self) -> bool {
        self.is_paused
    }
}

/// Returns the labels that boards and rules for Swarm read. All labels of all containers on every metric would take the
/// scraper's memory.
fn labels(task: &Task, id: &str, more: &[String]) -> Labels {
    let own = &task.spec.container.labels;
    let mut named = vec![(STACK_LABEL, own.get(STACK_LABEL).cloned().unwrap_or_default())];
    if !task.is_standalone() {
        named.extend([
            ("com.docker.swarm.node.id", task.node.to_string()),
            ("com.docker.swarm.service.id", task.service.to_string()),
            ("com.docker.swarm.service.name", task.service_annotations.name.clone()),
            ("com.docker.swarm.task.id", task.id.to_string()),
            ("com.docker.swarm.task.name", task.full_name()),
        ]);
    }
    let mut names: Vec<String> = named.iter().map(|(name, _)| as_name(name)).collect();
    let basic = [
        ("id", format!("/docker/{id}")),
        ("name", task.full_name()),
        ("image", task.spec.container.image.clone()),
    ];
    let mut labels = basic.iter().fold(Labels::default(), |labels, (name, value)| labels.with(name, value));
    for (name, (_, value)) in names.iter().zip(&named).filter(|(_, (_, value))| !value.is_empty()) {
        labels = labels.with(&format!("container_label_{name}"), value);
    }
    for wanted in more {
        let name = as_name(wanted);
        if let (Some(value), false) = (own.get(wanted), names.contains(&name)) {
            labels = labels.with(&format!("container_label_{name}"), value);
            names.push(name);
        }
    }
    labels
}

fn seconds(time: Timestamp) -> f64 {
    Duration::from_millis(time.as_millis()).as_secs_f64()
}

type Value = fn(&Container) -> Option<f64>;

#[allow(clippy::cast_precision_loss)] // the format has floating-point numbers only
fn whole(number: u64) -> Option<f64> {
    Some(number as f64)
}

/// All metrics with one value for each container, except for the time at which it was last seen.
const FAMILIES: &[(&str, Kind, &str, Value)] = &[
    ("start_time_seconds", Kind::Gauge, "Start time of the container.", |one| {
        Some(seconds(one.usage.details.started))
    }),
    ("cpu_usage_seconds_total", Kind::Counter, "CPU time.", |one| {
        Some(Duration::from_nanos(one.usage.cpu_ns).as_secs_f64())
    }),
    ("cpu_cfs_periods_total", Kind::Counter, "Periods of the CPU limit in which the container ran.", |one| {
        whole(one.usage.details.cpu_periods)
    }),
    ("cpu_cfs_throttled_periods_total", Kind::Counter, "Periods in which it reached its CPU limit.", |one| {
        whole(one.usage.details.throttled_periods)
    }),
    ("memory_usage_bytes", Kind::Gauge, "Memory usage, including all page cache.", |one| {
        whole(one.usage.details.memory_and_cache_bytes)
    }),
    ("memory_working_set_bytes", Kind::Gauge, "Memory usage, excluding reclaimable page cache.", |one| {
        whole(one.usage.memory_bytes)
    }),
    ("memory_cache", Kind::Gauge, "Page cache in bytes.", |one| whole(one.usage.details.cache_bytes)),
    ("memory_rss", Kind::Gauge, "Anonymous memory in bytes.", |one| whole(one.usage.details.anonymous_bytes)),
    ("network_receive_bytes_total", Kind::Counter, "Bytes received.", |one| whole(one.usage.received_bytes)),
    ("network_transmit_bytes_total", Kind::Counter, "Bytes sent.", |one| whole(one.usage.sent_bytes)),
    ("fs_reads_bytes_total", Kind::Counter, "Bytes read from disks.", |one| whole(one.usage.read_bytes)),
    ("fs_writes_bytes_total", Kind::Counter, "Bytes written to disks.", |one| whole(one.usage.written_bytes)),
    ("fs_reads_total", Kind::Counter, "Reads from disks.", |one| whole(one.usage.details.disk_operations?.0)),
    ("fs_writes_total", Kind::Counter, "Writes to disks.", |one| whole(one.usage.details.disk_operations?.1)),
    ("processes", Kind::Gauge, "Processes and threads.", |one| whole(one.usage.processes)),
    ("spec_memory_limit_bytes", Kind::Gauge, "Memory limit; 0: none.", |one| {
        whole(one.usage.memory_limit_bytes)
    }),
    ("spec_cpu_period", Kind::Gauge, "Period of the CPU limit in microseconds.", |one| {
        (one.nano_cpus > 0).then_some(CPU_PERIOD_US).and_then(whole)
    }),
    ("spec_cpu_quota", Kind::Gauge, "CPU time in each period in microseconds.", |one| {
        (one.nano_cpus > 0).then_some(one.nano_cpus / 10_000).and_then(whole)
    }),
    ("oom_events_total", Kind::Counter, "Processes killed by the OOM killer.", |one| {
        whole(one.usage.details.oom_kills)
    }),
    ("health_state", Kind::Gauge, "1: healthy, 0: not healthy, -1: no health check.", |one| {
        Some(
            one.health
                .as_ref()
                .map_or(-1.0, |health| f64::from(u8::from(health.state == HealthState::Healthy))),
        )
    }),
];

/// Adds the metrics of all running containers. Those of an ended container are gone with the next scrape. `machine`: usage of
/// the machine, whose traffic cAdvisor shows as that of the container `/`.
pub(super) fn add(page: &mut Page, all: &[Container], now: Timestamp, machine: &Counters) {
    let mut seen =
        page.family("container_last_seen", Kind::Gauge, "Time at which the container was last seen.");
    all.iter().for_each(|one| seen.add(&one.labels, seconds(now)));
    drop(seen);
    for (name, kind, help, value) in FAMILIES {
        let name = format!("container_{name}");
        let mut family = page.family(&name, *kind, help);
        for one in all {
            if let Some(value) = value(one) {
                family.add(&one.labels, value);
            }
        }
        let root = Labels::of(&[("id", "/")]);
        match name.as_str() {
            "container_network_receive_bytes_total" => family.add(&root, machine.received_bytes),
            "container_network_transmit_bytes_total" => family.add(&root, machine.sent_bytes),
            _ => {}
        }
    }
    let help = "Processes and threads: stopped in a paused container, otherwise running.";
    let mut states = page.family("container_tasks_state", Kind::Gauge, help);
    for one in all {
        for (state, is_paused) in [("running", false), ("stopped", true)] {
            let count = if one.is_paused == is_paused { one.usage.processes } else { 0 };
            states.add(&one.labels.with("state", state), count);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarm_types::meta::Annotations;
    use swarm_types::task::TaskSpec;

    use super::*;

    fn task() -> Task {
        let mut spec = TaskSpec::default();
        spec.container.image = "web:1".into();
        spec.container.labels = [(STACK_LABEL, "shop"), ("team.name", "a\"b\\\n"), ("team-name", "other")]
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into();
        spec.resources.limits.nano_cpus = 500_000_000;
        let mut task =
            Task { id: "t1".into(), service: "s1".into(), node: "n1".into(), slot: 2, ..Task::default() };
        task.service_annotations =
            Arc::new(Annotations { name: "shop_web".into(), ..Annotations::default() });
        task.spec = Arc::new(spec);
        task
    }

    #[test]
    fn labels_are_those_of_boards_for_swarm() {
        let more = ["team.name", "team-name", "none", STACK_LABEL].map(str::to_owned);
        let usage = TaskUsage { cpu_ns: 1_500_000_000, processes: 3, ..TaskUsage::default() };
        let mut page = Page::default();
        add(
            &mut page,
            &[Container::new(&task(), "c0ffee", usage, None, false, &more)],
            Timestamp(2500),
            &Counters { received_bytes: 7, sent_bytes: 8, ..Counters::default() },
        );
        let text = page.into_text();
        let labels = "id=\"/docker/c0ffee\",name=\"shop_web.2.t1\",image=\"web:1\",\
            container_label_com_docker_stack_namespace=\"shop\",\
            container_label_com_docker_swarm_node_id=\"n1\",\
            container_label_com_docker_swarm_service_id=\"s1\",\
            container_label_com_docker_swarm_service_name=\"shop_web\",\
            container_label_com_docker_swarm_task_id=\"t1\",\
            container_label_com_docker_swarm_task_name=\"shop_web.2.t1\",\
            container_label_team_name=\"a\\\"b\\\\\\n\"";
        for (name, value) in [
            ("container_last_seen", "2.5"),
            ("container_cpu_usage_seconds_total", "1.5"),
            ("container_spec_cpu_quota", "50000"),
            ("container_health_state", "-1"),
        ] {
            let line = format!("{name}{{{labels}}} {value}");
            assert!(text.lines().any(|found| found == line), "{line} is not in:\n{text}");
        }
        assert!(text.contains("state=\"running\"} 3") && text.contains("state=\"stopped\"} 0"));
        assert!(text.contains("\ncontainer_network_transmit_bytes_total{id=\"/\"} 8\n"), "{text}");
        assert!(!text.contains("container_fs_reads_total"), "not counted here");
    }
}
