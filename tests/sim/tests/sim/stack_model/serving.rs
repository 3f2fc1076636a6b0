//! A server without a health check that listens late, or on the wrong port. Its domain must always lead to tasks that answer.

use std::sync::Arc;
use std::time::Duration;

use swarm_tests_sim::invariants::drains_take_turns;
use swarm_types::node::Availability;
use swarm_types::service::Mode;
use swarm_types::service::rollout::Rollout;

use super::file::{SLOW, Variant, WRONG_PORT};
use super::world::NODES;
use super::{Model, SETTLED, require, run_all, seeds};

impl Model {
    /// Lets time pass. Returns the number of tasks that a drain has stopped in their turn.
    fn follow_requests(&mut self, step: &str, time: Duration) -> usize {
        self.log.push(step.to_owned());
        let (end, web) = (self.world.now.plus(time), self.world.service("web").unwrap().id);
        let mut turns = 0;
        loop {
            let before = self.world.view();
            if self.world.advance(end).is_none() {
                return turns;
            }
            let (view, set) = (self.world.view(), self.world.network_set());
            let serving = Vec::from_iter(set.ingress().unwrap().serving(web));
            self.check(!serving.is_empty(), "a task gets the requests");
            self.check(
                serving.iter().all(|one| self.world.answers(&one.task)),
                "only tasks that answer get requests",
            );
            for task in view.tasks_of_service(&web) {
                let result = before
                    .task(&task.id)
                    .map_or(Ok(false), |old| drains_take_turns::check(&before, &view, old, task));
                self.check_if(
                    result != Ok(false),
                    result.is_ok(),
                    &format!("a drain takes turns\n{result:?}"),
                );
                turns += usize::from(result == Ok(true));
            }
        }
    }

    /// Returns the result of the release.
    fn release_web(&mut self, image: &str) -> Rollout {
        self.world
            .update("web", |spec| Arc::make_mut(&mut spec.task).container.image = image.into())
            .unwrap();
        self.follow_requests(image, 2 * SETTLED);
        self.world.result(&self.world.service("web").unwrap())
    }

    fn scale_web(&mut self, replicas: u64) {
        self.world.update("web", |spec| spec.mode = Mode::Replicated { replicas }).unwrap();
        self.follow_requests("scale", SETTLED);
    }
}

#[test]
fn requests_reach_only_tasks_that_listen() {
    let reached = run_all(seeds(0..64), |seed| {
        let variant = Variant::of(seed);
        let is_stop_first = variant.order == "stop-first";
        let replicas = variant.replicas.max(1 + u64::from(is_stop_first));
        let mut model = Model::new(Variant { replicas, ..variant });
        let result = model.release_web(SLOW);
        model.check(result == Rollout::Succeeded, "a slow release succeeds");
        model.scale_web(replicas + 2);
        model.scale_web(replicas);
        let mut turns = 0;
        for node in NODES {
            model.world.edit_node(node, |node| node.spec.availability = Availability::Drain);
            turns += model.follow_requests("drain", SETTLED);
            model.world.edit_node(node, |node| node.spec.availability = Availability::Active);
            model.world.elect();
        }
        model.check((turns > 0) == is_stop_first, "only stop-first needs turns");
        model.follow_requests("rest", SETTLED);
        let result = model.release_web(WRONG_PORT);
        model.check(matches!(result, Rollout::Failed(_)), "a release that never listens fails");
        model.follow_requests("its restarts", 2 * SETTLED);
    });
    require(&reached, &["node drained", "spec changed"], &["serving.rs"]);
}
