//! Floating addresses.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use swarm_types::network::floating::{
    FloatingAddress, FloatingPart, FloatingRole, FloatingSpec, FloatingStatus,
};
use swarm_types::task::placement::Constraint;
use swarm_types::time::Timestamp;

use super::network::addr;
use super::{Malformed, id, ms, nested};
use crate::v1;

/// Converts a map whose keys are addresses.
pub(super) fn write<'a, T, W: From<&'a T>>(all: &'a BTreeMap<IpAddr, T>) -> BTreeMap<String, W> {
    all.iter().map(|(addr, one)| (addr.to_string(), one.into())).collect()
}

/// Reverses [`write()`].
pub(super) fn read<W, T>(all: BTreeMap<String, W>, field: &str) -> Result<BTreeMap<IpAddr, T>, Malformed>
where
    T: TryFrom<W, Error: ToString>,
{
    let convert = |one| T::try_from(one).map_err(|e| Malformed::new(field, e));
    all.into_iter().map(|(text, one)| Ok((addr(&text, field)?, convert(one)?))).collect()
}

impl From<&FloatingSpec> for v1::FloatingSpec {
    fn from(s: &FloatingSpec) -> Self {
        Self { constraints: s.constraints.iter().map(Constraint::written).collect(), hook: s.hook.clone() }
    }
}

impl TryFrom<v1::FloatingSpec> for FloatingSpec {
    type Error = Malformed;
    fn try_from(s: v1::FloatingSpec) -> Result<Self, Malformed> {
        let parse = |text: &String| Constraint::parse(text).map_err(|e| Malformed::new("constraints", e));
        Ok(Self { constraints: s.constraints.iter().map(parse).collect::<Result<_, _>>()?, hook: s.hook })
    }
}

impl From<&FloatingAddress> for v1::FloatingAddress {
    fn from(a: &FloatingAddress) -> Self {
        Self {
            spec: Some((&a.spec).into()),
            holder: a.holder.to_string(),
            generation: a.generation,
            since_ms: a.since.0,
            routed_to: a.routed_to.to_string(),
            routed_generation: a.routed_generation,
            hook_error: a.hook_error.clone(),
        }
    }
}

impl TryFrom<v1::FloatingAddress> for FloatingAddress {
    type Error = Malformed;
    fn try_from(a: v1::FloatingAddress) -> Result<Self, Malformed> {
        Ok(Self {
            spec: nested(a.spec, "spec")?,
            holder: id(&a.holder, "holder")?,
            generation: a.generation,
            since: Timestamp(a.since_ms),
            routed_to: id(&a.routed_to, "routed_to")?,
            routed_generation: a.routed_generation,
            hook_error: a.hook_error,
        })
    }
}

impl From<&FloatingPart> for v1::FloatingPart {
    fn from(p: &FloatingPart) -> Self {
        Self {
            generation: if let FloatingRole::Holder(generation) = p.role { generation } else { 0 },
            is_former: p.role == FloatingRole::Former,
            is_routed: p.is_routed,
            lifetime_ms: ms(p.lifetime),
        }
    }
}

impl From<v1::FloatingPart> for FloatingPart {
    fn from(p: v1::FloatingPart) -> Self {
        let role = match p.generation {
            0 if p.is_former => FloatingRole::Former,
            0 => FloatingRole::Standby,
            generation => FloatingRole::Holder(generation),
        };
        Self { role, is_routed: p.is_routed, lifetime: Duration::from_millis(p.lifetime_ms) }
    }
}

impl From<&FloatingStatus> for v1::FloatingStatus {
    fn from(s: &FloatingStatus) -> Self {
        let FloatingStatus { is_held, is_releasing, obstacle, conflict } = s.clone();
        Self { is_held, is_releasing, obstacle, conflict }
    }
}

impl From<v1::FloatingStatus> for FloatingStatus {
    fn from(v1::FloatingStatus { is_held, is_releasing, obstacle, conflict }: v1::FloatingStatus) -> Self {
        Self { is_held, is_releasing, obstacle, conflict }
    }
}
