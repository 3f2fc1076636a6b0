//! Absence: what is known about a holder that is lost, whether its standby copy is recent enough, and what users can do.
//!
//! Reads:   Cluster: the heartbeat period; volumes, the services and tasks that use them, nodes.
//! Writes:  Volume.standby: `absence.request`.
//! Never:   lets a copy that is known to lack more than the limit take over without a user's command.
//! Start:   [`request`].

use swarm_types::cluster::ClusterSpec;
use swarm_types::defaults::HEARTBEAT_GRACE;
use swarm_types::id::{NodeId, VolumeId};
use swarm_types::text::duration;
use swarm_types::time::Timestamp;
use swarm_types::volume::Volume;
use swarm_types::volume::standby::{FailoverRequest, HolderAbsence, MAX_LAG, Standby, StandbyCopy, max_lag};

use super::group::{self, Group};
use super::{due_holder, edited, failover, is_ready, is_stopped, name_of, switchover};
use crate::control::Denied;
use crate::scheduler::advice::minute;
use crate::store::{Draft, View};

/// Returns the record that follows from the state of the holder.
pub(crate) fn updated(view: &View, standby: &Standby, now: Timestamp) -> Option<HolderAbsence> {
    if standby.holder.is_empty() {
        return None;
    }
    if is_ready(view, &standby.holder) {
        let is_planned = view.node(&standby.holder).is_some_and(|node| node.description.is_shutting_down);
        return is_planned.then_some(HolderAbsence { is_planned, ..HolderAbsence::default() });
    }
    let last_contact = last_contact(view, standby).unwrap_or(now);
    Some(HolderAbsence { last_contact, ..standby.absence.unwrap_or_default() })
}

/// Returns the last contact with a holder that is not ready; none if it was removed just now. The time is stored, because
/// the status of the node changes again when it goes from unknown to down.
fn last_contact(view: &View, standby: &Standby) -> Option<Timestamp> {
    let stored = standby.absence.map(|absence| absence.last_contact).filter(|time| !time.is_zero());
    stored.or_else(|| {
        let period = view.cluster().map(|cluster| cluster.spec.heartbeat_period);
        let silence = period.unwrap_or_else(|| ClusterSpec::default().heartbeat_period) * HEARTBEAT_GRACE;
        Some(view.node(&standby.holder)?.status.since.minus(silence).max(Timestamp(1)))
    })
}

/// Returns the failover that a user has requested for the group.
pub(super) fn requested(group: &Group) -> Option<FailoverRequest> {
    group.states().find_map(|standby| standby.absence?.request)
}

/// Returns the reason why the copy lacks too much to take over without a user's command.
pub(super) fn staleness(view: &View, group: &Group, copy: &StandbyCopy) -> Option<String> {
    let is_planned = group.states().any(|standby| standby.absence.is_some_and(|absence| absence.is_planned));
    if is_planned && !group.has_task_writes(view, copy) {
        return Some("it was shut down before its last writes were copied".into());
    }
    let Some(contact) = group.states().filter_map(|standby| last_contact(view, standby)).max() else {
        return Some("it has just been removed".into());
    };
    let limits = group.services(view).filter_map(|service| max_lag(&service.spec.annotations.labels).ok()?);
    let (lag, limit) = (copy.lag(contact), limits.min().unwrap_or(MAX_LAG));
    (lag > limit).then(|| {
        format!(
            "the standby copy was {} s behind at the last contact, and the limit is {}",
            lag.as_secs(),
            duration::format(limit)
        )
    })
}

/// Returns the node with the data that a user has chosen, while a lost holder still has the leases.
fn successor(view: &View, volume: &Volume) -> Option<NodeId> {
    let holder = volume.standby.as_ref()?.holder;
    if holder.is_empty() || is_ready(view, &holder) {
        return None;
    }
    due_holder(view, volume).filter(|node| *node != holder)
}

/// Returns why the tasks do not start yet with the data that a user has chosen, and the command that ends the wait.
pub(crate) fn lease_advice(view: &View, volume: &Volume) -> Option<String> {
    let (to, standby) = (view.node_name(&successor(view, volume)?), volume.standby.as_deref()?);
    let (name, from) = (name_of(volume), view.node_name(&standby.holder));
    let end = standby.absence.map(|absence| absence.leases_end_at).filter(|end| !end.is_zero());
    let end = end.map(|end| format!(" at {},", minute(end))).unwrap_or_default();
    Some(format!(
        "its tasks start on {to}{end} when the leases of {from} have expired; if {from} is powered off, `swarmctl volume use \
         --node {to} --force {name}` starts them now"
    ))
}

