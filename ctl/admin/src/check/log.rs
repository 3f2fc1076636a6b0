//! Collectors of log drivers, as results of `swarmctl check`.

use std::collections::BTreeMap;

use swarm_proto::v1::LogCollector;

use super::finding::{Finding, Verdict, count};

/// Returns a result for each collector that a node cannot reach or has dropped lines for, and one for each other one in use.
pub(super) fn findings<'a>(nodes: impl Iterator<Item = (&'a str, &'a [LogCollector])>) -> Vec<Finding> {
    let finding = |result, node: &str, found, remedy: &str| Finding {
        check: "logs",
        result,
        node: node.into(),
        found,
        remedy: remedy.into(),
    };
    let (mut all, mut totals) = (Vec::new(), BTreeMap::<String, (u64, u64, bool)>::new());
    for (node, one) in nodes.flat_map(|(node, collectors)| collectors.iter().map(move |one| (node, one))) {
        let name = format!("{} at {}", one.driver, one.address);
        let problem = if !one.error.is_empty() {
            let containers = count(one.containers as usize, "container");
            let remedy =
                "start the collector, or correct its address and TLS options; the lines wait on the node";
            Some((format!("{containers} cannot send to {name}: {}", one.error), remedy))
        } else if one.has_dropped_recently {
            let remedy = "check the collector's speed, or buffer more lines with --log-opt max-size=100m";
            Some((
                format!("{name}: lines were dropped in the last 10 minutes ({} in total)", one.dropped_lines),
                remedy,
            ))
        } else {
            None
        };
        let (containers, dropped, has_failed) = totals.entry(name).or_default();
        *containers += u64::from(one.containers);
        *dropped += one.dropped_lines;
        *has_failed |= problem.is_some();
        all.extend(problem.map(|(found, remedy)| finding(Verdict::Wrong, node, found, remedy)));
    }
    let healthy =
        totals.into_iter().filter(|(_, (containers, _, has_failed))| *containers > 0 && !has_failed);
    all.extend(healthy.map(|(name, (_, dropped, _))| {
        let earlier =
            if dropped == 0 { String::new() } else { format!("; lines dropped earlier: {dropped}") };
        finding(Verdict::Right, "", format!("sending to {name}{earlier}"), "")
    }));
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_collector_fails_on_the_nodes_that_cannot_reach_it_or_drop_lines() {
        let at = |address: &str| LogCollector {
            driver: "gelf".into(),
            address: address.into(),
            containers: 1,
            ..Default::default()
        };
        let w1 = [
            at("a"),
            LogCollector { dropped_lines: 3, ..at("b") },
            LogCollector { containers: 0, ..at("unused") },
        ];
        let w2 = [
            LogCollector { error: "refused".into(), ..at("a") },
            at("b"),
            LogCollector { dropped_lines: 7, has_dropped_recently: true, ..at("c") },
        ];
        let found = findings([("w1", &w1[..]), ("w2", &w2[..])].into_iter());
        let found =
            Vec::from_iter(found.iter().map(|one| (one.result, one.node.as_str(), one.found.as_str())));
        assert_eq!(
            found,
            [
                (Verdict::Wrong, "w2", "1 container cannot send to gelf at a: refused"),
                (Verdict::Wrong, "w2", "gelf at c: lines were dropped in the last 10 minutes (7 in total)"),
                (Verdict::Right, "", "sending to gelf at b; lines dropped earlier: 3"),
            ]
        );
    }
}
