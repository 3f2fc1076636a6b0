//! Parses `--cap-add` and `--cap-drop` in all spellings that Docker accepts: `net_admin`, `CAP_NET_ADMIN`, `ALL`.

use std::collections::BTreeSet;

use swarm_types::container::Privileges;

/// Stands for all capabilities.
const ALL: &str = "ALL";
/// Removes all earlier entries in an update.
const RESET: &str = "RESET";

/// Parses one name.
pub(crate) fn parse(text: &str) -> Result<String, String> {
    let name = text.trim().to_ascii_uppercase();
    match name.as_str() {
        "" => Err("expected a capability, such as NET_ADMIN".into()),
        ALL | RESET => Ok(name),
        _ if name.starts_with("CAP_") => Ok(name),
        _ => Ok(format!("CAP_{name}")),
    }
}

/// Changes the lists of added and dropped capabilities. Adding takes precedence over dropping. A name that is moved
/// from one list to the other is removed from both (Docker's rules).
pub(crate) fn change(privileges: &mut Privileges, add: &[String], drop: &[String]) {
    if add.is_empty() && drop.is_empty() {
        return;
    }
    let set = |names: &[String]| names.iter().cloned().collect::<BTreeSet<String>>();
    let (mut added, mut dropped) = (set(&privileges.cap_add), set(&privileges.cap_drop));
    let (mut add, mut drop) = (set(add), set(drop));
    if add.remove(RESET) {
        added.clear();
    }
    if drop.remove(RESET) {
        dropped.clear();
    }
    for name in drop.difference(&add) {
        if !added.remove(name) {
            dropped.insert(name.clone());
        }
    }
    for name in add {
        if !dropped.remove(&name) {
            added.insert(name);
        }
    }
    let list = |names: BTreeSet<String>| match names.contains(ALL) {
        true => vec![ALL.to_owned()],
        false => names.into_iter().collect(),
    };
    (privileges.cap_add, privileges.cap_drop) = (list(added), list(dropped));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings() {
        for text in ["net_admin", "NET_ADMIN", " cap_net_admin"] {
            assert_eq!(parse(text).as_deref(), Ok("CAP_NET_ADMIN"));
        }
        assert_eq!(parse("all").as_deref(), Ok("ALL"));
        assert!(parse("").is_err());
    }

    #[test]
    fn additions_and_drops_follow_docker() {
        let names = |text: &str| text.split_whitespace().map(|name| parse(name).unwrap()).collect::<Vec<_>>();
        // Added and dropped before, flags of the change, added / dropped after it.
        for (before, change_by, after) in [
            (("", ""), ("chown net_admin", "chown kill"), ("chown net_admin", "kill")),
            (("", "kill"), ("kill", ""), ("", "")),
            (("net_admin", ""), ("", "net_admin"), ("", "")),
            (("net_admin", "kill"), ("reset", "reset"), ("", "")),
            (("net_admin", "kill"), ("reset sys_nice", ""), ("sys_nice", "kill")),
            (("", ""), ("all net_admin", ""), ("all", "")),
            (("", ""), ("net_bind_service", "all"), ("net_bind_service", "all")),
        ] {
            let mut privileges =
                Privileges { cap_add: names(before.0), cap_drop: names(before.1), ..Privileges::default() };
            change(&mut privileges, &names(change_by.0), &names(change_by.1));
            assert_eq!(
                (privileges.cap_add, privileges.cap_drop),
                (names(after.0), names(after.1)),
                "{change_by:?}"
            );
        }
    }
}
