//! Alerts about what clients get: certificates of domains, and messages that a receiver does not take.

use swarm_types::domain::Domain;

use super::*;

const DAY: Duration = Duration::from_secs(86_400);

fn with_domain(trial: &mut Trial) {
    let domains: Vec<Domain> = vec!["a.example".parse().unwrap()];
    trial.world.service(testing::service("web").with(|spec, _| spec.domains = domains).build());
}

#[test]
fn a_certificate_of_a_user_is_an_alert_before_it_ends() {
    let mut trial = Trial::new();
    with_domain(&mut trial);
    let now = trial.world.now;
    let expires = now.plus(DAY * 15 + HOUR);
    let mut own = OwnCertificate { secret: "tls".into(), expires, problem: String::new() };
    trial.measured.own_certificates = [("a.example".into(), own.clone())].into();
    trial.pass(DAY);
    assert_eq!(trial.sent(), [""; 0], "there are more than 14 days");
    trial.pass(HOUR * 2);
    let sent = trial.sent();
    let text =
        "certificate-ends a.example: its certificate, in secret tls, expires in 14 days: replace it with";
    assert!(sent.len() == 1 && sent[0].starts_with(text), "{sent:?}");
    own.expires = own.expires.plus(DAY * 365);
    trial.measured.own_certificates = [("a.example".into(), own)].into();
    trial.pass(Duration::from_secs(120));
    assert_eq!(trial.sent().len(), 1, "it is over");
}

#[test]
fn a_node_that_goes_on_with_an_old_certificate_is_an_alert() {
    let mut trial = Trial::new();
    with_domain(&mut trial);
    let present = crate::domain::certificate::for_nodes(&trial.world.view()).issuer;
    let expires = trial.world.now.plus(DAY * 70);
    let serve = |trial: &mut Trial, node: &str, id: &str| {
        let served = Served { expires, id: id.into() };
        trial.measured.served.insert(node.into(), [("a.example".to_owned(), served)].into());
    };
    serve(&mut trial, "w1", &present);
    serve(&mut trial, "w2", "old");
    trial.pass(Duration::from_secs(240));
    assert_eq!(trial.sent(), [""; 0], "it may be on its way");
    trial.pass(Duration::from_secs(120));
    let sent = trial.sent();
    let text = "certificate-ends a.example: these nodes do not serve its current certificate: w2 (until ";
    assert!(sent.len() == 1 && sent[0].starts_with(text), "{sent:?}");
}

#[test]
fn a_message_that_is_refused_is_not_sent_again_and_is_seen() {
    let mut trial = Trial::new();
    trial.world.set_state("w1", NodeState::Down);
    let changes = trial.watcher.look(&trial.world.view(), &trial.measured, trial.world.now);
    trial.world.change(|draft| control::note(draft, &changes).unwrap());
    let unsent = |trial: &Trial| control::unsent(&trial.world.view(), trial.world.now);
    let trouble = |trial: &Trial| {
        let troubles = trial.world.view().cluster().unwrap().alerts.troubles.clone();
        troubles.get("ops").map(|one| (one.text.clone(), one.refused))
    };
    let message = unsent(&trial).remove(0);
    let not_taken = |trial: &mut Trial, is_final| {
        trial.world.change(|draft| {
            assert_eq!(mark(draft, &message, true), [true]);
            control::not_taken(draft, &message, "500", is_final, true).unwrap();
        });
    };
    not_taken(&mut trial, false);
    assert_eq!((unsent(&trial).len(), trouble(&trial)), (1, Some(("node-down w1: 500".into(), 0))));
    assert!(control::has_trouble(&trial.world.view(), "ops"));
    trial.world.change(|draft| control::delivered(draft, "ops", false).unwrap());
    assert_eq!(trouble(&trial), None, "another message has arrived");
    not_taken(&mut trial, true);
    assert_eq!((unsent(&trial).len(), trouble(&trial).unwrap().1), (0, 1));
    trial.world.change(|draft| control::not_taken(draft, &message, "no connection", false, false).unwrap());
    assert_eq!(trouble(&trial), Some(("node-down w1: 500".into(), 1)), "the refusal stays");
    trial.world.change(|draft| control::delivered(draft, "ops", false).unwrap());
    assert_eq!(trouble(&trial).unwrap().1, 1, "it is lost, whatever arrives later");
    trial.world.change(|draft| control::delivered(draft, "ops", true).unwrap());
    assert_eq!(trouble(&trial), None, "a user has tested the receiver");
    // Who did not get the beginning does not get the end.
    trial.world.set_state("w1", NodeState::Ready);
    trial.pass(Duration::from_secs(120));
    assert_eq!(trial.sent(), [""; 0]);
    assert!(trial.world.view().cluster().unwrap().alerts.all.is_empty());
}

#[test]
fn a_node_that_does_not_serve_its_clients_is_an_alert() {
    let mut trial = Trial::new();
    let problem = |subject: &str, text: &str| NetworkProblem {
        subject: subject.into(),
        text: text.into(),
        target: None,
    };
    let hidden = problem("network app", "its subnet hides a route of this host");
    trial.measured.network_problems = [("w1".into(), vec![hidden.clone()])].into();
    trial.pass(HOUR);
    assert_eq!(trial.sent(), [""; 0], "it may harm no connection");
    let https = problem("https", "domains of services are not served here: port 80 is taken");
    trial.measured.network_problems = [("w1".into(), vec![hidden, https])].into();
    trial.pass(Duration::from_secs(360));
    let text = "network-problem w1: https: domains of services are not served here: port 80 is taken";
    assert_eq!(trial.sent(), [text]);
}

#[test]
fn a_lasting_break_between_two_nodes_is_an_alert_that_names_both() {
    let mut trial = Trial::new();
    let problem = NetworkProblem::of_way_to("w2".into(), "allow UDP port 4790".into());
    trial.measured.network_problems = [("w1".into(), vec![problem])].into();
    trial.pass(Duration::from_secs(45));
    assert_eq!(trial.sent(), [""; 0]);
    trial.pass(Duration::from_secs(45));
    assert_eq!(trial.sent(), ["network-problem w1: w1 cannot reach w2: allow UDP port 4790"]);
}
