//! What the tests of the privileged binaries need, and which tests are too slow for the quick run or for the gate. Each row
//! has the name of a test binary and the beginning of the names of tests.

const NETWORK: &[&str] = &["root", "ip", "nsenter", "nft", "iptables-nft", "ping", "python3"];

/// Needs of the binaries that plain `cargo test` leaves out. All rows that match a test apply.
#[rustfmt::skip]
pub const NEEDS: &[(&str, &str, &[&str])] = &[
    ("runtime", "", &["root", "busybox", "ip", "ps"]),
    ("runtime", "container_files::", &["mkfs.ext4"]),
    ("runtime", "container_snapshot::", &["mkfs.xfs"]),
    ("runtime", "image_build_debian::", &["dpkg-deb", "pip3", "nginx"]),
    ("kernel", "", NETWORK),
    ("plane", "", NETWORK),
    ("wireguard", "", NETWORK),
    ("hosts", "", NETWORK),
    ("hosts", "", &["busybox", "ps", "curl", "openssl"]),
    ("hosts", "api_guide::", &[
        "protoc",
        "grpc_python_plugin",
        "/usr/lib/python3/dist-packages/grpc/__init__.py",
        "/usr/lib/python3/dist-packages/google/protobuf/__init__.py",
    ]),
    ("hosts", "deploy::packages_", &["mmdebstrap", "dpkg-deb", "rpmbuild", "strip", "xz"]),
    ("hosts", "docker_api::", &["docker"]),
    ("hosts", "docker_clients::", &[
        "docker",
        "/usr/bin/docker-compose",
        "/usr/lib/python3/dist-packages/docker/__init__.py",
        "/usr/bin/ansible-playbook",
        "/usr/bin/prometheus",
    ]),
    ("hosts", "guides::", &["sshd", "ssh"]),
    ("hosts", "image_transfer::", &["docker-registry"]),
    ("hosts", "images::images_from_a_registry", &["docker-registry"]),
    ("hosts", "images::images_from_other_nodes", &["docker-registry"]),
    ("hosts", "log_drivers::records", &[
        "/usr/lib/python3/dist-packages/docker/__init__.py",
        "/usr/lib/python3/dist-packages/msgpack/__init__.py",
    ]),
    ("hosts", "log_drivers::rsyslog", &["rsyslogd", "/usr/share/doc/rsyslog-gnutls"]),
    ("hosts", "network_repair::blocking_rules", &["docker"]),
    ("hosts", "sftp::", &["sshd", "ssh"]),
    ("hosts", "ssh::", &["sshd", "ssh", "dpkg-deb", "rpmbuild", "strip", "xz"]),
    ("hosts", "tutorial::", &["sshd", "ssh"]),
    ("hosts", "upgrade::", &["xz"]),
    ("hosts", "volume_snapshots::", &["mkfs.xfs"]),
    ("hosts", "web::", &["node", "chromium"]),
];

/// The end-to-end tests of the main job. The quick run has no other test of `hosts`.
const QUICK_HOSTS: &[&str] = &[
    "demo::",
    "joining::one_manager_and_its_joiners",
    "scaling::",
    "secrets::",
    "stacks::stack_is_deployed_changed_and_removed",
    "https::a_service_is_reached_by_name_on_every_node",
];

/// Tests that take about 8 s or more on two cores, and groups of slow tests of rarely changed code.
#[rustfmt::skip]
const SLOW: &[(&str, &[&str])] = &[
    ("cluster", &[
        "backup::a_lost_cluster",
        "rights::every_",
        "roles::a_demotion_in_the_middle",
        "roles::a_manager_goes_on_alone",
        "roles::a_manager_that_was_demoted",
        "roles::quorum_is_not_given_away",
        "stacks::any_file",
        "volume_backup::a_volume_is_restored_when",
        "writes::a_manager_that_was_away",
        "writes::without_a_quorum",
        "admins::what_an_admin_has_open",
        "certificates::a_new_leader",
    ]),
    ("ctl", &["printed::"]),
    ("kernel", &["paths::what_others_change", "plan::", "published_ports::", "scale::"]),
    ("plane", &["ports_are_held"]),
    ("runtime", &[
        "container_hang::",
        "container_task::a_task_runs_when_it_is_healthy",
        "image_build_debian::",
        "image_build_projects::",
        "volume_killed::",
        "volume_orders::",
        "volume_share::a_hung",
    ]),
    ("sim", &["schedule::no_due_run"]),
    ("swarm_ctl", &["command::completion::tests::bash_", "command::effect::each_flag"]),
    ("swarm_manager_core", &[
        "allocator::tests::three_thousand",
        "image::transfer::tests::a_node_on_a_slow_link",
        "image::transfer::tests::fifty_nodes",
        "service::update::sequence_tests::",
        "store::tests::a_hundred_thousand",
    ]),
    ("swarm_worker_build", &["dockerfile::hostile::time_grows"]),
    ("swarm_worker_network_plan", &["properties::laws_hold"]),
    ("swarm_worker_repository", &["reader::tests::damaged_", "two_clusters::", "writer::changes::tests::copies_"]),
    ("swarm_worker_volume", &["pool::", "saved::"]),
    ("wireguard", &["helper::one_that_does_not_answer", "tunnel::a_peer_that_returns"]),
];

