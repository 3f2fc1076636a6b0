//! Follows `docs/tutorial.md` on three hosts. `cargo xtask prove machines` follows it on booted machines, with real Postgres.

use swarm_tests::hosts::Hosts;

use crate::network_update::address;
use crate::reader::{Guide, Reader};

const IMAGES: [(&str, &str); 3] = [
    ("postgres", "postgres:17"),
    ("postgrest", "postgrest/postgrest:v12.2.8"),
    ("postgrest", "postgrest/postgrest:v12.2.12"),
];

#[test]
fn the_tutorial_works_as_it_is_written() {
    let mut reader = Reader::new(Hosts::bare(3, 0), &IMAGES);
    reader.start_sshd("m1");
    let mut guide = Guide::page("tutorial.md");
    guide.replace("192.0.2.1", &address(&reader.hosts, "m1").to_string());
    reader.follow_until(&mut guide, "poweroff");
    reader.hosts.expect_log(&["node is down"]);
    reader.follow(guide);
    reader.hosts.end();
}
