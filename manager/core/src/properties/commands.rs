//! Real commands on services with steps, schedules, domains from labels, a standby copy and logins.
//!
//! Law: after any operation, deriving schedules and domains from scratch changes nothing.

use swarm_types::container::{Mount, MountKind, VolumeMount};
use swarm_types::domain::Domain;
use swarm_types::job::schedule::{JobSchedule, Overlap};
use swarm_types::meta::{REVISION_LABEL, STACK_LABEL};
use swarm_types::rights::Rights;
use swarm_types::service::Service;
use swarm_types::service::pre_deploy::PreDeploy;
use swarm_types::task::placement::Constraint;
use swarm_types::task::policy::FailureAction;
use swarm_types::time::schedule::Schedule;
use swarm_types::volume::VolumeSpec;
use swarm_types::web::{self, INVITATION_LIFETIME, Proof};

use super::*;
use crate::control::apply::{Command, NamedNetworks, Safeguards};
use crate::control::{Denied, history};
use crate::domain::label_domain;
use crate::job::cronjob;
use crate::stack::control::{Intent, Request, apply};
use crate::stack::last_deploy;
use crate::store::Draft;
use crate::volume::standby::lease::Leases;
use crate::volume::standby::{self, failover};
use crate::web::login;

const STACK: &str = "shop";
/// Image whose tasks fail when they start.
const CRASHING: &str = "crash:1";
/// Name that an earlier release has opened, although no label has it.
const WRONGLY_OPEN: &str = "wrong.example";

/// The part that a service plays.
#[derive(Debug, Clone, Copy)]
enum Role {
    /// swarm-cronjob, in one of its releases.
    Cronjob,
    /// Has the labels of swarm-cronjob.
    Labelled,
    /// Has a schedule of its own.
    Scheduled,
    /// Has a router with a middleware of [`Role::Guard`].
    Site,
    Guard,
    /// Has a volume with a standby copy.
    Database,
    Interface,
}

const ROLES: [Role; 7] = [
    Role::Cronjob,
    Role::Labelled,
    Role::Scheduled,
    Role::Site,
    Role::Guard,
    Role::Database,
    Role::Interface,
];

/// A spec of a service.
#[derive(Debug, Clone, Copy)]
struct Release {
    role: Role,
    /// Selects the image and the settings of the role.
    variant: u8,
    crashes: bool,
    has_step: bool,
    needs_database: bool,
}

#[derive(Debug, Clone)]
enum Action {
    /// Creates or updates one service.
    Put(Release),
    /// Deploys a stack with these services, and prunes this one unless it is among them.
    Deploy(Vec<Release>, Role),
    RollBack(Role),
    Remove(Role),
    Invite(u8),
    OpenWrongly,
    /// The leader's drivers refresh the standby copy, or continue with it.
    Standby,
    /// Runs the loops and the agents for some seconds.
    Settle(u8),
    /// Completes the running steps and jobs.
    Complete,
    Other(Op),
}

fn release() -> impl Strategy<Value = Release> {
    let rarely = || prop::bool::weighted(0.25);
    (prop::sample::select(&ROLES[..]), 0u8..4, rarely(), rarely(), rarely()).prop_map(
        |(role, variant, crashes, has_step, needs_database)| Release {
            role,
            variant,
            crashes,
            has_step,
            needs_database,
        },
    )
}

fn action() -> impl Strategy<Value = Action> {
    let role = || prop::sample::select(&ROLES[..]);
    // These operations bypass the commands, or let a removed node return under its id.
    let other = op().prop_filter("no user can do that", |op| {
        !matches!(
            op,
            Op::Service { .. } | Op::RemoveService(_) | Op::Node { name: 0..3, .. } | Op::RemoveNode(3)
        )
    });
    prop_oneof![
        4 => release().prop_map(Action::Put),
        2 => (prop::collection::vec(release(), 2..5), role()).prop_map(|(all, pruned)| Action::Deploy(all, pruned)),
        1 => role().prop_map(Action::RollBack),
        1 => role().prop_map(Action::Remove),
        1 => any::<u8>().prop_map(Action::Invite),
        1 => Just(Action::OpenWrongly),
        2 => Just(Action::Standby),
        3 => (0u8..90).prop_map(Action::Settle),
        2 => Just(Action::Complete),
        12 => other.prop_map(Action::Other),
    ]
}

