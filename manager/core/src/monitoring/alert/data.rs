//! Rule about services that wait for the data of a volume or directory, whose node is away.
//!
//! Reads:   services, tasks, volumes, nodes.
//! Writes:  nothing.
//! Never:   warns of data on a node that a user has drained or paused: the command has named the service.
//! Start:   [`condition`].

use std::time::Duration;

use swarm_types::alert::AlertKind;
use swarm_types::id::NodeId;
use swarm_types::node::NodeState;
use swarm_types::service::Service;
use swarm_types::time::Timestamp;
use swarm_types::volume::{Volume, VolumeCopy};

use super::rule::Add;
use crate::store::View;
use crate::volume::awaited::{awaited, awaited_directory};
use crate::volume::directory::needs::Directories;

/// Time for which a service waits before that is an alert: a node may be starting again.
const PATIENCE: Duration = Duration::from_secs(60);
/// Most copies in the description.
const MOST_COPIES: usize = 3;

/// Adds the condition about a service that waits for data on a node that is away.
pub(super) fn condition(view: &View, service: &Service, add: Add<'_>) {
    let mut waiting =
        view.tasks_of_service(&service.id).filter_map(|task| Some((task.clone(), awaited(view, task)?)));
    let is_away = |volume: &Volume| {
        let home = volume.newest().and_then(|(node, _)| view.node(&node));
        volume.moving.is_none() && home.is_none_or(|node| node.status.state != NodeState::Ready)
    };
    if let Some((task, volume)) = waiting.find(|(_, volume)| is_away(volume)) {
        add(AlertKind::WaitsForData, PATIENCE, describe(view, &volume, task.meta.created_at));
        return;
    }
    let is_away = |id: NodeId| view.node(&id).is_none_or(|node| node.status.state != NodeState::Ready);
    let mut tasks = view.tasks_of_service(&service.id);
    if let Some(task) = tasks.find(|task| awaited_directory(view, task).is_some_and(is_away))
        && let Some(advice) = Directories::of(view, task).advice(view)
    {
        let since = minute(task.meta.created_at);
        add(
            AlertKind::WaitsForData,
            PATIENCE,
            format!("it has been waiting since {since}, because {advice}"),
        );
    }
}

/// Returns the last time at which a copy may have been written: a task whose end is not known ran until its node was lost.
fn written_until(view: &View, node: &NodeId, copy: &VolumeCopy) -> Timestamp {
    let lost_at = view.node(node).filter(|node| node.status.state != NodeState::Ready);
    match lost_at {
        Some(node) if copy.ended_at.is_zero() => node.status.since.max(copy.started_at),
        _ => copy.used_at(),
    }
}

/// Describes what a service waits for, and the choices with the age of each copy.
fn describe(view: &View, volume: &Volume, since: Timestamp) -> String {
    let name = &volume.spec.annotations.name;
    let Some((node, newest)) = volume.newest() else { return String::new() };
    let last = written_until(view, &node, newest);
    let (place, state) = match view.node(&node) {
        Some(_) => (view.node_name(&node), "is not ready"),
        None => (node.short().to_owned(), "was removed from the cluster"),
    };
    let mut choices = Vec::new();
    if view.node(&node).is_some() {
        choices.push(format!("start {place} again to recover all data"));
    }
    let older = |at: Timestamp| format!("of {}, {} older", minute(at), span(last.since(at)));
    let standby = volume.standby.as_deref();
    let standby = standby.and_then(|standby| Some((view.node_name(&standby.node), standby.copy?.taken_at)));
    if let Some((other, at)) = standby {
        let age = older(at);
        choices
            .push(format!("the standby copy on {other} {age}: `swarmctl volume use --node {other} {name}`"));
    } else if volume.standby.is_some() {
        choices.push(format!("a standby copy: `swarmctl volume history {name}` lists them"));
    }
    let backup = volume.backups.newest;
    if !backup.is_zero() {
        choices.push(format!("the backup {}: `swarmctl volume restore {name}`", older(backup)));
    }
    for (other, copy) in volume.older().into_iter().take(MOST_COPIES) {
        let (other, age) = (view.node_name(&other), older(copy.used_at()));
        choices.push(format!("the copy on {other} {age}: `swarmctl volume use --node {other} {name}`"));
    }
    choices.push(format!("start empty: `swarmctl volume use --empty {name}`"));
    format!(
        "it has been waiting since {} for the data of volume {name}, which is on {place}, last written {}. \
         That node {state}. Options: {}",
        minute(since),
        minute(last),
        choices.join("; ")
    )
}

/// Formats a time as `2026-11-21 03:41 UTC`.
fn minute(time: Timestamp) -> String {
    let text = time.to_string();
    format!("{} {} UTC", &text[..10], &text[11..16])
}

/// Formats a duration in its largest unit.
fn span(time: Duration) -> String {
    match time.as_secs() / 60 {
        minutes @ 0..120 => format!("{minutes} min"),
        minutes @ 120..2880 => format!("{} h", minutes / 60),
        minutes => format!("{} days", minutes / 1440),
    }
}

#[cfg(test)]
mod tests {
    use swarm_types::volume::standby::{Standby, StandbyCopy};

    use super::*;

    #[test]
    fn the_standby_copy_is_the_first_copy_that_is_offered() {
        let used = VolumeCopy { started_at: Timestamp(1), ..VolumeCopy::default() };
        let mut volume = Volume { copies: [("w1".into(), used)].into(), ..Volume::default() };
        volume.backups.newest = Timestamp(1);
        for (copy, first) in
            [(Some(StandbyCopy::default()), "the standby copy on w2"), (None, "a standby copy")]
        {
            volume.standby = Some(Box::new(Standby { node: "w2".into(), copy, ..Standby::default() }));
            let text = describe(&View::default(), &volume, Timestamp(2));
            assert!(text.contains(&format!("Options: {first}")), "{text}");
        }
    }

    #[test]
    fn a_service_that_waits_for_the_node_of_its_directory_is_an_alert() {
        let mut world = crate::testbed::Testbed::new(&["a", "b"]);
        world.change(|draft| assert!(draft.put_cluster(Default::default())));
        let mount = crate::volume::directory::tests::bind("/srv", false);
        let id = world.service(
            swarm_types::testing::service("db").with(|_, task| task.container.mounts.push(mount)).build(),
        );
        world.settle(PATIENCE);
        world.set_state("a", NodeState::Down);
        world.settle(PATIENCE);
        let (view, mut texts) = (world.view(), String::new());
        condition(&view, view.service(&id).unwrap(), &mut |_, _, text| texts += &text);
        let advice = "directory /srv is on a (not ready): wait for a, or restore it on another node while the \
                      service is scaled to 0, or start empty";
        assert!(texts.contains(advice), "{texts}");
    }
}
