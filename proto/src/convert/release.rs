//! The releases of a service, and the fields in which 0.6.0 has them.
//!
//! Both are written: the old fields are part of the API, and hold the specs. A manager of 0.6.0 drops the others, which are then
//! inferred.

use swarm_types::service::gate::{Dependencies, Need};
use swarm_types::service::phase::{Event, Outcome, Phase, Proof, Successor};
use swarm_types::service::pre_deploy::{Migration, PendingRelease};
use swarm_types::service::releases::{Ended, Previous, Release, ReleaseId, Releases, Standing};
use swarm_types::service::{Service, ServiceSpec, UpdateState, UpdateStatus};
use swarm_types::time::Timestamp;

use super::{Malformed, id};
use crate::v1;
use v1::release::Trial;
use v1::service_release::{Phase as WirePhase, Proof as WireProof};

/// Returns the fields of a service that its releases fill.
pub(super) fn write(service: &Service) -> v1::Service {
    let Releases { current, next, previous, migration, ended } = &service.releases;
    let pending = |next| v1::PendingRelease { is_first: service.is_unreleased(), ..From::from(next) };
    let own = next.iter().filter(|next| next.id != current.id);
    let releases = (ended.iter().map(|one| entry(one.id, one.deploy, Phase::Ended(one.outcome))))
        .chain([current.into()])
        .chain(own.map(|next| entry(next.id, next.deploy, next.release().phase())));
    v1::Service {
        releases: releases.collect(),
        current_release: current.id.0,
        next_release: next.as_ref().map_or(0, |next| next.id.0),
        previous_release: previous.as_ref().map(|previous| v1::PreviousRelease {
            base: previous.base.0,
            spec_version: previous.version,
            is_good: previous.standing == Standing::Good,
        }),
        previous_spec: service.previous_spec().map(Into::into),
        previous_release_number: previous.as_ref().map_or(0, |previous| previous.number),
        is_previous_unproven: previous.as_ref().is_some_and(|one| one.standing == Standing::TakenBack),
        pending: service.pending().map(pending).into_iter().collect(),
        migration: migration.as_deref().map(Into::into).into_iter().collect(),
        update_status: service.update_status().as_ref().map(Into::into),
        opened_by_rollback: current.opened.clone(),
        earlier_writers: current.writers.iter().map(Into::into).collect(),
        is_unproven: service.is_unproven(),
        release: Some(flags(service)),
        release_number: current.number,
        ..v1::Service::default()
    }
}

fn flags(service: &Service) -> v1::Release {
    let current = &service.releases.current;
    let trial = match current.proof {
        Proof::Passed if service.is_unproven() => Trial::Passed,
        Proof::Waived if service.is_unproven() => Trial::Waived,
        Proof::Due | Proof::Passed | Proof::Waived | Proof::Worked => Trial::Due,
    };
    v1::Release {
        held_since_ms: current.dependencies.as_ref().map_or(0, |dependencies| dependencies.since.0),
        fallback_version: service.last_good().map_or(0, |good| good.version),
        trial: trial.into(),
    }
}

/// Takes the releases out of a service. `service` has its other fields.
pub(super) fn read(wire: &mut v1::Service, service: Service) -> Result<Service, Malformed> {
    let flags = wire.release.unwrap_or_default();
    let spec = wire.previous_spec.take().map(ServiceSpec::try_from).transpose();
    let previous = spec.map_err(|e| e.within("previous_spec"))?.map(|spec| Previous {
        spec,
        base: ReleaseId(wire.previous_release.map_or(wire.previous_release_number, |known| known.base)),
        number: wire.previous_release_number,
        version: wire.previous_release.map_or(flags.fallback_version, |known| known.spec_version),
        standing: match wire.previous_release.is_none_or(|known| known.is_good) {
            _ if wire.is_previous_unproven => Standing::TakenBack,
            true => Standing::Good,
            false => Standing::Unproven,
        },
    });
    let is_first = wire.pending.first().is_some_and(|pending| pending.is_first);
    let mut current = Release {
        number: wire.release_number,
        writers: super::stack::all(std::mem::take(&mut wire.earlier_writers))?,
        opened: std::mem::take(&mut wire.opened_by_rollback),
        ..Release::first(ReleaseId::NONE, 0)
    };
    current.set_status(wire.update_status.take().map(UpdateStatus::try_from).transpose()?);
    let releases = Releases {
        current,
        next: wire.pending.pop().map(PendingRelease::try_from).transpose()?.map(Box::new),
        previous: previous.map(Box::new),
        migration: wire.migration.pop().map(Migration::try_from).transpose()?.map(Box::new),
        ended: Vec::new(),
    };
    let mut service = Service { releases, ..service };
    match wire.releases.is_empty() {
        true if is_first => infer_next(&mut service.releases),
        true => {
            infer_current(wire, &mut service);
            infer_next(&mut service.releases);
        }
        false => identify(wire, &mut service.releases)?,
    }
    Ok(service)
}

