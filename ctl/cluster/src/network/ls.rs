//! `swarmctl network ls`: lists networks.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_gateway_model::filter::Filters;
use swarm_gateway_model::filter::network::{LIST, Listed, NetworkFilter, is_used};
use swarm_types::container::ContainerNetwork;
use swarm_types::network::Network;
use swarm_types::valid::PREDEFINED;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Filter networks: dangling (true: not in use), driver, id, label, name, scope or type (builtin, custom)
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    #[command(flatten)]
    format: Format,
    /// Do not truncate IDs
    #[arg(long)]
    no_trunc: bool,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let filter = NetworkFilter::new(Filters::from_flags(&args.filter, LIST)?)?;
    let mut networks = super::list(client).await?;
    if filter.needs_use() {
        networks = by_use(client, networks, &filter).await?;
    }
    let listing = listing(&networks, &filter, args.no_trunc);
    output::text(&listing.render(&args.format)?);
    Ok(())
}

/// Returns the networks that match the filters, including `dangling`.
async fn by_use(client: &Client, networks: Vec<Network>, filter: &NetworkFilter) -> Outcome<Vec<Network>> {
    let mut kept = Vec::new();
    for network in networks.into_iter().filter(|network| filter.fits(&listed(network))) {
        let (_, on) = super::get(client, network.id.as_str()).await?;
        let mut listed = listed(&network);
        listed.is_used = Some(is_used(&network, on)?);
        if filter.fits(&listed) {
            kept.push(network);
        }
    }
    Ok(kept)
}

fn listed(network: &Network) -> Listed<'_> {
    Listed::new(network, super::scope(network.spec.driver))
}

fn listing(networks: &[Network], filter: &NetworkFilter, whole: bool) -> Listing {
    let own = PREDEFINED.iter().filter(|name| filter.fits(&Listed::predefined(name)));
    let kept = networks.iter().filter(|network| filter.fits(&listed(network)));
    let mut rows: Vec<Row<'_>> =
        own.map(|name| own_row(name)).chain(kept.map(|network| row(network, whole))).collect();
    rows.sort_by_key(|row| row.name);
    Listing::of(&rows)
        .column("ID", "NETWORK ID", |row| row.id)
        .column("Name", "NAME", |row| row.name)
        .column("Driver", "DRIVER", |row| row.driver)
        .column("Scope", "SCOPE", |row| row.scope)
        .field("IPv6", |row| row.has_ipv6.to_string())
        .field("Internal", |row| row.is_internal.to_string())
        .field("Ingress", |row| row.is_ingress.to_string())
        .field("Encrypted", |row| row.is_encrypted.to_string())
        .field("Labels", |row| &row.labels)
        .field("CreatedAt", |row| &row.created)
        .finish()
}

/// A network of the cluster, or a predefined one.
#[derive(Default)]
struct Row<'a> {
    id: &'a str,
    name: &'a str,
    driver: &'a str,
    scope: &'a str,
    has_ipv6: bool,
    is_internal: bool,
    is_ingress: bool,
    is_encrypted: bool,
    labels: String,
    created: String,
}

fn row(network: &Network, whole: bool) -> Row<'_> {
    let spec = &network.spec;
    Row {
        id: if whole { network.id.as_str() } else { network.id.short() },
        name: &spec.annotations.name,
        driver: spec.driver.as_str(),
        scope: super::scope(spec.driver),
        has_ipv6: spec.ipv6 || network.subnets.iter().any(|s| s.net.addr().is_ipv6()),
        is_internal: spec.internal,
        is_ingress: spec.ingress,
        is_encrypted: spec.encrypted,
        labels: output::human::labels(&spec.annotations.labels),
        created: network.meta.created_at.to_string(),
    }
}

/// Returns the row of a predefined network, whose name is also its id.
fn own_row(name: &str) -> Row<'_> {
    let driver = ContainerNetwork::predefined(name).map_or("", output::network::local_driver);
    Row { id: name, name, driver, scope: "local", ..Row::default() }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use swarm_types::network::NetworkDriver;

    use super::*;

    fn show(filter: &[&str], format: Option<&str>, quiet: bool, whole: bool) -> String {
        let network = |id: &str, name: &str, driver: NetworkDriver| {
            let mut network = Network { id: id.into(), ..Network::default() };
            network.spec.annotations.name = name.into();
            network.spec.driver = driver;
            network.spec.ingress = name == "ingress";
            network
        };
        let mut front = network("bbbbbbbbbbbbbbbbbbbbbbbbb", "front", NetworkDriver::Overlay);
        front.spec.annotations.labels.insert("tier".into(), "web".into());
        let networks = [
            network("aaaaaaaaaaaaaaaaaaaaaaaaa", "ingress", NetworkDriver::Overlay),
            front,
            network("ccccccccccccccccccccccccc", "lan", NetworkDriver::Macvlan),
        ];
        let filters: Vec<String> = filter.iter().map(ToString::to_string).collect();
        let format = Format { format: format.map(Into::into), quiet };
        match Filters::from_flags(&filters, LIST).and_then(NetworkFilter::new) {
            Ok(filter) => listing(&networks, &filter, whole).render(&format).unwrap(),
            Err(refused) => refused.to_string(),
        }
    }

    #[test]
    fn networks_of_the_cluster_and_of_each_node() {
        expect![[r#"
            NETWORK ID     NAME      DRIVER    SCOPE
            bridge         bridge    bridge    local
            bbbbbbbbbbbb   front     overlay   swarm
            host           host      host      local
            aaaaaaaaaaaa   ingress   overlay   swarm
            cccccccccccc   lan       macvlan   swarm
            none           none      null      local
        "#]]
        .assert_eq(&show(&[], None, false, false));
        expect![[r#"
            {"ID":"bbbbbbbbbbbbbbbbbbbbbbbbb","Name":"front","Driver":"overlay","Scope":"swarm","IPv6":"false","Internal":"false","Ingress":"false","Encrypted":"true","Labels":"tier=web","CreatedAt":"1970-01-01T00:00:00.000Z"}
        "#]].assert_eq(&show(&["name=front"], Some("json"), false, true));
    }

    #[test]
    fn filters_fit() {
        let names = |filter: &[&str]| show(filter, Some("{{.Name}}"), false, false).replace('\n', " ");
        assert_eq!(names(&["driver=overlay"]), "front ingress ");
        assert_eq!(names(&["driver=macvlan", "scope=swarm"]), "lan ");
        assert_eq!(names(&["scope=local"]), "bridge host none ");
        assert_eq!(names(&["type=custom"]), "front ingress lan ");
        assert_eq!(names(&["type=builtin"]), "bridge host none ");
        assert_eq!(names(&["label=tier=web"]), "front ");
        assert_eq!(names(&["name=n"]), "front ingress lan none ");
        assert_eq!(names(&["id=aaa"]), "ingress ");
        assert_eq!(names(&["dangling=true", "type=builtin"]), "");
        assert!(names(&["dangling=maybe"]).contains("invalid filter 'dangling=maybe'"));
        assert!(names(&["type=x"]).contains("invalid filter 'type=x'"));
        assert_eq!(show(&["name=lan"], None, true, false), "cccccccccccc\n");
        assert_eq!(show(&["name=lan"], None, true, true), "ccccccccccccccccccccccccc\n");
    }
}
