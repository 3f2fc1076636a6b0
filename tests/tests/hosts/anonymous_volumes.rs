//! Data at a `VOLUME` of an image.

use std::fs;

use swarm_tests::hosts::Hosts;

/// `/db/data` has a file of the image, and `/db/empty` has none.
pub(super) const DOCKERFILE: &str = "FROM demo:1
RUN mkdir -p /db/data /db/empty && touch /db/data/seed && chown 70:70 /db/empty
VOLUME /db/data /db/empty
CMD [\"sleep\", \"1000\"]
";

#[test]
fn an_empty_one_is_part_of_the_mount_above_it_and_others_get_a_warning() {
    let mut hosts = Hosts::up(1, 1);
    hosts.expect_log(&["backup of a volume is incomplete"]);
    let (h, dir) = (&hosts, hosts.scratch().join("db"));
    let warnings = |line: &str| {
        let result = h.ctl("m1", line);
        assert!(result.code == 0 || line == "check", "{line}: {result}");
        result.err.matches("keeps /db/data in an anonymous volume").count()
    };
    fs::create_dir_all(dir.join("backups")).unwrap();
    fs::write(dir.join("Dockerfile"), DOCKERFILE).unwrap();
    let build = |node| h.ok("m1", &format!("image build -q --node {node} -t db:17 {}", dir.display()));
    let create = "service create --no-resolve-image --stop-grace-period 0s --update-monitor 100ms";
    let above = "--mount src=data,dst=/db db:17";

    // Only the task's node has the image.
    build("w1");
    h.ok("m1", "node update --availability pause m1");
    assert_eq!(warnings(&format!("{create} --name db {above}")), 1);
    let bind = format!("--mount type=bind,src={}/bound,dst=/db,bind-create-src db:17", dir.display());
    h.ok("m1", &format!("{create} --name bound {bind}"));
    for service in ["db", "bound"] {
        h.ok("m1", &format!("exec -u 70 {service} touch /db/empty/rows"));
        assert_eq!(warnings(&format!("service restart {service}")), usize::from(service == "db"));
        h.ok("m1", &format!("exec {service} ls /db/empty/rows /db/data/seed"));
    }
    h.ok("w1", "run --rm -v data:/db db:17 test ! -e /db/empty/rows");
    assert_eq!(warnings("check"), 1);
    assert_eq!(warnings(&format!("{create} --name cache --replicas 2 db:17")), 0);
    build("m1");

    h.ok("m1", "node update --availability active m1");
    h.refused("m1", "service rebalance cache", "its image declares a volume");
    h.ok("m1", "exec db touch /db/data/rows");
    h.ok("m1", &format!("backup target set {}/backups", dir.display()));
    h.ok("m1", "volume update --backup-method stop data");
    assert_eq!(warnings("volume backup data"), 1);
    h.ok("m1", "exec db ls /db/data/rows");

    assert_eq!(warnings("service update --mount-rm /db --mount-add src=data,dst=/db/data db"), 0);
    assert_eq!(warnings("check"), 0);
    hosts.end();
}
