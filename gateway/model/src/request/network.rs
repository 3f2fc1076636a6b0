//! Requests that create a network.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;
use swarm_types::meta::Annotations;
use swarm_types::network::{NetworkDriver, NetworkSpec, SubnetSpec};

use super::{Refused, invalid};

/// Docker's option for the same as `EnableIPv4`.
const IPV4: &str = "com.docker.network.enable_ipv4";
/// Docker's name of the MTU option.
const MTU: &str = "com.docker.network.driver.mtu";

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Network {
    name: String,
    driver: String,
    scope: String,
    #[serde(rename = "EnableIPv4")]
    ipv4: Option<bool>,
    #[serde(rename = "EnableIPv6")]
    ipv6: bool,
    #[serde(rename = "IPAM")]
    ipam: Ipam,
    internal: bool,
    attachable: bool,
    ingress: bool,
    config_only: bool,
    config_from: ConfigFrom,
    options: BTreeMap<String, String>,
    labels: BTreeMap<String, String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ConfigFrom {
    network: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Ipam {
    driver: String,
    config: Vec<Subnet>,
    options: BTreeMap<String, String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Subnet {
    subnet: String,
    #[serde(rename = "IPRange")]
    range: String,
    gateway: String,
    #[serde(alias = "AuxAddress")]
    auxiliary_addresses: BTreeMap<String, String>,
}

/// A requested network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wanted {
    /// Settings of the network.
    pub spec: NetworkSpec,
    /// True for a network that the called node has alone: of driver `bridge`, unless the scope is `swarm`.
    pub is_of_node: bool,
    /// True for settings that only the called node has (`--config-only`), for networks of the cluster.
    pub is_config: bool,
}

/// Reads the body of `POST /networks/create`.
///
/// # Errors
/// The body is malformed, or requests an unknown driver.
pub fn read(body: Value) -> Result<Wanted, Refused> {
    super::read::<Network>(body)?.read()
}

impl Network {
    fn read(self) -> Result<Wanted, Refused> {
        let is_config = self.config_only;
        if !matches!(self.ipam.driver.as_str(), "" | "default") {
            return invalid(format!(
                "IPAM.Driver: unknown driver `{}`: only default is supported",
                self.ipam.driver
            ));
        }
        let drivers = [NetworkDriver::Overlay, NetworkDriver::Bridge, NetworkDriver::Macvlan];
        // Docker's default.
        let wanted = match self.driver.as_str() {
            // Networks of the cluster use the settings, and those are of this driver.
            _ if is_config => NetworkDriver::Macvlan.as_str(),
            "" => "bridge",
            driver => driver,
        };
        let Some(driver) = drivers.into_iter().find(|driver| driver.as_str() == wanted) else {
            return invalid(format!("Driver: unsupported driver `{wanted}`: use overlay, bridge or macvlan"));
        };
        if !matches!(self.scope.as_str(), "" | "local" | "global" | "swarm") {
            return invalid(format!("Scope: invalid scope `{}`: use local or swarm", self.scope));
        }
        let is_of_node = driver == NetworkDriver::Bridge && self.scope != "swarm";
        if is_of_node && self.ingress {
            return invalid("Ingress: the ingress network must be swarm-scoped: use driver overlay");
        }
        if is_of_node && !self.config_from.network.is_empty() {
            return invalid(
                "ConfigFrom: not supported for bridge networks: remove it, or use driver macvlan",
            );
        }
        if !is_of_node && self.ipv4 == Some(false) {
            return invalid("EnableIPv4: swarm-scoped networks require IPv4: remove --ipv4=false");
        }
        let mut spec = NetworkSpec {
            annotations: Annotations { name: self.name, labels: self.labels },
            driver,
            subnets: self
                .ipam
                .config
                .into_iter()
                .filter(Subnet::is_wanted)
                .map(Subnet::read)
                .collect::<Result<_, _>>()?,
            ipv6: self.ipv6,
            internal: self.internal,
            attachable: self.attachable,
            encrypted: driver == NetworkDriver::Overlay,
            ingress: self.ingress,
            config_from: self.config_from.network,
            ipam_options: self.ipam.options,
            ..NetworkSpec::default()
        };
        spec.options
            .extend(self.ipv4.filter(|is_on| !is_on).map(|is_on| (IPV4.to_owned(), is_on.to_string())));
        for (key, value) in self.options {
            match key.as_str() {
                MTU => match value.parse() {
                    Ok(mtu) => spec.mtu = mtu,
                    Err(_) => return invalid(format!("Options: {MTU}: `{value}` is not a number of bytes")),
                },
                // Docker keeps and shows options that the driver does not have.
                _ if is_of_node => drop(spec.options.insert(key, value)),
                "encrypted" => spec.encrypted = boolean(&key, &value)?,
                "overlap" => spec.overlap = boolean(&key, &value)?,
                _ => drop(spec.options.insert(key, value)),
            }
        }
        Ok(Wanted { spec, is_of_node, is_config })
    }
}

/// Docker's client sends the words of YAML 1.1 in a stack file, such as `encrypted: 'yes'`, as they are.
fn boolean(key: &str, text: &str) -> Result<bool, Refused> {
    match text.to_ascii_lowercase().as_str() {
        "" | "true" | "1" | "yes" | "on" => Ok(true),
        "false" | "0" | "no" | "off" => Ok(false),
        _ => invalid(format!("Options: {key}: invalid value `{text}`: use true or false")),
    }
}

impl Subnet {
    /// False for an empty entry, which clients send for "any subnet".
    fn is_wanted(&self) -> bool {
        !(self.subnet.is_empty() && self.range.is_empty() && self.gateway.is_empty())
    }

    fn read(self) -> Result<SubnetSpec, Refused> {
        let parsed = |field: &str, text: &str| format!("IPAM.Config.{field}: invalid address `{text}`");
        let subnet = self.subnet.parse().map_err(|_| Refused::Invalid(parsed("Subnet", &self.subnet)))?;
        let gateway = Some(self.gateway.as_str()).filter(|text| !text.is_empty());
        // Some clients append the prefix length.
        let gateway = gateway.map(|text| text.split('/').next().unwrap_or(text).parse());
        let range = Some(self.range.as_str()).filter(|text| !text.is_empty()).map(str::parse);
        let mut reserved = BTreeMap::new();
        for (name, addr) in self.auxiliary_addresses {
            let addr = addr.parse().map_err(|_| Refused::Invalid(parsed("AuxiliaryAddresses", &addr)))?;
            reserved.insert(name, addr);
        }
        Ok(SubnetSpec {
            subnet,
            gateway: gateway.transpose().map_err(|_| Refused::Invalid(parsed("Gateway", &self.gateway)))?,
            range: range.transpose().map_err(|_| Refused::Invalid(parsed("IPRange", &self.range)))?,
            reserved,
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_network_of_the_node_may_lack_ipv4() {
        let wanted = |driver: &str, ipv4: Value| {
            let read = read(json!({"Name": "s", "Driver": driver, "EnableIPv4": ipv4, "EnableIPv6": true}))?;
            Ok::<_, Refused>(read.spec.options.get(IPV4).cloned())
        };
        assert_eq!(wanted("bridge", json!(false)), Ok(Some("false".into())));
        assert_eq!(wanted("bridge", json!(true)), Ok(None));
        assert_eq!(wanted("bridge", Value::Null), Ok(None));
        assert!(wanted("overlay", json!(false)).unwrap_err().to_string().contains("--ipv4=false"));
    }

    #[test]
    fn switches_take_the_words_of_stack_files() {
        let encrypted = |word: &str| {
            let options = json!({ "encrypted": word });
            read(json!({ "Name": "pay", "Driver": "overlay", "Options": options }))
                .map(|wanted| wanted.spec.encrypted)
                .ok()
        };
        for (word, expected) in [
            ("", Some(true)),
            ("yes", Some(true)),
            ("True", Some(true)),
            ("no", Some(false)),
            ("false", Some(false)),
            ("maybe", None),
        ] {
            assert_eq!(encrypted(word), expected, "{word}");
        }
    }
}
