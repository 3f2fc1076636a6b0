//! The log collectors in the files of a user who is limited to stacks. Only an admin may choose one, because the node connects to it.

use std::sync::Arc;

use swarm_types::container::LogDriver;
use swarm_types::meta::Labels;
use swarm_types::service::ServiceSpec;
use swarm_types::valid::is_log_option;

/// Keeps the collector that an admin has given to `old` if the files have its address, and otherwise removes the driver. Returns a
/// warning if that differs from the files.
pub(super) fn limit(new: &mut ServiceSpec, old: Option<&ServiceSpec>) -> Option<String> {
    let wanted = new.task.container.log.clone();
    let (common, of_driver) = split(&wanted);
    if of_driver.is_empty() {
        return None;
    }
    let stored = old.map(|old| &old.task.container.log);
    let stored =
        stored.filter(|stored| stored.name == wanted.name && stored.collector() == wanted.collector());
    let (log, effect) = match stored {
        Some(stored) => {
            let options = common.into_iter().chain(split(stored).1).collect();
            (LogDriver { name: stored.name.clone(), options }, "keeps the options of its log driver")
        }
        None => (LogDriver::default(), "gets the default log driver"),
    };
    let warning = (log != wanted).then(|| {
        format!(
            "service {} {effect}: a user who is limited to stacks cannot configure `{}`. Have an admin deploy this stack once",
            new.annotations.name, wanted.name
        )
    });
    Arc::make_mut(&mut new.task).container.log = log;
    warning
}

/// Returns the options that all drivers have, and those of this one.
fn split(log: &LogDriver) -> (Labels, Labels) {
    log.options.clone().into_iter().partition(|(key, _)| is_log_option("", key))
}
