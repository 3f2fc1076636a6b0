//! Copies from snapshots of volumes.

use std::fs::{self, File};
use std::time::{Duration, UNIX_EPOCH};

use swarm_worker_executor::saved_volume::SaveMethod;

use super::super::message::{Marks, Work};
use super::super::snapshot::Origin;
use super::Node;

const TAKEN_AT_MS: u64 = 1_700_000_000_000;

/// All files of both snapshots have one size and mtime. They have other bytes in the second one, which shows whether they are read.
#[tokio::test(flavor = "multi_thread")]
async fn files_are_read_only_if_their_state_in_the_volume_has_changed() {
    let node = Node::new();
    node.copies(Work::List { creates: true });
    let mut saved = Vec::new();
    for (text, changed_at, inode) in [("old", 100, 9), ("new", 200, 10)] {
        let data = node.volume(text).await;
        fs::create_dir(data.join("base")).unwrap();
        for name in ["base/same", "base/replaced", "changed", "linked", "unsettled"] {
            fs::write(data.join(name), text).unwrap();
            File::open(data.join(name)).unwrap().set_modified(UNIX_EPOCH + Duration::from_secs(50)).unwrap();
        }
        fs::hard_link(data.join("changed"), data.join("twin")).unwrap();
        fs::hard_link(data.join("linked"), data.join("linked too")).unwrap();
        let states = [
            ("base/same", (7, 100, 0)),
            // The rename of a directory changes no ctime of its files.
            ("base/replaced", (inode, 100, 0)),
            ("changed", (8, changed_at, 0)),
            ("twin", (8, changed_at, 0)),
            // In another subvolume.
            ("linked", (8, 100, 0)),
            ("linked too", (8, 100, 0)),
        ];
        let states = states.map(|(path, state)| (hex::encode(path), state));
        saved = node.copies(Work::Save {
            volumes: vec![("db".into(), data)],
            method: SaveMethod::Frozen,
            cluster: "shop".into(),
            cluster_id: "c1".into(),
            marks: Marks::default(),
            origins: vec![Origin { taken_at_ms: TAKEN_AT_MS, states: states.into(), ..Origin::default() }],
        });
    }
    assert_eq!((saved[0].method(), saved[0].taken_at_ms), (SaveMethod::Frozen, TAKEN_AT_MS));
    node.restore(&saved[0].snapshot_id, "copy");
    let copy = node.volumes.data("copy");
    let read = |name: &str| fs::read_to_string(copy.join(name)).unwrap();
    assert_eq!(["base/same", "linked", "linked too"].map(read), ["old"; 3]);
    assert_eq!(["base/replaced", "changed", "unsettled", "twin"].map(read), ["new"; 4]);
    fs::write(copy.join("twin"), "one file").unwrap();
    assert_eq!(read("changed"), "one file");
}