/// Adds the stored identities and results.
fn identify(wire: &mut v1::Service, releases: &mut Releases) -> Result<(), Malformed> {
    let mut stored = std::mem::take(&mut wire.releases);
    let mut take = |id: u64| stored.extract_if(.., |release| release.id == id).next();
    let own =
        take(wire.current_release).ok_or_else(|| Malformed::new("current_release", "no such release"))?;
    let current = &mut releases.current;
    (current.id, current.deploy, current.base) = (ReleaseId(own.id), own.deploy, ReleaseId(own.base));
    current.outcome = outcome(&own)?;
    current.proof = match WireProof::try_from(own.proof).map_err(|e| Malformed::new("releases.proof", e))? {
        WireProof::Due => Proof::Due,
        WireProof::Passed => Proof::Passed,
        WireProof::Waived => Proof::Waived,
        WireProof::Worked => Proof::Worked,
    };
    current.dependencies = own.dependencies.map(Dependencies::try_from).transpose()?;
    if let Some(next) = &mut releases.next {
        next.id = ReleaseId(wire.next_release);
        next.deploy = take(wire.next_release).map_or(current.deploy, |release| release.deploy);
    }
    for release in stored {
        let (id, deploy) = (ReleaseId(release.id), release.deploy);
        releases.ended.extend(outcome(&release)?.map(|outcome| Ended { id, deploy, outcome }));
    }
    Ok(())
}

/// Derives the current release from the flags of 0.6.0. One at rest counts as good.
fn infer_current(wire: &v1::Service, service: &mut Service) {
    let (state, is_paused) = (service.update_state(), service.is_paused());
    let is_updating = state == Some(UpdateState::Updating);
    let replaces = service.rollback_spec().is_some_and(|previous| previous.task != service.spec.task);
    let (is_unproven, held_since) = match wire.release {
        Some(flags) => (wire.is_unproven, flags.held_since_ms),
        // Data without the flags has only the status.
        None => {
            let may_wait = is_updating && !service.spec.depends_on.is_empty();
            let update = service.releases.current.update.as_ref().filter(|_| may_wait);
            let is_unfinished = (is_updating || is_paused) && replaces;
            (wire.is_unproven || is_unfinished, update.map_or(0, |update| update.started_at.0))
        }
    };
    let is_held = held_since != 0;
    // 0.6.0 does not mark a first release or a job. One that is held has not worked yet.
    let is_unmarked = is_held && !service.is_unproven();
    let proof = match wire.release.unwrap_or_default().trial() {
        Trial::Due if is_unproven => Proof::Due,
        Trial::Passed if is_unproven => Proof::Passed,
        _ if is_unproven || is_unmarked => Proof::Waived,
        _ => Proof::Worked,
    };
    let is_stopped = service.spec.mode.is_stopped() || service.is_scheduled();
    let is_changing = is_held || is_updating || state == Some(UpdateState::RollbackStarted);
    let current = &mut service.releases.current;
    (current.id, current.deploy) = (ReleaseId(service.spec_version.max(1)), service.spec.revision());
    current.base = release_id(current.number).unwrap_or(current.id);
    current.dependencies = is_held.then_some(Dependencies { since: Timestamp(held_since), needs: None });
    current.proof = proof;
    if is_stopped {
        current.note(Event::Stopped);
    } else if proof == Proof::Worked && !is_changing {
        current.note(Event::Proven);
    }
}

