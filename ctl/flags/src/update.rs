//! Flags of `service update`, and their application to the stored spec.

use std::sync::Arc;

use swarm_ctl_base::output;
use swarm_types::container::{ContainerSpec, HostName, Mount};
use swarm_types::domain::Domain;
use swarm_types::domain::acme::own_certificate;
use swarm_types::service::ServiceSpec;
use swarm_types::task::placement::Constraint;

use super::create::constraint;
use super::env::{self, Lookup};
use super::lists::ListChanges;
use super::network::{self, Known, Wish};
use super::publish::{self, Published, Removal};
use super::spec::SpecFlags;
use super::{domain, host, label, mount, words};

/// Flags of `service update`.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct UpdateFlags {
    /// New image
    #[arg(long, value_name = "IMAGE")]
    pub image: Option<String>,
    /// New arguments; the text is split like in a shell
    #[arg(long, value_name = "ARGS", allow_hyphen_values = true)]
    args: Option<String>,
    /// Add or change an environment variable
    #[arg(long, value_name = "NAME[=VALUE]")]
    env_add: Vec<String>,
    /// Add or change the environment variables in a JSON object on standard input, whose values `ps` does not show
    #[arg(long)]
    env_stdin: bool,
    /// Remove an environment variable
    #[arg(long, value_name = "NAME")]
    env_rm: Vec<String>,
    /// Add or change a label of the service
    #[arg(long, value_name = "KEY=VALUE", value_parser = label::parse)]
    label_add: Vec<(String, String)>,
    /// Remove a label of the service
    #[arg(long, value_name = "KEY")]
    label_rm: Vec<String>,
    /// Add or change a label of the containers
    #[arg(long, value_name = "KEY=VALUE", value_parser = label::parse)]
    container_label_add: Vec<(String, String)>,
    /// Remove a label of the containers
    #[arg(long, value_name = "KEY")]
    container_label_rm: Vec<String>,
    /// Add a constraint
    #[arg(long, value_name = "EXPRESSION", value_parser = constraint)]
    constraint_add: Vec<Constraint>,
    /// Remove a constraint
    #[arg(long, value_name = "EXPRESSION", value_parser = constraint)]
    constraint_rm: Vec<Constraint>,
    /// Add a mount, or replace the one with the same target
    #[arg(long, value_name = "MOUNT", value_parser = mount::parse)]
    mount_add: Vec<Mount>,
    /// Mount a tmpfs, or replace the mount with the same target; same format as --tmpfs of `service create`
    #[arg(long, value_name = "PATH[:OPTIONS]", value_parser = mount::tmpfs)]
    tmpfs_add: Vec<Mount>,
    /// Remove the mount with this target
    #[arg(long, value_name = "TARGET")]
    mount_rm: Vec<String>,
    /// Add a network; same format as --network of `service create`
    #[arg(long, value_name = "NETWORK", value_parser = network::parse)]
    network_add: Vec<Wish>,
    /// Remove a network
    #[arg(long, value_name = "NETWORK")]
    network_rm: Vec<String>,
    /// Publish another port, or change a published one, which keeps its address and from= unless you name others; same
    /// format as --publish of `service create`
    #[arg(long, value_name = "PORT", value_parser = publish::parse)]
    publish_add: Vec<Published>,
    /// Remove the published ports with this target port
    #[arg(long, value_name = "TARGET[/PROTOCOL]", value_parser = publish::removal)]
    publish_rm: Vec<Removal>,
    /// Add a domain at which every node serves the service over HTTPS, or change one, which keeps the restrictions and
    /// middlewares that you do not name; same format as --domain of `service create`
    #[arg(long, value_name = "DOMAIN")]
    domain_add: Vec<Domain>,
    /// Remove the domain with this name and path
    #[arg(long, value_name = "NAME[/PATH]")]
    domain_rm: Vec<Domain>,
    /// Use the certificate in a secret for one of the domains; same format as --domain-cert of `service create`
    #[arg(long, value_name = "NAME=SECRET", value_parser = own_certificate)]
    domain_cert_add: Vec<(String, String)>,
    /// Stop using your own certificate for this domain
    #[arg(long, value_name = "NAME")]
    domain_cert_rm: Vec<Domain>,
    /// Add a line to the containers' /etc/hosts
    #[arg(long, value_name = "NAME:IP", value_parser = host::parse)]
    host_add: Vec<HostName>,
    /// Remove the lines of a name, or a single line, from the containers' /etc/hosts
    #[arg(long, value_name = "NAME[:IP]")]
    host_rm: Vec<String>,
    #[command(flatten)]
    lists: ListChanges,
    #[command(flatten)]
    pub(crate) common: SpecFlags,
    /// Replace all tasks even if nothing has changed
    #[arg(long)]
    force: bool,
}

