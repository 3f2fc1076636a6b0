//! Certificates that should have been renewed: those of nodes, and those of domains that clients get.

use swarm_ctl_base::output::human;

use super::{Cluster, Finding, alert, machines, wrong};

/// Finds certificates that should have been renewed: nodes do that before 80 % of the lifetime are over.
pub(super) fn findings(cluster: &Cluster) -> Vec<Finding> {
    let found = machines(cluster).filter(|(_, machine)| !machine.cert_ends.is_zero()).filter_map(
        |(facts, machine)| {
            let left = machine.cert_ends.since(machine.now);
            let why = match machine.cert_ends <= machine.now {
                true => format!("expired {} ago", human::duration(machine.now.since(machine.cert_ends))),
                false if left < cluster.cert_life / 10 => {
                    format!("not renewed; expires in {}", human::duration(left))
                }
                false => return None,
            };
            let remedy =
                "run `swarmctl info` on the node for the cause: its clock, or its connection to the managers";
            Some(wrong("certificates", facts.node.display_name(), why, remedy))
        },
    );
    found.chain(domains(cluster)).collect()
}

/// Finds certificates of domains that clients refuse, or will soon.
fn domains(cluster: &Cluster) -> Vec<Finding> {
    let mut found = alert::certificates(cluster);
    let known: Vec<String> = found.iter().map(|finding| finding.remedy.clone()).collect();
    for (facts, machine) in machines(cluster) {
        let ended = machine.served.iter().filter(|(_, end)| !end.is_zero() && **end <= machine.now);
        for (name, end) in ended {
            let remedy = format!("swarmctl domain check {name}");
            if !known.contains(&remedy) {
                let ago = human::duration(machine.now.since(*end)).to_lowercase();
                let why = format!("serves {name} with a certificate that expired {ago} ago");
                found.push(wrong("certificates", facts.node.display_name(), why, remedy));
            }
        }
    }
    found
}
