//! Suggests the object that a mistyped name may mean, after the error of any command.

use std::time::Duration;

use swarm_ctl_admin::node;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{self, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_cluster::service;
use swarm_proto::v1::{ListNodesRequest, ListVolumesRequest};

/// Time for which the exit of a failed command may be delayed.
const PATIENCE: Duration = Duration::from_secs(2);
const MOST_NAMES: usize = 3;

/// Prints the names that resemble the missing one, if there are any.
pub(crate) async fn print(globals: &Globals) {
    let error = error::take_missing();
    let Some((kinds, name)) = error.as_deref().and_then(split) else { return };
    let Ok(Ok(known)) = tokio::time::timeout(PATIENCE, Box::pin(names(globals, kinds))).await else { return };
    let similar = similar(name, &known);
    if !similar.is_empty() {
        output::note(&format!("Did you mean {}?", similar.join(" or ")));
    }
}

/// Returns the words for the kinds of objects and the name in an error. Its two forms are those of Docker, and cannot change.
fn split(error: &str) -> Option<(&str, &str)> {
    let rest = error.strip_suffix(" not found").or_else(|| error.strip_prefix("no such "))?;
    rest.rsplit_once(' ')
        .filter(|(kinds, _)| ["service", "node", "volume"].iter().any(|kind| kinds.contains(kind)))
}

async fn names(globals: &Globals, kinds: &str) -> Outcome<Vec<String>> {
    let (client, mut names) = (Client::connect(globals).await?, Vec::new());
    if kinds.contains("service") {
        names.extend(service::list(&client).await?.into_iter().map(|service| service.spec.annotations.name));
    }
    if kinds.contains("node") {
        for entry in client.control().list_nodes(ListNodesRequest {}).await?.into_inner().nodes {
            names.push(node::entry(entry)?.0.display_name().to_owned());
        }
    }
    if kinds.contains("volume") {
        let entries = client.control().list_volumes(ListVolumesRequest {}).await?.into_inner().volumes;
        names.extend(entries.into_iter().filter_map(|entry| Some(entry.volume?.spec?.annotations?.name)));
    }
    Ok(names)
}

/// Returns the names with the fewest edits from this one, with or without their stack.
fn similar<'a>(name: &str, known: &'a [String]) -> Vec<&'a str> {
    let edits = |other: &str| strsim::osa_distance(&name.to_lowercase(), &other.to_lowercase());
    let distance = |other: &&'a String| {
        other.match_indices('_').map(|(at, _)| edits(&other[at + 1..])).fold(edits(other), usize::min)
    };
    let others = || known.iter().filter(|other| *other != name);
    let least =
        others().map(|other| distance(&other)).min().filter(|least| *least <= (name.len() / 3).min(2));
    others().filter(|other| Some(distance(other)) == least).map(String::as_str).take(MOST_NAMES).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_typing_error_or_a_missing_stack_gets_the_name() {
        let known = ["web", "notes_db", "shop_db", "notes_api"].map(String::from);
        let of =
            |error: &str| split(error).map(|(_, name)| similar(name, &known).join(" ")).unwrap_or_default();
        assert_eq!(of("service wbe not found"), "web");
        assert_eq!(of("no such task or service: db"), "notes_db shop_db");
        assert_eq!(of("service, task or node notes-api not found"), "notes_api");
        assert_eq!(
            [of("service mail not found"), of("service dx not found"), of("secret wbe not found")],
            [""; 3]
        );
    }
}
