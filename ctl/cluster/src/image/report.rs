//! Progress of the nodes with images: prints their messages as they arrive, and a summary at the end.

use std::collections::BTreeMap;

use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_proto::NODE_DOWN;
use swarm_proto::v1::{ImageFailure, ImageProgress};
use tonic::Streaming;

/// Last message of each node.
#[derive(Debug, Default)]
pub(crate) struct Report {
    nodes: BTreeMap<String, ImageProgress>,
    /// True for a removal. Nodes that never had the image then count as successful if another one had it.
    removes: bool,
}

impl Report {
    /// True if the image is to be removed and the node does not have it.
    fn is_missing(&self, node: &ImageProgress) -> bool {
        self.removes && node.failure() == ImageFailure::NoSuchImage
    }

    /// Stores a message. Returns a line to print if it contains anything new.
    fn take(&mut self, message: ImageProgress) -> Option<String> {
        let before = self.nodes.insert(message.node_id.clone(), message.clone());
        let name = &message.node_name;
        match () {
            () if self.is_missing(&message) => None,
            () if is_down(&message) => Some(format!("{name}: skipped, {NODE_DOWN}")),
            // Printed at the end, because several nodes may have the same error.
            () if !message.error.is_empty() => None,
            () if message.done => Some(format!("{name}: done")),
            () if before.is_some_and(|b| b.message == message.message) => None,
            () => Some(format!("{name}: {}", message.message)),
        }
    }

    /// Returns a line for each error, such as `m1, m2: Error: disk full`.
    fn errors(&self) -> Vec<String> {
        let mut reasons: Vec<(&str, Vec<&str>)> = Vec::new();
        let tells = |n: &&ImageProgress| !n.error.is_empty() && !is_down(n) && !self.is_missing(n);
        for node in self.nodes.values().filter(tells) {
            match reasons.iter_mut().find(|(known, _)| *known == node.error) {
                Some((_, nodes)) => nodes.push(&node.node_name),
                None => reasons.push((&node.error, vec![&node.node_name])),
            }
        }
        reasons.iter_mut().for_each(|(_, nodes)| nodes.sort_unstable());
        reasons.iter().map(|(why, nodes)| format!("{}: Error: {why}", nodes.join(", "))).collect()
    }

    /// Returns a line for each image, such as `Loaded image: demo:1 (m1, m2)`, in the order of the nodes' messages.
    fn summary(&self, verb: &str) -> Vec<String> {
        let mut images: Vec<(&str, Vec<&str>)> = Vec::new();
        for node in self.nodes.values().filter(|n| n.done && n.error.is_empty()) {
            for image in &node.images {
                match images.iter_mut().find(|(known, _)| known == image) {
                    Some((_, nodes)) => nodes.push(&node.node_name),
                    None => images.push((image, vec![&node.node_name])),
                }
            }
        }
        images.iter_mut().for_each(|(_, nodes)| nodes.sort_unstable());
        // For a removed image, the node's text already contains `Untagged` or `Deleted`.
        let head = if verb.is_empty() { String::new() } else { format!("{verb}: ") };
        images.iter().map(|(image, nodes)| format!("{head}{image} ({})", nodes.join(", "))).collect()
    }

    /// True if any node has failed. Nodes that are down do not count, unless all are.
    fn failed(&self) -> bool {
        let counts = |n: &&ImageProgress| !is_down(n) && !self.is_missing(n);
        let mut there = self.nodes.values().filter(counts).peekable();
        there.peek().is_none() || there.any(|n| !n.error.is_empty() || !n.done)
    }
}

fn is_down(node: &ImageProgress) -> bool {
    node.failure() == ImageFailure::NodeDown
}

/// Prints the progress until the stream ends, then errors and a summary.
pub(super) async fn follow(mut stream: Streaming<ImageProgress>, verb: &str, quiet: bool) -> Outcome {
    let mut report = Report { removes: verb.is_empty(), ..Report::default() };
    while let Some(message) = stream.message().await? {
        let is_skipped = is_down(&message);
        if let Some(line) = report.take(message)
            && (!quiet || is_skipped)
        {
            output::note(&line);
        }
    }
    report.errors().iter().for_each(|line| output::note(line));
    report.summary(verb).iter().for_each(|line| output::line(line));
    let nobody_had_it = report.nodes.values().all(|n| is_down(n) || report.is_missing(n));
    if let Some(node) = report.nodes.values().find(|n| nobody_had_it && report.is_missing(n)) {
        output::error(&node.error);
    }
    for node in report.nodes.values().filter(|n| !n.done && n.error.is_empty()) {
        output::error(&format!("{}: ended unexpectedly", node.node_name));
    }
    if report.failed() { Err(Failure::Exit(1)) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn news_and_summary() {
        let news = |node: &str, message: &str, done, error: &str| ImageProgress {
            node_id: node.into(),
            node_name: node.into(),
            message: message.into(),
            done,
            error: error.into(),
            images: if done { vec!["demo:1".into()] } else { vec![] },
            ..ImageProgress::default()
        };
        let mut report = Report::default();
        assert_eq!(report.take(news("m2", "unpacking", false, "")).as_deref(), Some("m2: unpacking"));
        assert_eq!(report.take(news("m2", "unpacking", false, "")), None);
        assert_eq!(report.take(news("m2", "", true, "")).as_deref(), Some("m2: done"));
        report.take(news("m1", "", true, ""));
        assert_eq!(report.summary("Loaded image"), ["Loaded image: demo:1 (m1, m2)"]);
        assert!(!report.failed());
        let down =
            ImageProgress { failure: ImageFailure::NodeDown.into(), ..news("w2", "", true, NODE_DOWN) };
        assert_eq!(report.take(down).unwrap(), "w2: skipped, the node is down");
        assert!(!report.failed(), "the others have it");
        assert_eq!(report.take(news("w1", "", true, "disk full")), None);
        report.take(news("w3", "", true, "disk full"));
        assert_eq!(report.errors(), ["w1, w3: Error: disk full"]);
        assert!(report.failed());
    }

    #[test]
    fn who_never_had_it_does_not_mind_its_removal() {
        let gone = |node: &str, error: &str, images: &[&str]| ImageProgress {
            node_id: node.into(),
            node_name: node.into(),
            done: true,
            error: error.into(),
            images: images.iter().map(ToString::to_string).collect(),
            ..ImageProgress::default()
        };
        let mut report = Report { removes: true, ..Report::default() };
        let missing = gone("m2", "No such image: abs:1", &[]);
        assert_eq!(report.take(ImageProgress { failure: ImageFailure::NoSuchImage.into(), ..missing }), None);
        assert!(report.failed(), "nobody had it");
        report.take(gone("m1", "", &["Untagged: abs:1", "Deleted: sha256:1"]));
        assert_eq!(report.summary(""), ["Untagged: abs:1 (m1)", "Deleted: sha256:1 (m1)"]);
        assert!(!report.failed());
    }
}