impl Role {
    fn name(self) -> String {
        match self {
            Role::Interface => web::SERVICE.to_owned(),
            other => format!("{other:?}").to_lowercase(),
        }
    }
}

impl Release {
    fn spec(self) -> ServiceSpec {
        let builder = service(&self.role.name()).image(&format!("app:{}", self.variant));
        let builder = builder.with(|spec, task| {
            self.add_role(spec, task);
            spec.update.failure_action = FailureAction::Rollback;
            if self.crashes {
                task.container.image = CRASHING.into();
            }
            if self.has_step {
                let step =
                    PreDeploy { on_rollback: vec!["down".into()], ..PreDeploy::new(vec!["up".into()]) };
                spec.pre_deploy = Some(Box::new(step));
            }
            if self.needs_database && !matches!(self.role, Role::Database) {
                spec.depends_on =
                    vec![Dependency { service: Role::Database.name(), ..Dependency::default() }];
            }
        });
        builder.build()
    }

    fn add_role(self, spec: &mut ServiceSpec, task: &mut TaskSpec) {
        let mut label = |name: &str, value: &str| spec.annotations.labels.insert(name.into(), value.into());
        let (is_usual, parity) = (self.variant > 0, usize::from(self.variant % 2));
        match self.role {
            Role::Cronjob if is_usual => task.container.image = format!("swarm-cronjob:{}", self.variant),
            Role::Labelled if is_usual => {
                label("swarm.cronjob.enable", "true");
                label("swarm.cronjob.schedule", "* * * * *");
                spec.mode = Mode::Replicated { replicas: 0 };
            }
            Role::Scheduled => {
                let schedule = JobSchedule::new(Schedule::parse("* * * * *").unwrap());
                let overlap = [Overlap::Skip, Overlap::Replace][parity];
                spec.schedule = is_usual.then(|| Box::new(JobSchedule { overlap, ..schedule }));
                spec.mode = Mode::ReplicatedJob { completions: 2, concurrent: 1 };
            }
            Role::Site => {
                label("traefik.http.routers.site.rule", ["Host(`a.example`)", "Host(`b.example`)"][parity]);
                if is_usual {
                    label("traefik.http.routers.site.middlewares", "office");
                }
            }
            Role::Guard if is_usual => {
                label(
                    "traefik.http.middlewares.office.ipallowlist.sourcerange",
                    ["10.0.0.0/8", "10.1.0.0/16"][parity],
                );
            }
            Role::Database => {
                let kind = MountKind::Volume(VolumeMount::default());
                task.container.mounts =
                    vec![Mount { kind, source: "data".into(), target: "/data".into(), read_only: false }];
            }
            Role::Interface => {
                spec.domains = vec![["ops.example", "admin.example"][parity].parse().unwrap()];
                spec.mode = Mode::Global;
                task.container.image =
                    format!("{}@sha256:{}", web::IMAGE, self.variant.to_string().repeat(64));
                task.placement.constraints = vec![Constraint::parse("node.role==manager").unwrap()];
            }
            Role::Cronjob | Role::Labelled | Role::Guard => {}
        }
    }

    fn command(self, view: &View, deploy: u64) -> Command {
        let mut spec = self.spec();
        spec.annotations.labels.insert(STACK_LABEL.into(), STACK.into());
        spec.annotations.labels.insert(REVISION_LABEL.into(), deploy.to_string());
        let spec = NamedNetworks { spec, networks: Vec::new(), safeguards: Safeguards::default() };
        match view.service_by_name(&self.role.name()) {
            Some(old) => Command::UpdateService { id: old.id, version: old.meta.version, spec },
            None => Command::CreateService(spec),
        }
    }
}

fn deploy(view: &View, releases: &[Release], pruned: Role) -> Request {
    let number = last_deploy(view, STACK) + 1;
    let by_name =
        BTreeMap::from_iter(releases.iter().map(|one| (one.role.name(), one.command(view, number))));
    let services: Vec<String> = by_name.keys().cloned().collect();
    let removal =
        Some(pruned.name()).filter(|name| !services.contains(name) && view.service_by_name(name).is_some());
    let commands = removal.map(Command::RemoveService).into_iter().chain(by_name.into_values()).collect();
    Request { commands, intent: Some(Intent { stack: STACK.into(), number, services, ..Intent::default() }) }
}

