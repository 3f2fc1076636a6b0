//! User namespaces: the setting of a new cluster reaches its services and its nodes.

use swarm_proto::v1;
use swarm_tests::harness::{Cluster, Host, eventually, patient, service};
use swarm_worker_executor::user_namespaces::are_on;

use crate::autolock::update;

/// Creates a service, and returns the choice in its template.
async fn create(host: &Host, name: &str) -> v1::Userns {
    let request = v1::CreateServiceRequest { spec: Some(service(name, "web:1", 0)) };
    host.control().create_service(request).await.unwrap();
    let listed = host.control().list_services(v1::ListServicesRequest {}).await.unwrap().into_inner();
    let mut specs = listed.services.into_iter().filter_map(|entry| entry.service?.spec);
    let spec = specs.find(|spec| spec.annotations.as_ref().unwrap().name == name).unwrap();
    spec.task.unwrap().container.unwrap().privileges.unwrap_or_default().userns()
}

async fn node_follows(host: &Host, is_on: bool) {
    eventually("the node has the setting", || async {
        if are_on(&host.state_dir()) == is_on { Ok(()) } else { Err(format!("it is not {is_on}")) }
    })
    .await;
}

#[tokio::test]
async fn they_are_on_in_a_new_cluster_until_they_are_turned_off() {
    let cluster = Cluster::with(1, 1, patient()).await;
    let (m1, w1) = (cluster.host("m1"), cluster.host("w1"));
    node_follows(w1, true).await;
    // A client of a release without this setting sends none.
    update(m1, |spec| (spec.user_namespaces, spec.task_history_limit) = (None, 3)).await;
    assert_eq!(create(m1, "first").await, v1::Userns::Private);

    update(m1, |spec| spec.user_namespaces = Some(false)).await;
    node_follows(w1, false).await;
    assert_eq!(create(m1, "second").await, v1::Userns::Unset);
}
