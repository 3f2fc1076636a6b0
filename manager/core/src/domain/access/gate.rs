//! Gate: the checks that a client has to pass at one port or domain.
//!
//! Reads:   the given service.
//! Writes:  nothing.
//! Never:   returns the hash of a password, or the query of a URL.
//! Start:   [`Gate::loosened_to`].

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::IpNet;
use swarm_types::domain::Domain;
use swarm_types::domain::login::Url;
use swarm_types::network::endpoint::Port;
use swarm_types::network::port_source::{PortSources, join};
use swarm_types::service::Service;

/// Checks of clients. A client must pass all that are set.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Gate {
    /// Subnets of the clients that are admitted; none: all.
    sources: Option<Vec<IpNet>>,
    /// Names of the users with a password; empty: none is needed.
    users: BTreeSet<String>,
    login: Option<Decider>,
}

/// A login service.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Decider {
    url: Url,
    /// Service that answers at a domain of the cluster.
    service: Option<String>,
    is_insecure: bool,
}

impl Decider {
    fn name(&self) -> String {
        self.service.clone().unwrap_or_else(|| self.url.authority())
    }
}

impl Gate {
    pub(super) fn of_port(sources: &PortSources, port: &Port) -> Gate {
        let loopback = port.host_ip.filter(IpAddr::is_loopback).map(|addr| vec![IpNet::from(addr)]);
        let sources = loopback.or_else(|| sources.admitted(port, &[*port]).map(<[IpNet]>::to_vec));
        let one_version =
            port.host_ip.filter(IpAddr::is_unspecified).map(|all| vec![IpNet::new_assert(all, 0)]);
        Gate { sources: sources.or(one_version), ..Gate::default() }
    }

    /// `domain` has the rules of its middlewares.
    pub(super) fn of_domain(service: &Service, domain: &Domain) -> Gate {
        let rules = &domain.rules;
        let login = rules.login.as_deref().map(|login| {
            let path = login.url.target.split('?').next().unwrap_or_default();
            let route = service.login_routes.get(&format!("{}{path}", login.url.host));
            let service = route.map(|route| route.service.clone());
            Decider { url: login.url.clone(), service, is_insecure: login.is_insecure }
        });
        Gate {
            sources: (!rules.sources.is_empty()).then(|| rules.sources.clone()),
            users: rules.users.iter().filter_map(|user| Some(user.split_once(':')?.0.to_owned())).collect(),
            login,
        }
    }

    pub(super) fn is_restricted(&self) -> bool {
        *self != Gate::default()
    }

    /// Describes the clients that pass, such as `10.0.0.0/8 with a password`.
    pub(super) fn admitted(&self) -> String {
        let sources =
            self.sources.as_ref().map_or_else(|| "all addresses".to_owned(), |nets| join(nets, " "));
        let password = if self.users.is_empty() { "" } else { " with a password" };
        let login = self.login.as_ref().map(|login| format!(" after a login at {}", login.name()));
        format!("{sources}{password}{}", login.unwrap_or_default())
    }

    /// Returns the checks by which `new` admits clients that this gate refuses; none if it admits no more.
    pub(super) fn loosened_to(&self, new: &Gate) -> Option<String> {
        let changes = [self.more_sources(new), self.more_users(new), self.other_login(new)];
        let changes: Vec<String> = changes.into_iter().flatten().collect();
        (!changes.is_empty()).then(|| changes.join(", and "))
    }

    fn more_sources(&self, new: &Gate) -> Option<String> {
        let old = self.sources.as_ref()?;
        let Some(new) = &new.sources else {
            return Some(format!("now admits all addresses instead of {}", join(old, " ")));
        };
        let merged = IpNet::aggregate(old);
        let more: Vec<IpNet> =
            new.iter().filter(|net| !merged.iter().any(|old| old.contains(*net))).copied().collect();
        (!more.is_empty()).then(|| format!("now also admits {}", join(&more, " ")))
    }

    fn more_users(&self, new: &Gate) -> Option<String> {
        let more: Vec<&str> = new.users.difference(&self.users).map(String::as_str).collect();
        match () {
            () if self.users.is_empty() => None,
            () if new.users.is_empty() => Some("no longer requires a password".to_owned()),
            () => (!more.is_empty()).then(|| format!("now also admits the user {}", more.join(" "))),
        }
    }

    fn other_login(&self, new: &Gate) -> Option<String> {
        let old = self.login.as_ref()?;
        let Some(new) = &new.login else {
            return Some(format!("no longer requires a login at {}", old.name()));
        };
        match () {
            // The first domain at the URL replaces no other.
            () if old.url.host != new.url.host || old.service.is_some() && old.service != new.service => {
                Some(format!("now checks logins at {} instead of {}", new.name(), old.name()))
            }
            () if old.url != new.url => Some(format!("now checks logins at another URL of {}", new.name())),
            () if new.is_insecure && !old.is_insecure => {
                Some("no longer verifies the certificate of its authentication service".to_owned())
            }
            () => None,
        }
    }
}
