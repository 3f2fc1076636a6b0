//! The commands of `swarmctl` in the model: the same plans, without gRPC.

use std::sync::Arc;

use swarm_manager_core::context::Context;
use swarm_manager_core::control::apply::{Command, NamedNetworks, Safeguards};
use swarm_manager_core::control::service;
use swarm_manager_core::control::service::To;
use swarm_manager_core::monitoring::why::Query;
use swarm_manager_core::service::rollout::{self, Since};
use swarm_manager_core::service::versions;
use swarm_manager_core::stack::control::{Action, Intent, Request, apply};
use swarm_manager_core::stack::record_of;
use swarm_manager_core::store::Draft;
use swarm_manager_core::volume::replacement::{Answers, Replacements, is_possible};
use swarm_stack::plan::{
    Cluster, Return, Step, is_undone, last_deploy, plan, refusals, return_point, way_back,
};
use swarm_stack::{StackService, StackSpec};
use swarm_types::id::{IdSource, Seed};
use swarm_types::node::NodeState;
use swarm_types::service::rollout::{Cause, Rollout};
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::stack::Stack;

use super::file::{File, STACK};
use super::world::World;

/// Flags of `stack deploy`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Flags {
    pub(super) prune: bool,
    pub(super) start_empty: bool,
}

impl Flags {
    pub(super) const NONE: Flags = Flags { prune: false, start_empty: false };
    pub(super) const PRUNE: Flags = Flags { prune: true, ..Flags::NONE };
}

fn named(service: StackService) -> NamedNetworks {
    NamedNetworks { spec: service.spec, networks: service.networks, safeguards: Safeguards::default() }
}

fn command(step: Step) -> Command {
    match step {
        Step::CreateNetwork(spec) => Command::CreateNetwork(spec),
        Step::CreateVolume(spec) | Step::UpdateVolume(spec, _) => Command::CreateVolume(spec),
        Step::CreateData(kind, spec) => Command::CreateData(kind, spec),
        Step::UpdateData { kind, spec, remove_labels, .. } => {
            let (name, put_labels) = (spec.annotations.name, spec.annotations.labels);
            Command::UpdateData { kind, name, content: Some(spec.content), put_labels, remove_labels }
        }
        Step::CreateService(new) => Command::CreateService(named(*new)),
        Step::UpdateService { old, new, .. } | Step::RetryService { old, new } => {
            Command::UpdateService { id: old.id, version: old.meta.version, spec: named(*new) }
        }
        Step::RemoveService(old) => Command::RemoveService(old.id.to_string()),
        Step::RemoveData(kind, name) => Command::RemoveData(kind, name),
        Step::RemoveNetwork(name) => Command::RemoveNetwork(name),
    }
}

fn owned<'a, T: Clone + 'a>(all: impl Iterator<Item = &'a Arc<T>>) -> Vec<T> {
    all.map(|one| T::clone(one)).collect()
}

impl World {
    pub(super) fn result(&self, service: &Service) -> Rollout {
        rollout::read(&self.view(), service, Since::change_of(service), self.now).0
    }

    fn cluster(&self) -> Cluster {
        let view = self.view();
        let mut cluster = Cluster {
            networks: owned(view.networks()),
            volumes: owned(view.volumes()),
            data: owned(view.data().filter(|data| !data.is_superseded)),
            services: owned(view.services()),
            record: record_of(&view, STACK).map(|record| Stack::clone(record)),
            ..Cluster::default()
        };
        for service in &mut cluster.services {
            if matches!(self.result(service), Rollout::Failed(failure) if failure.cause == Cause::NotRestarted)
            {
                cluster.given_up.insert(service.spec.annotations.name.clone());
            }
            service.versions = versions::list(&view, service);
        }
        cluster
    }

    /// `stack deploy --prune --detach`. True if it counts as a new deploy.
    pub(super) fn deploy(&mut self, file: &File) -> Result<bool, String> {
        self.deploy_specs(&file.specs(), Flags::PRUNE)
    }

