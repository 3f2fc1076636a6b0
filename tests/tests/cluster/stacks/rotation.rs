//! Rotates the secrets of a generated stack.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_proto::v1;
use swarm_types::data::DataKind;
use swarm_types::id::{DataId, TaskId};
use swarm_types::task::{Task, TaskSpec};

use super::Stack;

pub(super) fn without_secret_versions(spec: Arc<TaskSpec>) -> TaskSpec {
    let mut spec = Arc::unwrap_or_clone(spec);
    let secrets = spec.container.data.iter_mut().filter(|data| data.kind == DataKind::Secret);
    secrets.for_each(|data| data.id = DataId::default());
    spec
}

async fn tasks(stack: &Stack<'_>) -> Vec<Task> {
    let services = stack.stored().await;
    let list = stack.cluster.any().control().list_tasks(v1::ListTasksRequest::default()).await.unwrap();
    let all = list.into_inner().tasks.into_iter().map(|task| Task::try_from(task).unwrap());
    all.filter(|task| services.iter().any(|service| service.id == task.service)).collect()
}

pub(super) async fn rotate_all(stack: &mut Stack<'_>) {
    let ends = |task: &&Task| task.spec.container.image.starts_with("ends");
    let before = super::eventually("the jobs have finished", || async {
        let all = tasks(stack).await;
        let open = all.iter().filter(ends).find(|task| task.is_wanted()).map(Task::name);
        open.map_or(Ok(all), Err)
    })
    .await;
    let data = before.iter().flat_map(|task| &task.spec.container.data);
    let secrets: BTreeSet<_> =
        data.filter(|data| data.kind == DataKind::Secret).map(|data| (&data.name, data.id)).collect();
    let jobs = |all: &[Task]| all.iter().filter(ends).map(|task| task.id).collect::<BTreeSet<TaskId>>();
    for (name, old) in secrets {
        let rotated = stack.run(&format!("secret update {name} stack.yaml")).await;
        stack.expect(rotated.is_ok(), "a secret is rotated");
        let after = tasks(stack).await;
        let mut used =
            after.iter().filter(|task| task.is_wanted()).flat_map(|task| &task.spec.container.data);
        stack.expect(used.all(|data| data.id != old), "every running task has the new value");
        stack.expect(jobs(&after) == jobs(&before), "no finished task runs again");
    }
}
