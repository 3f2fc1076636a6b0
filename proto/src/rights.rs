//! The right that a user needs for each RPC. It holds for every client: Docker's API is translated to the same calls.
//! [`crate::callers`] separates users from nodes before.

use swarm_types::rights::Right::{Admin, Exec, Operate, View};
use swarm_types::rights::{Right, Rights};

use InStacks::{Created, Listed, Named, Open, Refused};

/// Treatment of a call by a user who is limited to stacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InStacks {
    /// It is about the whole cluster or a whole node, and is refused.
    Refused,
    /// It is about nothing that belongs to a stack.
    Open,
    /// The objects in the request must belong to the stacks, and so must all that it changes.
    Named,
    /// The objects that it creates must belong to the stacks.
    Created,
    /// The response has only the objects of the stacks.
    Listed,
}

/// Path of each RPC for users, with the right that it needs.
pub const RIGHTS: &[(&str, Right, InStacks)] = &[
    ("/swarm.v1.Ca/GetRootCertificate", View, Open),
    ("/swarm.v1.Ca/JoinCluster", View, Open),
    ("/swarm.v1.Control/RenewAdminCertificate", View, Open),
    ("/swarm.v1.Control/ListImages", View, Open),
    ("/swarm.v1.Control/ListAddresses", View, Open),
    ("/swarm.v1.Control/GetService", View, Named),
    ("/swarm.v1.Control/GetServiceHistory", View, Named),
    ("/swarm.v1.Control/ListStacks", View, Listed),
    ("/swarm.v1.Control/GetTask", View, Named),
    ("/swarm.v1.Control/GetNetwork", View, Named),
    ("/swarm.v1.Control/GetData", View, Named),
    ("/swarm.v1.Control/GetVolume", View, Named),
    ("/swarm.v1.Control/Logs", View, Named),
    ("/swarm.v1.Control/GetReasons", View, Named),
    ("/swarm.v1.Control/ListVerdicts", View, Listed),
    ("/swarm.v1.Control/PreviewNodeLoss", View, Listed),
    ("/swarm.v1.Control/GetCluster", View, Listed),
    ("/swarm.v1.Control/ListNodes", View, Listed),
    ("/swarm.v1.Control/GetNode", View, Listed),
    ("/swarm.v1.Control/ListServices", View, Listed),
    ("/swarm.v1.Control/ListTasks", View, Listed),
    ("/swarm.v1.Control/ListNetworks", View, Listed),
    ("/swarm.v1.Control/ListData", View, Listed),
    ("/swarm.v1.Control/ListVolumes", View, Listed),
    ("/swarm.v1.Control/ListDomains", View, Listed),
    ("/swarm.v1.Control/Watch", View, Listed),
    ("/swarm.v1.Control/Events", View, Listed),
    ("/swarm.v1.Control/ListAlerts", View, Refused),
    ("/swarm.v1.Control/ListMiddlewares", View, Refused),
    ("/swarm.v1.Control/CheckNetworks", View, Refused),
    ("/swarm.v1.Control/CheckDomain", View, Refused),
    ("/swarm.v1.Control/PreviewNodeLeave", View, Refused),
    ("/swarm.v1.Control/GetBalance", View, Refused),
    ("/swarm.v1.Control/GetBackupTarget", View, Refused),
    ("/swarm.v1.Control/PullImage", Operate, Named),
    ("/swarm.v1.Control/CreateService", Operate, Created),
    ("/swarm.v1.Control/CreateNetwork", Operate, Created),
    ("/swarm.v1.Control/CreateData", Operate, Created),
    ("/swarm.v1.Control/CreateVolume", Operate, Named),
    ("/swarm.v1.Control/Apply", Operate, Named),
    ("/swarm.v1.Control/UpdateService", Operate, Named),
    ("/swarm.v1.Control/RunService", Operate, Named),
    ("/swarm.v1.Control/RemoveService", Operate, Named),
    ("/swarm.v1.Control/RemoveNetwork", Operate, Named),
    ("/swarm.v1.Control/UpdateData", Operate, Named),
    ("/swarm.v1.Control/RemoveData", Operate, Named),
    ("/swarm.v1.Control/RemoveVolume", Operate, Named),
    ("/swarm.v1.Control/DryRun", Operate, Named),
    ("/swarm.v1.Control/RebalanceServices", Operate, Refused),
    ("/swarm.v1.Control/UseVolume", Operate, Refused),
    ("/swarm.v1.Control/MoveVolume", Operate, Refused),
    ("/swarm.v1.Control/LoadImage", Operate, Refused),
    ("/swarm.v1.Control/RemoveImage", Operate, Refused),
    ("/swarm.v1.Control/PutRegistryLogin", Operate, Refused),
    ("/swarm.v1.Control/UpdateCluster", Admin, Refused),
    ("/swarm.v1.Control/ListAuditRecords", Admin, Refused),
    ("/swarm.v1.Control/GetJoinTokens", Admin, Refused),
    ("/swarm.v1.Control/GetUnlockKey", Admin, Refused),
    ("/swarm.v1.Control/IssueAdminCertificate", Admin, Refused),
    ("/swarm.v1.Control/CreateBackup", Admin, Refused),
    ("/swarm.v1.Control/GetBackupKeys", Admin, Refused),
    ("/swarm.v1.Control/ChangeAlerts", Admin, Refused),
    ("/swarm.v1.Control/TestAlerts", Admin, Refused),
    ("/swarm.v1.Control/UpdateNode", Admin, Refused),
    ("/swarm.v1.Control/RemoveNode", Admin, Refused),
    ("/swarm.v1.Control/SetVolumeBackup", Admin, Refused),
    ("/swarm.v1.Control/SaveVolumesNow", Admin, Refused),
    ("/swarm.v1.Control/ListVolumeBackups", View, Refused),
    ("/swarm.v1.Control/RestoreVolume", Admin, Refused),
    ("/swarm.v1.Control/UpdateVolume", Operate, Refused),
    ("/swarm.v1.Control/ExtendLeases", Admin, Refused),
    ("/swarm.v1.Control/SnapshotVolumes", Operate, Refused),
    ("/swarm.v1.Control/ListVolumeSnapshots", View, Refused),
    ("/swarm.v1.Control/RemoveVolumeSnapshot", Operate, Refused),
    ("/swarm.v1.Control/RollBackStackData", Operate, Refused),
    ("/swarm.v1.Control/SetBackupTarget", Admin, Refused),
    ("/swarm.v1.Control/UnlockBackupTarget", Admin, Refused),
    ("/swarm.v1.Control/SetAcmeAccount", Admin, Refused),
    ("/swarm.v1.Control/ChangeMiddlewares", Admin, Refused),
    ("/swarm.v1.Control/AddAddress", Admin, Refused),
    ("/swarm.v1.Control/RemoveAddress", Admin, Refused),
    ("/swarm.v1.LocalNode/Info", View, Open),
    ("/swarm.v1.LocalNode/ListOwnImages", View, Open),
    ("/swarm.v1.LocalNode/ConnectContainer", Operate, Refused),
    ("/swarm.v1.LocalNode/DisconnectContainer", Operate, Refused),
    ("/swarm.v1.LocalNode/Init", Admin, Refused),
    ("/swarm.v1.LocalNode/Join", Admin, Refused),
    ("/swarm.v1.LocalNode/Leave", Admin, Refused),
    ("/swarm.v1.LocalNode/Unlock", Admin, Refused),
    ("/swarm.v1.LocalNode/PutNetworkConfig", Admin, Refused),
    ("/swarm.v1.LocalNode/RemoveNetworkConfig", Admin, Refused),
    ("/swarm.v1.LocalNode/ListBackups", Admin, Refused),
    ("/swarm.v1.LocalNode/FetchBackup", Admin, Refused),
    ("/swarm.v1.LocalNode/Restore", Admin, Refused),
    ("/swarm.v1.NodeApi/ListOwnImages", View, Open),
    ("/swarm.v1.NodeApi/ListProcesses", View, Named),
    ("/swarm.v1.NodeApi/ListChangedFiles", View, Named),
    ("/swarm.v1.NodeApi/ReadLog", View, Named),
    ("/swarm.v1.NodeApi/ReadLogs", View, Named),
    ("/swarm.v1.NodeApi/ReadRequests", View, Named),
    ("/swarm.v1.NodeApi/ListTaskContainers", View, Listed),
    ("/swarm.v1.NodeApi/GetUsage", View, Listed),
    ("/swarm.v1.NodeApi/GetUsageHistory", View, Listed),
    ("/swarm.v1.NodeApi/ListOwnVolumes", View, Listed),
    ("/swarm.v1.NodeApi/GetImage", View, Refused),
    ("/swarm.v1.NodeApi/GetDiskUsage", View, Refused),
    ("/swarm.v1.NodeApi/GetMachineState", View, Refused),
    ("/swarm.v1.NodeApi/CheckOwnNetworks", View, Refused),
    ("/swarm.v1.NodeApi/CheckFirewall", View, Refused),
    ("/swarm.v1.NodeApi/FindClosedPorts", View, Open),
    ("/swarm.v1.NodeApi/ListServedDomains", View, Refused),
    ("/swarm.v1.NodeApi/FindImage", Operate, Open),
    ("/swarm.v1.NodeApi/SignalTaskContainer", Operate, Refused),
    ("/swarm.v1.NodeApi/RemoveTaskContainer", Operate, Refused),
    ("/swarm.v1.NodeApi/RemoveOwnVolume", Operate, Refused),
    ("/swarm.v1.NodeApi/CheckLogin", Operate, Refused),
    ("/swarm.v1.NodeApi/SearchImages", Operate, Refused),
    ("/swarm.v1.NodeApi/TagImage", Operate, Refused),
    ("/swarm.v1.NodeApi/SaveImages", Operate, Refused),
    ("/swarm.v1.NodeApi/PushImage", Operate, Refused),
    ("/swarm.v1.NodeApi/PruneImages", Operate, Refused),
    ("/swarm.v1.NodeApi/BuildImage", Operate, Refused),
    ("/swarm.v1.NodeApi/LoadOwnImages", Operate, Refused),
    ("/swarm.v1.NodeApi/PullOwnImage", Operate, Refused),
    ("/swarm.v1.NodeApi/FollowPull", Operate, Refused),
    ("/swarm.v1.NodeApi/RemoveOwnImage", Operate, Refused),
    ("/swarm.v1.NodeApi/CopyImage", Operate, Refused),
    ("/swarm.v1.NodeApi/Exec", Exec, Named),
    ("/swarm.v1.NodeApi/OpenPort", Exec, Named),
    ("/swarm.v1.NodeApi/ReadFiles", Exec, Named),
    ("/swarm.v1.NodeApi/WriteFiles", Exec, Named),
    ("/swarm.v1.NodeApi/CommitContainer", Exec, Refused),
    ("/swarm.v1.NodeApi/ReadOwnVolume", Exec, Refused),
    ("/swarm.v1.NodeApi/WriteOwnVolume", Exec, Refused),
    ("/swarm.v1.NodeApi/DigestOwnVolume", Exec, Refused),
    ("/swarm.v1.NodeApi/SaveVolumes", Admin, Refused),
    ("/swarm.v1.NodeApi/SaveClusterBackup", Admin, Refused),
    ("/swarm.v1.NodeApi/RestoreSavedVolume", Admin, Refused),
    ("/swarm.v1.NodeApi/ListSavedVolumes", Admin, Refused),
    ("/swarm.v1.NodeApi/CheckSavedVolume", Admin, Refused),
    ("/swarm.v1.NodeApi/RemoveSavedVolumes", Admin, Refused),
    ("/swarm.v1.NodeApi/UnlockRepository", Admin, Refused),
    ("/swarm.v1.NodeApi/SetOwnVolumeAside", Admin, Refused),
    ("/swarm.v1.NodeApi/ImportOwnVolume", Admin, Refused),
    ("/swarm.v1.NodeApi/MeasureDirectories", Admin, Refused),
    ("/swarm.v1.NodeApi/ConnectDocker", Admin, Refused),
    ("/swarm.v1.NodeApi/TakeOwnSnapshots", Admin, Refused),
    ("/swarm.v1.NodeApi/ListOwnSnapshots", Admin, Refused),
    ("/swarm.v1.NodeApi/RestoreOwnSnapshot", Admin, Refused),
    ("/swarm.v1.NodeApi/RemoveOwnSnapshots", Admin, Refused),
    ("/swarm.v1.Standalone/ListContainers", View, Listed),
    ("/swarm.v1.Standalone/ListNetworks", View, Listed),
    ("/swarm.v1.Standalone/WatchContainers", View, Listed),
    ("/swarm.v1.Standalone/WaitContainer", View, Refused),
    ("/swarm.v1.Standalone/CreateContainer", Operate, Refused),
    ("/swarm.v1.Standalone/StartContainer", Operate, Refused),
    ("/swarm.v1.Standalone/StopContainer", Operate, Refused),
    ("/swarm.v1.Standalone/SignalContainer", Operate, Refused),
    ("/swarm.v1.Standalone/PauseContainer", Operate, Refused),
    ("/swarm.v1.Standalone/ChangeContainer", Operate, Refused),
    ("/swarm.v1.Standalone/RemoveContainer", Operate, Refused),
    ("/swarm.v1.Standalone/CreateNetwork", Operate, Refused),
    ("/swarm.v1.Standalone/RemoveNetwork", Operate, Refused),
    ("/swarm.v1.Standalone/CreateVolume", Operate, Refused),
    ("/swarm.v1.WebAdmin/Invite", Admin, Refused),
    ("/swarm.v1.WebAdmin/ListLogins", Admin, Refused),
    ("/swarm.v1.WebAdmin/RevokeLogins", Admin, Refused),
    ("/swarm.v1.WebAdmin/SetSso", Admin, Refused),
    ("/swarm.v1.WebAdmin/GetSso", Admin, Refused),
    ("/swarm.v1.WebAdmin/UnblockUser", Admin, Refused),
];

