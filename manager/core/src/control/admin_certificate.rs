//! Certificates of admins: which are valid, when they were last used, and which may be renewed.
//!
//! Reads:   the cluster.
//! Writes:  Cluster: `admin_certificates`, `suspension`.
//! Never:   writes for each use; renews what was issued for a time of its own, or is revoked.
//! Start:   [`issue`].

use std::time::Duration;

use swarm_types::cluster::Cluster;
use swarm_types::cluster::admin_certificate::{AdminCertificate, Validity};
use swarm_types::id::NodeId;
use swarm_types::time::Timestamp;

use super::host_limit::grant;
use super::{Denied, cluster};
use crate::store::Draft;

/// Shortest time between two recorded uses of a certificate.
pub const USES_APART: Duration = Duration::from_secs(3600);
/// Time after which a certificate may be renewed again if the new one was never used: the answer was lost.
const LOST_AFTER: Duration = Duration::from_secs(24 * 3600);
/// Most certificates that are listed. Those that end first are left out.
const LISTED: usize = 1000;
/// Difference of the life of a certificate from the cluster's setting that rounding explains.
const ROUNDING: Duration = Duration::from_secs(2);

/// Records a new certificate.
///
/// # Errors
/// Fails if there is no cluster, or it cannot apply the rights yet.
pub fn issue(draft: &mut Draft, serial: &str, certificate: AdminCertificate) -> Result<(), Denied> {
    grant::check_version(draft, &certificate.rights.parse().unwrap_or_default())?;
    let mut cluster = cluster::get(draft)?;
    put(&mut cluster, serial, certificate, draft.now());
    draft.put_cluster(cluster);
    Ok(())
}

/// Records `next`, which renews the certificate with the serial number in `next.renews`. `validity`: that of the old one, which
/// a former release may have issued.
///
/// # Errors
/// Fails if there is no cluster, or the old certificate may not be renewed.
pub fn renew(
    draft: &mut Draft,
    serial: &str,
    next: AdminCertificate,
    validity: Validity,
) -> Result<(), Denied> {
    let mut cluster = cluster::get(draft)?;
    let denied =
        |why: &str| Err(Denied::Precondition(format!("the certificate of admin {} {why}", next.name)));
    let old = cluster.admin_certificates.get(&next.renews);
    if old.map_or_else(|| is_temporary(&cluster, validity), |old| old.is_temporary) {
        return denied("was issued for a limited time and cannot be renewed");
    }
    let is_renewed = |other: &AdminCertificate| {
        other.renews == next.renews
            && (!other.used.is_zero() || draft.now().since(other.validity.issued) < LOST_AFTER)
    };
    // Copies of a file, for example in a job of CI that starts with the same one each day.
    if cluster.admin_certificates.values().any(is_renewed) {
        return denied("was already renewed from another copy of its file");
    }
    put(&mut cluster, serial, next, draft.now());
    draft.put_cluster(cluster);
    Ok(())
}

/// Accepts the certificates again that a user had before the last restore. Revoked ones stay revoked.
///
/// # Errors
/// Fails if the cluster was never restored.
pub fn confirm(draft: &mut Draft, name: NodeId) -> Result<(), Denied> {
    let mut cluster = cluster::get(draft)?;
    let no_restore =
        || Denied::Precondition("no certificate needs a confirmation: the cluster was not restored".into());
    cluster.suspension.as_mut().ok_or_else(no_restore)?.confirmed.insert(name);
    draft.put_cluster(cluster);
    Ok(())
}

/// True if a use of a certificate now is to be recorded.
pub fn is_use_to_record(cluster: &Cluster, serial: &str, now: Timestamp) -> bool {
    cluster.admin_certificates.get(serial).is_none_or(|known| now.since(known.used) >= USES_APART)
}

/// Records that a certificate is used now. One that a former release has issued is listed from then on.
///
/// # Errors
/// Fails if there is no cluster.
pub fn note_use(draft: &mut Draft, serial: &str, certificate: AdminCertificate) -> Result<(), Denied> {
    let (mut cluster, now) = (cluster::get(draft)?, draft.now());
    let is_revoked =
        cluster.revoked_admins.get(&certificate.name).is_some_and(|at| certificate.validity.issued <= *at);
    if is_revoked || !is_use_to_record(&cluster, serial, now) {
        return Ok(());
    }
    let is_temporary = is_temporary(&cluster, certificate.validity);
    let known = cluster.admin_certificates.remove(serial);
    let known = known.unwrap_or(AdminCertificate { is_temporary, ..certificate });
    put(&mut cluster, serial, AdminCertificate { used: now, ..known }, now);
    draft.put_cluster(cluster);
    Ok(())
}

/// True if a certificate that is not listed has another life than the cluster gives, which only `--ttl` does.
fn is_temporary(cluster: &Cluster, validity: Validity) -> bool {
    validity.life().abs_diff(cluster.spec.cert_expiry) > ROUNDING
}

