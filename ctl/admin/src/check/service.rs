//! The managers' verdicts of services as results of `swarmctl check`.

use swarm_ctl_base::client::Client;
use swarm_proto::v1::verdict::Health;
use swarm_proto::v1::{self, ListVerdictsRequest};

use super::finding::{Finding, Verdict};

/// Fails with the reason why the services cannot be read.
pub(super) async fn read(client: &Client) -> Result<Vec<v1::Verdict>, String> {
    let answer = client.control().list_verdicts(ListVerdictsRequest {}).await;
    Ok(answer.map_err(|e| format!("cannot be read: {}", e.message()))?.into_inner().verdicts)
}

/// Returns a line for each service with a problem, or else one for all.
pub(super) fn findings(services: Result<Vec<v1::Verdict>, String>) -> Vec<Finding> {
    let line =
        |result, found, remedy| Finding { check: "services", result, node: String::new(), found, remedy };
    let all = match services {
        Ok(all) => all,
        Err(why) => return vec![line(Verdict::Unknown, why, String::new())],
    };
    let count = |health| all.iter().filter(|one| one.health() == health).count();
    let (healthy, changing) = (count(Health::Healthy), count(Health::Changing));
    if healthy + changing == all.len() {
        let changing = if changing == 0 { String::new() } else { format!(", {changing} changing") };
        return vec![line(
            Verdict::Right,
            format!("{healthy} of {} healthy{changing}", all.len()),
            String::new(),
        )];
    }
    let problem = |one: &v1::Verdict| {
        let v1::Verdict { service_name: name, running_tasks: running, wanted_tasks: wanted, cause, .. } = one;
        let tasks =
            if *wanted == 0 { String::new() } else { format!("{running} of {wanted} tasks running: ") };
        let remedy = match one.findings.iter().flat_map(|finding| &finding.remedies).next() {
            Some(remedy) => format!("{}; swarmctl why {name} shows more", remedy.steps.join("; ")),
            None => format!("swarmctl why {name} shows the reasons"),
        };
        line(Verdict::Wrong, format!("{name}: {tasks}{cause}"), remedy)
    };
    all.iter().filter(|one| matches!(one.health(), Health::Degraded | Health::Failed)).map(problem).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_problem_has_a_line_with_its_first_remedy() {
        let lines = |all: &[Health]| {
            let remedy = v1::Remedy { steps: vec!["one".into(), "two".into()], ..v1::Remedy::default() };
            let verdict = |health: &Health| v1::Verdict {
                service_name: "web".into(),
                health: (*health).into(),
                wanted_tasks: 2,
                cause: "reason".into(),
                findings: vec![v1::Finding { remedies: vec![remedy.clone()], ..v1::Finding::default() }],
                ..v1::Verdict::default()
            };
            let found = findings(Ok(all.iter().map(verdict).collect()));
            Vec::from_iter(found.iter().map(|one| format!("{:?} {} [{}]", one.result, one.found, one.remedy)))
        };
        assert_eq!(lines(&[Health::Healthy, Health::Changing]), ["Right 1 of 2 healthy, 1 changing []"]);
        assert_eq!(
            lines(&[Health::Healthy, Health::Failed]),
            ["Wrong web: 0 of 2 tasks running: reason [one; two; swarmctl why web shows more]"]
        );
    }
}