    pub(super) fn deploy_specs(&mut self, specs: &StackSpec, flags: Flags) -> Result<bool, String> {
        let cluster = self.cluster();
        let plan = plan(specs, &cluster, flags.prune).map_err(|missing| missing.join("\n"))?;
        if let Some(refusal) = refusals(specs, &cluster, &plan).pop() {
            return Err(refusal);
        }
        if !plan.has_effect() {
            return Ok(false);
        }
        let services = specs.services.iter().map(|one| one.spec.annotations.name.clone()).collect();
        let declared = Some(plan.declared);
        let intent =
            Intent { stack: STACK.into(), number: plan.number, services, declared, ..Intent::default() };
        let request =
            Request { commands: plan.steps.into_iter().map(command).collect(), intent: Some(intent) };
        if !flags.start_empty {
            self.check_replacements(&request)?;
        }
        self.apply_with_snapshots(&request).map(|()| plan.is_new_deploy)
    }

    /// The leader's check before an update, with the answers of the nodes that are up.
    fn check_replacements(&mut self, request: &Request) -> Result<(), String> {
        let view = self.view();
        let updated = |command: &Command| match command {
            Command::UpdateService { id, spec, .. } => is_possible(&view, id, &spec.spec).then_some(*id),
            _ => None,
        };
        let updated = Vec::from_iter(request.commands.iter().filter_map(updated));
        let mut draft = Draft::new(view.clone(), self.now);
        let mut context = Context { now: self.now, ids: &mut IdSource::new(Seed(self.now.0)) };
        apply(&mut draft, request, &mut context).map_err(|why| why.to_string())?;
        let (replacements, mut answers) = (Replacements::of(&draft, &updated), Answers::new());
        for (node, places) in replacements.questions() {
            for place in
                places.into_iter().filter(|_| view.node(&node).unwrap().status.state == NodeState::Ready)
            {
                answers.insert((node, place.clone()), self.disks.report(place.name(), &node));
            }
        }
        replacements.judge(&view, &answers).map(drop).map_err(|why| why.to_string())
    }

    /// Returns the transaction of `stack rollback`. With `--data`, the services may be rolled back already.
    pub(super) fn rollback_request(&self, has_data: bool) -> Result<Request, String> {
        let cluster = self.cluster();
        let last = last_deploy(STACK, &cluster);
        let good = return_point(STACK, &cluster, last);
        let way = match has_data && is_undone(STACK, &cluster, good) {
            true => Vec::new(),
            false => way_back(STACK, &cluster, good)?,
        };
        let back = |old: &Service, to| Command::RollBackService { id: old.id, version: old.meta.version, to };
        let commands = way.into_iter().map(|step| match step {
            Return::RollBack(old) => back(old, To::Previous),
            Return::Restore(old, number) => back(old, To::Version(number)),
            Return::Remove(old) => Command::RemoveService(old.id.to_string()),
        });
        let intent =
            Intent { stack: STACK.into(), action: Action::RollBack, number: last, ..Intent::default() };
        Ok(Request { commands: commands.collect(), intent: Some(intent) })
    }

    /// `stack rollback`.
    pub(super) fn roll_back_stack(&mut self) -> Result<(), String> {
        let request = self.rollback_request(false)?;
        self.command(|draft, ctx| apply(draft, &request, ctx))
    }

    /// `service rollback`.
    pub(super) fn roll_back(&mut self, name: &str) -> Result<(), String> {
        let old = self.service(name).ok_or("no such service")?;
        self.command(|draft, _| service::roll_back(draft, &old.id, old.meta.version, To::LastGood))
    }

    /// `service update`.
    pub(super) fn update(&mut self, name: &str, edit: impl FnOnce(&mut ServiceSpec)) -> Result<(), String> {
        let old = self.service(name).ok_or("no such service")?;
        let mut spec = old.spec.clone();
        edit(&mut spec);
        self.command(|draft, _| service::update(draft, &old.id, old.meta.version, spec))
    }

    /// Returns the first rollback that `why` advises for a service.
    pub(super) fn remedy(&self) -> Option<String> {
        self.remedy_with(" rollback ")
    }

    pub(super) fn remedy_with(&self, words: &str) -> Option<String> {
        let view = self.view();
        let query = Query { view: &view, now: self.now, reported: &|_| None, problems: &[] };
        let remedies =
            view.services().flat_map(|service| query.service(service)).flat_map(|found| found.remedies);
        remedies
            .flat_map(|remedy| remedy.steps)
            .map(|step| step.to_string())
            .find(|step| step.contains(words))
    }
}