/// The ring that only `.ci/full` runs, because it needs the machine to itself for minutes. `machines` boots a Debian kernel too.
pub const FULL_ONLY_RING: &str = "kernel";

/// The other tests that only `.ci/full` runs, each with its CPU time on a 2.0 GHz Xeon and the tests of the same capability that
/// stay in the gate. `cargo xtask test -- FILTER` prints the CPU time.
#[rustfmt::skip]
const FULL_ONLY: &[(&str, &str)] = &[
    ("hosts", "network_churn::"),                                            // 122 s; network_update::, node_failure::
    ("hosts", "deploy::packages_"),                                          // 102 s; the ring `machines`, deploy::the_install_script
    ("hosts", "network_partition::host_is_cut_off"),                         //  27 s; network_partition::leader_with
    ("hosts", "https::no_request_is_lost"),                                  //  22 s; https::a_service_is_reached
    ("hosts", "network_repair::an_unmounted"),                               //  40 s; network_repair::changes_by_others
    ("hosts", "network_repair::block"),                                      //  20 s; network_repair::changes_by_others
    ("hosts", "faults::a_daemon_is_killed"),                                 //  19 s; faults::a_single_manager, runtime::container_recover::
    ("hosts", "volume_snapshots::a_drain_and"),                              //  17 s; volume_snapshots::a_task_continues
    ("hosts", "linearizability::"),                                          //  15 s; leader::, cluster::writes::
    ("hosts", "network_daemons::"),                                          //  15 s; residents::, upgrade::a_release_is
    ("hosts", "image_transfer::"),                                           //  14 s; images::images_from_other_nodes
    ("hosts", "network_capture::"),                                          //  14 s; networks::ports_names, network_keys::
    ("hosts", "network_names::"),                                            //  13 s; networks::
    ("hosts", "network_mtu::hosts_with"),                                    //   7 s; network_mtu::small_mtu
    ("hosts", "network_mtu::switch_with"),                                   //   7 s; network_mtu::small_mtu
    ("kernel", "scale::"),                                                   //  12 s; plan::
    ("runtime", "image_build_debian::a_program"),                            //  23 s; image_build_debian::a_web_server
    ("runtime", "image_build_debian::a_web_application"),                    //  17 s; image_build_debian::a_web_server
    ("runtime", "image_build_projects::"),                                   //  21 s; image_build::, hosts::docker_clients::
    ("swarm_manager_core", "allocator::tests::three_thousand"),              //  14 s; the rest of its module
    ("swarm_manager_core", "image::transfer::tests::a_node_on_a_slow"),      //   9 s; the rest of its module
    ("swarm_manager_core", "image::transfer::tests::fifty_nodes"),           //   9 s; the rest of its module
    ("swarm_worker_network_plan", "properties::laws_hold"),                  //  21 s; kernel::plan::
    ("swarm_worker_repository", "two_clusters::two_clusters_use_a_folder"),  //  11 s; the same with S3
    ("swarm_worker_repository", "two_clusters::two_clusters_use_an_sftp"),   //  11 s; the same with S3, hosts::guides::
    ("swarm_worker_volume", "saved::tests::later_copies"),                   //  17 s; the rest of its module
];

/// A set of tests. Each contains the one before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tier {
    Quick,
    Gate,
    All,
}

impl Tier {
    pub fn has(self, binary: &str, test: &str) -> bool {
        match self {
            Tier::Quick => is_quick(binary, test),
            Tier::Gate => !FULL_ONLY.iter().any(|(name, prefix)| *name == binary && test.starts_with(prefix)),
            Tier::All => true,
        }
    }
}

pub fn needs<'a>(binary: &'a str, test: &'a str) -> impl Iterator<Item = &'a str> {
    let rows = NEEDS.iter().filter(move |(name, prefix, _)| *name == binary && test.starts_with(prefix));
    rows.flat_map(|(_, _, needs)| needs.iter().copied())
}

fn is_quick(binary: &str, test: &str) -> bool {
    let matches = |prefixes: &[&str]| prefixes.iter().any(|prefix| test.starts_with(prefix));
    if binary == "hosts" {
        return matches(QUICK_HOSTS);
    }
    !SLOW.iter().any(|(name, prefixes)| *name == binary && matches(prefixes))
}

/// Returns the binary and the beginning of the names in every row.
pub fn rows() -> impl Iterator<Item = (&'static str, &'static str)> {
    let lists = SLOW.iter().copied().chain([("hosts", QUICK_HOSTS)]);
    let listed = lists.flat_map(|(binary, prefixes)| prefixes.iter().map(move |prefix| (binary, *prefix)));
    let of_tools = super::environment::TOOLS.iter().map(|tool| tool.tests);
    listed
        .chain(FULL_ONLY.iter().copied())
        .chain(of_tools)
        .chain(NEEDS.iter().map(|(binary, prefix, _)| (*binary, *prefix)))
}
