//! Rule about certificates of admins that end soon and that no `swarmctl` renews: the files of Docker's clients and of CI.
//!
//! Reads:   the certificates of admins.
//! Writes:  nothing.
//! Never:   warns of a certificate that was replaced, or was to end soon from the beginning.
//! Start:   [`conditions`].

use std::time::Duration;

use swarm_types::alert::{AlertKey, AlertKind};
use swarm_types::cluster::admin_certificate::AdminCertificate;
use swarm_types::time::Timestamp;

use super::rule::Condition;
use crate::control::admin_certificate::USES_APART;
use crate::store::View;

/// Life from which on a certificate with a time of its own (`--ttl`) is one that work depends on.
const LONG: Duration = Duration::from_secs(28 * 24 * 3600);

/// Returns the condition for each admin whose certificate ends.
pub(super) fn conditions(view: &View, now: Timestamp) -> Vec<(AlertKey, Condition)> {
    let Some(cluster) = view.cluster() else { return Vec::new() };
    let all = &cluster.admin_certificates;
    let ending =
        all.values().filter(|one| is_missed(one, now) && !all.values().any(|next| replaces(next, one)));
    let condition = |one: &AdminCertificate| {
        let (name, end) = (one.name.to_string(), one.validity.last_day());
        let flags = if one.is_for_docker { "--docker DIR" } else { "-o FILE" };
        let rights = one.rights.parse::<swarm_types::rights::Rights>().unwrap_or_default().flags();
        let text = format!(
            "a certificate of admin {name} expires on {end} and does not renew automatically: issue a new \
             one with `swarmctl admin-cert {name}{rights} {flags}`"
        );
        let key = AlertKey { kind: AlertKind::AdminCertificateEnds, subject: name.clone() };
        (key, Condition { name, text, ..Condition::default() })
    };
    ending.map(condition).collect()
}

/// True if a certificate ends soon, and work stands still then.
fn is_missed(one: &AdminCertificate, now: Timestamp) -> bool {
    let validity = one.validity;
    // A `swarmctl` that was used since would have renewed its own. One that was not will do so with its next command.
    let is_in_use = one.used >= validity.renewed_from();
    let was_to_end = one.is_temporary && validity.life() < LONG;
    now >= validity.warned_from() && now < validity.expires && (is_in_use || one.is_for_docker) && !was_to_end
}

/// True if `next` has taken the place of `one`, which was not used since.
fn replaces(next: &AdminCertificate, one: &AdminCertificate) -> bool {
    let is_alike = next.name == one.name && next.is_for_docker == one.is_for_docker;
    is_alike
        && next.validity.issued > one.validity.issued
        // The last use may be recorded up to an hour late.
        && one.used < next.validity.issued.plus(USES_APART * 2)
}

#[cfg(test)]
mod tests {
    use swarm_types::cluster::Cluster;
    use swarm_types::cluster::admin_certificate::Validity;

    use super::*;
    use crate::store::Draft;

    const DAY: Duration = Duration::from_secs(24 * 3600);
    const START: Timestamp = Timestamp(1_790_000_000_000);

    fn certificate(name: &str, day: u32, days: u32) -> AdminCertificate {
        let issued = START.plus(DAY * day);
        let validity = Validity { issued, expires: issued.plus(DAY * days) };
        AdminCertificate { name: name.into(), validity, ..AdminCertificate::default() }
    }

    /// Returns the alerts on a day.
    fn on(day: u32, all: &[AdminCertificate]) -> Vec<String> {
        let mut draft = Draft::new(View::default(), START);
        let numbered = all.iter().enumerate().map(|(serial, one)| (serial.to_string(), one.clone()));
        draft.put_cluster(Cluster { admin_certificates: numbered.collect(), ..Cluster::default() });
        conditions(&draft, START.plus(DAY * day)).into_iter().map(|(_, condition)| condition.text).collect()
    }

    #[test]
    fn files_of_docker_clients_are_named_14_days_before_their_end() {
        let ci = AdminCertificate { is_for_docker: true, ..certificate("ci", 0, 90) };
        assert_eq!(on(75, std::slice::from_ref(&ci)), [""; 0]);
        assert_eq!(
            on(76, std::slice::from_ref(&ci)),
            [
                "a certificate of admin ci expires on 2026-12-20 and does not renew automatically: issue a new one with `swarmctl admin-cert ci \
              --docker DIR`"
            ]
        );
        assert_eq!(on(90, std::slice::from_ref(&ci)), [""; 0], "it has ended");
        let next = AdminCertificate { is_for_docker: true, ..certificate("ci", 77, 90) };
        assert_eq!(on(78, &[ci.clone(), next.clone()]), [""; 0], "it was replaced");
        let still_used = AdminCertificate { used: START.plus(DAY * 78), ..ci };
        assert_eq!(on(79, &[still_used, next]).len(), 1, "one machine still has the old file");
    }

    #[test]
    fn a_context_is_named_only_if_its_use_did_not_renew_it() {
        let laptop = certificate("alice", 0, 90);
        let used = |day| AdminCertificate { used: START.plus(DAY * day), ..laptop.clone() };
        assert_eq!(on(80, std::slice::from_ref(&laptop)), [""; 0]);
        assert_eq!(on(80, &[used(50)]), [""; 0], "the next command renews it");
        assert_eq!(on(80, &[used(70)]).len(), 1, "an older swarmctl, or a copy in CI");
        assert_eq!(on(80, &[used(70), certificate("alice", 70, 90)]), [""; 0], "it was renewed");
    }

    #[test]
    fn a_short_time_that_a_person_chose_is_no_alarm() {
        let chosen = |days| {
            let used = START.plus(DAY * days);
            AdminCertificate { is_temporary: true, used, is_for_docker: true, ..certificate("ci", 0, days) }
        };
        assert_eq!(on(6, &[chosen(7)]), [""; 0]);
        assert_eq!(on(360, &[chosen(365)]).len(), 1);
    }
}
