//! Harm: changes that would break the web interface, or end its logins.
//!
//! Reads:   the service of the web interface, before and after a command.
//! Writes:  nothing.
//! Never:   objects to a defect that the service had before.
//! Start:   [`check`], [`warning`].

use swarm_types::data::DataKind;
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::task::policy::RestartCondition;
use swarm_types::web::{ARGUMENTS, PORT, PROGRAM, SECRET, SERVICE, own_host};

use super::site::{self, Site};
use crate::control::Denied;
use crate::store::{Draft, View};

/// Least limits with which the server runs several commands at a time.
const LEAST_MEMORY_BYTES: u64 = 256 << 20;
const LEAST_NANO_CPUS: u64 = 250_000_000;

const RENAMED: &str = "all logins and invitations of the web interface end with its former address";

/// A property of a spec that keeps it from serving the interface.
struct Defect {
    cause: &'static str,
    is_in: fn(&ServiceSpec) -> bool,
}

const DEFECTS: [Defect; 7] = [
    Defect { cause: "it runs another image", is_in: |spec| !spec.task.container.is_web_interface() },
    Defect { cause: "it runs another command", is_in: has_other_command },
    Defect {
        cause: "it lacks its key",
        is_in: |spec| !spec.task.container.data.iter().any(|data| data.name == SECRET),
    },
    Defect { cause: "it lacks its domain or port", is_in: |spec| !is_reached(spec) },
    Defect { cause: "its limits are below 256 MiB or 0.25 CPUs", is_in: has_low_limits },
    Defect { cause: "constraints or reservations can keep it from the managers", is_in: may_not_fit },
    Defect {
        cause: "it is not always restarted",
        is_in: |spec| spec.task.restart.condition != RestartCondition::Any,
    },
];

fn has_other_command(spec: &ServiceSpec) -> bool {
    let container = &spec.task.container;
    container.entrypoint != [PROGRAM] || !container.args.iter().take(ARGUMENTS.len()).eq(ARGUMENTS)
}

fn is_reached(spec: &ServiceSpec) -> bool {
    match own_host(&spec.task.container) {
        Some(_) => spec.endpoint.ports.iter().any(|port| port.target == PORT),
        None => spec.domains.iter().any(|domain| domain.port == PORT && domain.rules.task_tls.is_some()),
    }
}

fn has_low_limits(spec: &ServiceSpec) -> bool {
    let limits = &spec.task.resources.limits;
    (1..LEAST_MEMORY_BYTES).contains(&limits.memory_bytes) || (1..LEAST_NANO_CPUS).contains(&limits.nano_cpus)
}

fn may_not_fit(spec: &ServiceSpec) -> bool {
    let task = &spec.task;
    let is_reserving =
        task.resources.reservations.nano_cpus > 0 || task.resources.reservations.memory_bytes > 0;
    task.placement.constraints.len() != 1 || is_reserving
}

