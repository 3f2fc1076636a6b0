//! The RPC whose row in [`crate::rights`] holds for each route of Docker's API. The calls that a route makes are checked too;
//! this check comes first because some routes act before a call, or do not pass its refusal on.

/// Method, path and RPC. In a path, `*` stands for one part and `**` for one or more.
pub type Route = (&'static str, &'static str, &'static str);

/// Every route. One that chooses between RPCs has the one that most users may call.
pub const ROUTES: &[Route] = &[
    ("GET", "/_ping", "/swarm.v1.LocalNode/Info"),
    ("GET", "/version", "/swarm.v1.LocalNode/Info"),
    ("GET", "/info", "/swarm.v1.LocalNode/Info"),
    ("GET", "/plugins", "/swarm.v1.LocalNode/Info"),
    ("GET", "/plugins/**/json", "/swarm.v1.LocalNode/Info"),
    ("GET", "/events", "/swarm.v1.Control/Events"),
    ("GET", "/system/df", "/swarm.v1.NodeApi/GetDiskUsage"),
    ("POST", "/auth", "/swarm.v1.NodeApi/CheckLogin"),
    ("GET", "/distribution/**/json", "/swarm.v1.NodeApi/FindImage"),
    ("POST", "/build", "/swarm.v1.NodeApi/BuildImage"),
    ("POST", "/grpc", "/swarm.v1.NodeApi/BuildImage"),
    ("POST", "/session", "/swarm.v1.NodeApi/BuildImage"),
    ("POST", "/build/prune", "/swarm.v1.NodeApi/PruneImages"),
    ("POST", "/commit", "/swarm.v1.NodeApi/CommitContainer"),
    ("GET", "/images/json", "/swarm.v1.LocalNode/ListOwnImages"),
    // `docker inspect NAME` goes on to the other kinds of objects only after status 404.
    ("GET", "/images/**/json", "/swarm.v1.LocalNode/ListOwnImages"),
    ("GET", "/images/**/history", "/swarm.v1.NodeApi/GetImage"),
    ("GET", "/images/search", "/swarm.v1.NodeApi/SearchImages"),
    ("GET", "/images/get", "/swarm.v1.NodeApi/SaveImages"),
    ("GET", "/images/**/get", "/swarm.v1.NodeApi/SaveImages"),
    ("POST", "/images/create", "/swarm.v1.NodeApi/FollowPull"),
    ("POST", "/images/load", "/swarm.v1.NodeApi/LoadOwnImages"),
    ("POST", "/images/prune", "/swarm.v1.NodeApi/PruneImages"),
    ("POST", "/images/**/tag", "/swarm.v1.NodeApi/TagImage"),
    ("POST", "/images/**/push", "/swarm.v1.NodeApi/PushImage"),
    ("DELETE", "/images/**", "/swarm.v1.NodeApi/RemoveOwnImage"),
    ("GET", "/swarm", "/swarm.v1.Control/GetCluster"),
    ("GET", "/swarm/unlockkey", "/swarm.v1.Control/GetUnlockKey"),
    ("POST", "/swarm/init", "/swarm.v1.LocalNode/Init"),
    ("POST", "/swarm/join", "/swarm.v1.LocalNode/Join"),
    ("POST", "/swarm/leave", "/swarm.v1.LocalNode/Leave"),
    ("POST", "/swarm/unlock", "/swarm.v1.LocalNode/Unlock"),
    ("POST", "/swarm/update", "/swarm.v1.Control/UpdateCluster"),
    ("GET", "/nodes", "/swarm.v1.Control/ListNodes"),
    ("GET", "/nodes/*", "/swarm.v1.Control/GetNode"),
    ("POST", "/nodes/*/update", "/swarm.v1.Control/UpdateNode"),
    ("DELETE", "/nodes/*", "/swarm.v1.Control/RemoveNode"),
    ("GET", "/services", "/swarm.v1.Control/ListServices"),
    ("GET", "/services/*", "/swarm.v1.Control/GetService"),
    ("GET", "/services/*/logs", "/swarm.v1.Control/Logs"),
    ("POST", "/services/create", "/swarm.v1.Control/CreateService"),
    ("POST", "/services/*/update", "/swarm.v1.Control/UpdateService"),
    ("DELETE", "/services/*", "/swarm.v1.Control/RemoveService"),
    ("GET", "/tasks", "/swarm.v1.Control/ListTasks"),
    ("GET", "/tasks/*", "/swarm.v1.Control/GetTask"),
    ("GET", "/tasks/*/logs", "/swarm.v1.Control/Logs"),
    ("GET", "/secrets", "/swarm.v1.Control/ListData"),
    ("GET", "/secrets/*", "/swarm.v1.Control/GetData"),
    ("POST", "/secrets/create", "/swarm.v1.Control/CreateData"),
    ("POST", "/secrets/*/update", "/swarm.v1.Control/UpdateData"),
    ("DELETE", "/secrets/*", "/swarm.v1.Control/RemoveData"),
    ("GET", "/configs", "/swarm.v1.Control/ListData"),
    ("GET", "/configs/*", "/swarm.v1.Control/GetData"),
    ("POST", "/configs/create", "/swarm.v1.Control/CreateData"),
    ("POST", "/configs/*/update", "/swarm.v1.Control/UpdateData"),
    ("DELETE", "/configs/*", "/swarm.v1.Control/RemoveData"),
    ("GET", "/networks", "/swarm.v1.Control/ListNetworks"),
    ("GET", "/networks/*", "/swarm.v1.Control/GetNetwork"),
    ("POST", "/networks/create", "/swarm.v1.Control/CreateNetwork"),
    ("POST", "/networks/prune", "/swarm.v1.Control/RemoveNetwork"),
    ("POST", "/networks/*/connect", "/swarm.v1.LocalNode/ConnectContainer"),
    ("POST", "/networks/*/disconnect", "/swarm.v1.LocalNode/DisconnectContainer"),
    ("DELETE", "/networks/*", "/swarm.v1.Control/RemoveNetwork"),
    ("GET", "/volumes", "/swarm.v1.Control/ListVolumes"),
    ("GET", "/volumes/*", "/swarm.v1.Control/GetVolume"),
    ("POST", "/volumes/create", "/swarm.v1.Control/CreateVolume"),
    ("POST", "/volumes/prune", "/swarm.v1.Control/RemoveVolume"),
    ("DELETE", "/volumes/*", "/swarm.v1.Control/RemoveVolume"),
    ("GET", "/containers/json", "/swarm.v1.Standalone/ListContainers"),
    ("GET", "/containers/*/json", "/swarm.v1.Standalone/ListContainers"),
    ("POST", "/containers/*/wait", "/swarm.v1.Standalone/ListContainers"),
    ("GET", "/containers/*/logs", "/swarm.v1.NodeApi/ReadLog"),
    ("GET", "/containers/*/top", "/swarm.v1.NodeApi/ListProcesses"),
    ("GET", "/containers/*/stats", "/swarm.v1.NodeApi/GetUsage"),
    ("GET", "/containers/*/changes", "/swarm.v1.NodeApi/ListChangedFiles"),
    ("GET", "/containers/*/archive", "/swarm.v1.NodeApi/ReadFiles"),
    ("GET", "/containers/*/export", "/swarm.v1.NodeApi/ReadFiles"),
    ("PUT", "/containers/*/archive", "/swarm.v1.NodeApi/WriteFiles"),
    ("POST", "/containers/*/attach", "/swarm.v1.NodeApi/Exec"),
    ("GET", "/containers/*/attach/ws", "/swarm.v1.NodeApi/Exec"),
    ("POST", "/containers/*/exec", "/swarm.v1.NodeApi/Exec"),
    ("POST", "/containers/*/resize", "/swarm.v1.NodeApi/Exec"),
    ("GET", "/exec/*/json", "/swarm.v1.NodeApi/Exec"),
    ("POST", "/exec/*/start", "/swarm.v1.NodeApi/Exec"),
    ("POST", "/exec/*/resize", "/swarm.v1.NodeApi/Exec"),
    ("POST", "/containers/create", "/swarm.v1.Standalone/CreateContainer"),
    ("POST", "/containers/prune", "/swarm.v1.Standalone/RemoveContainer"),
    ("POST", "/containers/*/start", "/swarm.v1.Standalone/StartContainer"),
    ("POST", "/containers/*/stop", "/swarm.v1.Standalone/StopContainer"),
    ("POST", "/containers/*/restart", "/swarm.v1.Standalone/StopContainer"),
    ("POST", "/containers/*/kill", "/swarm.v1.Standalone/SignalContainer"),
    ("POST", "/containers/*/pause", "/swarm.v1.Standalone/PauseContainer"),
    ("POST", "/containers/*/unpause", "/swarm.v1.Standalone/PauseContainer"),
    ("POST", "/containers/*/rename", "/swarm.v1.Standalone/ChangeContainer"),
    ("POST", "/containers/*/update", "/swarm.v1.Standalone/ChangeContainer"),
    ("DELETE", "/containers/*", "/swarm.v1.Standalone/RemoveContainer"),
    ("DELETE", "/containers/*/*", "/swarm.v1.Standalone/ChangeContainer"),
];

/// Returns the route of a request, whose path has no version.
pub fn find(method: &str, path: &[&str]) -> Option<&'static Route> {
    ROUTES.iter().find(|(known, pattern, _)| {
        *known == method && fits(&pattern.split('/').skip(1).collect::<Vec<_>>(), path)
    })
}

