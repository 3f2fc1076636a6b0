//! Order in which services start: each one after those that it needs.

use std::collections::{BTreeMap, BTreeSet};

/// Services, each with those that it needs.
pub(crate) type Needs = BTreeMap<String, BTreeSet<String>>;

/// Returns groups of services: each service needs only services of earlier groups. Needed services that are not in `needs` do
/// not matter.
///
/// # Errors
/// Services need each other. The text names them.
pub(crate) fn groups(needs: &Needs) -> Result<Vec<Vec<String>>, String> {
    let mut rest: BTreeMap<&str, BTreeSet<&str>> = needs
        .iter()
        .map(|(name, needed)| {
            let known = needed.iter().filter(|other| needs.contains_key(*other));
            (name.as_str(), known.map(String::as_str).collect())
        })
        .collect();
    let mut groups = Vec::new();
    while !rest.is_empty() {
        let ready: Vec<&str> =
            rest.iter().filter(|(_, needed)| needed.is_empty()).map(|(name, _)| *name).collect();
        if ready.is_empty() {
            return Err(format!("dependency cycle between services: {}", circle(&rest)));
        }
        rest.retain(|name, _| !ready.contains(name));
        rest.values_mut().for_each(|needed| needed.retain(|name| !ready.contains(name)));
        groups.push(ready.into_iter().map(str::to_owned).collect());
    }
    Ok(groups)
}

/// Returns the names in a circle. Every service in `rest` needs another one there.
fn circle(rest: &BTreeMap<&str, BTreeSet<&str>>) -> String {
    let mut way: Vec<&str> = rest.keys().take(1).copied().collect();
    while let Some(next) = way.last().and_then(|last| rest[last].first().copied()) {
        if let Some(first) = way.iter().position(|name| *name == next) {
            way.drain(..first);
            way.push(next);
            break;
        }
        way.push(next);
    }
    way.join(" → ")
}

/// Returns the chosen services and all that they need, directly or not.
pub(crate) fn with_needed(chosen: &[String], needs: &Needs) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let mut next: Vec<&String> = chosen.iter().collect();
    while let Some(name) = next.pop() {
        if found.insert(name.clone()) {
            next.extend(needs.get(name).into_iter().flatten().filter(|other| needs.contains_key(*other)));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads `web:db,cache db cache`.
    fn needs(text: &str) -> Needs {
        let one = |text: &str| {
            let (name, needed) = text.split_once(':').unwrap_or((text, ""));
            let needed = needed.split(',').filter(|name| !name.is_empty()).map(str::to_owned);
            (name.to_owned(), needed.collect())
        };
        text.split(' ').map(one).collect()
    }

    #[test]
    fn services_start_after_those_that_they_need() {
        let groups = |text: &str| {
            let groups = groups(&needs(text));
            groups.map(|groups| groups.iter().map(|group| group.join(",")).collect::<Vec<_>>().join(" "))
        };
        assert_eq!(groups("web:db,cache db cache proxy:web").unwrap(), "cache,db web proxy");
        assert_eq!(groups("web:gone").unwrap(), "web", "a service that is not chosen");
        assert_eq!(groups("a:a").unwrap_err(), "dependency cycle between services: a → a");
        assert_eq!(groups("a:b b:c c:b").unwrap_err(), "dependency cycle between services: b → c → b");
    }

    #[test]
    fn needed_services_are_chosen_too() {
        let chosen = |names: &[&str]| {
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            let found = with_needed(&names, &needs("web:api api:db db other a:b b:a"));
            found.into_iter().collect::<Vec<_>>().join(" ")
        };
        assert_eq!(chosen(&["web"]), "api db web");
        assert_eq!(chosen(&["db", "a"]), "a b db");
    }
}
