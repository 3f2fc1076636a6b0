//! Obstacle: why this node cannot serve clients on a floating address.
//!
//! Reads:   the node's role, interfaces and network problems; its last failure to take the address.
//! Writes:  the obstacle for an [`Observation`](super::Observation).
//! Never:   reports a standby node only because it is in another subnet.
//! Start:   [`Obstacles::find`].

use std::time::Duration;

use swarm_types::network::floating::FloatingRole;
use swarm_types::network::set::NetworkProblem;

/// Subjects of problems with which a node does not serve its ports or domains.
const OBSTACLES: [&str; 3] = ["https", "firewall", "kernel"];
/// Most characters of such a problem that are reported.
const OBSTACLE_CHARS: usize = 400;
/// Time for which a failure to take an address is reported. Otherwise it would return here as soon as it has moved.
const FAILURE_LASTS: Duration = Duration::from_secs(60);
/// Obstacle of a node that is in another subnet.
pub const NO_INTERFACE: &str = "no interface is in the subnet of the address";

/// Place of an address on this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Link<'a> {
    /// It is routed to the node, or an interface with a carrier is in its subnet.
    Ready,
    /// The interface with this name is in its subnet, and has no carrier.
    NoCarrier(&'a str),
    /// No interface is in its subnet.
    Missing,
    /// Another program has configured it. Adding it would turn that address into one that expires.
    Foreign,
}

/// Returns the first problem that is an obstacle for all addresses of the node.
pub fn of_node(problems: &[NetworkProblem]) -> Option<String> {
    let found = problems.iter().find(|problem| OBSTACLES.contains(&problem.subject.as_str()))?;
    Some(found.text.chars().take(OBSTACLE_CHARS).collect())
}

#[derive(Debug, Clone)]
struct Failure {
    at: Duration,
    text: String,
}

/// Obstacles of one address. Times are those of a monotonic clock.
#[derive(Debug, Clone, Default)]
pub struct Obstacles {
    failure: Option<Failure>,
}

impl Obstacles {
    /// Records a failure to add or announce the address.
    pub fn failed(&mut self, text: String, now: Duration) {
        self.failure = Some(Failure { at: now, text });
    }

    /// Records that the kernel has accepted the address.
    pub fn added(&mut self) {
        self.failure = None;
    }

    /// Returns the obstacle to report. `of_node`: the result of [`of_node`].
    pub fn find(
        &self,
        role: FloatingRole,
        link: Link<'_>,
        of_node: Option<&str>,
        now: Duration,
    ) -> Option<String> {
        match link {
            Link::Foreign => Some("another program has configured the address on this host".to_owned()),
            Link::NoCarrier(name) => Some(format!("interface {name} has no carrier")),
            Link::Missing => (role != FloatingRole::Standby).then(|| NO_INTERFACE.to_owned()),
            Link::Ready => {
                let recent = self.failure.as_ref().filter(|failure| now < failure.at + FAILURE_LASTS);
                recent.map(|failure| failure.text.as_str()).or(of_node).map(str::to_owned)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use FloatingRole::{Former, Holder, Standby};

    use super::*;

    #[test]
    fn the_link_comes_before_a_recent_failure_and_that_before_the_node() {
        let mut obstacles = Obstacles::default();
        obstacles.failed("failure".into(), Duration::from_secs(100));
        for (role, link, of_node, now, expected) in [
            (
                Standby,
                Link::Foreign,
                Some("node"),
                100,
                Some("another program has configured the address on this host"),
            ),
            (Standby, Link::NoCarrier("eth0"), Some("node"), 100, Some("interface eth0 has no carrier")),
            (Standby, Link::Missing, Some("node"), 100, None),
            (Holder(1), Link::Missing, Some("node"), 100, Some(NO_INTERFACE)),
            (Former, Link::Missing, None, 100, Some(NO_INTERFACE)),
            (Standby, Link::Ready, Some("node"), 159, Some("failure")),
            (Standby, Link::Ready, Some("node"), 160, Some("node")),
            (Holder(1), Link::Ready, None, 160, None),
        ] {
            let found = obstacles.find(role, link, of_node, Duration::from_secs(now));
            assert_eq!(found.as_deref(), expected, "{role:?} {link:?} {now}");
        }
        obstacles.added();
        assert_eq!(obstacles.find(Holder(1), Link::Ready, None, Duration::from_secs(100)), None);
    }

    #[test]
    fn only_problems_that_keep_clients_out_count() {
        let problem = |subject: &str, text: &str| NetworkProblem {
            subject: subject.into(),
            text: text.into(),
            target: None,
        };
        for (subject, counts) in
            [("https", true), ("firewall", true), ("kernel", true), ("port 80/tcp", false)]
        {
            let found = of_node(&[problem("other", "first"), problem(subject, "second")]);
            assert_eq!(found.as_deref(), counts.then_some("second"), "{subject}");
        }
        assert_eq!(of_node(&[problem("https", &"é".repeat(500))]), Some("é".repeat(400)));
    }
}
