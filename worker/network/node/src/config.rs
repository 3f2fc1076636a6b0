//! Network configs of this node (`network create --config-only`): subnets and options, by name, for networks
//! that refer to them. The node assigns the addresses of these subnets itself, because managers do not know
//! them.
//!
//! Each config has a file of the same name, with a line for each subnet, followed by the lines of its gateway,
//! range and reserved addresses, and a line for each option.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use ipnet::IpNet;
use swarm_sys::file::{self, Durability};
use swarm_types::network::set::{NetworkPart, NetworkSet};
use swarm_types::network::{NetworkConfig, SubnetSpec};
use tracing::warn;

/// All network configs of this node.
#[derive(Debug)]
pub(crate) struct Configs {
    dir: PathBuf,
    all: BTreeMap<String, NetworkConfig>,
}

impl Configs {
    pub(crate) fn open(dir: PathBuf) -> io::Result<Self> {
        fs::create_dir_all(&dir)?;
        let mut all = BTreeMap::new();
        for path in file::complete_files(&dir)? {
            let name = path.file_name().and_then(|name| name.to_str()).filter(|name| !name.starts_with('.'));
            let config = fs::read_to_string(&path).ok().and_then(|text| parse(&text));
            match name.zip(config) {
                Some((name, config)) => drop(all.insert(name.to_owned(), config)),
                // The file belongs to the user, so it is not removed.
                None => warn!(file = %path.display(), "file is not a valid network config, ignored"),
            }
        }
        Ok(Self { dir, all })
    }

    pub(crate) fn all(&self) -> &BTreeMap<String, NetworkConfig> {
        &self.all
    }

    pub(crate) fn put(&mut self, name: &str, config: NetworkConfig) -> io::Result<()> {
        file::replace(&self.dir.join(name), text(&config).as_bytes(), Durability::ThisBoot)?;
        self.all.insert(name.to_owned(), config);
        Ok(())
    }

    pub(crate) fn remove(&mut self, name: &str) -> io::Result<()> {
        fs::remove_file(self.dir.join(name))?;
        self.all.remove(name);
        Ok(())
    }

    /// Returns the set with the subnets and options of this node's configs filled in.
    pub(crate) fn localize(&self, set: &Arc<NetworkSet>) -> Arc<NetworkSet> {
        let own =
            |part: &NetworkPart| self.all.get(&part.config_from).filter(|_| !part.config_from.is_empty());
        if !set.networks.values().any(|entry| own(&entry.network).is_some()) {
            return Arc::clone(set);
        }
        let mut set = NetworkSet::clone(set);
        for entry in set.networks.values_mut() {
            let Some(config) = own(&entry.network) else { continue };
            let part = Arc::make_mut(&mut entry.network);
            part.options.clone_from(&config.options);
            part.subnets = config.subnets.iter().map(|subnet| (subnet.subnet, gateway(subnet))).collect();
        }
        Arc::new(set)
    }
}

/// Returns the configured gateway, or the first address of the subnet.
fn gateway(subnet: &SubnetSpec) -> IpAddr {
    subnet.gateway.or_else(|| addresses(&subnet.subnet).nth(1)).unwrap_or(subnet.subnet.network())
}

/// Returns one address of each subnet that is not in `taken`: the first one after `last`, so that a released
/// address is not reused soon.
///
/// # Errors
/// Returns the first subnet without a free address.
pub(crate) fn free(
    config: &NetworkConfig,
    taken: &BTreeSet<IpAddr>,
    last: &[IpAddr],
) -> Result<Vec<IpAddr>, IpNet> {
    let one = |subnet: &SubnetSpec| {
        let is_free = |addr: &IpAddr| {
            *addr != subnet.subnet.network()
                && *addr != subnet.subnet.broadcast()
                && *addr != gateway(subnet)
                && !taken.contains(addr)
                && !subnet.reserved.values().any(|reserved| reserved == addr)
        };
        let range = subnet.range.unwrap_or(subnet.subnet);
        let after = last.iter().copied().filter(|addr| range.contains(addr)).max();
        // An IPv6 range is never full: this number of tries is enough to pass all addresses that are taken.
        let tries = taken.len() + subnet.reserved.len() + 4;
        let later =
            addresses(&range).skip_while(|addr| after.is_some_and(|after| *addr <= after)).take(tries);
        let found = later.chain(addresses(&range).take(tries)).find(is_free);
        found.ok_or(subnet.subnet)
    };
    config.subnets.iter().map(one).collect()
}