/// Runs a command as a manager does. Returns false if it is denied.
fn command<T>(
    world: &mut Testbed,
    run: impl FnOnce(&mut Draft, &mut Context<'_>) -> Result<T, Denied>,
) -> bool {
    let mut draft = Draft::new(world.view(), world.now);
    let is_done = run(&mut draft, &mut Context { now: world.now, ids: &mut world.ids }).is_ok();
    if is_done {
        history::record(&mut draft, &Default::default(), |_| 0);
        world.commit(&draft.into_transaction());
    }
    is_done
}

fn act(world: &mut Testbed, leases: &mut Leases, action: &Action) {
    let view = world.view();
    let stored = |role: Role| view.service_by_name(&role.name()).ok_or(Denied::OutOfSequence);
    match action {
        Action::Put(release) => {
            command(world, |draft, ctx| match stored(release.role) {
                Ok(old) => control::service::update(draft, &old.id, old.meta.version, release.spec()),
                Err(_) => control::service::create(draft, release.spec(), ctx).map(drop),
            });
        }
        Action::Deploy(releases, pruned) => {
            command(world, |draft, ctx| apply(draft, &deploy(&view, releases, *pruned), ctx));
        }
        Action::RollBack(role) => {
            command(world, |draft, _| {
                stored(*role).and_then(|old| control::service::rollback(draft, &old.id, old.meta.version))
            });
        }
        Action::Remove(role) => {
            command(world, |draft, _| control::service::remove(draft, &stored(*role)?.id));
        }
        Action::Invite(number) => {
            let proof = Proof { id: format!("{number:016x}"), digest: "link".into() };
            command(world, |draft, _| {
                login::invite(draft, &proof, "ann", &Rights::viewer(), INVITATION_LIFETIME)
            });
        }
        Action::OpenWrongly => {
            command(world, |draft, _| {
                let mut site = Service::clone(stored(Role::Site)?);
                site.spec.domains.retain(|domain| domain.name != WRONGLY_OPEN);
                site.spec.domains.push(Domain { is_from_label: true, ..WRONGLY_OPEN.parse().unwrap() });
                Ok(draft.put_service(site))
            });
        }
        Action::Standby => drive_standby(world, leases),
        Action::Settle(seconds) => world.settle(Duration::from_secs((*seconds).into())),
        Action::Complete => {
            for task in view.tasks().filter(|task| task.spec.job && crate::testbed::runs(task)) {
                world.set_task(task, TaskState::Complete);
            }
        }
        Action::Other(op) => perform(world, op),
    }
}

fn drive_standby(world: &mut Testbed, leases: &mut Leases) {
    let (now, uptime) = (world.now, Duration::from_millis(world.now.0));
    for job in standby::due(&world.view()) {
        world.change(|draft| drop(standby::copied(draft, &job, format!("s{}", now.0).into(), now)));
    }
    world.change(|draft| leases.maintain(draft, uptime));
    for job in failover::due(&world.view()) {
        world.change(|draft| {
            leases.fail_over(draft, &job, uptime);
        });
    }
}

/// Checks that each service has the schedule and the domains that a new command would derive from its labels, and that
/// the numbers of releases agree with the templates.
fn check_derived(world: &Testbed) -> Reached {
    let (draft, mut reached) = (Draft::new(world.view(), world.now), Reached::new());
    for service in draft.services() {
        let (mut stored, mut derived) = (service.spec.clone(), service.spec.clone());
        // The loop `exposure` closes it.
        stored.domains.retain(|domain| domain.name != WRONGLY_OPEN);
        cronjob::admit(&draft, &service.id, &mut derived);
        label_domain::read(&draft, &service.id, &mut derived);
        assert_eq!(stored.schedule, derived.schedule, "schedule of {}", stored.annotations.name);
        assert_eq!(stored.domains, derived.domains, "domains of {}", stored.annotations.name);
        for task in draft.tasks_of_service(&service.id).filter(|task| task.run.is_zero()) {
            // The successor of a run's task keeps the time of that run and stays a job, also if the schedule was removed meanwhile.
            let mut template = Arc::unwrap_or_clone(Arc::clone(&task.spec));
            template.container.env.retain(|variable| !variable.starts_with("SWARM_SCHEDULED_AT="));
            template.job = service.spec.task.job;
            let is_same = task.spec_version == service.spec_version || template == *service.spec.task;
            assert_eq!(task.is_of(service), is_same, "release of {}", task.name());
            reached.extend(
                (is_same && task.spec_version != service.spec_version)
                    .then_some("a release that has returned"),
            );
        }
        let is_guarded =
            stored.domains.iter().any(|domain| domain.is_from_label && domain.rules.is_restricted());
        reached.extend(is_guarded.then_some("a domain with a middleware"));
        reached.extend(stored.schedule.filter(|one| one.is_from_labels).map(|_| "a schedule from labels"));
        reached.extend(service.is_rolled_back_automatically().then_some("an automatic rollback"));
        reached.extend(service.releases.migration.as_ref().map(|_| "a release after a step"));
    }
    reached
}

fn play(actions: &[Action], room: usize) -> Reached {
    let mut world = world(&["n0", "n1", "n2"]);
    world.crashing.push(CRASHING.into());
    let mut volume = VolumeSpec { standby: 1, ..VolumeSpec::default() };
    volume.annotations.name = "data".into();
    assert!(command(&mut world, |draft, _| crate::volume::control::create(draft, volume)));
    let mut leases = Leases::new(&world.view(), Duration::ZERO);
    for role in ROLES {
        let first = Release { role, variant: 1, crashes: false, has_step: false, needs_database: false };
        assert!(
            command(&mut world, |draft, ctx| control::service::create(draft, first.spec(), ctx)),
            "{role:?}"
        );
    }
    world.settle(Duration::from_secs(10));
    world.room = room;
    let mut reached = Reached::new();
    for action in actions {
        act(&mut world, &mut leases, action);
        reached.extend(check_derived(&world));
        reached.extend(check_loops(&world));
    }
    check_rest(&mut world, Duration::from_secs(120));
    check_derived(&world);
    reached
}

#[test]
fn loops_obey_after_real_commands() {
    let subjects = [
        "a domain with a middleware",
        "a schedule from labels",
        "an automatic rollback",
        "a release after a step",
        "a release that has returned",
    ];
    let claims = [&COMMAND_LOOPS[..], &subjects].concat();
    check_cases(128, (prop::collection::vec(action(), 1..50), room()), &claims, |(actions, room)| {
        play(&actions, room)
    });
}

/// The reaper did not notice that a run lengthens the history of a slot, nor that the schedule was removed.
#[test]
fn the_history_of_a_job_is_as_long_as_a_new_leader_would_keep_it() {
    let job = |variant, crashes| {
        Action::Put(Release {
            role: Role::Scheduled,
            variant,
            crashes,
            has_step: false,
            needs_database: false,
        })
    };
    let (fails, runs, once) = (job(0, true), job(1, false), job(0, false));
    play(
        &[
            fails.clone(),
            Action::Settle(15),
            runs.clone(),
            Action::Settle(10),
            Action::Complete,
            Action::Settle(45),
        ],
        20_000,
    );
    play(
        &[fails, Action::Settle(10), runs, Action::Settle(60), Action::Complete, Action::Settle(0), once],
        20_000,
    );
}

/// The step defers the update of swarm-cronjob, which had already given up its jobs when the new one was admitted.
#[test]
fn a_new_job_belongs_to_a_program_whose_replacement_waits_for_a_step() {
    let release =
        |role, variant, has_step| Release { role, variant, crashes: false, has_step, needs_database: false };
    let deploy = vec![
        release(Role::Cronjob, 0, false),
        release(Role::Labelled, 1, false),
        release(Role::Site, 0, true),
    ];
    play(&[Action::Remove(Role::Labelled), Action::Deploy(deploy, Role::Site)], 20_000);
}

#[test]
fn the_successor_of_a_run_belongs_to_its_release_after_a_rollback() {
    let release =
        |role, variant, has_step| Release { role, variant, crashes: false, has_step, needs_database: false };
    let without_program = vec![release(Role::Labelled, 1, false), release(Role::Site, 0, false)];
    let with_step = vec![release(Role::Cronjob, 0, false), release(Role::Labelled, 0, true)];
    let actions = [
        Action::Complete,
        Action::Deploy(without_program, Role::Cronjob),
        Action::Settle(10),
        Action::Other(Op::NodeState(2, 1)),
        Action::Put(Release { crashes: true, ..release(Role::Labelled, 0, false) }),
        Action::Deploy(with_step, Role::Cronjob),
    ];
    play(&actions, 20_000);
}
