//! Clients of earlier releases: their updates keep the settings that they cannot know, and they can read every list.

use prost::Message;
use swarm_types::network::endpoint::Port;
use swarm_types::network::port_source::{self, PortSources};

use super::schema::{self, Type};
use super::{CURRENT, Row, Stored, needed, release, wire};
use crate::v1;
use crate::v1::restart_policy::Condition;

/// Level of the first release with scheduled jobs.
const SCHEDULE_LEVEL: u32 = 3;
/// Level of the first release with required user namespaces.
const REQUIRE_LEVEL: u32 = 4;

/// Completes the spec in an update of a service with the stored settings that its sender cannot know.
///
/// # Errors
/// Returns the refusal if the update changes or removes something that has such a setting, such as a port with sources.
pub fn complete_service(stored: &v1::ServiceSpec, sent: &mut v1::ServiceSpec) -> Result<(), String> {
    let level = match sent.sender_level {
        0 if sent.knows_schedule => 3,
        0 if sent.knows_domains => 2,
        0 => 1,
        level if !sent.knows_level_5 => level.min(4),
        level => level,
    };
    // 80a0fc7 and 207b6d1 send the same spec if it has no setting of the latter.
    if level == 1 && needed::<v1::ServiceSpec>(&sent.encode_to_vec()) == 0 {
        let lost = super::added(Some(&*sent), stored);
        if let Some(row) = lost.into_iter().find(|row| row.level == 1) {
            return Err(refusal(row, 2));
        }
    }
    if level < SCHEDULE_LEVEL && starts_endless_retries(stored, sent) {
        return Err(format!(
            "the update would retry failed runs of a scheduled job indefinitely, and this client does not know \
             schedules: upgrade swarmctl to {} or later, or set the restart condition to none",
            release(SCHEDULE_LEVEL)
        ));
    }
    if level < port_source::LEVEL {
        mark_ports(stored, sent);
    }
    complete(stored, sent, level)
}

/// True if an update gives a scheduled job without retries the default policy of other jobs. A client that ignores `x-schedule`
/// sends that for the unchanged file.
fn starts_endless_retries(stored: &v1::ServiceSpec, sent: &v1::ServiceSpec) -> bool {
    let restart =
        |spec: &v1::ServiceSpec| spec.task.as_ref().and_then(|task| task.restart).unwrap_or_default();
    let (before, after) = (restart(stored), restart(sent));
    stored.schedule.is_some()
        && before.condition() == Condition::None
        && after.condition() != Condition::None
        && after.max_attempts == 0
}

/// Completes the settings in an update of the cluster with the stored ones that their sender cannot know.
///
/// # Errors
/// As [`complete_service`].
pub fn complete_cluster(stored: &v1::ClusterSpec, sent: &mut v1::ClusterSpec) -> Result<(), String> {
    // Each release sends these fields, whatever their values.
    let level = match sent.sender_level {
        0 if !sent.published_ports.is_empty() => 3,
        0 if sent.autolock.is_some() => 2,
        0 => u32::from(sent.node_down_grace_ms.is_some()),
        level if !sent.knows_level_5 => level.min(4),
        level if !sent.knows_level_6 => level.min(5),
        level if !sent.knows_level_7 => level.min(6),
        level => level,
    };
    // Such a client shows `require` as `on`.
    let is_required = stored.user_namespaces() && stored.user_namespaces_required();
    if level < REQUIRE_LEVEL && is_required && sent.user_namespaces == Some(false) {
        return Err(format!(
            "the cluster requires user namespaces, and this client does not know that setting: upgrade swarmctl \
             to {} or later",
            release(REQUIRE_LEVEL)
        ));
    }
    complete(stored, sent, level)
}

/// Completes the spec of a standalone container that an earlier daemon has rewritten with the settings that it dropped.
///
/// # Errors
/// As [`complete_service`].
pub fn complete_container(stored: &v1::TaskSpec, rewritten: &mut v1::TaskSpec) -> Result<(), String> {
    // The daemon knew at least the settings that are left. Standalone containers exist since level 1.
    let level = needed::<v1::TaskSpec>(&rewritten.encode_to_vec()).max(1);
    complete(stored, rewritten, level)
}

fn complete<M: Stored>(stored: &M, sent: &mut M, level: u32) -> Result<(), String> {
    if level < CURRENT {
        let merged = merge(schema::message(M::NAME), &stored.encode_to_vec(), &sent.encode_to_vec(), level);
        *sent = M::decode(&merged.map_err(|row| refusal(row, row.level))?[..]).map_err(|e| e.to_string())?;
    }
    Ok(())
}

