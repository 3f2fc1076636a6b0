//! Certificates for domains from an authority: one that is slow, refuses or answers nonsense, and a leader that dies before
//! its order has ended. No node serves HTTPS here, so the managers wait ten minutes before they order.

use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use swarm_proto::v1;
use swarm_tests::acme::AcmeServer;
use swarm_tests::harness::{Cluster, Control, eventually, service};

/// Longer than a name must seem to lead elsewhere until it is ordered.
const LONG: Duration = Duration::from_secs(700);

fn account(server: &AcmeServer, accepts_terms: bool) -> v1::SetAcmeAccountRequest {
    v1::SetAcmeAccountRequest {
        directory: server.directory.clone(),
        mail: "ops@a.example".into(),
        roots_pem: server.roots_pem.clone(),
        accepts_terms,
        ..v1::SetAcmeAccountRequest::default()
    }
}

/// Creates a service whose domain every machine can resolve: 127.0.0.1 in a form that counts as a name. No authority certifies
/// `localhost`.
async fn serve_domain(control: &mut Control) {
    serve(control, "0x7f000001").await;
}

async fn serve(control: &mut Control, name: &str) {
    let domain = v1::Domain { name: name.into(), ..v1::Domain::default() };
    let spec = v1::ServiceSpec { domains: vec![domain], ..service("web", "image:1", 1) };
    control.create_service(v1::CreateServiceRequest { spec: Some(spec) }).await.unwrap();
}

async fn entry(mut control: Control) -> Result<v1::DomainEntry, String> {
    let answer = control.list_domains(v1::ListDomainsRequest {}).await.map_err(|e| e.message().to_owned())?;
    answer.into_inner().domains.pop().ok_or_else(|| "no domain".into())
}

/// Waits until the managers have found that the name leads elsewhere, and then until they order it nevertheless.
async fn until_ordered(cluster: &Cluster, server: &AcmeServer, count: usize) {
    eventually("the name was checked", || async {
        let entry = entry(cluster.any().control()).await?;
        if entry.problem.contains("port 80") || server.orders().len() >= count {
            Ok(())
        } else {
            Err(entry.problem)
        }
    })
    .await;
    cluster.clock.advance(LONG);
    eventually("the name is ordered", || async {
        let orders = server.orders().len();
        if orders >= count { Ok(()) } else { Err(format!("{orders} orders")) }
    })
    .await;
}

#[tokio::test]
async fn a_new_leader_goes_on_with_the_order_of_the_one_before() {
    let server = AcmeServer::start([127, 0, 0, 1].into());
    server.behave(|behaviour| behaviour.holds = true);
    let mut cluster = Cluster::start(3, 0).await;
    // The clock jumps.
    cluster.expect_log(&["node", "leader", "raft", "domain certificate"]);
    let mut control = cluster.any().control();
    control.set_acme_account(account(&server, true)).await.unwrap();
    serve_domain(&mut control).await;
    until_ordered(&cluster, &server, 1).await;
    let leader = cluster.leader().await;
    cluster.host_mut(&leader).kill().await;
    server.behave(|behaviour| behaviour.holds = false);
    eventually("the certificate is there", || async {
        // The next leader repeats a step that has failed at a later time.
        cluster.clock.advance(Duration::from_secs(1));
        let entry = entry(cluster.any().control()).await?;
        if entry.issuer.starts_with("swarm-ca") { Ok(()) } else { Err(entry.problem) }
    })
    .await;
    let orders = server.orders();
    assert_eq!(orders.len(), 1, "one certificate, not two: {orders:?}");

    server.behave(|behaviour| behaviour.wants_renewal = true);
    cluster.clock.advance(Duration::from_secs(100));
    until_ordered(&cluster, &server, 2).await;
    assert!(!server.orders()[1].replaces.is_empty(), "the authority knows what it renews");
}

