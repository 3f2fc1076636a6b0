//! Pass: the control loops that need only the store, in the order in which they plan.
//!
//! Reads:   nothing.
//! Writes:  nothing.
//! Never:   runs them: the leader and dry runs do.
//! Start:   [`LOOPS`].

use crate::allocator::Allocator;
use crate::control_loop::ControlLoop;
use crate::domain::exposure::Exposure;
use crate::job::run::JobRuns;
use crate::scheduler::Scheduler;
use crate::service::pre_deploy::Steps;
use crate::slot::Slots;
use crate::store::View;
use crate::task::reaper::Reaper;
use crate::volume::copies::Copies;
use crate::volume::standby::control_loop::Standbys;

/// Function that creates a control loop from a view.
pub type Restore = fn(&View) -> Box<dyn ControlLoop + Send>;

/// Control loops of a pass, in order; sessions, version, addresses and statuses run before them.
pub const LOOPS: &[(&str, Restore)] = &[
    // First, so that the use of a volume or directory is recorded before another loop deletes the task.
    ("copies", |view| Box::new(Copies::restore(view))),
    ("homes", |view| Box::new(crate::volume::directory::homes::Homes::restore(view))),
    // Before the scheduler, so that the tasks that it places have leases.
    ("standby", |view| Box::new(Standbys::restore(view))),
    ("exposure", |view| Box::new(Exposure::restore(view))),
    ("logins", |view| Box::new(crate::web::login::EndedLogins::restore(view))),
    // Before the slots, so that they act on its removals in the same pass.
    ("deploys", |view| Box::new(crate::stack::finish::Deploys::restore(view))),
    ("pre-deploy", |view| Box::new(Steps::restore(view))),
    ("slots", |view| Box::new(Slots::restore(view))),
    ("job runs", |view| Box::new(JobRuns::restore(view))),
    ("allocator", |view| Box::new(Allocator::restore(view))),
    ("scheduler", |view| Box::new(Scheduler::restore(view))),
    ("reaper", |view| Box::new(Reaper::restore(view))),
];
