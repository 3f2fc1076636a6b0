//! Slot: the loop that creates and stops the tasks of services.
//!
//! Reads:   services, tasks, nodes.
//! Writes:  tasks, and the status of updates.
//! Never:   chooses a node.
//! Start:   [`Slots`].

use crate::context::Context;
use crate::control_loop::{ControlLoop, Wake};
use crate::orchestrator::Orchestrator;
use crate::plan::Plan;
use crate::service::rebalance::Rebalancer;
use crate::service::update::Update;
use crate::store::{Event, View};
use crate::task::enforcer::Enforcer;
use crate::task::restart::Restart;

/// The control loop.
#[derive(Debug, Clone)]
pub struct Slots {
    orchestrator: Orchestrator,
    enforcer: Enforcer,
    restart: Restart,
    update: Update,
    pub(crate) rebalancer: Rebalancer,
}

impl ControlLoop for Slots {
    fn restore(view: &View) -> Self {
        Slots {
            orchestrator: Orchestrator::restore(view),
            enforcer: Enforcer::restore(view),
            restart: Restart::restore(view),
            update: Update::restore(view),
            rebalancer: Rebalancer::restore(view),
        }
    }

    fn observe(&mut self, event: &Event) {
        self.orchestrator.observe(event);
        self.enforcer.observe(event);
        self.restart.observe(event);
        self.update.observe(event);
        self.rebalancer.observe(event);
    }

    fn plan(&mut self, plan: &mut Plan, ctx: &mut Context<'_>) -> Wake {
        let mut wake = self.run(plan, |this, plan| this.orchestrator.plan(plan, ctx));
        loop {
            let before = plan.len();
            let enforced = self.run(plan, |this, plan| this.enforcer.plan(plan, ctx));
            let restarted = self.run(plan, |this, plan| this.restart.plan(plan, ctx));
            if plan.len() == before {
                wake = wake.min(enforced).min(restarted);
                break;
            }
        }
        wake = wake.min(self.run(plan, |this, plan| this.update.plan(plan, ctx)));
        wake.min(self.rebalancer.plan(plan, ctx))
    }
}

impl Slots {
    /// Runs one part, and shows its changes to all of them.
    fn run(&mut self, plan: &mut Plan, part: impl FnOnce(&mut Slots, &mut Plan) -> Wake) -> Wake {
        let before = plan.len();
        let wake = part(self, plan);
        plan.fresh()[before..].iter().for_each(|event| self.observe(event));
        wake
    }
}