fn fits(pattern: &[&str], path: &[&str]) -> bool {
    match (pattern, path) {
        ([], []) => true,
        (["**", rest @ ..], _) => (1..=path.len()).any(|taken| fits(rest, &path[taken..])),
        ([wanted, rest @ ..], [part, more @ ..]) => (*wanted == "*" || wanted == part) && fits(rest, more),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rights::{RIGHTS, check};

    #[test]
    fn every_route_is_found_and_has_a_right() {
        for route in ROUTES {
            let (method, pattern, rpc) = route;
            let path = pattern.replace("**", "team/json").replace('*', "web");
            assert_eq!(find(method, &path.split('/').skip(1).collect::<Vec<_>>()), Some(route));
            assert!(RIGHTS.iter().any(|(known, ..)| known == rpc), "{rpc} has no row");
        }
        assert_eq!(find("DELETE", &["images"]), None);
    }

    #[test]
    fn a_viewer_changes_nothing_and_reads_no_files() {
        let viewer = swarm_types::rights::Rights::viewer();
        let unusual =
            ROUTES.iter().filter(|(method, _, rpc)| (*method == "GET") != check(rpc, &viewer).is_ok());
        let unusual: Vec<&str> = unusual.map(|(_, path, _)| *path).collect();
        let expected = [
            "/distribution/**/json",
            "/images/search",
            "/images/get",
            "/images/**/get",
            "/swarm/unlockkey",
            // The only `POST` that is allowed.
            "/containers/*/wait",
            "/containers/*/archive",
            "/containers/*/export",
            "/containers/*/attach/ws",
            "/exec/*/json",
        ];
        assert_eq!(unusual, expected);
    }
}
