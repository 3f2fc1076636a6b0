//! Dry runs through a manager that does not lead: they change nothing, and the real run has their result.

use std::collections::BTreeSet;

use swarm_proto::v1;
use swarm_tests::harness::{Cluster, Control, eventually, service};
use swarm_types::node::Availability;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use tonic::{Code, Status};
use v1::cluster_change::Change;
use v1::dry_run_command::Command;

/// Names of running tasks and of their nodes.
type Places = BTreeSet<(String, String)>;

async fn places(control: &Control) -> Places {
    let list = control.clone().list_tasks(v1::ListTasksRequest::default()).await.unwrap().into_inner();
    let tasks = list.tasks.into_iter().map(|task| Task::try_from(task).unwrap());
    let running = tasks.filter(|task| task.status.state == TaskState::Running);
    running.map(|task| (task.name(), list.node_names[task.node.as_str()].clone())).collect()
}

async fn dry_run(control: &Control, command: Command) -> Result<v1::DryRunResponse, Status> {
    let commands = vec![v1::DryRunCommand { command: Some(command) }];
    Ok(control.clone().dry_run(v1::DryRunRequest { commands, with_changes: false }).await?.into_inner())
}

/// Returns the places after a command, according to its dry run, which must have this number of steps.
async fn forecast(control: &Control, command: Command, steps: usize) -> Places {
    let mut expected = places(control).await;
    let response = dry_run(control, command).await.unwrap();
    assert!(response.is_complete && response.steps.len() == steps, "{response:#?}");
    for step in response.steps {
        let place = (step.name, step.node);
        match step.action.as_str() {
            "start" => assert!(expected.insert(place)),
            "stop" => assert!(expected.remove(&place)),
            other => panic!("{other} {place:?}: {}", step.reason),
        }
    }
    expected
}

async fn until_placed(control: &Control, expected: &Places) {
    eventually("the tasks run as in the dry run", || async {
        let found = places(control).await;
        if found == *expected { Ok(()) } else { Err(format!("{found:?}, not {expected:?}")) }
    })
    .await;
}

#[tokio::test]
async fn a_deploy_and_a_drain_end_as_their_dry_runs() {
    let cluster = Cluster::start(2, 1).await;
    let follower = cluster.follower().await;
    let mut control = cluster.host(&follower).control();
    let create = |name: &str| {
        let request = v1::CreateServiceRequest { spec: Some(service(name, "image:1", 1)) };
        v1::ClusterChange { change: Some(Change::CreateService(request)) }
    };
    let deploy = v1::ApplyRequest { changes: ["a", "b", "c"].map(create).into(), ..Default::default() };
    let expected = forecast(&control, Command::Apply(deploy.clone()), 3).await;
    let services = control.list_services(v1::ListServicesRequest {}).await.unwrap().into_inner().services;
    assert!(services.is_empty(), "{services:?}");
    control.apply(deploy.clone()).await.unwrap();
    until_placed(&control, &expected).await;
    let again = dry_run(&control, Command::Apply(deploy)).await.unwrap_err();
    assert_eq!(again.code(), Code::AlreadyExists, "{again}");

    let found = control.get_node(v1::GetNodeRequest { reference: "w1".into() }).await.unwrap();
    let node = found.into_inner().entry.unwrap().node.unwrap();
    let availability = v1::Availability::from(Availability::Drain).into();
    let spec = Some(v1::NodeSpec { availability, ..node.spec.unwrap() });
    let drain = v1::UpdateNodeRequest { node_id: node.id, version: node.meta.unwrap().version, spec };
    let expected = forecast(&control, Command::UpdateNode(drain.clone()), 2).await;
    // Its version would be outdated if the dry run had changed the node.
    control.update_node(drain).await.unwrap();
    until_placed(&control, &expected).await;
}
