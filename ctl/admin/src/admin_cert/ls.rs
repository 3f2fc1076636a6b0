//! `swarmctl admin-cert --ls`: lists the valid certificates of admins.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_gateway_model::filter::Filters;
use swarm_proto::v1::{AdminCertificate, GetClusterRequest};
use swarm_types::cluster::admin_certificate::Suspension;
use swarm_types::rights::Rights;
use swarm_types::time::Timestamp;

pub const FILTERS: &[&str] = &["client", "name"];
const CLIENTS: &[&str] = &["swarmctl", "docker"];

pub(super) async fn run(filters: &[String], format: &Format, client: &Client) -> Outcome {
    let filters = Filters::from_flags(filters, FILTERS)?;
    filters.one_of("client", CLIENTS)?;
    let answer = client.control().get_cluster(GetClusterRequest {}).await?.into_inner();
    let cluster = answer.cluster.unwrap_or_default();
    let suspension = cluster.suspension.map(Suspension::try_from).transpose()?;
    output::text(
        &listing(cluster.admin_certificates, suspension.as_ref(), &filters, system::now()).render(format)?,
    );
    Ok(())
}

fn listing(
    all: impl IntoIterator<Item = (String, AdminCertificate)>,
    suspension: Option<&Suspension>,
    filters: &Filters,
    now: Timestamp,
) -> Listing {
    let client = |one: &AdminCertificate| CLIENTS[usize::from(one.is_for_docker)];
    let fits = |one: &AdminCertificate| {
        one.expires_ms > now.as_millis()
            && filters.begins("name", &one.name)
            && filters.word("client", client(one))
    };
    let mut all: Vec<_> = all.into_iter().filter(|(_, one)| fits(one)).collect();
    all.sort_by(|(_, a), (_, b)| (&a.name, a.expires_ms).cmp(&(&b.name, b.expires_ms)));
    let time = |ms| Timestamp(ms).to_string();
    let is_suspended = |one: &AdminCertificate| {
        let name = one.name.parse().unwrap_or_default();
        suspension.is_some_and(|suspension| suspension.applies(&name, Timestamp(one.issued_ms)))
    };
    let has_host_access = |one: &AdminCertificate| {
        one.rights.is_empty() || one.rights.parse::<Rights>().is_ok_and(|rights| rights.has_host_access())
    };
    Listing::of(&all)
        .column("Name", "NAME", |(_, one)| &one.name)
        .column("Client", "CLIENT", |(_, one)| client(one))
        .column("Expires", "EXPIRES", |(_, one)| time(one.expires_ms))
        .column(
            "LastUsed",
            "LAST USED",
            |(_, one)| if one.used_ms == 0 { String::new() } else { time(one.used_ms) },
        )
        .shown_as(
            |(_, one)| {
                if one.used_ms == 0 { "never".into() } else { human::ago(Timestamp(one.used_ms), now) }
            },
        )
        .column("Rights", "RIGHTS", |(_, one)| if one.rights.is_empty() { "admin" } else { &one.rights })
        .column("HostAccess", "HOST ACCESS", |(_, one)| has_host_access(one))
        .shown_as(|(_, one)| if has_host_access(one) { "yes".into() } else { "no".into() })
        .column("Status", "STATUS", |(_, one)| if is_suspended(one) { "unconfirmed" } else { "valid" })
        .field("Issued", |(_, one)| time(one.issued_ms))
        .field("Renewed", |(_, one)| !one.is_temporary && !one.is_for_docker)
        .field("Serial", |(serial, _)| serial)
        .finish()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn who_has_access_is_listed_with_the_last_use() {
        let now = Timestamp(1_790_000_000_000);
        let one = |name: &str, hours: u64, used: u64, is_for_docker| {
            let (expires_ms, used_ms) = (now.as_millis() + hours * 3_600_000, used);
            AdminCertificate { name: name.into(), expires_ms, used_ms, is_for_docker, ..Default::default() }
        };
        let all = [
            ("3".to_owned(), AdminCertificate { rights: "viewer".into(), ..one("ci", 24, 0, true) }),
            ("2".to_owned(), one("alice", 48, now.as_millis() - 7_200_000, false)),
            ("1".to_owned(), AdminCertificate { name: "gone".into(), ..Default::default() }),
        ];
        let suspension = Suspension { confirmed: ["alice".into()].into(), ..Suspension::default() };
        let shown = |filter: &[&str], format: Option<&str>| {
            let filter: Vec<String> = filter.iter().map(ToString::to_string).collect();
            let filters = Filters::from_flags(&filter, FILTERS).unwrap();
            let format = Format { format: format.map(str::to_owned), quiet: false };
            listing(all.clone(), Some(&suspension), &filters, now).render(&format).unwrap()
        };
        expect![[r#"
            NAME      CLIENT     EXPIRES                    LAST USED     RIGHTS    HOST ACCESS   STATUS
            alice     swarmctl   2026-09-23T14:13:20.000Z   2 hours ago   admin     yes           valid
            ci        docker     2026-09-22T14:13:20.000Z   never         viewer    no            unconfirmed
        "#]]
        .assert_eq(&shown(&[], None));
        assert_eq!(shown(&["client=docker"], Some("{{.Name}} {{.Renewed}}")), "ci false\n");
        assert_eq!(shown(&["name=al"], Some("{{.Name}} {{.Renewed}}")), "alice true\n");
    }
}