fn put(cluster: &mut Cluster, serial: &str, certificate: AdminCertificate, now: Timestamp) {
    super::host_limit::grant::remember(cluster);
    let all = &mut cluster.admin_certificates;
    all.retain(|_, known| known.validity.expires > now);
    if all.len() >= LISTED
        && let Some(first) = all.iter().min_by_key(|(_, known)| known.validity.expires)
    {
        let first = first.0.clone();
        all.remove(&first);
    }
    all.insert(serial.to_owned(), certificate);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::cluster::revoke_admin;
    use crate::store::View;

    const DAY: Duration = Duration::from_secs(24 * 3600);
    const START: Timestamp = Timestamp(1_790_000_000_000);

    /// A cluster in which alice has the certificate `a`.
    fn world() -> Draft {
        let mut draft = Draft::new(View::default(), START);
        draft.put_cluster(Cluster { id: "c".into(), ..Cluster::default() });
        issue(&mut draft, "a", certificate(START, 90)).unwrap();
        draft
    }

    fn certificate(issued: Timestamp, days: u32) -> AdminCertificate {
        let validity = Validity { issued, expires: issued.plus(DAY * days) };
        AdminCertificate { name: "alice".into(), validity, ..AdminCertificate::default() }
    }

    fn at(draft: Draft, now: Timestamp) -> Draft {
        let mut later = Draft::new(View::default(), now);
        later.put_cluster(Cluster::clone(draft.cluster().unwrap()));
        later
    }

    fn listed(draft: &Draft) -> Vec<(&str, Timestamp)> {
        let all = &draft.cluster().unwrap().admin_certificates;
        all.iter().map(|(serial, known)| (serial.as_str(), known.used)).collect()
    }

    fn renewed(draft: &mut Draft, old: &str, serial: &str, days: u32) -> Result<(), Denied> {
        let now = draft.now();
        let next = AdminCertificate { renews: old.into(), ..certificate(now, 90) };
        renew(draft, serial, next, certificate(START, days).validity)
    }

    #[test]
    fn a_use_is_recorded_once_in_an_hour() {
        let mut draft = world();
        note_use(&mut draft, "a", certificate(START, 90)).unwrap();
        let mut soon = at(draft, START.plus(USES_APART / 2));
        let writes = soon.len();
        note_use(&mut soon, "a", certificate(START, 90)).unwrap();
        assert_eq!((soon.len(), listed(&soon)), (writes, vec![("a", START)]));
        let later = START.plus(USES_APART);
        let mut draft = at(soon, later);
        note_use(&mut draft, "a", certificate(START, 90)).unwrap();
        assert_eq!(listed(&draft), [("a", later)]);
    }

    #[test]
    fn certificates_of_former_releases_are_listed_with_their_first_use() {
        let mut draft = world();
        note_use(&mut draft, "b", certificate(START, 90)).unwrap();
        note_use(&mut draft, "ttl", certificate(START, 7)).unwrap();
        let all = &draft.cluster().unwrap().admin_certificates;
        assert!(!all["b"].is_temporary && all["ttl"].is_temporary);
    }

    #[test]
    fn who_is_revoked_is_not_listed() {
        let mut draft = world();
        revoke_admin(&mut draft, "alice".into()).unwrap();
        note_use(&mut draft, "a", certificate(START, 90)).unwrap();
        assert_eq!(listed(&draft), []);
    }

    #[test]
    fn a_certificate_is_renewed_once_unless_the_answer_was_lost() {
        let mut draft = at(world(), START.plus(DAY * 61));
        renewed(&mut draft, "a", "b", 90).unwrap();
        let refused = renewed(&mut draft, "a", "c", 90).unwrap_err().to_string();
        assert!(refused.ends_with("was already renewed from another copy of its file"), "{refused}");
        let mut draft = at(draft, START.plus(DAY * 62));
        renewed(&mut draft, "a", "c", 90).unwrap();
        note_use(&mut draft, "c", certificate(START, 90)).unwrap();
        let mut draft = at(draft, START.plus(DAY * 64));
        assert!(renewed(&mut draft, "a", "d", 90).is_err(), "the new one is in use");
    }

    #[test]
    fn a_certificate_for_a_limited_time_is_not_renewed() {
        let mut draft = world();
        let temporary = AdminCertificate { is_temporary: true, ..certificate(START, 90) };
        issue(&mut draft, "t", temporary).unwrap();
        assert!(renewed(&mut draft, "t", "b", 90).is_err());
        assert!(renewed(&mut draft, "from a former release", "b", 7).is_err());
        renewed(&mut draft, "from a former release", "b", 90).unwrap();
    }

    #[test]
    fn certificates_that_have_ended_are_forgotten() {
        let now = START.plus(DAY * 90);
        let mut draft = at(world(), now);
        issue(&mut draft, "b", certificate(now, 1)).unwrap();
        assert_eq!(listed(&draft), [("b", Timestamp::ZERO)]);
    }
}