impl UpdateFlags {
    /// True if the flags name the mounts that go, and put nothing in their place.
    pub fn only_removes_mounts(&self) -> bool {
        !self.mount_rm.is_empty() && self.mount_add.is_empty() && self.tmpfs_add.is_empty()
    }

    /// Applies the given flags to `spec`.
    pub fn apply(&self, spec: &mut ServiceSpec, own: Lookup<'_>, known: Known<'_>) -> Result<(), String> {
        self.common.apply(spec)?;
        let in_vain = self.publish_rm.iter().filter_map(|r| r.in_vain(&spec.endpoint.ports));
        output::warnings(&in_vain.collect::<Vec<_>>());
        super::publish_source::change(spec, &self.publish_add, &self.publish_rm)?;
        output::warnings(&domain::in_vain(&spec.domains, &self.domain_rm));
        domain::change(&mut spec.domains, &self.domain_add, &self.domain_rm);
        domain::change_certificates(spec, &self.domain_cert_add, &self.domain_cert_rm, &self.domain_rm);
        label::change(&mut spec.annotations.labels, &self.label_add, &self.label_rm);
        swarm_types::network::port_source::mark(spec);
        let task = Arc::make_mut(&mut spec.task);
        self.container(&mut task.container, own)?;
        self.lists.apply(task);
        network::change(task, &self.network_add, &self.network_rm, known)?;
        let constraints = &mut task.placement.constraints;
        constraints.retain(|c| !self.constraint_rm.contains(c));
        for add in &self.constraint_add {
            if !constraints.contains(add) {
                constraints.push(add.clone());
            }
        }
        if self.force {
            task.force_update = task.force_update.wrapping_add(1);
        }
        swarm_types::valid::service(spec).map_err(|e| e.to_string())
    }

    /// True if the service gets a domain.
    pub fn adds_domain(&self) -> bool {
        !self.domain_add.is_empty()
    }

    /// Returns the names of networks that must be looked up on a manager.
    pub fn networks(&self) -> impl Iterator<Item = &str> {
        let added = self.network_add.iter().map(|wish| wish.name.as_str());
        added.chain(self.network_rm.iter().map(String::as_str))
    }

    /// Reads the variables of `--env-stdin`.
    pub fn read_input(&mut self) -> Result<(), String> {
        if self.env_stdin {
            self.env_add.extend(env::from_json(std::io::stdin().lock())?);
        }
        Ok(())
    }

    fn container(&self, container: &mut ContainerSpec, own: Lookup<'_>) -> Result<(), String> {
        if let Some(image) = &self.image {
            container.image.clone_from(image);
        }
        if let Some(args) = &self.args {
            container.args = words::split(args)?;
        }
        container.env.retain(|e| !self.env_rm.iter().any(|name| name == env::name(e)));
        for add in env::merge(&[], &self.env_add, own)? {
            env::put(&mut container.env, add);
        }
        label::change(&mut container.labels, &self.container_label_add, &self.container_label_rm);
        container.hosts.retain(|host| !self.host_rm.iter().any(|removal| host::is_removed(host, removal)));
        for add in &self.host_add {
            if !container.hosts.contains(add) {
                container.hosts.push(add.clone());
            }
        }
        let added = || self.mount_add.iter().chain(&self.tmpfs_add);
        let gone = |m: &Mount| self.mount_rm.contains(&m.target) || added().any(|add| add.target == m.target);
        container.mounts.retain(|m| !gone(m));
        container.mounts.extend(added().cloned());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        flags: UpdateFlags,
    }

    fn update(spec: &ServiceSpec, words: &[&str]) -> Result<ServiceSpec, String> {
        let mut spec = spec.clone();
        let line =
            Line::try_parse_from(std::iter::once(&"update").chain(words)).map_err(|e| e.to_string())?;
        line.flags.apply(&mut spec, &|_| None, &|name| Ok(format!("id-{name}").into()))?;
        Ok(spec)
    }

