//! The step before a release: reports data that it has migrated.

use swarm_types::service::{Service, ServiceSpec};

/// Returns the note of `service rollback --to`, if the service returns to another template after a migration.
pub(super) fn migration_note(service: &Service, wanted: &ServiceSpec) -> Option<String> {
    let migration = service.releases.migration.as_deref().filter(|migration| !migration.is_rolled_back)?;
    (wanted.task != service.spec.task).then(|| {
        format!(
            "Note: the pre-deploy step has migrated the data at {}; on_rollback does not run with --to",
            migration.at
        )
    })
}

#[cfg(test)]
mod tests {
    use swarm_types::service::pre_deploy::Migration;
    use swarm_types::testing;
    use swarm_types::time::Timestamp;

    use super::*;

    #[test]
    fn a_return_to_another_template_reports_the_migration() {
        let old = testing::service("web").image("web:1").build();
        let mut service =
            Service { spec: testing::service("web").image("web:2").build(), ..Service::default() };
        assert_eq!(migration_note(&service, &old), None);
        service.releases.migration =
            Some(Box::new(Migration { at: Timestamp(1000), ..Migration::default() }));
        assert!(migration_note(&service, &old).unwrap().contains("at 1970-01-01T00:00:01.000Z"));
        assert_eq!(migration_note(&service, &service.spec), None);
    }
}
