//! Creates an image from a container, with its changes.

use serde_json::Value;
use swarm_ctl_base::docker_api::Route;
use swarm_ctl_base::error::Outcome;
use swarm_proto::v1::CommitContainerRequest;

use super::subject::Subject;
use super::task;

/// Settings of an image that is made from a container.
#[derive(Debug, clap::Args)]
pub struct CommitFlags {
    /// Author of the image, e.g. "Ada Lovelace <ada@example.com>"
    #[arg(short, long, default_value = "", hide_default_value = true)]
    author: String,
    /// Message for the image's history
    #[arg(short, long, default_value = "", hide_default_value = true)]
    message: String,
    /// Dockerfile instruction that changes a setting, e.g. 'CMD ["nginx"]'; may be repeated
    #[arg(short, long = "change", value_name = "INSTRUCTION")]
    changes: Vec<String>,
    /// Pause the container during the commit
    #[arg(short, long, action = clap::ArgAction::Set, default_value = "true", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pause: bool,
    /// Do not pause the container; same as --pause=false
    #[arg(long, conflicts_with = "pause")]
    no_pause: bool,
}

/// Creates the image on the container's node, and returns its id. `name` may be empty.
pub async fn commit(subject: &Subject<'_>, name: &str, flags: CommitFlags) -> Outcome<String> {
    let pauses = flags.pause && !flags.no_pause;
    match subject {
        Subject::Task(client, running) => {
            let task = task::get(client, &running.id).await?;
            let request = CommitContainerRequest {
                task_id: running.id.clone(),
                container: Some((&task.spec.container).into()),
                names: (!name.is_empty()).then(|| name.to_owned()).into_iter().collect(),
                author: flags.author,
                message: flags.message,
                changes: flags.changes,
                no_pause: !pauses,
            };
            let answer = client.node_api(&running.node).commit_container(request).await?;
            Ok(answer.into_inner().image_id)
        }
        Subject::Container(api, container) => {
            // The repository may contain the tag.
            let route = Route::new(&["commit"])
                .with("container", container)
                .with("repo", name)
                .with("author", flags.author)
                .with("comment", flags.message)
                .with("pause", u8::from(pauses));
            let route = flags.changes.iter().fold(route, |route, change| route.with("changes", change));
            let made = api.post(route, &Value::Null).await?;
            Ok(made["Id"].as_str().unwrap_or_default().to_owned())
        }
    }
}
