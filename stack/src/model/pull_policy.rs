//! `pull_policy`: the cases in which a deploy looks up the image's tag in the registry, and `docker compose` pulls the image.

use std::time::Duration;

use swarm_types::text::duration;

use crate::node::Node;
use crate::value::scalar::{parse, time};
use crate::value::{Context, Value};

/// Cases in which a deploy looks up the tag of an image in the registry. For `docker compose`, the cases in which a node pulls the
/// image, and its last pull counts instead of the last change of the service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PullPolicy {
    Always,
    /// If the stack does not use this image yet.
    Missing,
    /// Same as [`PullPolicy::Missing`]: a deploy does not build images.
    Build,
    /// Never. Nodes do not pull the image from a registry either.
    Never,
    /// If the last change of the service was at least this long ago.
    Every(Duration),
    /// Same as [`PullPolicy::Every`], with the time of `pull_refresh_after`.
    Refresh,
}

const HOUR: Duration = Duration::from_secs(60 * 60);
const DAY: Duration = HOUR.saturating_mul(24);

impl Value for PullPolicy {
    fn read(node: &Node, context: &mut Context<'_>) -> Option<Self> {
        let what = "one of `always`, `missing`, `never`, `build`, `refresh`, `daily`, `weekly`, or a time such as `every_12h`";
        parse(node, context, what, |text| {
            Some(match text {
                "always" => PullPolicy::Always,
                "missing" | "if_not_present" => PullPolicy::Missing,
                "build" => PullPolicy::Build,
                "never" => PullPolicy::Never,
                "refresh" => PullPolicy::Refresh,
                "daily" => PullPolicy::Every(DAY),
                "weekly" => PullPolicy::Every(DAY * 7),
                _ => PullPolicy::Every(time(text.strip_prefix("every_")?).ok()?),
            })
        })
    }

    fn write(&self) -> Option<Node> {
        let text = match self {
            PullPolicy::Always => "always".to_owned(),
            PullPolicy::Missing => "missing".to_owned(),
            PullPolicy::Build => "build".to_owned(),
            PullPolicy::Never => "never".to_owned(),
            PullPolicy::Refresh => "refresh".to_owned(),
            PullPolicy::Every(time) => format!("every_{}", duration::format(*time)),
        };
        Some(Node::text(Default::default(), text))
    }
}
