//! Containers with devices of the Container Device Interface (CDI), and the hooks that come with them.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use swarm_worker_runtime::cdi;
use swarm_worker_runtime::container::{ContainerConfig, StartError};

use crate::support::{Place, within};

/// Start of all hooks. Finds the container's root as NVIDIA's hooks do: by the state and the configuration in the bundle.
const FIND_ROOT: &str = r#"#!/bin/sh -e
cd "$(dirname "$0")"
state=$(cat)
echo "$state" > "$1.state"
for kind in mnt pid net; do readlink /proc/self/ns/$kind; done > "$1.namespaces"
bundle=$(echo "$state" | sed 's/.*"bundle":"\([^"]*\)".*/\1/')
root=$bundle/$(sed 's/.*"root":{"path":"\([^"]*\)".*/\1/' "$bundle/config.json")
"#;

/// Specification of one device, with the hooks in the folder `DIR`.
const SPEC: &str = r#"
cdiVersion: 0.7.0
kind: test.com/card
containerEdits:
  env: [CARD=all]
  hooks:
  - {hookName: createRuntime, path: DIR/look, args: [look, runtime]}
  - {hookName: createContainer, path: DIR/change, args: [change, container]}
  - {hookName: startContainer, path: /bin/sh, args: [sh, -c, 'echo inside > /dev/shm/started']}
  - {hookName: poststop, path: DIR/note, args: [note, stop]}
devices:
- name: a
  containerEdits:
    env: [CARD=a]
    additionalGids: [44]
    deviceNodes:
    - {path: /dev/card/null, hostPath: /dev/null}
    - {path: /dev/card/loops, type: c, major: 10, minor: 237, permissions: r, uid: 0}
    mounts:
    - {hostPath: DIR/library, containerPath: /lib/card, options: [ro, nosuid, nodev, rbind, rprivate]}
"#;

/// Writes the specification and its hooks. Returns a configuration with the device.
fn with_card(place: &Place, script: &str, change: &str) -> ContainerConfig {
    let dir = place.path("cdi");
    fs::create_dir_all(dir.join("library")).expect("mkdir");
    fs::write(dir.join("library/libcard.so.1"), "driver").expect("write");
    fs::write(dir.join("card.yaml"), SPEC.replace("DIR", dir.to_str().expect("utf-8"))).expect("write");
    for (name, script) in
        [("look", "test -e \"$root/lib/card/libcard.so.1\""), ("change", change), ("note", "")]
    {
        fs::write(dir.join(name), format!("{FIND_ROOT}{script}\n")).expect("write");
        fs::set_permissions(dir.join(name), Permissions::from_mode(0o755)).expect("chmod");
    }
    let mut config = ContainerConfig { user: "web".into(), ..place.shell(script) };
    cdi::add_devices(&[dir], &["test.com/card=a".into()], &mut config).expect("a device");
    config
}

fn read(place: &Place, name: &str) -> String {
    fs::read_to_string(place.path("cdi").join(name)).unwrap_or_else(|e| panic!("{name}: {e}"))
}

#[tokio::test]
async fn a_device_comes_with_files_variables_and_hooks() {
    let place = Place::default();
    let script = r#"
        for kind in mnt pid net; do readlink /proc/self/ns/$kind; done
        echo "$CARD $(id -G | tr ' ' '\n' | grep -x 44) $(stat -c %u:%g:%t:%T /dev/card/null /dev/card/loops | xargs)"
        echo x > /dev/card/null && : < /dev/card/loops && echo usable
        cat /lib/card/libcard.so.1 /etc/libcard.so /tmp/libcard.so.1 /dev/shm/started
        grep -q ' /lib/card .* ro,nosuid,nodev' /proc/self/mounts && echo protected"#;
    let change = r#"ln -s /lib/card/libcard.so.1 "$root/etc/libcard.so"; mount --bind library "$root/tmp""#;
    let (exit, output) = place.run("a", with_card(&place, script, change)).await;
    let (namespaces, rest) = output.split_at(output.match_indices('\n').nth(2).expect("lines").0 + 1);
    assert_eq!(
        (exit.code, rest),
        (0, "a 44 33:34:1:3 0:34:a:ed\nusable\ndriverdriverdriverinside\nprotected"),
        "{output}"
    );
    // The hook that changes the container runs in its namespaces, the other one in those of the host.
    assert_eq!(read(&place, "container.namespaces"), namespaces);
    let own = ["mnt", "pid", "net"].map(|kind| fs::read_link(format!("/proc/self/ns/{kind}")).expect("link"));
    let own = own.map(|link| format!("{}\n", link.display())).concat();
    assert_eq!([read(&place, "runtime.namespaces"), read(&place, "stop.namespaces")], [own.clone(), own]);
    let state = |name: &str| serde_json::from_str::<serde_json::Value>(&read(&place, name)).expect("JSON");
    let container = state("container.state");
    assert_eq!(
        (&container["id"], &container["status"], &container["pid"]),
        (&"a".into(), &"creating".into(), &1.into())
    );
    assert!(Path::new(container["bundle"].as_str().expect("a path")).join("config.json").is_file());
    assert!(state("runtime.state")["pid"].as_i64().is_some_and(|pid| pid > 1));
    assert_eq!(state("stop.state")["status"], "stopped");
    place.containers.remove("a").await.expect("remove");
    place.assert_clean();
}

#[tokio::test]
async fn a_container_whose_hook_fails_does_not_start() {
    let place = Place::default();
    let config = with_card(&place, "echo never", "echo no driver >&2; exit 3");
    let failed = within(place.begin("a", config)).await;
    let Err(StartError::Failed { code: 125, message, .. }) = &failed else { panic!("{failed:?}") };
    assert!(
        message.starts_with("createContainer hook ") && message.ends_with("exit code 3: no driver"),
        "{message}"
    );
    assert_eq!(read(&place, "stop.state").matches("stopped").count(), 1);
    place.containers.remove("a").await.expect("remove");
    place.assert_clean();
}
