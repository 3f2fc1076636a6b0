//! The host key of an SFTP target for backups.

use swarm_tests::hosts::Hosts;

use crate::guides::start_storage;
use crate::reader::Reader;

#[test]
fn a_server_behind_a_rate_limit_is_pinned() {
    let mut reader = Reader::new(Hosts::up(1, 0), &[]);
    reader.hosts.expect_log(&["sftp://"]);
    let storage = start_storage(&reader);
    // As `ufw limit` does, this refuses the sixth connection.
    let limit = "tcp dport 22 tcp flags == syn limit rate over 1/hour burst 5 packets reject with tcp reset";
    reader.ok(
        "client",
        &format!(
            "nft 'table inet rate {{ chain input {{ type filter hook input priority 0; {limit}; }}; }}'"
        ),
    );
    reader.ok("m1", &format!("swarmctl backup target set --ssh-key id_ed25519 sftp://{storage}/srv/cluster"));
    reader.ok("client", "nft delete table inet rate");
    reader.hosts.ok("m1", "backup ls --volumes");
    // The server reads its key for each connection.
    reader.ok("client", "rm host_key host_key.pub && ssh-keygen -q -t ed25519 -N '' -f host_key");
    reader.hosts.refused("m1", "backup ls --volumes", "ost key");
    reader.hosts.end();
}
