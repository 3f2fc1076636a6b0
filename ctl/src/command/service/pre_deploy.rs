//! The step before a release: keeps it from managers that would drop it, and reports data that it has migrated.

use swarm_proto::v1::ListNodesRequest;
use swarm_types::node::{Node, Role};
use swarm_types::pre_deploy::LEVEL;
use swarm_types::service::{Service, ServiceSpec};

use crate::client::Client;
use crate::error::{Failure, Outcome};

/// Fails if a spec has a step and a manager is older: as the leader it would release the service without the step.
pub(crate) async fn check_managers(client: &Client, has_step: bool) -> Outcome {
    if !has_step {
        return Ok(());
    }
    let entries = client.control().list_nodes(ListNodesRequest {}).await?.into_inner().nodes;
    let mut nodes = entries.into_iter().filter_map(|entry| Node::try_from(entry.node?).ok());
    // A manager that has not registered yet has no description.
    let is_older = |node: &Node| {
        node.role == Role::Manager
            && !node.description.engine_version.is_empty()
            && node.description.container_level < LEVEL
    };
    match nodes.find(is_older) {
        None => Ok(()),
        Some(node) => Err(Failure::Refused(format!(
            "manager {} runs swarmd {}, which has no pre-deploy steps: upgrade all managers first",
            node.display_name(),
            node.description.engine_version
        ))),
    }
}

/// Returns the note of `service rollback --to`, if the service returns to another template after a migration.
pub(super) fn migration_note(service: &Service, wanted: &ServiceSpec) -> Option<String> {
    let migration = service.migration.as_deref().filter(|migration| !migration.is_rolled_back)?;
    (wanted.task != service.spec.task).then(|| {
        format!(
            "Note: the pre-deploy step has migrated the data at {}; on_rollback does not run with --to",
            migration.at
        )
    })
}

#[cfg(test)]
mod tests {
    use swarm_types::pre_deploy::Migration;
    use swarm_types::testing;
    use swarm_types::time::Timestamp;

    use super::*;

    #[test]
    fn a_return_to_another_template_reports_the_migration() {
        let old = testing::service("web").image("web:1").build();
        let mut service =
            Service { spec: testing::service("web").image("web:2").build(), ..Service::default() };
        assert_eq!(migration_note(&service, &old), None);
        service.migration = Some(Box::new(Migration { at: Timestamp(1000), ..Migration::default() }));
        assert!(migration_note(&service, &old).unwrap().contains("at 1970-01-01T00:00:01.000Z"));
        assert_eq!(migration_note(&service, &service.spec), None);
    }
}
