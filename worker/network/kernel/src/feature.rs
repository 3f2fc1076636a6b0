//! Features of the kernel that networks need. They are tried out, because distributions add features of later versions
//! to their kernels and leave others out.

use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::sync::Arc;

use swarm_types::id::NetworkId;
use swarm_worker_network_plan::firewall::{
    Chain, ChainKind, Choice, Chooser, Family, Field, HookPoint, Rule, Statement, Table,
};
use swarm_worker_network_plan::kernel::{Link, LinkKind, Namespace, Place, Plan};

use crate::kernel::{Kernel, KernelError, Settings};

/// Returns the features that this kernel lacks, each with the reason.
///
/// Creates devices and rules in the caller's network namespace, which must be a new one, and in others below `folder`.
///
/// # Errors
/// If the kernel cannot be controlled at all.
pub async fn missing_features(folder: &Path) -> Result<Vec<String>, KernelError> {
    let kernel = Kernel::open(Settings::new(folder))?;
    let mut missing = Vec::new();
    for (name, plan) in features() {
        let problems = kernel.apply(plan).await?.problems;
        missing.extend(problems.first().map(|problem| format!("{name}: {}", problem.text)));
    }
    kernel.apply(Plan::default()).await?;
    Ok(missing)
}

/// Returns a plan for each feature, with its name for the user.
fn features() -> [(&'static str, Plan); 5] {
    let sandbox = Place::Sandbox(NetworkId::new("check"));
    let link = |kind| Link { kind, mac: None, mtu: 0 };
    let veth = |peer, name: &str| link(LinkKind::Veth { peer, peer_name: name.into() });
    let vxlan = || link(LinkKind::Vxlan { vni: 1, local: Ipv4Addr::LOCALHOST.into(), port: 4789 });
    let on_host = |namespace| plan([(Place::Host, namespace)]);
    let in_sandbox = |namespace| plan([(Place::Host, Namespace::default()), (sandbox, namespace)]);
    let with =
        |name: &str, link| Namespace { links: [(name.to_owned(), link)].into(), ..Namespace::default() };
    let tables = |tables| Namespace { tables, ..Namespace::default() };
    let pair = plan([
        (Place::Host, with("sw-check", veth(sandbox, "eth0"))),
        (sandbox, with("eth0", veth(Place::Host, "sw-check"))),
    ]);
    let hooked = Namespace { tables: vec![egress()], ..with("v1", vxlan()) };
    [
        ("container interfaces (veth)", pair),
        ("networks between nodes (vxlan)", in_sandbox(with("v1", vxlan()))),
        ("firewall rules (nf_tables, nf_conntrack)", on_host(tables(vec![filter()]))),
        ("published ports (nf_nat, nft_numgen, nft_hash, nft_masq)", in_sandbox(tables(vec![nat()]))),
        ("replies of published ports (CONFIG_NETFILTER_EGRESS, in Linux 5.16 and later)", in_sandbox(hooked)),
    ]
}

fn plan<const N: usize>(namespaces: [(Place, Namespace); N]) -> Plan {
    Plan {
        namespaces: namespaces.into_iter().map(|(place, namespace)| (place, Arc::new(namespace))).collect(),
        ..Plan::default()
    }
}

const TCP: u32 = 6;
const ESTABLISHED: u32 = 2;
const LOCAL: u32 = 2;

fn filter() -> Table {
    let rules = vec![
        Rule::new([Statement::is(Field::CtState, ESTABLISHED), Statement::Counter]),
        Rule::new([Statement::is(Field::FibDestinationType, LOCAL), Statement::Reject]),
    ];
    let chain = Chain::base(ChainKind::Filter, HookPoint::Input, 0, rules);
    Table::new(Family::Inet, "sw_check").chain("c_in", chain)
}

fn nat() -> Table {
    let target = |last| (IpAddr::from([10, 0, 0, last]), Some(80), 1);
    let to = |by| {
        let choice = Choice { by, targets: vec![target(1), target(2)] };
        Rule::new([Statement::is(Field::L4Proto, TCP), Statement::Dnat(choice)])
    };
    let incoming = vec![to(Chooser::Random), to(Chooser::SourceHash(1))];
    let outgoing = vec![Rule::new([Statement::Masquerade])];
    Table::new(Family::Ip, "sw_check")
        .chain("c_in", Chain::base(ChainKind::Nat, HookPoint::Prerouting, -100, incoming))
        .chain("c_out", Chain::base(ChainKind::Nat, HookPoint::Postrouting, 100, outgoing))
}

/// Returns a table like the one that leads replies of published ports back to the node that they came through.
fn egress() -> Table {
    let rules = vec![Rule::new([Statement::SetMark(0)])];
    Table::new(Family::Netdev, "sw_check")
        .chain("c_out", Chain::base(ChainKind::Filter, HookPoint::Egress, 0, rules).on("v1"))
}