#[tokio::test]
async fn refusals_and_nonsense_are_shown_and_not_repeated_at_once() {
    let server = AcmeServer::start([127, 0, 0, 1].into());
    let cluster = Cluster::start(1, 0).await;
    // The clock jumps, and once the authority's server is not trusted.
    cluster.expect_log(&["node", "domain certificate", "failed to verify TLS certificate"]);
    let mut control = cluster.any().control();
    let terms = control.set_acme_account(account(&server, false)).await.unwrap_err();
    assert!(terms.message().contains("/terms, and accept them with --accept-terms"), "{terms}");
    server.behave(|behaviour| behaviour.talks_nonsense = true);
    let nonsense = control.set_acme_account(account(&server, true)).await.unwrap_err();
    assert!(nonsense.message().contains("read the directory https://localhost"), "{nonsense}");
    let unknown = v1::SetAcmeAccountRequest { roots_pem: String::new(), ..account(&server, true) };
    assert!(control.set_acme_account(unknown).await.unwrap_err().message().contains("certificate"));

    server.behave(|behaviour| {
        (behaviour.talks_nonsense, behaviour.refuses) = (false, "CAA forbids it".into());
    });
    control.set_acme_account(account(&server, true)).await.unwrap();
    serve_domain(&mut control).await;
    until_ordered(&cluster, &server, 1).await;
    let refused = eventually("the refusal is shown", || async {
        let entry = entry(cluster.any().control()).await?;
        if entry.problem.contains("CAA forbids it") { Ok(entry) } else { Err(entry.problem) }
    })
    .await;
    assert!(refused.issuer.is_empty(), "nodes use a certificate of the cluster's own authority");
    let now = swarm_types::time::Clock::now(&*cluster.clock);
    assert!(refused.retry_at_ms > now.0 + 600_000, "{} after {now}", refused.retry_at_ms);
    assert_eq!(server.orders().len(), 1);
}

/// A program of the user sets the entry, which the authority compares.
#[tokio::test]
async fn a_wildcard_is_certified_by_dns() {
    let (server, dir) = (AcmeServer::start([127, 0, 0, 1].into()), tempfile::tempdir().unwrap());
    let (program, entries) = (dir.path().join("txt"), dir.path().join("entries"));
    std::fs::write(&program, format!("#!/bin/sh\necho \"$@\" >> {}\n", entries.display())).unwrap();
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o700)).unwrap();
    server.behave(|behaviour| behaviour.verifies_entry = Some(entries.clone()));
    let cluster = Cluster::start(1, 0).await;
    let mut control = cluster.any().control();
    serve(&mut control, "*.invalid").await;
    let first = account(&server, true);
    control.set_acme_account(first.clone()).await.unwrap();
    let problem = entry(cluster.any().control()).await.unwrap().problem;
    assert!(problem.contains("--dns-hook"), "{problem}");
    let by_dns = v1::SetAcmeAccountRequest { dns_hook: program.display().to_string(), ..first };
    control.set_acme_account(by_dns.clone()).await.unwrap();
    eventually("the certificate is there", || async {
        let entry = entry(cluster.any().control()).await?;
        if entry.issuer.starts_with("swarm-ca") { Ok(()) } else { Err(entry.problem) }
    })
    .await;
    let entries = std::fs::read_to_string(&entries).unwrap();
    let set = entries.strip_prefix("present ").and_then(|text| text.split_once("\ncleanup "));
    assert!(set.is_some_and(|(set, removed)| set == removed.trim_end()), "{entries}");
    assert_eq!(server.orders()[0].name, "*.invalid");

    control.set_acme_account(by_dns.clone()).await.unwrap();
    assert_eq!(server.orders().len(), 1, "the account and its certificates stay");
    server.behave(|behaviour| behaviour.has_no_account = true);
    control.set_acme_account(by_dns).await.unwrap();
    eventually("another account orders the certificate again", || async {
        let orders = server.orders().len();
        if orders == 2 { Ok(()) } else { Err(format!("{orders} orders")) }
    })
    .await;
}
