//! Alerts about log collectors.

use swarm_types::container::LogDriver;

use super::*;
use crate::monitoring::why::Kind;

#[test]
fn a_collector_that_gets_nothing_is_one_alert_that_why_names() {
    let mut trial = Trial::new();
    let mut spec = testing::service("web").global().build();
    let options = [("gelf-address".to_owned(), "tcp://logs:12201".to_owned())].into();
    Arc::make_mut(&mut spec.task).container.log = LogDriver { name: "gelf".into(), options };
    trial.world.service(spec);
    trial.world.service(testing::service("db").build());
    let names_it = |trial: &Trial, reference: &str| {
        let query =
            Query { view: &trial.world.view(), now: trial.world.now, reported: &|_| None, problems: &[] };
        query
            .about(Kind::Any, reference)
            .unwrap()
            .iter()
            .any(|one| one.text.contains("collector tcp://logs:12201"))
    };
    let errors = ["w1", "w2"].map(|node| (NodeId::new(node), "refused".to_owned())).into();
    trial.measured.log_errors = [("tcp://logs:12201".to_owned(), errors)].into();
    trial.pass(Duration::from_secs(90));
    assert_eq!(trial.sent(), [""; 0], "it may be updated");
    trial.pass(Duration::from_secs(60));
    assert_eq!(trial.sent(), ["log-collector tcp://logs:12201: w1, w2 cannot send logs to it: refused"]);
    assert_eq!(["web", "w1", "db"].map(|reference| names_it(&trial, reference)), [true, true, false]);
    trial.measured.log_errors.clear();
    trial.pass(Duration::from_secs(90));
    assert!(trial.sent()[0].starts_with("over: log-collector") && !names_it(&trial, "web"));
}