/// Iterates over all addresses of a range, including the first and the last.
fn addresses(range: &IpNet) -> impl Iterator<Item = IpAddr> {
    range.subnets(range.max_prefix_len()).into_iter().flatten().map(|one| one.addr())
}

fn text(config: &NetworkConfig) -> String {
    let mut text = String::new();
    let mut line = |words: std::fmt::Arguments<'_>| {
        // Writing to a string cannot fail.
        let _written = writeln!(text, "{words}");
    };
    for subnet in &config.subnets {
        line(format_args!("subnet {}", subnet.subnet));
        subnet.gateway.iter().for_each(|addr| line(format_args!("gateway {addr}")));
        subnet.range.iter().for_each(|range| line(format_args!("range {range}")));
        subnet.reserved.iter().for_each(|(name, addr)| line(format_args!("reserved {addr} {name}")));
    }
    config.options.iter().for_each(|(key, value)| line(format_args!("option {key} {value}")));
    text
}

fn parse(text: &str) -> Option<NetworkConfig> {
    let mut config = NetworkConfig::default();
    for line in text.lines() {
        let (key, value) = line.split_once(' ')?;
        match key {
            "subnet" => config.subnets.push(SubnetSpec {
                subnet: value.parse().ok()?,
                gateway: None,
                range: None,
                reserved: BTreeMap::new(),
            }),
            "gateway" => config.subnets.last_mut()?.gateway = Some(value.parse().ok()?),
            "range" => config.subnets.last_mut()?.range = Some(value.parse().ok()?),
            "reserved" => {
                let (addr, name) = value.split_once(' ')?;
                config.subnets.last_mut()?.reserved.insert(name.into(), addr.parse().ok()?);
            }
            "option" => {
                let (key, value) = value.split_once(' ')?;
                config.options.insert(key.into(), value.into());
            }
            _ => return None,
        }
    }
    Some(config)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config() -> NetworkConfig {
        let subnet = |net: &str, range: Option<&str>| SubnetSpec {
            subnet: net.parse().unwrap(),
            gateway: None,
            range: range.map(|range| range.parse().unwrap()),
            reserved: [("nas of ours".to_owned(), "192.168.7.17".parse().unwrap())].into(),
        };
        let subnets = vec![subnet("192.168.7.0/24", Some("192.168.7.16/30")), subnet("fd07::/64", None)];
        NetworkConfig { subnets, options: [("parent".into(), "eth1.7".into())].into() }
    }

    #[test]
    fn comes_back_the_same() {
        let dir = tempfile::tempdir().unwrap();
        let mut all = Configs::open(dir.path().join("c")).unwrap();
        all.put("lan", config()).unwrap();
        assert_eq!(Configs::open(dir.path().join("c")).unwrap().all["lan"], config());
        all.remove("lan").unwrap();
        assert!(all.remove("lan").is_err());
        assert!(Configs::open(dir.path().join("c")).unwrap().all.is_empty());
    }

    #[test]
    fn addresses_are_given_in_turn_until_none_is_left() {
        let text = |addrs: &[IpAddr]| addrs.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
        let (mut taken, mut last) = (BTreeSet::new(), Vec::new());
        for expected in ["192.168.7.16 fd07::2", "192.168.7.18 fd07::3", "192.168.7.19 fd07::4"] {
            last = free(&config(), &taken, &last).unwrap();
            assert_eq!(text(&last), expected);
            taken.extend(last.clone());
        }
        assert_eq!(free(&config(), &taken, &last), Err("192.168.7.0/24".parse().unwrap()));
        // The released address that was assigned last is not the next one.
        taken.remove(&"192.168.7.16".parse::<IpAddr>().unwrap());
        taken.remove(&"192.168.7.18".parse::<IpAddr>().unwrap());
        assert_eq!(
            text(&free(&config(), &taken, &["192.168.7.16".parse().unwrap()]).unwrap()),
            "192.168.7.18 fd07::5"
        );
    }
}
