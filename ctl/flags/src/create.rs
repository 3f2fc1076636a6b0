//! Flags of `service create`, and their conversion to a spec.

use std::path::PathBuf;
use std::sync::Arc;

use swarm_types::container::{HostName, Mount};
use swarm_types::domain::Domain;
use swarm_types::domain::acme::own_certificate;
use swarm_types::service::{Mode, ServiceSpec};
use swarm_types::task::TaskSpec;
use swarm_types::task::placement::Constraint;
use swarm_types::task::policy::UpdatePolicy;

use super::env::{self, Lookup};
use super::lists::ListFlags;
use super::network::{self, Known, Wish};
use super::publish::{self, Published};
use super::spec::SpecFlags;
use super::{host, label, mount};

/// Flags of `service create`.
#[derive(Debug, Clone, clap::Args)]
pub struct CreateFlags {
    /// Name of the service [default: generated]
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    /// replicated, global, replicated-job or global-job [default: replicated, with --schedule replicated-job]
    #[arg(long, value_name = "MODE", value_parser = mode)]
    mode: Option<Mode>,
    /// Environment variable NAME=VALUE; without =VALUE, the value of your environment variable is used
    #[arg(short, long, value_name = "NAME[=VALUE]")]
    env: Vec<String>,
    /// File with environment variables; --env takes precedence over it
    #[arg(long, value_name = "FILE")]
    pub env_file: Vec<PathBuf>,
    /// Set a label on the service
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = label::parse)]
    label: Vec<(String, String)>,
    /// Set a label on the containers
    #[arg(long, value_name = "KEY=VALUE", value_parser = label::parse)]
    container_label: Vec<(String, String)>,
    /// Only use nodes that match, e.g. node.labels.zone==a
    #[arg(long, value_name = "EXPRESSION", value_parser = constraint)]
    constraint: Vec<Constraint>,
    /// Mount, e.g. type=volume,source=data,target=/data, type=bind,source=/srv,target=/srv,readonly or
    /// type=tmpfs,target=/tmp
    #[arg(long, value_name = "MOUNT", value_parser = mount::parse)]
    mount: Vec<Mount>,
    /// Mount a tmpfs, e.g. /run:exec,size=64m,mode=755,uid=1000
    #[arg(long, value_name = "PATH[:OPTIONS]", value_parser = mount::tmpfs)]
    tmpfs: Vec<Mount>,
    /// Network by name or ID, or name=NET,alias=NAME,driver-opt=K=V; also host, bridge and none (loopback only) [default: the
    /// bridge of the task's node, for outgoing connections]
    #[arg(long, value_name = "NETWORK", value_parser = network::parse)]
    pub network: Vec<Wish>,
    /// Publish a port on all nodes: [IP:][published:]target[/tcp|udp|sctp], with ranges, or
    /// published=P,target=P,protocol=tcp,mode=ingress|host,ip=IP; each ,from=SUBNET adds clients that may connect,
    /// and closes the port to all others
    #[arg(short, long, value_name = "PORT", value_parser = publish::parse)]
    publish: Vec<Published>,
    /// Domain at which every node serves the service over HTTPS: NAME[/PATH][:PORT], e.g. app.example.com or
    /// example.com/api:9000; without a port, the one that the image exposes
    #[arg(long, value_name = "DOMAIN")]
    domain: Vec<Domain>,
    /// Secret with the certificate for one of these domains, its chain and its key, as PEM; without it, the cluster obtains one
    #[arg(long, value_name = "NAME=SECRET", value_parser = own_certificate)]
    domain_cert: Vec<(String, String)>,
    /// Line for the containers' /etc/hosts, as NAME:IP. To select the daemon, use --host before `service`
    #[arg(id = "hosts", long = "host", value_name = "NAME:IP", value_parser = host::parse)]
    hosts: Vec<HostName>,
    #[command(flatten)]
    lists: ListFlags,
    #[command(flatten)]
    pub(crate) common: SpecFlags,
    /// Image to run, and arguments that replace the image's. Everything after the image is passed to the container
    // A single list, because with two of them clap would still parse flags in between.
    #[arg(required = true, num_args = 1.., trailing_var_arg = true, value_name = "IMAGE")]
    program: Vec<String>,
}