/// Requests the failover of a volume's group to `node`, whatever it loses, and returns a notice for the user. None, and no
/// change: the holder is ready, or the node does not have the recorded standby copy.
///
/// # Errors
/// Fails if the node with the standby copy is not ready.
pub fn request(
    draft: &mut Draft,
    id: &VolumeId,
    node: &NodeId,
    request: FailoverRequest,
) -> Result<Option<String>, Denied> {
    if request == FailoverRequest::Immediately
        && let Some(volume) =
            draft.volume(id).filter(|volume| successor(draft, volume) == Some(*node)).cloned()
    {
        let changed = edited(&volume, |standby| {
            let absence = updated(draft, standby, draft.now()).unwrap_or_default();
            standby.absence = Some(HolderAbsence { request: Some(request), ..absence });
        });
        draft.put_volume(changed);
        return Ok(Some(format!(
            "the tasks of volume {} start on {} now",
            name_of(&volume),
            draft.node_name(node)
        )));
    }
    let Some(group) = draft.volume(id).and_then(|volume| group::of(draft, volume)) else { return Ok(None) };
    let is_open = !is_ready(draft, &group.holder) && !group.volumes.iter().any(|volume| is_stopped(volume));
    let Some(copy) = group.copy().filter(|_| is_open && group.node() == Some(*node)) else { return Ok(None) };
    let (from, to) = (draft.node_name(&group.holder), draft.node_name(node));
    if !is_ready(draft, node) {
        return Err(Denied::Precondition(format!("node {to} with the standby copy is not ready")));
    }
    for volume in &group.volumes {
        let changed = edited(volume, |standby| {
            let absence = updated(draft, standby, draft.now()).unwrap_or_default();
            standby.absence = Some(HolderAbsence { request: Some(request), ..absence });
        });
        draft.put_volume(changed);
    }
    let when = match request {
        FailoverRequest::AfterLeases => format!("when the leases of {from} have expired"),
        FailoverRequest::Immediately => "now".to_owned(),
    };
    let names = group.names().collect::<Vec<_>>().join(", ");
    Ok(Some(format!("volume {names} fails over to the standby copy of {} on {to} {when}", copy.taken_at)))
}

/// Returns what a task waits for while its volume changes to the standby node, and the commands that keep the data.
pub(crate) fn advice(view: &View, volume: &Volume) -> Option<String> {
    let (standby, group) = (volume.standby.as_deref()?, group::of(view, volume)?);
    let (name, from) = (name_of(volume), view.node_name(&group.holder));
    let to = view.node_name(&standby.node);
    if is_ready(view, &group.holder) {
        let is_drained = view.node(&group.holder).is_some_and(|node| !node.description.is_shutting_down);
        let error = match standby.error.as_str() {
            "" => String::new(),
            error if is_drained => {
                format!(
                    ": {error}; `swarmctl node update --availability active {from}` cancels the switchover"
                )
            }
            error => format!(": {error}"),
        };
        let text = format!("volume {name} is switching over from {from} to {to}{error}");
        return switchover::is_wanted(view, &group).then_some(text);
    }
    let command = format!("swarmctl volume use --node {to}");
    let Some(copy) = group.copy() else {
        return Some(format!(
            "the data of volume {name} is on {from}, which is not ready, and there is no complete standby copy: wait for \
             {from}, or find an earlier copy with `swarmctl volume history {name}` and continue with `swarmctl volume use \
             --node NODE {name}` or `swarmctl volume restore {name}`"
        ));
    };
    if let Some(Err(why)) = failover::job(view, &group) {
        return Some(format!(
            "volume {name} does not fail over from {from}: {why}: wait for {from}, or continue with the standby copy of {} \
             with `{command} {name}`",
            minute(copy.taken_at)
        ));
    }
    let end = standby.absence.map(|absence| absence.leases_end_at).filter(|end| !end.is_zero());
    let end = end.map(|end| format!(" at {},", minute(end))).unwrap_or_default();
    Some(format!(
        "volume {name} fails over to {to}{end} when the leases of {from} have expired; if {from} is powered \
         off, `{command} --force {name}` fails over now"
    ))
}
