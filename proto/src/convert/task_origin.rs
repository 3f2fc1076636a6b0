//! Origins of tasks.

use swarm_types::task::origin::{Cause, Choice, Criterion, Origin};

use crate::v1;

/// Returns the message; none if nothing was recorded.
pub(super) fn origin_out(origin: Origin) -> Option<v1::TaskOrigin> {
    let Choice { criterion, fitting, chosen, second } = origin.choice;
    let (cause, criterion) = (origin.cause as u32, criterion as u32);
    (origin != Origin::default()).then_some(v1::TaskOrigin { cause, criterion, fitting, chosen, second })
}

pub(super) fn origin_in(origin: Option<v1::TaskOrigin>) -> Origin {
    let v1::TaskOrigin { cause, criterion, fitting, chosen, second } = origin.unwrap_or_default();
    let choice = Choice { criterion: Criterion::from_number(criterion), fitting, chosen, second };
    Origin { cause: Cause::from_number(cause), choice }
}