fn mode(text: &str) -> Result<Mode, String> {
    match text {
        "replicated" => Ok(Mode::default()),
        "global" => Ok(Mode::Global),
        "replicated-job" => Ok(Mode::ReplicatedJob { completions: 1, concurrent: 1 }),
        "global-job" => Ok(Mode::GlobalJob),
        _ => Err("expected replicated, global, replicated-job or global-job".into()),
    }
}

/// Parses a constraint.
pub fn constraint(text: &str) -> Result<Constraint, String> {
    Constraint::parse(text).map_err(|e| e.to_string())
}

impl CreateFlags {
    /// Returns the spec. `files`: names and contents of the environment files, in order.
    pub fn spec(
        &self,
        name: &str,
        files: &[(String, String)],
        own: Lookup<'_>,
        known: Known<'_>,
    ) -> Result<ServiceSpec, String> {
        let mut task = TaskSpec::default();
        if let Some((image, args)) = self.program.split_first() {
            (task.container.image, task.container.args) = (image.clone(), args.to_vec());
        }
        task.container.hosts = self.hosts.clone();
        task.container.env = env::merge(files, &self.env, own)?;
        task.container.labels = self.container_label.iter().cloned().collect();
        task.container.mounts = [self.mount.as_slice(), &self.tmpfs].concat();
        task.placement.constraints = self.constraint.clone();
        self.lists.apply(&mut task);
        network::change(&mut task, &self.network, &[], known)?;
        if self.network.is_empty() {
            task.request_way_out();
        }
        if !self.publish.is_empty() && self.network.iter().any(|wish| wish.name == "none") {
            return Err("--publish cannot be used with --network none: the tasks would be unreachable".into());
        }
        if !self.domain.is_empty() && self.network.iter().any(|wish| wish.name == "none") {
            return Err("--domain cannot be used with --network none: the tasks would be unreachable".into());
        }
        let mut spec = ServiceSpec {
            task: Arc::new(task),
            mode: self.mode.unwrap_or_default(),
            update: UpdatePolicy::default(),
            domains: self.domain.clone(),
            certificates: self.domain_cert.iter().cloned().collect(),
            ..ServiceSpec::default()
        };
        spec.annotations.name = name.to_owned();
        spec.annotations.labels = self.label.iter().cloned().collect();
        spec.endpoint.ports = self.publish.iter().flat_map(|published| published.0.clone()).collect();
        super::publish_source::add(&mut spec, &self.publish)?;
        self.default_to_job(&mut spec);
        self.common.apply(&mut spec)?;
        if let Mode::ReplicatedJob { completions, concurrent } = &mut spec.mode
            && self.common.replicas.is_none()
        {
            // As in Docker, a job runs as often as it may run at once.
            *completions = (*completions).max(*concurrent);
        }
        swarm_types::valid::service(&spec).map_err(|e| e.to_string())?;
        Ok(spec)
    }