fn refusal(row: &Row, level: u32) -> String {
    format!(
        "the update would remove the setting {}, which this client may not know: upgrade swarmctl to {} or later",
        row.name,
        release(level)
    )
}

/// Returns `sent` with the settings of `stored` that are newer than `level`, or a setting that cannot be kept.
fn merge(message: &Type, stored: &[u8], sent: &[u8], level: u32) -> Result<Vec<u8>, &'static Row> {
    let sent: Vec<wire::Field<'_>> = wire::fields(sent).collect();
    let mut merged: Vec<Vec<u8>> = sent.iter().map(|value| value.encoded.to_vec()).collect();
    for old in wire::fields(stored) {
        let Some(field) = message.field(old.number).filter(|field| !field.is_harmless()) else { continue };
        let at = sent.iter().position(|new| new.number == old.number);
        if at.is_none() && field.settings(stored, old).any(|row| row.level > level) {
            merged.push(old.encoded.to_vec());
            continue;
        }
        let Some(inner) = field.message(old) else { continue };
        if field.is_repeated {
            // Elements have no identity: only one that comes back as the client has read it is the same.
            let read = as_read(inner, old.content, level);
            let is_same = |new: &wire::Field<'_>| {
                new.number == old.number && (new.content == old.content || new.content == read)
            };
            match sent.iter().position(is_same) {
                Some(at) => merged[at] = old.encoded.to_vec(),
                None => newer_setting(inner, old.content, level).map_or(Ok(()), Err)?,
            }
            continue;
        }
        let content = merge(inner, old.content, at.map_or(&[][..], |at| sent[at].content), level)?;
        match at {
            Some(at) => merged[at] = wire::nested(old.number, &content),
            None if content.is_empty() => {}
            None => merged.push(wire::nested(old.number, &content)),
        }
    }
    Ok(merged.concat())
}

fn newer_setting(message: &Type, bytes: &[u8], level: u32) -> Option<&'static Row> {
    let mut newer = None;
    message.settings(bytes, &mut |row| newer = newer.or(Some(row).filter(|row| row.level > level)));
    newer
}

/// Returns a message without the fields that are newer than `level`.
fn as_read(message: &Type, bytes: &[u8], level: u32) -> Vec<u8> {
    let known = wire::fields(bytes).filter_map(|value| {
        let field = message.field(value.number).filter(|field| field.level() <= level)?;
        Some(match field.message(value) {
            Some(inner) => wire::nested(value.number, &as_read(inner, value.content, level)),
            None => value.encoded.to_vec(),
        })
    });
    known.flatten().collect()
}

/// Restricts the ports whose sources are in the labels, which every client sends back.
fn mark_ports(stored: &v1::ServiceSpec, sent: &mut v1::ServiceSpec) {
    let labels = sent.annotations.as_ref().map(|annotations| &annotations.labels);
    let sources = labels.and_then(|labels| PortSources::from_labels(labels).ok()).unwrap_or_default();
    for port in sent.endpoint.iter_mut().flat_map(|endpoint| &mut endpoint.ports) {
        if let Some(read) = Port::try_from(port.clone()).ok().filter(|read| sources.get(read).is_some()) {
            *port = (&Port { is_restricted: true, ..read }).into();
        }
    }
    // Managers derive them from the other ports.
    if let (Some(stored), Some(sent)) = (&stored.task, &mut sent.task) {
        sent.host_ports.clone_from(&stored.host_ports);
    }
}

/// Gives the restricted ports of a service in a response their numbers also in the fields that clients before 0.2.0 read.
/// Nodes and managers must not get this form: older ones would open the port to all.
pub fn show_ports(service: &mut v1::Service) {
    let specs = service.spec.iter_mut().chain(&mut service.previous_spec);
    let wanted = specs.flat_map(|spec| &mut spec.endpoint).flat_map(|endpoint| &mut endpoint.ports);
    let given = service.endpoint.iter_mut().flat_map(|endpoint| &mut endpoint.ports);
    for port in wanted.chain(given).filter(|port| port.restricted_target != 0) {
        (port.target, port.published) = (port.restricted_target, port.restricted_published);
    }
}

/// Moves a schedule that ff0f340 cannot parse to a field that it skips, for a list of volumes.
pub fn hide_schedule(volume: &mut v1::Volume) {
    let Some(spec) = &mut volume.spec else { return };
    let only_policy = v1::VolumeSpec { backup: spec.backup.clone(), ..v1::VolumeSpec::default() };
    if let Some(policy) = &mut spec.backup
        && needed::<v1::VolumeSpec>(&only_policy.encode_to_vec()) > 2
    {
        policy.extended_schedule = std::mem::take(&mut policy.schedule);
    }
}
