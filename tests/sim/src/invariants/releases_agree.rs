//! The log has the releases of a service whole. A manager of 0.6.0 drops some of their fields, and what is inferred then shows
//! the same in the others. A result stays as it is once another release has followed.

use swarm_manager_core::store::{Event, Object};
use swarm_proto::v1;
use swarm_types::service::Service;

use crate::reach;

/// Checks the change of a service.
///
/// # Errors
/// Fails if a conversion loses something, or an earlier result has changed.
pub fn check(event: &Event) -> Result<(), String> {
    let Some(Object::Service(service)) = event.now() else { return Ok(()) };
    let (name, releases) = (&service.spec.annotations.name, &service.releases);
    reach::met_if(!releases.ended.is_empty());
    let read = |wire: v1::Service| Service::try_from(wire).map_err(|error| error.to_string());
    let wire = v1::Service::from(&**service);
    let stored = read(wire.clone())?.releases;
    if stored != *releases {
        return Err(format!("service {name} has the releases {releases:?}, but the log has {stored:?}"));
    }
    let old = without_releases(wire);
    let inferred = without_releases(v1::Service::from(&read(old.clone())?));
    if inferred != old {
        return Err(format!("0.6.0 stores service {name} as {old:?}, which becomes {inferred:?}"));
    }
    match event.before() {
        Some(Object::Service(old)) if !keeps_results(old, service) => {
            Err(format!("service {name} had the releases {:?}, and has {releases:?}", old.releases))
        }
        Some(_) | None => Ok(()),
    }
}

/// Returns a service without the fields of its releases that 0.6.0 does not know.
pub fn without_releases(mut service: v1::Service) -> v1::Service {
    for pending in &mut service.pending {
        (pending.awaited_releases, pending.dependencies) = (Vec::new(), None);
    }
    v1::Service {
        releases: Vec::new(),
        current_release: 0,
        next_release: 0,
        previous_release: None,
        ..service
    }
}

fn keeps_results(old: &Service, new: &Service) -> bool {
    old.releases.ended.iter().all(|before| {
        before.id != new.releases.current.id
            && new.releases.ended.iter().all(|ended| ended.id != before.id || ended == before)
    })
}
