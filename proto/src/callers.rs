//! Access rules for each RPC, which the managers enforce. A test compares the list with the `.proto` files, so that no
//! new RPC is forgotten.

/// Role of a client, as proved by its connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Caller {
    /// A client without a certificate, such as a node that wants to join.
    Anyone,
    /// A node whose certificate had already expired when it connected.
    Expired,
    /// A client with a worker's certificate.
    Worker,
    /// A client with a manager's certificate.
    Manager,
    /// A client with an admin's certificate, or on the local socket (root or group `swarm`).
    Admin,
    /// The server of the web interface, on its socket for logins.
    WebServer,
}

use Caller::{Admin, Anyone, Expired, Manager, WebServer, Worker};

const NODES: &[Caller] = &[Worker, Manager];
// Includes managers, because followers forward the calls of users to the leader.
const USERS: &[Caller] = &[Admin, Manager];
const MANAGERS: &[Caller] = &[Manager];
const WEB_SERVER: &[Caller] = &[WebServer];
const WEB_FORWARDED: &[Caller] = &[WebServer, Manager];
const ALL: &[Caller] = &[Anyone, Expired, Worker, Manager, Admin];

/// Path of each RPC, with the roles that may call it.
pub const ROLES: &[(&str, &[Caller])] = &[
    ("/swarm.v1.Ca/GetRootCertificate", ALL),
    ("/swarm.v1.Ca/JoinCluster", ALL),
    ("/swarm.v1.Ca/IssueDomainCertificate", NODES),
    ("/swarm.v1.Ca/RenewCertificate", &[Expired, Worker, Manager]),
    ("/swarm.v1.Ca/TrustRoot", NODES),
    ("/swarm.v1.Control/Apply", USERS),
    ("/swarm.v1.Control/DryRun", USERS),
    ("/swarm.v1.Control/CheckNetworks", USERS),
    ("/swarm.v1.Control/CreateData", USERS),
    ("/swarm.v1.Control/GetData", USERS),
    ("/swarm.v1.Control/ListData", USERS),
    ("/swarm.v1.Control/RemoveData", USERS),
    ("/swarm.v1.Control/UpdateData", USERS),
    ("/swarm.v1.Control/CreateVolume", USERS),
    ("/swarm.v1.Control/GetVolume", USERS),
    ("/swarm.v1.Control/ListVolumes", USERS),
    ("/swarm.v1.Control/RemoveVolume", USERS),
    ("/swarm.v1.Control/UseVolume", USERS),
    ("/swarm.v1.Control/MoveVolume", USERS),
    ("/swarm.v1.Control/SetVolumeBackup", USERS),
    ("/swarm.v1.Control/SaveVolumesNow", USERS),
    ("/swarm.v1.Control/ListVolumeBackups", USERS),
    ("/swarm.v1.Control/RestoreVolume", USERS),
    ("/swarm.v1.Control/UpdateVolume", USERS),
    ("/swarm.v1.Control/ExtendLeases", USERS),
    ("/swarm.v1.Control/SnapshotVolumes", USERS),
    ("/swarm.v1.Control/ListVolumeSnapshots", USERS),
    ("/swarm.v1.Control/RemoveVolumeSnapshot", USERS),
    ("/swarm.v1.Control/RollBackStackData", USERS),
    ("/swarm.v1.Control/SetBackupTarget", USERS),
    ("/swarm.v1.Control/GetBackupTarget", USERS),
    ("/swarm.v1.Control/UnlockBackupTarget", USERS),
    ("/swarm.v1.Control/CreateBackup", USERS),
    ("/swarm.v1.Control/GetBackupKeys", USERS),
    ("/swarm.v1.Control/CreateNetwork", USERS),
    ("/swarm.v1.Control/GetNetwork", USERS),
    ("/swarm.v1.Control/ListNetworks", USERS),
    ("/swarm.v1.Control/RemoveNetwork", USERS),
    ("/swarm.v1.Control/CreateService", USERS),
    ("/swarm.v1.Control/Events", USERS),
    ("/swarm.v1.Control/ListAuditRecords", USERS),
    ("/swarm.v1.Control/GetServiceHistory", USERS),
    ("/swarm.v1.Control/ListStacks", USERS),
    ("/swarm.v1.Control/GetCluster", USERS),
    ("/swarm.v1.Control/GetJoinTokens", USERS),
    ("/swarm.v1.Control/GetUnlockKey", USERS),
    ("/swarm.v1.Control/GetNode", USERS),
    ("/swarm.v1.Control/GetReasons", USERS),
    ("/swarm.v1.Control/ListVerdicts", USERS),
    ("/swarm.v1.Control/GetService", USERS),
    ("/swarm.v1.Control/GetTask", USERS),
    ("/swarm.v1.Control/IssueAdminCertificate", USERS),
    ("/swarm.v1.Control/RenewAdminCertificate", USERS),
    ("/swarm.v1.Control/ListAlerts", USERS),
    ("/swarm.v1.Control/ChangeAlerts", USERS),
    ("/swarm.v1.Control/TestAlerts", USERS),
    ("/swarm.v1.Control/ListImages", USERS),
    ("/swarm.v1.Control/ListNodes", USERS),
    ("/swarm.v1.Control/ListServices", USERS),
    ("/swarm.v1.Control/ListTasks", USERS),
    ("/swarm.v1.Control/LoadImage", USERS),
    ("/swarm.v1.Control/Logs", USERS),
    ("/swarm.v1.Control/PullImage", USERS),
    ("/swarm.v1.Control/PutRegistryLogin", USERS),
    ("/swarm.v1.Control/SetAcmeAccount", USERS),
    ("/swarm.v1.Control/ListDomains", USERS),
    ("/swarm.v1.Control/ChangeMiddlewares", USERS),
    ("/swarm.v1.Control/ListMiddlewares", USERS),
    ("/swarm.v1.Control/AddAddress", USERS),
    ("/swarm.v1.Control/ListAddresses", USERS),
    ("/swarm.v1.Control/RemoveAddress", USERS),
    ("/swarm.v1.Control/CheckDomain", USERS),
    ("/swarm.v1.Control/RemoveImage", USERS),
    ("/swarm.v1.Control/RemoveNode", USERS),
    ("/swarm.v1.Control/PreviewNodeLeave", USERS),
    ("/swarm.v1.Control/PreviewNodeLoss", USERS),
    ("/swarm.v1.Control/RemoveService", USERS),
    ("/swarm.v1.Control/RunService", USERS),
    ("/swarm.v1.Control/RebalanceServices", USERS),
    ("/swarm.v1.Control/GetBalance", USERS),
    ("/swarm.v1.Control/UpdateCluster", USERS),
    ("/swarm.v1.Control/UpdateNode", USERS),
    ("/swarm.v1.Control/UpdateService", USERS),
    ("/swarm.v1.Control/Watch", USERS),
    ("/swarm.v1.Dispatcher/FetchImage", NODES),
    ("/swarm.v1.Dispatcher/FindBuildStep", NODES),
    ("/swarm.v1.Dispatcher/FindImageSource", NODES),
    ("/swarm.v1.Dispatcher/GetRegistryLogin", NODES),
    ("/swarm.v1.Dispatcher/Goodbye", NODES),
    ("/swarm.v1.Dispatcher/Heartbeat", NODES),
    ("/swarm.v1.Dispatcher/ListServiceImages", NODES),
    ("/swarm.v1.Dispatcher/RenewLeases", NODES),
    ("/swarm.v1.Dispatcher/ReportCommand", NODES),
    ("/swarm.v1.Dispatcher/Serve", NODES),
    ("/swarm.v1.Dispatcher/Session", NODES),
    ("/swarm.v1.Dispatcher/UpdateNetworkStatus", NODES),
    ("/swarm.v1.Dispatcher/UpdateTaskStatus", NODES),
    ("/swarm.v1.Layers/GetManifests", NODES),
    ("/swarm.v1.Layers/ReadLayer", NODES),
    ("/swarm.v1.Layers/ReadSnapshot", NODES),
    ("/swarm.v1.LocalNode/FollowManagers", MANAGERS),
    // Except for `Info` and `ListBackups`, only available on the local socket and to clients of Docker's API.
    ("/swarm.v1.LocalNode/ConnectContainer", &[Admin]),
    ("/swarm.v1.LocalNode/DisconnectContainer", &[Admin]),
    ("/swarm.v1.LocalNode/FetchBackup", &[Admin]),
    ("/swarm.v1.LocalNode/Info", &[Admin]),
    ("/swarm.v1.LocalNode/Init", &[Admin]),
    ("/swarm.v1.LocalNode/Join", &[Admin]),
    ("/swarm.v1.LocalNode/Leave", &[Admin]),
    ("/swarm.v1.LocalNode/ListBackups", &[Admin]),
    ("/swarm.v1.LocalNode/ListOwnImages", &[Admin]),
    ("/swarm.v1.LocalNode/PutNetworkConfig", &[Admin]),
    ("/swarm.v1.LocalNode/RemoveNetworkConfig", &[Admin]),
    ("/swarm.v1.LocalNode/Restore", &[Admin]),
    ("/swarm.v1.LocalNode/Unlock", &[Admin]),
    ("/swarm.v1.NodeApi/Exec", USERS),
    ("/swarm.v1.NodeApi/GetUsage", USERS),
    ("/swarm.v1.NodeApi/GetUsageHistory", USERS),
    ("/swarm.v1.NodeApi/ListChangedFiles", USERS),
    ("/swarm.v1.NodeApi/ListOwnVolumes", USERS),
    ("/swarm.v1.NodeApi/ListProcesses", USERS),
    ("/swarm.v1.NodeApi/ListTaskContainers", USERS),
    ("/swarm.v1.NodeApi/SignalTaskContainer", USERS),
    ("/swarm.v1.NodeApi/RemoveTaskContainer", USERS),
    ("/swarm.v1.NodeApi/OpenPort", USERS),
    ("/swarm.v1.NodeApi/ReadFiles", USERS),
    ("/swarm.v1.NodeApi/RemoveOwnVolume", USERS),
    ("/swarm.v1.NodeApi/DigestOwnVolume", USERS),
    ("/swarm.v1.NodeApi/ReadOwnVolume", USERS),
    ("/swarm.v1.NodeApi/WriteOwnVolume", USERS),
    ("/swarm.v1.NodeApi/SetOwnVolumeAside", USERS),
    ("/swarm.v1.NodeApi/ImportOwnVolume", USERS),
    ("/swarm.v1.NodeApi/MeasureDirectories", USERS),
    ("/swarm.v1.NodeApi/ConnectDocker", USERS),
    ("/swarm.v1.NodeApi/TakeOwnSnapshots", USERS),
    ("/swarm.v1.NodeApi/ListOwnSnapshots", USERS),
    ("/swarm.v1.NodeApi/RestoreOwnSnapshot", USERS),
    ("/swarm.v1.NodeApi/RemoveOwnSnapshots", USERS),
    ("/swarm.v1.NodeApi/SaveVolumes", USERS),
    ("/swarm.v1.NodeApi/SaveClusterBackup", USERS),
    ("/swarm.v1.NodeApi/RestoreSavedVolume", USERS),
    ("/swarm.v1.NodeApi/ListSavedVolumes", USERS),
    ("/swarm.v1.NodeApi/CheckSavedVolume", USERS),
    ("/swarm.v1.NodeApi/RemoveSavedVolumes", USERS),
    ("/swarm.v1.NodeApi/UnlockRepository", USERS),
    ("/swarm.v1.NodeApi/BuildImage", USERS),
    ("/swarm.v1.NodeApi/CheckLogin", USERS),
    ("/swarm.v1.NodeApi/CommitContainer", USERS),
    ("/swarm.v1.NodeApi/GetDiskUsage", USERS),
    ("/swarm.v1.NodeApi/GetImage", USERS),
    ("/swarm.v1.NodeApi/PruneImages", USERS),
    ("/swarm.v1.NodeApi/PushImage", USERS),
    ("/swarm.v1.NodeApi/SaveImages", USERS),
    ("/swarm.v1.NodeApi/SearchImages", USERS),
    ("/swarm.v1.NodeApi/TagImage", USERS),
    ("/swarm.v1.NodeApi/WriteFiles", USERS),
    ("/swarm.v1.NodeApi/ReadLog", USERS),
    ("/swarm.v1.NodeApi/LoadOwnImages", USERS),
    ("/swarm.v1.NodeApi/PullOwnImage", USERS),
    ("/swarm.v1.NodeApi/FollowPull", USERS),
    ("/swarm.v1.NodeApi/RemoveOwnImage", USERS),
    ("/swarm.v1.NodeApi/ReadLogs", USERS),
    ("/swarm.v1.NodeApi/CheckOwnNetworks", USERS),
    ("/swarm.v1.NodeApi/CheckFirewall", USERS),
    ("/swarm.v1.NodeApi/FindClosedPorts", USERS),
    ("/swarm.v1.NodeApi/ListOwnImages", USERS),
    ("/swarm.v1.NodeApi/ListServedDomains", USERS),
    ("/swarm.v1.NodeApi/ReadRequests", USERS),
    ("/swarm.v1.NodeApi/FindImage", USERS),
    ("/swarm.v1.NodeApi/CopyImage", USERS),
    ("/swarm.v1.NodeApi/GetMachineState", USERS),
    ("/swarm.v1.NodeApi/ProbeAddress", MANAGERS),
    ("/swarm.v1.NodeApi/SurveyPaths", MANAGERS),
    ("/swarm.v1.NodeApi/OfferBuildStep", MANAGERS),
    ("/swarm.v1.NodeApi/OfferImage", MANAGERS),
    ("/swarm.v1.NodeApi/OfferSnapshot", MANAGERS),
    ("/swarm.v1.NodeApi/FetchSnapshot", MANAGERS),
    ("/swarm.v1.NodeApi/CompareOwnSnapshots", MANAGERS),
    // Only available on the local socket and to clients of Docker's API.
    ("/swarm.v1.Standalone/ChangeContainer", &[Admin]),
    ("/swarm.v1.Standalone/CreateContainer", &[Admin]),
    ("/swarm.v1.Standalone/CreateNetwork", &[Admin]),
    ("/swarm.v1.Standalone/CreateVolume", &[Admin]),
    ("/swarm.v1.Standalone/ListContainers", &[Admin]),
    ("/swarm.v1.Standalone/ListNetworks", &[Admin]),
    ("/swarm.v1.Standalone/PauseContainer", &[Admin]),
    ("/swarm.v1.Standalone/RemoveContainer", &[Admin]),
    ("/swarm.v1.Standalone/RemoveNetwork", &[Admin]),
    ("/swarm.v1.Standalone/SignalContainer", &[Admin]),
    ("/swarm.v1.Standalone/StartContainer", &[Admin]),
    ("/swarm.v1.Standalone/StopContainer", &[Admin]),
    ("/swarm.v1.Standalone/WaitContainer", &[Admin]),
    ("/swarm.v1.Standalone/WatchContainers", &[Admin]),
    ("/swarm.v1.Raft/JoinGroup", MANAGERS),
    ("/swarm.v1.Raft/LeaveGroup", MANAGERS),
    ("/swarm.v1.Raft/Snapshot", MANAGERS),
    ("/swarm.v1.Raft/Step", MANAGERS),
    ("/swarm.v1.WebAdmin/GetSso", USERS),
    ("/swarm.v1.WebAdmin/Invite", USERS),
    ("/swarm.v1.WebAdmin/ListLogins", USERS),
    ("/swarm.v1.WebAdmin/RevokeLogins", USERS),
    ("/swarm.v1.WebAdmin/SetSso", USERS),
    ("/swarm.v1.WebAdmin/UnblockUser", USERS),
    ("/swarm.v1.WebLogin/AcceptInvitation", WEB_FORWARDED),
    ("/swarm.v1.WebLogin/Authenticate", WEB_SERVER),
    ("/swarm.v1.WebLogin/BeginSso", WEB_FORWARDED),
    ("/swarm.v1.WebLogin/FinishSso", WEB_FORWARDED),
    ("/swarm.v1.WebLogin/GetWebServer", WEB_SERVER),
    ("/swarm.v1.WebLogin/LogOut", WEB_FORWARDED),
];

