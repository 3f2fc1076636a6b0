//! Network part of a node's description.

use swarm_types::network::site::{SiteKind, SitePrefix};
use swarm_types::network::{NetworkConfig, SubnetSpec};
use swarm_types::node::NetworkDescription;
use swarm_types::standalone::StandaloneRequest;

use super::Malformed;
use super::network::{addrs, listeners, maybe_addr, maybe_text, net, short, texts};
use crate::v1;

impl From<&NetworkDescription> for v1::NetworkDescription {
    fn from(d: &NetworkDescription) -> Self {
        v1::NetworkDescription {
            keys: d.keys.clone(),
            tunnel_port: d.tunnel_port.into(),
            encryption: d.encryption.clone(),
            data_addr: maybe_text(d.data_addr),
            mtu: d.mtu,
            site: d.site.iter().map(Into::into).collect(),
            standalone: d.standalone.iter().map(Into::into).collect(),
            configs: d.configs.iter().map(|(name, config)| (name.clone(), config.into())).collect(),
            listeners: d.listeners.iter().map(Into::into).collect(),
            host_addrs: texts(&d.host_addrs),
            floating: super::floating::write(&d.floating),
        }
    }
}

impl TryFrom<v1::NetworkDescription> for NetworkDescription {
    type Error = Malformed;
    fn try_from(d: v1::NetworkDescription) -> Result<Self, Malformed> {
        Ok(NetworkDescription {
            keys: d.keys,
            tunnel_port: short(d.tunnel_port, "tunnel_port")?,
            encryption: d.encryption,
            data_addr: maybe_addr(&d.data_addr, "data_addr")?,
            mtu: d.mtu,
            site: d.site.into_iter().map(SitePrefix::try_from).collect::<Result<_, _>>()?,
            standalone: d
                .standalone
                .into_iter()
                .map(StandaloneRequest::try_from)
                .collect::<Result<_, _>>()?,
            configs: d
                .configs
                .into_iter()
                .map(|(name, config)| Ok((name, NetworkConfig::try_from(config)?)))
                .collect::<Result<_, Malformed>>()?,
            listeners: listeners(d.listeners)?,
            host_addrs: addrs(&d.host_addrs, "host_addrs")?,
            floating: super::floating::read(d.floating, "floating")?,
        })
    }
}

impl From<&SitePrefix> for v1::SitePrefix {
    fn from(p: &SitePrefix) -> Self {
        let kind = match p.kind {
            SiteKind::Address => v1::site_prefix::Kind::Address,
            SiteKind::Resolver => v1::site_prefix::Kind::Resolver,
            SiteKind::Route => v1::site_prefix::Kind::Route,
        };
        v1::SitePrefix { kind: kind.into(), net: p.net.to_string() }
    }
}

impl TryFrom<v1::SitePrefix> for SitePrefix {
    type Error = Malformed;
    fn try_from(p: v1::SitePrefix) -> Result<Self, Malformed> {
        let kind = v1::site_prefix::Kind::try_from(p.kind).map_err(|e| Malformed::new("site", e))?;
        let kind = match kind {
            v1::site_prefix::Kind::Address => SiteKind::Address,
            v1::site_prefix::Kind::Resolver => SiteKind::Resolver,
            v1::site_prefix::Kind::Route => SiteKind::Route,
        };
        Ok(SitePrefix { kind, net: net(&p.net, "site")? })
    }
}

impl From<&NetworkConfig> for v1::NetworkConfig {
    fn from(c: &NetworkConfig) -> Self {
        let subnets = c.subnets.iter().map(Into::into).collect();
        v1::NetworkConfig { subnets, options: c.options.clone() }
    }
}

impl TryFrom<v1::NetworkConfig> for NetworkConfig {
    type Error = Malformed;
    fn try_from(c: v1::NetworkConfig) -> Result<Self, Malformed> {
        let subnets = c.subnets.into_iter().map(SubnetSpec::try_from).collect::<Result<_, _>>();
        Ok(NetworkConfig {
            subnets: subnets.map_err(|e: Malformed| e.within("subnets"))?,
            options: c.options,
        })
    }
}
