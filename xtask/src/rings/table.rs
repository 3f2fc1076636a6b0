//! What the tests of the privileged binaries need, and which tests are too slow for the quick run. Each row has the name of a
//! test binary and the beginning of the names of tests.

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
    ("hosts", "network_repair::blocking_rules", &["docker"]),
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
        "volume_orders::",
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
    ("swarm_worker_network_plan", &["properties::laws_hold"]),
    ("swarm_worker_repository", &["reader::tests::damaged_", "two_clusters::", "writer::changes::tests::copies_"]),
    ("swarm_worker_runtime", &["dockerfile::hostile::time_grows", "volume::pool::", "volume::saved::"]),
    ("wireguard", &["helper::one_that_does_not_answer", "tunnel::a_peer_that_returns"]),
];

pub fn needs<'a>(binary: &'a str, test: &'a str) -> impl Iterator<Item = &'a str> {
    let rows = NEEDS.iter().filter(move |(name, prefix, _)| *name == binary && test.starts_with(prefix));
    rows.flat_map(|(_, _, needs)| needs.iter().copied())
}

pub fn is_quick(binary: &str, test: &str) -> bool {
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
    listed.chain(NEEDS.iter().map(|(binary, prefix, _)| (*binary, *prefix)))
}
