//! `swarmctl init --restore`: makes this machine the first manager of a cluster from a backup.

use std::path::Path;

use swarm_ctl_base::client::{Client, on_this_machine};
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_proto::CHUNK_BYTES;
use swarm_proto::v1::restore_request::Message;
use swarm_proto::v1::{InitRequest, InitResponse, RestoreRequest, RestoreResponse, RestoreStart};
use swarm_types::time::Timestamp;

use super::unlock_key;
use crate::backup::source::{self, KeyFlag};

pub(super) async fn run(path: &Path, key: &KeyFlag, init: InitRequest, globals: &Globals) -> Outcome {
    let file = source::read(path, key, globals).await?;
    let about = source::about(path, &file)?;
    let keys = key.keys(&about, None).await?;
    // A wrong key is found here, before the file is sent.
    swarm_backup::open(&file[..], &keys).map_err(|e| source::refused(path, &e))?;
    let keys = keys.iter().map(swarm_backup::Key::secret_text).collect();
    let start = RestoreStart { init: Some(init), keys };
    let mut messages = vec![Message::Start(start)];
    messages.extend(file.chunks(CHUNK_BYTES).map(|part| Message::Data(part.to_vec().into())));
    let messages = messages.into_iter().map(|message| RestoreRequest { message: Some(message) });
    let client = Client::connect(globals).await?;
    let answer = on_this_machine(client.local().restore(futures::stream::iter(messages)).await)?;
    output::text(&text(&about.cluster, &answer));
    let unlock_key = unlock_key::read(&client).await.unwrap_or_default();
    if !unlock_key.is_empty() {
        output::text(&unlock_key::instructions(&unlock_key, globals));
    }
    output::warnings(&answer.init.unwrap_or_default().warnings);
    Ok(())
}

fn text(cluster: &str, answer: &RestoreResponse) -> String {
    let InitResponse { node_id, worker_token, manager_addr, .. } = answer.init.clone().unwrap_or_default();
    let made_at = Timestamp(answer.made_at_ms);
    let mut text = format!(
        "Cluster {cluster} restored as of {made_at}: current node ({node_id}) is now its only manager.\n\
         Services: {}. Other nodes: {} of {} are back.\n\n",
        answer.services, answer.nodes_back, answer.nodes
    );
    if answer.nodes_back < answer.nodes {
        text += "Nodes that are still running reconnect automatically. Remove lost ones with: swarmctl node rm --force NODE\n\n";
    }
    if !answer.missing_volumes.is_empty() {
        text += "The newest data of these volumes is on nodes that are not back. Tasks that use it wait:\n\n";
        for volume in &answer.missing_volumes {
            let (name, node) = (&volume.name, &volume.node_name);
            text += &match volume.saved {
                true => format!(
                    "    {name}, on {node}    (to get its last backup: swarmctl volume restore {name})\n"
                ),
                false => {
                    format!("    {name}, on {node}    (to start empty: swarmctl volume use --empty {name})\n")
                }
            };
        }
        text += "\nA standby copy is usually newer than a backup. Check for one first with: swarmctl volume history VOLUME\n\n";
    }
    text += &format!(
        "To add a manager to this swarm, run 'swarmctl join-token manager' and follow the instructions. To add a worker:\n\n    \
         swarmctl join --token {worker_token} {manager_addr}\n\n"
    );
    text
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use swarm_proto::v1::MissingVolume;

    use super::*;

    #[test]
    fn the_answer_says_what_is_missing() {
        let init = InitResponse {
            node_id: "n1".into(),
            worker_token: "SWMTKN-1-a".into(),
            manager_addr: "10.0.0.9:2377".into(),
            warnings: Vec::new(),
        };
        let missing = |name: &str, saved| MissingVolume { name: name.into(), node_name: "m1".into(), saved };
        let answer = RestoreResponse {
            init: Some(init),
            made_at_ms: 1_795_232_523_007,
            services: 2,
            nodes: 3,
            nodes_back: 1,
            missing_volumes: vec![missing("db", false), missing("files", true)],
        };
        expect![[r#"
            Cluster default restored as of 2026-11-21T03:42:03.007Z: current node (n1) is now its only manager.
            Services: 2. Other nodes: 1 of 3 are back.

            Nodes that are still running reconnect automatically. Remove lost ones with: swarmctl node rm --force NODE

            The newest data of these volumes is on nodes that are not back. Tasks that use it wait:

                db, on m1    (to start empty: swarmctl volume use --empty db)
                files, on m1    (to get its last backup: swarmctl volume restore files)

            A standby copy is usually newer than a backup. Check for one first with: swarmctl volume history VOLUME

            To add a manager to this swarm, run 'swarmctl join-token manager' and follow the instructions. To add a worker:

                swarmctl join --token SWMTKN-1-a 10.0.0.9:2377

        "#]]
        .assert_eq(&text("default", &answer));
    }
}
