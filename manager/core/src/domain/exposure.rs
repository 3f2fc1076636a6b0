//! Exposure: closes names that an earlier release has opened by Traefik's labels, although Traefik served them to few or to none.
//!
//! Reads:   services, and the same as `domain::label_domain`.
//! Writes:  the domains of services that come from labels.
//! Never:   opens a name: commands do.
//! Start:   [`Exposure::plan`].

use crate::context::Context;
use crate::control_loop::{ControlLoop, Wake};
use crate::domain::label_domain;
use crate::plan::Plan;
use crate::reason::Reason;
use crate::store::{Event, Object, View};

/// The control loop. Commands of this release leave nothing to do, so it only looks after a change of leader, and after
/// changes of services with such domains or of the cluster's middlewares.
#[derive(Debug, Clone, Default)]
pub struct Exposure {
    is_due: bool,
}

impl ControlLoop for Exposure {
    fn restore(_view: &View) -> Exposure {
        Exposure { is_due: true }
    }

    fn observe(&mut self, event: &Event) {
        if let Event::Created(Object::Service(new)) | Event::Updated { new: Object::Service(new), .. } = event
        {
            self.is_due |= new.spec.domains.iter().any(|domain| domain.is_from_label);
        }
        // A service that was changed at the same moment has the rules of the middlewares before.
        if let Event::Updated { old: Object::Cluster(old), new: Object::Cluster(new) } = event {
            self.is_due |= old.middlewares != new.middlewares;
        }
    }

    fn plan(&mut self, plan: &mut Plan, _ctx: &mut Context<'_>) -> Wake {
        if !self.is_due {
            return Wake::Never;
        }
        for service in label_domain::narrowed(plan) {
            if plan.is_full() {
                return Wake::Now;
            }
            plan.put_service(service, Reason::NameClosed);
        }
        self.is_due = false;
        Wake::Never
    }
}