/// True if `caller` may call the RPC with this path. An RPC that is not in the list is always refused.
pub fn allowed(path: &str, caller: Caller) -> bool {
    ROLES.iter().any(|(p, callers)| *p == path && callers.contains(&caller))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// Every `rpc` of every `.proto` file, as a path.
    fn declared() -> BTreeSet<String> {
        let dir = "proto";
        let mut paths = BTreeSet::new();
        for file in std::fs::read_dir(dir).expect("proto folder") {
            let text = std::fs::read_to_string(file.expect("entry").path()).expect("readable");
            let mut service = "";
            for line in text.lines() {
                let word =
                    |prefix| line.trim().strip_prefix(prefix).and_then(|l: &str| l.split([' ', '(']).next());
                service = word("service ").unwrap_or(service);
                if let Some(rpc) = word("rpc ") {
                    paths.insert(format!("/swarm.v1.{service}/{rpc}"));
                }
            }
        }
        paths
    }

    #[test]
    fn every_rpc_has_a_line() {
        let lines: BTreeSet<String> = ROLES.iter().map(|(path, _)| (*path).to_owned()).collect();
        assert_eq!(declared(), lines);
        assert_eq!(lines.len(), ROLES.len(), "an RPC has two lines");
    }

    #[test]
    fn a_worker_is_no_manager() {
        assert!(!allowed("/swarm.v1.Control/CreateService", Worker));
        assert!(!allowed("/swarm.v1.Raft/Step", Worker));
        assert!(!allowed("/swarm.v1.Control/CreateService", Anyone));
        assert!(!allowed("/swarm.v1.Unknown/Rpc", Admin));
        assert!(allowed("/swarm.v1.Dispatcher/Session", Worker));
    }
}
