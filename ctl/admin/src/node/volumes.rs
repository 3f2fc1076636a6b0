//! Prompts for confirmation before a node with the newest data of used volumes is drained or removed, and moves them first.

use std::io::IsTerminal;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::confirm::{accepted, confirmed};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_cluster::volume;
use swarm_proto::v1::{PreviewNodeLeaveRequest, SuggestedMove};

/// Change of a node that makes its tasks leave.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    Drain,
    Remove,
}

/// Returns the moves of the volumes for which services would wait after a drain of the node. Without `is_requested`, only if the
/// user accepts them on a terminal.
pub(super) async fn moves(client: &Client, node: &str, is_requested: bool) -> Outcome<Vec<SuggestedMove>> {
    if !is_requested && !is_interactive() {
        return Ok(Vec::new());
    }
    let request =
        PreviewNodeLeaveRequest { reference: client.node_reference(node).await?, is_removed: false };
    let preview = match client.control().preview_node_leave(request).await {
        Err(_) if !is_requested => return Ok(Vec::new()),
        answer => answer?.into_inner(),
    };
    if is_requested && !preview.immovable_volume.is_empty() {
        return Err(Failure::Refused(format!(
            "node {node} was not drained: no other active node meets the constraints of the services with volume {}",
            preview.immovable_volume
        )));
    }
    if preview.moves.is_empty() || !(is_requested || accepted(&offer(&preview.moves))?) {
        return Ok(Vec::new());
    }
    Ok(preview.moves)
}

/// Carries out the [`moves`].
pub(super) async fn move_away(client: &Client, node: &str, is_requested: bool) -> Outcome {
    for SuggestedMove { volume, node_id, .. } in &moves(client, node, is_requested).await? {
        let moved = Box::pin(volume::move_to(client, volume, node_id)).await;
        moved.map_err(|failure| Failure::Refused(format!("node {node} was not drained: {failure}")))?;
    }
    Ok(())
}

fn offer(moves: &[SuggestedMove]) -> String {
    let lines: Vec<String> =
        moves.iter().map(|one| format!("  - {} to {}", one.volume, one.node_name)).collect();
    format!("Services would be down until these volumes are moved:\n{}\nMove them first?", lines.join("\n"))
}

fn is_interactive() -> bool {
    std::io::stdin().is_terminal() && output::is_terminal()
}

/// True if no service is affected by the volumes on the node, or the user agrees with the effects, which the managers
/// determine. Does not prompt without a terminal: the command continues, and prints the same effects as warnings.
pub(super) async fn may_leave(client: &Client, node: &str, change: Change) -> Outcome<bool> {
    if !is_interactive() {
        return Ok(true);
    }
    let (node, _) = super::get(client, node).await?;
    let request =
        PreviewNodeLeaveRequest { reference: node.id.to_string(), is_removed: change == Change::Remove };
    let effects = client.control().preview_node_leave(request).await?.into_inner().effects;
    if effects.is_empty() {
        return Ok(true);
    }
    let verb = if change == Change::Remove { "Remove" } else { "Drain" };
    confirmed(&format!(
        "{verb} {}? This affects volumes:\n  - {}\n",
        node.display_name(),
        effects.join("\n  - ")
    ))
}