    /// Sets the defaults of a service with a schedule. A run that is retried without end would make all later ones skip.
    fn default_to_job(&self, spec: &mut ServiceSpec) {
        if !self.common.schedule.has_times() {
            return;
        }
        spec.mode = self.mode.unwrap_or(Mode::ReplicatedJob { completions: 1, concurrent: 1 });
        if self.common.restart_max_attempts.is_none() {
            Arc::make_mut(&mut spec.task).restart.condition =
                swarm_types::task::policy::RestartCondition::None;
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use expect_test::expect;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        flags: CreateFlags,
    }

    fn spec(line: &str) -> Result<ServiceSpec, String> {
        let words = super::super::words::split(line).unwrap();
        let line = Line::try_parse_from(std::iter::once("create".to_owned()).chain(words));
        line.map_err(|e| e.to_string())?.flags.spec("web", &[], &|_| None, &known)
    }

    fn known(reference: &str) -> Result<swarm_types::id::NetworkId, String> {
        match reference {
            "foo" => Err("network foo not found".into()),
            name => Ok(format!("id-{name}").into()),
        }
    }

    #[test]
    fn every_flag_reaches_the_spec() {
        let spec = spec(
            "--replicas 3 --replicas-max-per-node 2 --env A=1 --label l=1 --container-label c=2 \
             --constraint node.role==worker --reserve-cpu 0.5 --reserve-memory 64m --limit-cpu 1 \
             --limit-memory 128m --limit-pids 10 --restart-condition on-failure --restart-delay 1s \
             --restart-max-attempts 3 --restart-window 1m --stop-signal SIGINT --stop-grace-period 3s \
             --user 1:2 --workdir /w --entrypoint 'sh -c' --hostname h --read-only --network front \
             --network name=back,alias=db -p 8080:80 -p target=53,published=53,protocol=udp,mode=host \
             --endpoint-mode vip --endpoint-balance sticky --endpoint-weight node.labels.speed \
             --mount type=tmpfs,target=/t --tmpfs /run:exec,size=1m,uid=7 --update-parallelism 2 --update-delay 1s --update-order start-first \
             --update-monitor 9s --update-failure-action rollback --update-max-failure-ratio 0.25 \
             alpine:3 sleep --help -x",
        );
        let text =
            swarm_ctl_base::output::json::pretty(&swarm_ctl_base::output::inspect::spec(&spec.unwrap()));
        expect![[r#"
            {
                "Name": "web",
                "Labels": {
                    "l": "1"
                },
                "TaskTemplate": {
                    "ContainerSpec": {
                        "Image": "alpine:3",
                        "Labels": {
                            "c": "2"
                        },
                        "Command": [
                            "sh",
                            "-c"
                        ],
                        "Args": [
                            "sleep",
                            "--help",
                            "-x"
                        ],
                        "Hostname": "h",
                        "Env": [
                            "A=1"
                        ],
                        "Dir": "/w",
                        "User": "1:2",
                        "ReadOnly": true,
                        "Mounts": [
                            {
                                "Type": "tmpfs",
                                "Target": "/t",
                                "TmpfsOptions": {
                                    "SizeBytes": 0,
                                    "Mode": 0
                                }
                            },
                            {
                                "Type": "tmpfs",
                                "Target": "/run",
                                "TmpfsOptions": {
                                    "SizeBytes": 1048576,
                                    "Mode": 0,
                                    "Options": [
                                        [
                                            "exec"
                                        ],
                                        [
                                            "uid",
                                            "7"
                                        ]
                                    ]
                                }
                            }
                        ],
                        "StopSignal": "SIGINT",
                        "StopGracePeriod": 3000000000
                    },
                    "Resources": {
                        "Limits": {
                            "NanoCPUs": 1000000000,
                            "MemoryBytes": 134217728,
                            "Pids": 10
                        },
                        "Reservations": {
                            "NanoCPUs": 500000000,
                            "MemoryBytes": 67108864
                        }
                    },
                    "RestartPolicy": {
                        "Condition": "on-failure",
                        "Delay": 1000000000,
                        "MaxAttempts": 3,
                        "Window": 60000000000
                    },
                    "Placement": {
                        "Constraints": [
                            "node.role==worker"
                        ],
                        "Preferences": [],
                        "MaxReplicas": 2,
                        "Platforms": []
                    },
                    "ForceUpdate": 0,
                    "Runtime": "container",
                    "Networks": [
                        {
                            "Target": "id-front"
                        },
                        {
                            "Target": "id-back",
                            "Aliases": [
                                "db"
                            ]
                        }
                    ]
                },
                "Mode": {
                    "Replicated": {
                        "Replicas": 3
                    }
                },
                "UpdateConfig": {
                    "Parallelism": 2,
                    "Delay": 1000000000,
                    "FailureAction": "rollback",
                    "Monitor": 9000000000,
                    "MaxFailureRatio": 0.25,
                    "Order": "start-first"
                },
                "RollbackConfig": {
                    "Parallelism": 2,
                    "Delay": 1000000000,
                    "FailureAction": "rollback",
                    "Monitor": 9000000000,
                    "MaxFailureRatio": 0.25,
                    "Order": "start-first"
                },
                "EndpointSpec": {
                    "Mode": "vip",
                    "Balance": "sticky",
                    "WeightLabel": "speed",
                    "Ports": [
                        {
                            "Protocol": "tcp",
                            "TargetPort": 80,
                            "PublishedPort": 8080,
                            "PublishMode": "ingress"
                        },
                        {
                            "Protocol": "udp",
                            "TargetPort": 53,
                            "PublishedPort": 53,
                            "PublishMode": "host"
                        }
                    ]
                }
            }"#]]
        .assert_eq(&text);
    }

    #[test]
    fn jobs_run_all_at_once_unless_told_otherwise() {
        let job = |line: &str| spec(&format!("--mode replicated-job {line} x")).unwrap().mode;
        assert_eq!(job(""), Mode::ReplicatedJob { completions: 1, concurrent: 1 });
        assert_eq!(job("--replicas 7"), Mode::ReplicatedJob { completions: 7, concurrent: 7 });
        assert_eq!(
            job("--replicas 7 --max-concurrent 2"),
            Mode::ReplicatedJob { completions: 7, concurrent: 2 }
        );
        assert_eq!(job("--max-concurrent 2"), Mode::ReplicatedJob { completions: 2, concurrent: 2 });
        assert_eq!(spec("--mode global-job x").unwrap().mode, Mode::GlobalJob);
    }

    #[test]
    fn refusals() {
        let refused = |line: &str| spec(line).unwrap_err();
        assert!(refused("--mode global --replicas 2 x").contains("--replicas can only"));
        assert_eq!(refused("--network foo x"), "network foo not found");
        assert!(refused("--network none -p 80 x").contains("--publish cannot be used with --network none"));
        assert!(refused("--network host -p 80 x").contains("invalid publish"));
        assert!(refused("--network host --network a x").contains("invalid network"));
        assert!(refused("--network name=a,alias=b/c x").contains("alias `b/c`"));
        assert!(refused("-p 80:0 x").contains("--publish") && refused("-p 80/x x").contains("--publish"));
        assert!(refused("-p 80:80 -p 80:20 x").contains("duplicate published ports"));
        assert!(refused("--endpoint-mode dnsrr -p 80 x").contains("can't be used with dnsrr mode"));
        assert!(refused("--endpoint-mode mesh x").contains("--endpoint-mode"));
        assert!(refused("--endpoint-weight speed x").contains("expected node.labels.KEY"));
        assert_eq!(spec("-p 5005:80 -p 5006:80 -p 80 -p 80 x").unwrap().endpoint.ports.len(), 4);
        assert!(refused("--constraint nonsense x").contains("nonsense"));
        assert!(refused("--limit-memory 1k x").contains("limit-memory"));
        assert!(refused("--replicas -1 x").contains("--replicas"));
        assert!(refused("--max-concurrent 2 x").contains("replicated-job"));
        assert!(refused("--mode global-job --update-delay 1s x").contains("not supported for jobs"));
        assert!(refused("--secret a --secret source=b,target=a x").contains("duplicate target"));
        assert!(refused("").contains("IMAGE"));
        assert_eq!(spec("--placement-pref spread=node.hostname x").unwrap().task.placement.spread, []);
        assert!(!spec("--read-only=false x").unwrap().task.container.read_only);
    }

    #[test]
    fn a_schedule_makes_a_job_that_is_not_retried() {
        let job = spec("--schedule '30 2 * * mon-fri' --time-zone europe/berlin --timeout 1h x").unwrap();
        assert_eq!((job.mode.as_str(), job.task.restart.condition.as_str()), ("replicated job", "none"));
        let schedule = job.schedule.unwrap();
        assert_eq!(schedule.times.to_string(), "CRON_TZ=Europe/Berlin 30 2 * * mon-fri");
        assert_eq!(schedule.timeout.as_secs(), 3600);
        let retried = spec("--schedule @hourly --restart-max-attempts 2 x").unwrap();
        assert_eq!(retried.task.restart.condition.as_str(), "any");
        assert!(spec("--timeout 1h x").unwrap_err().contains("add --schedule"));
        assert!(spec("--schedule @hourly --mode global x").unwrap_err().contains("only jobs"));
        let overlapping = spec("--schedule @hourly --mode global-job --schedule-overlap allow x");
        assert!(overlapping.unwrap_err().contains("cannot overlap"));
    }
}