    fn base() -> ServiceSpec {
        let mut spec = ServiceSpec::default();
        spec.annotations.name = "web".into();
        let task = Arc::make_mut(&mut spec.task);
        task.container.image = "image:1".into();
        task.container.env = vec!["A=1".into(), "B=2".into()];
        task.container.mounts = vec![mount::parse("type=tmpfs,target=/t").unwrap()];
        task.placement.constraints = vec![constraint("node.role==worker").unwrap()];
        spec
    }

    #[test]
    fn nothing_given_nothing_changed() {
        assert_eq!(update(&base(), &[]), Ok(base()));
    }

    #[test]
    fn lists_are_added_to_and_removed_from() {
        let spec = update(
            &base(),
            &[
                "--env-rm=A",
                "--env-add=B=3",
                "--env-add=C=4",
                "--tmpfs-add=/t:exec",
                "--constraint-rm=node.role == worker",
                "--constraint-add=node.hostname!=m1",
                "--label-add=l=1",
                "--host-add=db:10.0.0.5",
                "--host-add=old:10.0.0.6",
                "--args=-c 'x y'",
                "--force",
            ],
        )
        .unwrap();
        assert_eq!(spec.task.container.env, ["B=3", "C=4"]);
        assert_eq!(spec.task.container.mounts, [mount::tmpfs("/t:exec").unwrap()]);
        assert_eq!(spec.task.placement.constraints, [constraint("node.hostname!=m1").unwrap()]);
        assert_eq!(spec.task.container.args, ["-c", "x y"]);
        assert_eq!(spec.task.force_update, 1);
        assert_eq!(spec.annotations.labels["l"], "1");
        let spec = update(&spec, &["--host-rm=old", "--host-add=db:10.0.0.5", "--mount-rm=/t"]).unwrap();
        assert_eq!(spec.task.container.mounts, []);
        assert_eq!(spec.task.container.hosts, [host::parse("db:10.0.0.5").unwrap()]);
    }

    #[test]
    fn networks_and_ports_come_and_go() {
        let words = ["--network-add=front", "--publish-add=80:80", "--publish-add=80:80", "--publish-add=81"];
        let spec = update(&base(), &words).unwrap();
        assert_eq!(spec.task.networks[0].network.as_str(), "id-front");
        assert_eq!(spec.endpoint.ports.len(), 2);
        // D5: the same change again has no effect.
        assert_eq!(update(&spec, &["--publish-add=80:80"]), Ok(spec.clone()));
        let spec =
            update(&spec, &["--network-rm=front", "--publish-rm=80", "--endpoint-balance=sticky"]).unwrap();
        assert_eq!((spec.task.networks.len(), spec.endpoint.ports.len()), (0, 1));
        let in_vain = |text| publish::removal(text).unwrap().in_vain(&publish::parse("8080:80").unwrap().0);
        assert_eq!(in_vain("80"), None);
        assert!(in_vain("8002:80").unwrap().ends_with("8002:80 (port 80 is published as 8080)"));
        assert_eq!(in_vain("81").unwrap(), "no published port matches --publish-rm 81");
        assert!(in_vain("8080").unwrap().ends_with("(the flag takes the target port: for 8080 that is 80)"));
        assert_eq!(update(&spec, &["--publish-rm=81"]).unwrap().endpoint.ports, []);
        // A port with a number assigned by the managers stays published too.
        let chosen = update(&base(), &["--publish-add=80"]).unwrap();
        let both = update(&chosen, &["--publish-add=5005:80"]).unwrap().endpoint.ports;
        assert_eq!(both.iter().map(|port| port.published).collect::<Vec<_>>(), [0, 5005]);
        let dnsrr = update(&spec, &["--endpoint-mode=dnsrr", "--endpoint-balance=random"]);
        assert!(dnsrr.unwrap_err().contains("can't be used with dnsrr mode"));
        let clash = update(&base(), &["--publish-add=80:80", "--publish-add=80:20"]);
        assert!(clash.unwrap_err().contains("duplicate published ports"));
        assert!(update(&base(), &["--publish-rm=x"]).unwrap_err().contains("--publish-rm"));
    }

    #[test]
    fn bad_results_are_refused() {
        assert!(update(&base(), &["--image="]).is_err());
        assert!(update(&base(), &["--stop-signal=NOPE"]).unwrap_err().contains("stop-signal"));
    }
}