/// Checks that a user with limited `rights` may call the RPC with this path, and returns its treatment: [`InStacks::Open`]
/// for a user of the whole cluster.
///
/// # Errors
/// The reason for the user. An RPC without a row is refused.
pub fn check(path: &str, rights: &Rights) -> Result<InStacks, String> {
    let row = RIGHTS.iter().find(|(known, ..)| *known == path);
    let (right, in_stacks) = row.map_or((Admin, Refused), |(_, right, in_stacks)| (*right, *in_stacks));
    let needs = match (right, in_stacks) {
        (Admin, _) if !rights.has(right) => "the admin role",
        (Exec, _) if !rights.has(right) => "the operator role, without --no-exec",
        _ if !rights.has(right) => "the operator role",
        _ if rights.stacks().is_empty() => return Ok(Open),
        (_, Refused) => "a certificate that is not limited to stacks",
        _ => return Ok(in_stacks),
    };
    let call = path.rsplit('/').next().unwrap_or(path);
    Err(format!(
        "a user with the permissions `{rights}` may not call {call}: it needs {needs} (`swarmctl \
         admin-cert`)"
    ))
}

/// True for a call of users that may change something.
pub fn is_writing(path: &str) -> bool {
    RIGHTS.iter().any(|(known, right, _)| *known == path && *right != View)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::callers::{Caller, ROLES};

    #[test]
    fn every_rpc_for_users_has_a_row() {
        let for_users = ROLES.iter().filter(|(_, callers)| callers.contains(&Caller::Admin));
        let for_users: BTreeSet<&str> = for_users.map(|(path, _)| *path).collect();
        let rows: BTreeSet<&str> = RIGHTS.iter().map(|(path, ..)| *path).collect();
        let differing: Vec<_> = for_users.symmetric_difference(&rows).collect();
        assert!(differing.is_empty(), "in only one of ROLES and RIGHTS: {differing:?}");
        assert_eq!(rows.len(), RIGHTS.len(), "an RPC has two rows");
    }

    #[test]
    fn a_call_needs_its_right() {
        let may = |call: &str| {
            ["viewer", "operator,no-exec", "operator,stack=shop", "operator"]
                .map(|rights| check(&format!("/swarm.v1.{call}"), &rights.parse().unwrap()).is_ok())
        };
        assert_eq!(may("Control/Logs"), [true; 4]);
        assert_eq!(may("Control/UpdateService"), [false, true, true, true]);
        assert_eq!(may("NodeApi/Exec"), [false, false, true, true]);
        assert_eq!(may("NodeApi/ReadFiles"), [false, false, true, true]);
        assert_eq!(may("Standalone/CreateContainer"), [false, true, false, true]);
        for call in ["GetJoinTokens", "IssueAdminCertificate", "CreateBackup", "UpdateNode", "WithoutRow"] {
            assert_eq!(may(&format!("Control/{call}")), [false; 4], "{call}");
        }
    }
}
