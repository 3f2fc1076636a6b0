//! Rollback: restrictions that a command makes during an update, and that the rollback of this update keeps.
//!
//! Reads:   the given specs.
//! Writes:  ports, domains and labels of the previous spec.
//! Never:   changes a template.
//! Start:   [`keep_restrictions`].

use std::net::IpAddr;

use swarm_types::domain::Domain;
use swarm_types::network::endpoint::Port;
use swarm_types::network::port_source::PortSources;
use swarm_types::service::ServiceSpec;

/// Gives `previous` the restrictions that a command adds by changing `old` to `new`, and removes the ports and domains that the
/// command removes.
pub(crate) fn keep_restrictions(previous: &mut ServiceSpec, old: &ServiceSpec, new: &ServiceSpec) {
    ports(previous, old, new);
    domains(previous, old, new);
    // Domains from labels are read again at the rollback.
    for (key, value) in &new.annotations.labels {
        let lower = key.trim().to_ascii_lowercase();
        let decides =
            lower == "traefik.enable" || lower.starts_with("traefik.") && lower.contains(".middlewares");
        if decides && old.annotations.labels.get(key) != Some(value) {
            previous.annotations.labels.insert(key.clone(), value.clone());
        }
    }
}

fn ports(previous: &mut ServiceSpec, old: &ServiceSpec, new: &ServiceSpec) {
    let of = |spec: &ServiceSpec| PortSources::from_labels(&spec.annotations.labels).unwrap_or_default();
    let (first, before, now) = (of(previous), of(old), of(new));
    // The update may have changed one of the two numbers.
    let is_same = |a: &Port, b: &Port| a.collides_with(b) || (a.protocol, a.target) == (b.protocol, b.target);
    let has = |spec: &ServiceSpec, port: &Port| spec.endpoint.ports.iter().any(|own| is_same(own, port));
    // Returns the address of a port that a spec publishes only on loopback addresses.
    let loopback = |spec: &ServiceSpec, port: &Port| {
        let same = spec.endpoint.ports.iter().filter(|own| is_same(own, port));
        let addrs: Option<Vec<IpAddr>> = same.map(|own| own.host_ip.filter(IpAddr::is_loopback)).collect();
        addrs?.first().copied()
    };
    previous.endpoint.ports.retain(|port| has(new, port) || !has(old, port));
    let mut sources = PortSources::default();
    for port in &mut previous.endpoint.ports {
        let changed = new.endpoint.ports.iter().filter(|own| now.get(own) != before.get(own));
        let restricted = changed.filter(|own| is_same(own, port)).find_map(|own| now.get(own));
        let nets = restricted.or(first.get(port));
        if let Some(addr) = loopback(new, port).filter(|_| loopback(old, port).is_none()) {
            port.host_ip = Some(addr);
        }
        if let Some(nets) = nets {
            sources.set(port, nets);
        }
    }
    sources.store(previous);
}

fn domains(previous: &mut ServiceSpec, old: &ServiceSpec, new: &ServiceSpec) {
    let find = |spec: &ServiceSpec, domain: &Domain| {
        spec.domains.iter().find(|own| !own.is_from_label && own.clashes(domain)).cloned()
    };
    previous.domains.retain(|domain| find(new, domain).is_some() || find(old, domain).is_none());
    let is_restricted =
        |domain: &&Domain| domain.rules.is_restricted() || !domain.rules.middlewares.is_empty();
    for domain in new.domains.iter().filter(|domain| !domain.is_from_label).filter(is_restricted) {
        let (before, now) = (find(old, domain).unwrap_or_default().rules, &domain.rules);
        let mut kept = find(previous, domain).unwrap_or_else(|| domain.clone());
        let mut is_changed = false;
        if now.sources != before.sources && !now.sources.is_empty() {
            (kept.rules.sources, is_changed) = (now.sources.clone(), true);
        }
        if now.users != before.users && !now.users.is_empty() {
            (kept.rules.users, is_changed) = (now.users.clone(), true);
        }
        if now.login != before.login && now.login.is_some() {
            (kept.rules.login, is_changed) = (now.login.clone(), true);
        }
        for name in now.middlewares.iter().filter(|name| !before.middlewares.contains(name)) {
            is_changed = true;
            if !kept.rules.middlewares.contains(name) {
                kept.rules.middlewares.push(name.clone());
            }
        }
        match previous.domains.iter_mut().find(|own| own.clashes(domain)) {
            Some(own) if is_changed => *own = kept,
            None if is_changed => previous.domains.push(kept),
            Some(_) | None => {}
        }
    }
}
