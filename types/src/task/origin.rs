//! Origin of a task: why it was created, and why it got its node. `swarmctl why` shows both.

/// Decisions that led to a task. The default means that they were not recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Origin {
    /// Reason for its creation.
    pub cause: Cause,
    /// Reason for its node; the default in a global service.
    pub choice: Choice,
}

/// Reason why a task was created. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Cause {
    /// Not recorded.
    #[default]
    Unknown = 0,
    /// Its slot was empty.
    EmptySlot = 1,
    /// The task before it ended.
    TaskEnded = 2,
    /// The template of the service changed.
    SpecChanged = 3,
    /// The node of the task before it went down, or left the cluster.
    NodeDown = 4,
    /// That node was drained.
    NodeDrained = 5,
    /// That node was removed.
    NodeRemoved = 6,
    /// That node no longer met the constraints, or no longer had the reserved resources.
    NodeUnfit = 7,
    /// A volume of the task before it was moved, saved or restored.
    VolumeMoved = 8,
    /// The node of the task before it was shut down or rebooted.
    NodeShutDown = 9,
    /// Another node had fewer tasks than that of the task before it.
    Rebalanced = 10,
}

impl Cause {
    /// Returns the cause with this number; [`Cause::Unknown`] for those of later versions.
    pub fn from_number(number: u32) -> Cause {
        let all = [
            Cause::EmptySlot,
            Cause::TaskEnded,
            Cause::SpecChanged,
            Cause::NodeDown,
            Cause::NodeDrained,
            Cause::NodeRemoved,
            Cause::NodeUnfit,
            Cause::VolumeMoved,
            Cause::NodeShutDown,
            Cause::Rebalanced,
        ];
        all.into_iter().find(|cause| *cause as u32 == number).unwrap_or_default()
    }
}

/// Comparison of a task's node with the second best one, at the time of the placement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Choice {
    /// First criterion in which they differed.
    pub criterion: Criterion,
    /// Number of nodes that passed the filters.
    pub fitting: u32,
    /// Value of the criterion for the chosen node.
    pub chosen: u32,
    /// Value of the criterion for the second best node.
    pub second: u32,
}

/// Criterion by which the scheduler ranks nodes. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Criterion {
    /// Not recorded.
    #[default]
    Unknown = 0,
    /// No other node passed the filters.
    OnlyNode = 1,
    /// Recent failures of the template.
    Failures = 2,
    /// Tasks of the service among the nodes with the same label, by its placement preferences.
    Preference = 3,
    /// The node had the data of the task's volumes or folders.
    Data = 4,
    /// Tasks of the service on the node.
    TasksOfService = 5,
    /// All tasks on the node.
    Tasks = 6,
    /// The nodes were equal, so the order of their ids decided.
    NodeId = 7,
    /// The next node was under disk pressure.
    Disk = 8,
}

impl Criterion {
    /// Returns the criterion with this number; [`Criterion::Unknown`] for those of later versions.
    pub fn from_number(number: u32) -> Criterion {
        let all = [
            Criterion::OnlyNode,
            Criterion::Failures,
            Criterion::Preference,
            Criterion::Data,
            Criterion::TasksOfService,
            Criterion::Tasks,
            Criterion::NodeId,
            Criterion::Disk,
        ];
        all.into_iter().find(|criterion| *criterion as u32 == number).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_read_back_and_later_ones_are_unknown() {
        (0..=8).for_each(|number| assert_eq!(Cause::from_number(number) as u32, number));
        (0..=8).for_each(|number| assert_eq!(Criterion::from_number(number) as u32, number));
        assert_eq!(
            (Cause::from_number(99), Criterion::from_number(99)),
            (Cause::Unknown, Criterion::Unknown)
        );
    }
}
