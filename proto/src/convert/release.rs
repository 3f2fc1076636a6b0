//! The releases of a service.

use swarm_types::service::Service;
use swarm_types::service::releases::{Phase, Release, ReleaseId, Releases, Successor};

use super::Malformed;
use crate::v1;
use v1::service_release::Phase as WirePhase;

impl From<&Release> for v1::ServiceRelease {
    fn from(r: &Release) -> Self {
        let phase = match r.phase {
            Phase::Waiting => WirePhase::Waiting,
            Phase::Trial => WirePhase::Trial,
            Phase::Rolling => WirePhase::Rolling,
            Phase::Good => WirePhase::Good,
            Phase::Untried => WirePhase::Untried,
            Phase::Failed => WirePhase::Failed,
            Phase::Superseded(_) => WirePhase::Superseded,
            Phase::Undone => WirePhase::Undone,
        };
        let successor =
            if let Phase::Superseded(successor) = r.phase { successor } else { Successor::default() };
        v1::ServiceRelease {
            id: r.id.0,
            deploy: r.deploy,
            phase: phase.into(),
            successor_version: successor.version,
            successor_deploy: successor.deploy,
        }
    }
}

impl TryFrom<v1::ServiceRelease> for Release {
    type Error = Malformed;
    fn try_from(r: v1::ServiceRelease) -> Result<Self, Malformed> {
        let successor = Successor { version: r.successor_version, deploy: r.successor_deploy };
        let phase = match WirePhase::try_from(r.phase).map_err(|e| Malformed::new("releases.phase", e))? {
            WirePhase::Waiting => Phase::Waiting,
            WirePhase::Trial => Phase::Trial,
            WirePhase::Rolling => Phase::Rolling,
            WirePhase::Good => Phase::Good,
            WirePhase::Untried => Phase::Untried,
            WirePhase::Failed => Phase::Failed,
            WirePhase::Superseded => Phase::Superseded(successor),
            WirePhase::Undone => Phase::Undone,
        };
        Ok(Release { id: ReleaseId(r.id), deploy: r.deploy, phase })
    }
}

/// Converts the releases of a service. `service` has its other fields, from which they are inferred if it has none.
pub(super) fn releases(
    wire: Vec<v1::ServiceRelease>,
    current: u64,
    next: u64,
    service: &Service,
) -> Result<Releases, Malformed> {
    if wire.is_empty() {
        return Ok(Releases::inferred(service));
    }
    let mut ended: Vec<Release> = wire.into_iter().map(Release::try_from).collect::<Result<_, _>>()?;
    let mut take = |id: u64| ended.extract_if(.., |release| release.id.0 == id).next();
    let current = take(current).ok_or_else(|| Malformed::new("current_release", "no such release"))?;
    let next = take(next);
    Ok(Releases { current, next, ended })
}

/// Converts the id of a release in a response.
pub fn release_id(number: u64) -> Option<ReleaseId> {
    (number != 0).then_some(ReleaseId(number))
}
