//! The daemon to which plugins of Docker's command line are sent.

use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;
use std::process::Command;

const PLUGIN: &str = r#"#!/bin/sh
if [ "$1" = docker-cli-plugin-metadata ]; then echo '{"SchemaVersion":"0.1.0","Vendor":"A"}'; else echo "$DOCKER_HOST"; fi
"#;

#[test]
fn a_flag_takes_precedence_over_docker_host() {
    let dir = tempfile::tempdir().unwrap();
    let plugin = dir.path().join("cli-plugins/docker-where");
    std::fs::create_dir(dir.path().join("cli-plugins")).unwrap();
    std::fs::write(&plugin, PLUGIN).unwrap();
    std::fs::set_permissions(&plugin, std::fs::Permissions::from_mode(0o755)).unwrap();
    let _listener = UnixListener::bind(dir.path().join("b")).unwrap();
    let [a, b] = ["a", "b"].map(|name| format!("unix://{}", dir.path().join(name).display()));
    for (flags, expected) in [(vec![], &a), (vec!["-H", b.as_str()], &b)] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_swarmctl"));
        command.env_clear().env("DOCKER_CONFIG", dir.path()).env("SWARM_CONFIG_DIR", dir.path());
        let output = command.env("DOCKER_HOST", &a).args(flags).args(["docker", "where"]).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), expected.as_str(), "{output:?}");
    }
}
