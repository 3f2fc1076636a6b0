//! Outdated tag: a tag that got a new image on all nodes while one of them was away.
//!
//! Reads:   nodes.
//! Writes:  `Node.outdated_tags`.
//! Never:   marks a tag whose new image the node could not fetch from a manager.
//! Start:   [`mark`], [`is_outdated`].
//!
//! When the node returns, the leader removes its image of that name, so that it fetches the new one when a task needs it. Until
//! then the node gets no task with the tag, and is no source of it.

use std::collections::BTreeMap;

use swarm_types::id::NodeId;
use swarm_types::image::name::is_same;
use swarm_types::node::Node;

use crate::store::Draft;

/// Most tags of one node, so that one that never returns does not grow without limit.
const MOST_TAGS: usize = 1000;

/// True if `image` may mean another image on this node than on the others. A digest means the same everywhere.
pub fn is_outdated(node: &Node, image: &str) -> bool {
    !node.outdated_tags.is_empty()
        && !image.contains('@')
        && node.outdated_tags.keys().any(|tag| is_same(tag, image))
}

/// Records on the `absent` nodes that the manager `source` has these tags now, each with the ID of its image.
pub fn mark(draft: &mut Draft, source: &NodeId, absent: &[NodeId], tags: &BTreeMap<String, String>) {
    let Some(platform) = draft.node(source).map(|node| node.description.platform.clone()) else { return };
    for id in absent {
        let Some(node) = draft.node(id).filter(|node| node.description.platform == platform) else {
            continue;
        };
        let mut node = Node::clone(node);
        for (tag, image) in tags {
            if node.outdated_tags.len() < MOST_TAGS || node.outdated_tags.contains_key(tag) {
                node.outdated_tags.insert(tag.clone(), image.clone());
            }
        }
        draft.put_node(node);
    }
}

/// Records that a node no longer has other images under these tags. A tag that has changed again stays marked.
pub fn clear(draft: &mut Draft, id: &NodeId, tags: &BTreeMap<String, String>) {
    let Some(mut node) = draft.node(id).map(|node| Node::clone(node)) else { return };
    node.outdated_tags.retain(|tag, image| tags.get(tag) != Some(&*image));
    draft.put_node(node);
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use swarm_types::testing;

    use super::*;
    use crate::image::source::sources;
    use crate::testbed::Testbed;

    fn tags(id: &str) -> BTreeMap<String, String> {
        [("web:1".to_owned(), id.to_owned())].into()
    }

    #[test]
    fn a_node_that_missed_a_load_neither_runs_nor_sends_its_old_image() {
        let mut world = Testbed::new(&["w1"]);
        ["m1", "m2"].into_iter().for_each(|name| world.node(testing::manager(name)));
        world.change(|draft| mark(draft, &"m1".into(), &["m2".into()], &tags("new")));
        let everywhere = |name, image| testing::service(name).global().image(image).build();
        let web = world.service(everywhere("web", "docker.io/library/web:1"));
        let other = world.service(everywhere("other", "web:2"));
        world.settle(Duration::from_secs(60));
        assert_eq!([world.spread(&web), world.spread(&other)], ["m1:1 m2:0 w1:1", "m1:1 m2:1 w1:1"]);
        assert_eq!(sources(&world.view(), &"w1".into(), "web:1"), ["m1".into()]);
        for (removed_for, spread) in [("earlier", "m1:1 m2:0 w1:1"), ("new", "m1:1 m2:1 w1:1")] {
            world.change(|draft| clear(draft, &"m2".into(), &tags(removed_for)));
            world.settle(Duration::from_secs(60));
            assert_eq!(world.spread(&web), spread);
        }
    }

    #[test]
    fn a_node_of_another_architecture_keeps_its_image() {
        let mut world = Testbed::new(&["m1", "w1"]);
        world.edit_node("w1", |node| node.description.platform.architecture = "riscv64".into());
        world.change(|draft| mark(draft, &"m1".into(), &["w1".into()], &tags("new")));
        assert!(!is_outdated(world.view().node(&"w1".into()).unwrap(), "web:1"));
    }
}
