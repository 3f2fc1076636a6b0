//! Finds managers that are below the feature level of the cluster, or keep it from rising.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::level;
use swarm_proto::level::release;

use super::finding::{Finding, Verdict};

const CHECK: &str = "feature level";

/// Returns a finding for each manager of an earlier release. Other checks report managers that do not answer.
pub(super) async fn findings(client: &Client) -> Vec<Finding> {
    let older = level::list_older_managers(&client.stale()).await.unwrap_or_default();
    older.iter().map(|old| finding(old.needed, old.node.display_name(), old.level)).collect()
}

/// Replaces the advice to upgrade a manager that has to be demoted first.
pub(super) fn replace_early_upgrades(findings: &mut [Finding]) {
    let failed = findings.iter().filter(|one| one.check == CHECK && one.result == Verdict::Wrong);
    let too_old: Vec<String> = failed.map(|one| one.node.clone()).collect();
    for one in findings.iter_mut().filter(|one| one.check == "versions" && too_old.contains(&one.node)) {
        one.remedy = demote_first(&one.node);
    }
}

fn demote_first(name: &str) -> String {
    format!("swarmctl node demote {name}; then upgrade it, and promote it again")
}

fn finding(needed: u32, name: &str, level: u32) -> Finding {
    let is_right = level >= needed;
    let effect = match is_right {
        true => "newer settings are rejected",
        false => "its copy of the state may lack settings, even after it is upgraded",
    };
    Finding {
        check: CHECK,
        result: if is_right { Verdict::Right } else { Verdict::Wrong },
        node: name.to_owned(),
        found: format!("runs {}, and the settings need level {needed}: {effect}", release(level)),
        remedy: match is_right {
            true => "upgrade swarmd on this node".into(),
            false => demote_first(name),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manager_below_the_level_has_to_discard_its_state() {
        assert_eq!(finding(2, "m2", 2).result, Verdict::Right);
        let Finding { result, found, remedy, .. } = finding(3, "m2", 2);
        assert!(result == Verdict::Wrong && found.starts_with("runs ff0f340 (feature level 2)"), "{found}");
        assert!(remedy.starts_with("swarmctl node demote m2"), "{remedy}");
    }

    #[test]
    fn no_remedy_upgrades_such_a_manager_before_its_demotion() {
        let version = |name| Finding { check: "versions", remedy: "upgrade".into(), ..finding(3, name, 2) };
        let mut all = [version("m2"), version("m3"), finding(3, "m2", 2), finding(3, "m3", 3)];
        replace_early_upgrades(&mut all);
        assert_eq!((&*all[0].remedy, &*all[1].remedy), (&*demote_first("m2"), "upgrade"));
    }
}
