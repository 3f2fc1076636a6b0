//! User namespaces of containers: root in the container is an unprivileged user on the host.

use crate::meta::Labels;
use crate::task::ContainerStatus;

/// Label of a service that stands for `--userns=host`, which Docker's client lacks for services. Its value is `host`.
pub const USERNS_LABEL: &str = "swarmd.userns";

/// User namespace that a container asks for (`--userns`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Userns {
    /// No choice: the container runs in the host's, as in every release before user namespaces. Managers, and for
    /// standalone containers the node, replace it with `Private` where user namespaces are on.
    #[default]
    Unset,
    /// The host's, by the user's choice (`--userns=host`).
    Host,
    /// An own one, unless the container or the node rules it out; then the node reports the reason. The container also gets
    /// the default AppArmor profile.
    Private,
    /// The same as `Private`, except that the container does not start if it cannot have one. Managers choose it for the
    /// services of users who are limited to stacks, and for all services with `--user-namespaces=require`.
    Required,
}

impl Userns {
    /// Returns the choice for containers that follow the setting of a cluster or node.
    pub fn of_setting(is_on: bool) -> Userns {
        if is_on { Userns::Private } else { Userns::Unset }
    }

    /// True if the container requests a user namespace of its own.
    pub fn is_own(self) -> bool {
        matches!(self, Userns::Private | Userns::Required)
    }

    /// Returns the reason why a container with this choice has no user namespace; `None` if its node has reported none.
    pub fn reason_for_none(self, status: &ContainerStatus) -> Option<&str> {
        match self {
            Userns::Unset => Some("user namespaces were off when its settings were made"),
            Userns::Host => Some("it has --userns=host"),
            Userns::Private | Userns::Required => {
                Some(status.without_userns.as_str()).filter(|reason| !reason.is_empty())
            }
        }
    }
}

/// Returns the error of a task with [`Userns::Required`] that cannot have a user namespace for this reason.
pub fn refusal(why: &str) -> String {
    format!(
        "the task requires a user namespace, but {why}: change that, or have an admin exempt the service with --userns=host"
    )
}

/// True if the labels of a service choose the host's user namespace.
pub fn has_host_label(labels: &Labels) -> bool {
    labels.get(USERNS_LABEL).is_some_and(|value| value == "host")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::container::ContainerSpec;

    fn container(userns: Userns) -> ContainerSpec {
        let mut spec = ContainerSpec::default();
        spec.privileges.userns = userns;
        spec
    }

    #[test]
    fn no_choice_needs_host_access() {
        for spec in [Userns::Host, Userns::Private].map(container) {
            assert!(!spec.needs_privileges());
        }
    }

    #[test]
    fn only_an_own_namespace_changes_how_a_container_runs() {
        let [unset, host, private] = [Userns::Unset, Userns::Host, Userns::Private].map(container);
        assert!(unset.runs_as(&host) && host.runs_as(&unset));
        assert!(!private.runs_as(&unset) && !host.runs_as(&private));
    }
}
