//! Lists the files that a container has changed.

use swarm_ctl_base::docker_api::Route;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_proto::v1::ListChangedFilesRequest;

use super::subject::Subject;

/// Prints a line for each file.
pub async fn diff(subject: &Subject<'_>) -> Outcome {
    match subject {
        Subject::Task(client, task) => {
            let request = ListChangedFilesRequest { task_id: task.id.clone() };
            let mut answers = client.node_api(&task.node).list_changed_files(request).await?.into_inner();
            while let Some(answer) = answers.message().await? {
                let lines = answer.files.iter().map(|file| line(file.kind.into(), &file.path));
                output::text(&lines.collect::<String>());
            }
        }
        Subject::Container(api, name) => {
            let changes = api.get_raw(Route::new(&["containers", *name, "changes"])).await?;
            let lines = changes.as_array().into_iter().flatten().map(|change| {
                line(change["Kind"].as_i64().unwrap_or_default(), change["Path"].as_str().unwrap_or_default())
            });
            output::text(&lines.collect::<String>());
        }
    }
    Ok(())
}

/// Formats a change. Both APIs have the same numbers for its kind.
fn line(kind: i64, path: &str) -> String {
    let letter = match kind {
        1 => 'A',
        2 => 'D',
        _ => 'C',
    };
    format!("{letter} {path}\n")
}