fn infer_next(releases: &mut Releases) {
    let Some(next) = &mut releases.next else { return };
    (next.id, next.deploy) = (releases.current.id.following(), next.spec.revision());
    next.dependencies =
        (!next.spec.depends_on.is_empty()).then_some(Dependencies { since: next.run.since, needs: None });
}

impl From<&Release> for v1::ServiceRelease {
    fn from(r: &Release) -> Self {
        let proof = match r.proof {
            Proof::Due => WireProof::Due,
            Proof::Passed => WireProof::Passed,
            Proof::Waived => WireProof::Waived,
            Proof::Worked => WireProof::Worked,
        };
        let dependencies = r.dependencies.as_ref().map(Into::into);
        v1::ServiceRelease {
            base: r.base.0,
            proof: proof.into(),
            dependencies,
            ..entry(r.id, r.deploy, r.phase())
        }
    }
}

fn entry(id: ReleaseId, deploy: u64, phase: Phase) -> v1::ServiceRelease {
    let (phase, successor) = match phase {
        Phase::Waiting => (WirePhase::Waiting, None),
        Phase::Trial => (WirePhase::Trial, None),
        Phase::Rolling => (WirePhase::Rolling, None),
        Phase::Ended(Outcome::Good) => (WirePhase::Good, None),
        Phase::Ended(Outcome::Untried) => (WirePhase::Untried, None),
        Phase::Ended(Outcome::Failed) => (WirePhase::Failed, None),
        Phase::Ended(Outcome::Superseded(successor)) => (WirePhase::Superseded, Some(successor)),
        Phase::Ended(Outcome::Undone) => (WirePhase::Undone, None),
    };
    let Successor { version: successor_version, deploy: successor_deploy } = successor.unwrap_or_default();
    let phase = phase.into();
    v1::ServiceRelease { id: id.0, deploy, phase, successor_version, successor_deploy, ..Default::default() }
}

fn outcome(r: &v1::ServiceRelease) -> Result<Option<Outcome>, Malformed> {
    let successor = Successor { version: r.successor_version, deploy: r.successor_deploy };
    Ok(match WirePhase::try_from(r.phase).map_err(|e| Malformed::new("releases.phase", e))? {
        WirePhase::Waiting | WirePhase::Trial | WirePhase::Rolling => None,
        WirePhase::Good => Some(Outcome::Good),
        WirePhase::Untried => Some(Outcome::Untried),
        WirePhase::Failed => Some(Outcome::Failed),
        WirePhase::Superseded => Some(Outcome::Superseded(successor)),
        WirePhase::Undone => Some(Outcome::Undone),
    })
}

impl From<&Dependencies> for v1::ReleaseDependencies {
    fn from(d: &Dependencies) -> Self {
        let need = |need: &Need| v1::NeededRelease {
            service_id: need.service.to_string(),
            release: need.release.0,
            first_joint: need.first_joint.0,
        };
        let needs = d.needs.iter().flatten().map(need).collect();
        v1::ReleaseDependencies { since_ms: d.since.0, needs, is_inferred: d.needs.is_none() }
    }
}

impl TryFrom<v1::ReleaseDependencies> for Dependencies {
    type Error = Malformed;
    fn try_from(d: v1::ReleaseDependencies) -> Result<Self, Malformed> {
        let need = |need: &v1::NeededRelease| {
            let service = id(&need.service_id, "dependencies.needs.service_id")?;
            Ok(Need { service, release: ReleaseId(need.release), first_joint: ReleaseId(need.first_joint) })
        };
        let needs = d.needs.iter().map(need).collect::<Result<_, Malformed>>()?;
        Ok(Dependencies { since: Timestamp(d.since_ms), needs: (!d.is_inferred).then_some(needs) })
    }
}

/// Converts the id of a release in a response.
pub fn release_id(number: u64) -> Option<ReleaseId> {
    (number != 0).then_some(ReleaseId(number))
}