/// What a command does to the interface.
enum Harm {
    Removes,
    Breaks(&'static str),
    Renames,
}

fn harm(draft: &Draft) -> Option<Harm> {
    let before = super::service(draft.base())?;
    let Some(after) = draft.service(&before.id) else { return Some(Harm::Removes) };
    let (old, new) = (before.newest_spec(), after.newest_spec());
    if let Some(defect) = DEFECTS.iter().find(|defect| (defect.is_in)(new) && !(defect.is_in)(old)) {
        return Some(Harm::Breaks(defect.cause));
    }
    if has_newer_key(draft, before, after) {
        return Some(Harm::Breaks("the proxies accept only its former key"));
    }
    let has_site = site::stored(draft).is_some() && !Site::of(before).names.is_empty();
    (has_site && site::keeps_logins(draft.base()) && !site::keeps_logins(draft)).then_some(Harm::Renames)
}

/// True if the key has been rotated while the domain pins it.
fn has_newer_key(draft: &Draft, before: &Service, after: &Service) -> bool {
    let version = |view: &View, service: &Service| {
        let key = service.newest_spec().task.container.data.iter().find(|data| data.name == SECRET)?;
        Some(view.data_object(&key.id)?.revision)
    };
    let old = version(draft.base(), before);
    own_host(&after.spec.task.container).is_none() && old.is_some() && version(draft, after) > old
}

/// Checks a command of a user of the interface, who could not undo it there.
///
/// # Errors
/// Fails if the command would harm the interface.
pub fn check(draft: &Draft) -> Result<(), Denied> {
    let effect = match harm(draft) {
        None => return Ok(()),
        Some(Harm::Removes) => "would end without it".to_owned(),
        Some(Harm::Breaks(cause)) => format!("may stop working if {cause}"),
        Some(Harm::Renames) => "would end all logins with its name".to_owned(),
    };
    Err(Denied::Precondition(format!(
        "the service {SERVICE} serves this page, which {effect}. An admin can make this change with swarmctl"
    )))
}

/// Returns the warning for a command of another client.
pub(crate) fn warning(draft: &Draft) -> Option<String> {
    Some(match harm(draft)? {
        Harm::Removes if super::service(draft).is_some() => RENAMED.to_owned(),
        // `ui disable` removes the key too.
        Harm::Removes if crate::control::resolve::data(draft, DataKind::Secret, SECRET).is_err() => {
            return None;
        }
        Harm::Removes => format!(
            "the web interface ends with the service {SERVICE}, and so do all logins: `swarmctl ui enable` creates it again"
        ),
        Harm::Breaks(cause) => format!(
            "the web interface may stop working, because {cause}: to undo this, run `swarmctl service rollback {SERVICE}`"
        ),
        Harm::Renames => RENAMED.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarm_types::data::DataReference;
    use swarm_types::task::placement::Constraint;

    use super::super::login;
    use super::super::tests::{enabled, later, proof};
    use super::*;

    fn edit(draft: &Draft, change: impl FnOnce(&mut ServiceSpec)) -> Draft {
        let mut next = later(draft, std::time::Duration::ZERO);
        let mut service = Service::clone(next.service_by_name(SERVICE).unwrap());
        change(&mut service.spec);
        next.put_service(service);
        next
    }

    fn working(spec: &mut ServiceSpec) {
        spec.domains =
            vec![format!("ops.example:{PORT},task-tls=sha256:{}", "0".repeat(64)).parse().unwrap()];
        let container = &mut Arc::make_mut(&mut spec.task).container;
        container.entrypoint = vec![PROGRAM.into()];
        container.args = ARGUMENTS.map(Into::into).to_vec();
        container.data = vec![DataReference { name: SECRET.into(), ..DataReference::default() }];
    }

    #[test]
    fn the_page_may_not_break_its_service_and_others_are_warned() {
        type Case = (fn(&mut ServiceSpec), &'static str);
        let cases: [Case; 11] = [
            (|spec| Arc::make_mut(&mut spec.task).container.image = "nginx".into(), "another image"),
            (|spec| Arc::make_mut(&mut spec.task).container.args.clear(), "another command"),
            (|spec| Arc::make_mut(&mut spec.task).container.data.clear(), "lacks its key"),
            (|spec| spec.domains.clear(), "lacks its domain"),
            (|spec| spec.domains[0].rules.task_tls = None, "lacks its domain"),
            (|spec| spec.domains[0].name = "new.example".into(), "logins"),
            (|spec| Arc::make_mut(&mut spec.task).resources.limits.memory_bytes = 64 << 20, "limits"),
            (
                |spec| Arc::make_mut(&mut spec.task).resources.reservations.memory_bytes = 1 << 40,
                "reservations",
            ),
            (
                |spec| {
                    Arc::make_mut(&mut spec.task)
                        .placement
                        .constraints
                        .push(Constraint::parse("node.id==x").unwrap())
                },
                "constraints",
            ),
            (|spec| Arc::make_mut(&mut spec.task).resources.limits.memory_bytes = 1 << 30, ""),
            (|spec| Arc::make_mut(&mut spec.task).container.env.push("TZ=UTC".into()), ""),
        ];
        let mut draft = edit(&enabled(), working);
        let ttl = swarm_types::web::INVITATION_LIFETIME;
        login::invite(&mut draft, &proof(1, "link"), "ann", &Default::default(), ttl).unwrap();
        let good = draft.service_by_name(SERVICE).unwrap().spec.clone();
        for (change, part) in cases {
            let changed = edit(&draft, change);
            let refusal = check(&changed).err().map(|denied| denied.to_string());
            for text in [refusal, warning(&changed)] {
                assert_eq!(text.is_some(), !part.is_empty(), "{part}: {text:?}");
                assert!(text.is_none_or(|text| text.contains(part)), "{part}");
            }
            assert_eq!(
                warning(&edit(&changed, |spec| *spec = good.clone())),
                None,
                "the rollback of: {part}"
            );
        }
        let mut removed = later(&draft, std::time::Duration::ZERO);
        removed.delete_service(&draft.service_by_name(SERVICE).unwrap().id);
        assert!(check(&removed).is_err());
    }
}
