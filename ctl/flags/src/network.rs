//! Parses `--network NAME` and `--network name=NAME,alias=A,driver-opt=K=V`, the networks of a service's tasks.

use std::collections::BTreeMap;

use swarm_types::container::ContainerNetwork;
use swarm_types::id::NetworkId;
use swarm_types::network::AttachmentSpec;
use swarm_types::task::TaskSpec;

use super::fields;

/// A parsed `--network` flag.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Wish {
    /// Name or id of the network.
    pub name: String,
    pub(crate) aliases: Vec<String>,
    pub(crate) options: BTreeMap<String, String>,
}

/// Function that returns the id of a network by name or id. The networks were requested from a manager before.
pub(crate) type Known<'a> = &'a dyn Fn(&str) -> Result<NetworkId, String>;

/// Parses one flag.
pub(crate) fn parse(text: &str) -> Result<Wish, String> {
    parse_with(text, &mut |_, _| Ok(false))
}

/// Parses one flag that may have other fields too. `other` receives them, and returns false for unknown ones.
pub(crate) fn parse_with(
    text: &str,
    other: &mut dyn FnMut(&str, &str) -> Result<bool, String>,
) -> Result<Wish, String> {
    if !text.contains('=') {
        return match text.trim() {
            "" => Err("a network name is required".into()),
            name => Ok(Wish { name: name.to_owned(), ..Wish::default() }),
        };
    }
    let mut wish = Wish::default();
    for field in fields::split(text)? {
        let (key, value) = field.split_once('=').ok_or_else(|| format!("invalid field {field}"))?;
        match key.trim().to_ascii_lowercase().as_str() {
            "name" => wish.name = value.trim().to_owned(),
            "alias" => wish.aliases.push(value.trim().to_owned()),
            "driver-opt" => {
                let (key, value) = value.split_once('=').ok_or("driver-opt: expected a key=value pair")?;
                wish.options.insert(key.trim().to_owned(), value.to_owned());
            }
            key if other(key, value.trim())? => {}
            key => return Err(format!("invalid field key {key}")),
        }
    }
    match wish.name.is_empty() {
        true => Err("network name/id is not specified".into()),
        false => Ok(wish),
    }
}

impl Wish {
    /// Returns the predefined network of this name, or `None` for a network of the cluster.
    pub(crate) fn predefined(&self) -> Option<ContainerNetwork> {
        ContainerNetwork::predefined(&self.name)
    }
}

/// Removes networks, then adds new ones.
pub(crate) fn change(
    task: &mut TaskSpec,
    add: &[Wish],
    remove: &[String],
    known: Known<'_>,
) -> Result<(), String> {
    if remove.iter().any(|name| name == "bridge") || add.iter().any(|wish| wish.name == "none") {
        task.node_bridge = false;
    }
    for reference in remove {
        match ContainerNetwork::predefined(reference) {
            Some(network) if task.container.network == network => {
                task.container.network = ContainerNetwork::Loopback;
            }
            Some(_) => {}
            None => {
                let id = known(reference)?;
                task.networks.retain(|attachment| attachment.network != id);
            }
        }
    }
    for wish in add {
        match wish.predefined() {
            Some(network) if wish.aliases.is_empty() && wish.options.is_empty() => {
                task.container.network = network;
            }
            Some(_) => return Err(format!("network {}: aliases and options are not supported", wish.name)),
            None => attach(task, wish, known(&wish.name)?)?,
        }
    }
    match add.iter().any(|wish| wish.name == "none") && !(task.networks.is_empty() && is_none(task)) {
        true => Err("network none cannot be combined with others".into()),
        false => Ok(()),
    }
}

fn is_none(task: &TaskSpec) -> bool {
    task.container.network == ContainerNetwork::Loopback
}

