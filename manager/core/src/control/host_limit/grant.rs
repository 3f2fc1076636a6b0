//! Grant: the operators who get host access with a new certificate, invitation or rule of single sign-on.
//!
//! Reads:   the certificates, logins and rules of the cluster.
//! Writes:  Cluster.host_operators.
//! Never:   gives it to a new name unless the admin has asked for that.
//! Start:   [`Grant::to_name`].

use swarm_types::cluster::Cluster;
use swarm_types::rights::Rights;
use swarm_types::web::sso::Rule;

use crate::control::Denied;
use crate::store::View;

/// Host access in a request for an operator of the whole cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Grant {
    /// The admin has asked for it.
    Requested,
    /// Only users who have it keep it.
    AsBefore,
}

impl Grant {
    /// Returns the value for the field `host_access` of a request.
    pub fn of(is_requested: bool) -> Grant {
        if is_requested { Grant::Requested } else { Grant::AsBefore }
    }

    /// Returns the rights of a new certificate or invitation.
    pub fn to_name(self, cluster: &Cluster, name: &str, rights: Rights) -> Rights {
        let has_it = cluster.host_operators.contains(name) || holders(cluster).any(|holder| holder == name);
        self.limit(rights, has_it)
    }

    /// Limits the rights in new rules. `before`: those of the same provider.
    pub fn to_rules(self, before: &[Rule], rules: &mut [Rule]) {
        for rule in rules {
            let has_it =
                before.iter().any(|old| old.condition == rule.condition && old.rights.is_host_operator());
            rule.rights = self.limit(rule.rights.clone(), has_it);
        }
    }

    fn limit(self, rights: Rights, has_it: bool) -> Rights {
        if self == Grant::Requested || has_it { rights } else { rights.without_host_access() }
    }
}

/// Returns the operators whose certificate, invitation or invited login has host access.
fn holders(cluster: &Cluster) -> impl Iterator<Item = &str> {
    let is_holder = |rights: &str| rights.parse::<Rights>().is_ok_and(|rights| rights.is_host_operator());
    let certificates = cluster.admin_certificates.values().filter(move |one| is_holder(&one.rights));
    let logins = cluster
        .web
        .logins
        .values()
        .filter(|one| one.kind.subject().is_none() && one.rights.is_host_operator());
    certificates.map(|one| one.name.as_str()).chain(logins.map(|one| one.user.as_str()))
}

/// Stores the names of these operators. Called before certificates or logins are dropped for another reason than a revocation.
pub(crate) fn remember(cluster: &mut Cluster) {
    let names = Vec::from_iter(holders(cluster).map(str::to_owned));
    cluster.host_operators.extend(names);
}

/// Denies rights without host access while a manager may ignore that limit.
pub(crate) fn check_version(view: &View, rights: &Rights) -> Result<(), Denied> {
    match rights.is_kept_from_hosts() {
        true => crate::node::version::require(view, "an operator without host access"),
        false => Ok(()),
    }
}
