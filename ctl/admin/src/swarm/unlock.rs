//! `swarmctl unlock`: gives a restarted manager the key for its own keys.

use swarm_ctl_base::client::{Client, on_this_machine};
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::prompt;
use swarm_proto::v1::{InfoRequest, UnlockRequest};

pub async fn run(globals: &Globals) -> Outcome {
    let client = Client::connect(globals).await?;
    let info = client.local().info(InfoRequest {}).await?.into_inner();
    // Before the user enters the key.
    match info.state.as_str() {
        "locked" => {}
        "inactive" => return Err(Failure::Refused("This node is not part of a swarm".into())),
        _ => return Err(Failure::Refused("swarm is not locked".into())),
    }
    let key = match prompt::hidden("Enter unlock key: ") {
        Some(answer) => answer?,
        None => prompt::ask("")?,
    };
    let key = swarm_types::text::file::trim(&key);
    if key.is_empty() {
        return Err(Failure::Refused(
            "no key was given: `swarmctl unlock-key` shows it on a manager that is unlocked".into(),
        ));
    }
    let request = UnlockRequest { unlock_key: key.to_owned() };
    on_this_machine(client.local().unlock(request).await).map(drop)
}
