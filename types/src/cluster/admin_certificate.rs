//! Certificates with which admins control the cluster from other machines, and the times at which they are renewed.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::id::NodeId;
use crate::time::Timestamp;

/// Longest time before the end of a certificate in which users are warned of it.
const WARNED: Duration = Duration::from_secs(14 * 24 * 3600);

/// A certificate as stored.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AdminCertificate {
    /// Name of the admin.
    pub name: NodeId,
    /// Validity.
    pub validity: Validity,
    /// Time of its last use, to the hour; zero: none yet.
    pub used: Timestamp,
    /// True if its time was chosen for it (`--ttl`): it is not renewed.
    pub is_temporary: bool,
    /// True if it was written for Docker's clients, which renew nothing.
    pub is_for_docker: bool,
    /// Serial number of the certificate that this one has renewed; empty: none.
    pub renews: String,
    /// [Rights](crate::rights::Rights) as text, for the list; empty: those of an admin. Those in the certificate count.
    pub rights: String,
}

/// Access that a restore has suspended, because a backup knows no later revocations.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Suspension {
    /// Certificates that were issued up to this time count only if their name is confirmed.
    pub until: Timestamp,
    /// Names that an admin has confirmed since.
    pub confirmed: BTreeSet<NodeId>,
    /// True until an admin has confirmed the rules and blocks of single sign-on.
    pub has_sso: bool,
}

impl Suspension {
    /// True if a certificate with this name and time of issue is refused.
    pub fn applies(&self, name: &NodeId, issued: Timestamp) -> bool {
        issued <= self.until && !self.confirmed.contains(name)
    }
}

/// Time in which a certificate is valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Validity {
    /// Time at which it was issued.
    pub issued: Timestamp,
    /// Last moment at which it is valid.
    pub expires: Timestamp,
}

impl Validity {
    /// Returns the time from the issue to the end.
    pub fn life(&self) -> Duration {
        self.expires.since(self.issued)
    }

    /// Returns the date of the end, in UTC: `2026-12-20`.
    pub fn last_day(&self) -> String {
        self.expires.to_string().chars().take("2026-12-20".len()).collect()
    }

    /// Returns the time from which on `swarmctl` renews the certificate: the last third.
    pub fn renewed_from(&self) -> Timestamp {
        self.expires.minus(self.life() / 3)
    }

    /// Returns the time from which on users are warned that it is not renewed: 14 days before the end, and later if it is
    /// valid for less than 84 days.
    pub fn warned_from(&self) -> Timestamp {
        self.expires.minus(WARNED.min(self.life() / 6))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_secs(24 * 3600);

    #[test]
    fn a_warning_comes_after_the_time_for_the_renewal() {
        let days = |life: u32| {
            let issued = Timestamp(1_790_000_000_000);
            let validity = Validity { issued, expires: issued.plus(DAY * life) };
            let left = |since: Timestamp| validity.expires.since(since).as_secs() / 3600;
            (left(validity.renewed_from()), left(validity.warned_from()))
        };
        assert_eq!(days(90), (30 * 24, 14 * 24));
        assert_eq!(days(365), (2920, 14 * 24));
        assert_eq!(days(3), (24, 12), "a cluster whose certificates are short");
    }
}