fn attach(task: &mut TaskSpec, wish: &Wish, network: NetworkId) -> Result<(), String> {
    if task.networks.iter().any(|attachment| attachment.network == network) {
        return Err(format!("service is already attached to network {}", wish.name));
    }
    let (aliases, options) = (wish.aliases.clone(), wish.options.clone());
    task.networks.push(AttachmentSpec { network, aliases, options, ..AttachmentSpec::default() });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn known(reference: &str) -> Result<NetworkId, String> {
        match reference {
            "foo" => Err("network foo not found".into()),
            name => Ok(format!("id-{name}").into()),
        }
    }
    fn changed(task: &TaskSpec, add: &[&str], remove: &[&str]) -> Result<TaskSpec, String> {
        let add = add.iter().map(|a| parse(a)).collect::<Result<Vec<_>, _>>()?;
        let remove: Vec<_> = remove.iter().map(ToString::to_string).collect();
        let mut task = task.clone();
        change(&mut task, &add, &remove, &known)?;
        Ok(task)
    }
    fn ids(task: &TaskSpec) -> Vec<&str> {
        task.networks.iter().map(|a| a.network.as_str()).collect()
    }

    #[test]
    fn names_become_ids() {
        let task = changed(&TaskSpec::default(), &["a", "name=b,alias=db,alias=sql,driver-opt=k=v=w"], &[]);
        let task = task.unwrap();
        assert_eq!(ids(&task), ["id-a", "id-b"]);
        assert_eq!(task.networks[1].aliases, ["db", "sql"]);
        assert_eq!(task.networks[1].options["k"], "v=w");
        let task = changed(&task, &["c"], &["a", "never"]).unwrap();
        assert_eq!(ids(&task), ["id-b", "id-c"]);
        assert_eq!(changed(&task, &["b"], &[]).unwrap_err(), "service is already attached to network b");
        assert_eq!(changed(&task, &["name=b,alias=x"], &["b"]).unwrap().networks[1].aliases, ["x"]);
        assert_eq!(changed(&task, &["foo"], &[]).unwrap_err(), "network foo not found");
    }

    #[test]
    fn predefined_networks_are_the_nodes_own() {
        let task = changed(&TaskSpec::default(), &["host"], &[]).unwrap();
        assert_eq!(task.container.network, ContainerNetwork::Host);
        assert_eq!(changed(&task, &[], &["bridge"]).unwrap().container.network, ContainerNetwork::Host);
        assert_eq!(changed(&task, &["a"], &["host"]).unwrap().container.network, ContainerNetwork::Loopback);
        let bridge = changed(&TaskSpec::default(), &["bridge", "a"], &[]).unwrap();
        assert_eq!((bridge.container.network, bridge.networks.len()), (ContainerNetwork::Bridge, 1));
        assert!(changed(&TaskSpec::default(), &["none", "a"], &[]).unwrap_err().contains("combined"));
        assert!(changed(&TaskSpec::default(), &["none", "host"], &[]).unwrap_err().contains("combined"));
        assert!(changed(&TaskSpec::default(), &["name=host,alias=x"], &[]).unwrap_err().contains("aliases"));
    }

    #[test]
    fn refusals() {
        for (text, part) in [
            ("", "name is required"),
            ("alias=x", "network name/id is not specified"),
            ("name=a,colour=red", "invalid field key colour"),
            ("name=a,x", "invalid field x"),
            ("name=a,driver-opt=x", "key=value"),
        ] {
            assert!(parse(text).unwrap_err().contains(part), "{text}");
        }
    }

    #[test]
    fn the_bridge_of_the_node_is_for_tasks_without_networks() {
        let plain = TaskSpec { node_bridge: true, ..TaskSpec::default() };
        let attached = changed(&plain, &["a"], &[]).unwrap();
        assert!(!attached.is_on_node_bridge());
        assert!(changed(&attached, &[], &["a"]).unwrap().is_on_node_bridge());
        assert!(!changed(&plain, &["none"], &[]).unwrap().is_on_node_bridge());
        assert!(!changed(&plain, &[], &["bridge"]).unwrap().is_on_node_bridge());
    }
}
