//! Data in the anonymous volume for a `VOLUME` of an image.

use std::fs;

use swarm_tests::hosts::Hosts;

#[test]
fn the_cluster_keeps_the_data_and_warns_of_a_volume_above_it() {
    let mut hosts = Hosts::up(1, 1);
    hosts.expect_log(&["backup of a volume is incomplete"]);
    let (h, dir) = (&hosts, hosts.scratch().join("db"));
    let warnings = |line: &str| {
        let result = h.ctl("m1", line);
        assert!(result.code == 0 || line == "check", "{line}: {result}");
        result.err.matches("mount data at /db/data instead of /db").count()
    };
    fs::create_dir_all(dir.join("backups")).unwrap();
    fs::write(dir.join("Dockerfile"), "FROM demo:1\nVOLUME /db/data\nCMD [\"sleep\", \"1000\"]\n").unwrap();
    let build = |node| h.ok("m1", &format!("image build -q --node {node} -t db:17 {}", dir.display()));
    let create = "service create --no-resolve-image --stop-grace-period 0s --update-monitor 100ms";
    let above = "--mount src=data,dst=/db db:17";

    // Only the task's node has the image.
    build("w1");
    h.ok("m1", "node update --availability pause m1");
    assert_eq!(warnings(&format!("{create} --name db {above}")), 1);
    assert_eq!(warnings("service restart db"), 1);
    assert_eq!(warnings("check"), 1);
    assert_eq!(warnings(&format!("{create} --name cache --replicas 2 db:17")), 0);
    build("m1");
    assert_eq!(warnings(&format!("{create} --dry-run --name other {above}")), 1);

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
