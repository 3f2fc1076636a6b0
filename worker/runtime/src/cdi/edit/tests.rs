//! Configurations with devices.

use super::super::spec::parse;
use super::*;

/// Files of a node: a character device, a folder, and nothing else.
fn look(path: &Path) -> io::Result<Found> {
    match path.to_str() {
        Some("/dev/gpu") => Ok(Found { device: Some((DeviceKind::Character, (195, 7))), mode: 0o660 }),
        Some("/lib") => Ok(Found { device: None, mode: 0o755 }),
        _ => Err(io::ErrorKind::NotFound.into()),
    }
}

/// Applies edits in YAML to a configuration.
fn applied(edits: &str, mut config: ContainerConfig) -> Result<ContainerConfig, String> {
    let text = format!("cdiVersion: 1.1.0\nkind: v/c\ndevices: [{{name: a, containerEdits: {{{edits}}}}}]");
    let spec = parse(text.as_bytes()).unwrap().unwrap();
    apply(spec.devices[0].container_edits.clone(), &mut config, &look)?;
    Ok(config)
}

#[test]
fn numbers_of_a_device_file_come_from_the_node_unless_given() {
    let number = |node: &str| -> Result<_, String> {
        let node = applied(&format!("deviceNodes: [{{{node}}}]"), ContainerConfig::default())?
            .device_nodes
            .remove(0);
        Ok((node.kind, node.number, node.mode, node.access))
    };
    let rwm = || "rwm".to_owned();
    for (node, expected) in [
        ("path: /dev/gpu", (DeviceKind::Character, (195, 7), 0o660, rwm())),
        ("path: /dev/x, hostPath: /dev/gpu, fileMode: 438", (DeviceKind::Character, (195, 7), 0o666, rwm())),
        ("path: /dev/x, type: b, major: 8, minor: 1", (DeviceKind::Block, (8, 1), 0o666, rwm())),
        ("path: /dev/x, type: p, permissions: none", (DeviceKind::Pipe, (0, 0), 0o666, String::new())),
    ] {
        assert_eq!(number(node), Ok(expected), "{node}");
    }
    for (node, why) in [
        ("path: /dev/x", "/dev/x does not exist on this node"),
        ("path: /lib", "/lib is not a device"),
        ("path: /dev/gpu, type: b", "not a device of type b"),
    ] {
        let refused = number(node).unwrap_err();
        assert!(refused.contains(why), "{refused}");
    }
}

#[test]
fn mounts_have_the_options_of_the_specification() {
    let mount = "mounts: [{hostPath: /lib, containerPath: /l, options: [ro, nosuid, noexec, bind, rslave]}]";
    let target = |target: &str| config::Mount::Tmpfs {
        target: target.into(),
        size_bytes: 0,
        mode: 0,
        options: vec![],
    };
    let before = ContainerConfig { mounts: vec![target("/l"), target("/m")], ..ContainerConfig::default() };
    let bind = config::Mount::Bind {
        source: "/lib".into(),
        target: "/l".into(),
        read_only: true,
        propagation: Propagation::Rslave,
        non_recursive: true,
        writable_below: true,
        subpath: String::new(),
        fill: false,
        options: vec!["nosuid".into(), "noexec".into()],
    };
    assert_eq!(applied(mount, before).unwrap().mounts, [target("/m"), bind]);
    let gone =
        applied("mounts: [{hostPath: /lib/libcuda.so.1, containerPath: /l}]", ContainerConfig::default());
    assert!(gone.unwrap_err().contains("generate the CDI specification again"));
    let other = applied("mounts: [{hostPath: x, containerPath: /l, type: nfs}]", ContainerConfig::default());
    assert!(other.unwrap_err().contains("nfs is not supported"));
}

#[test]
fn variables_groups_and_hooks_are_added() {
    let env = vec!["A=0".into(), "B=1".into(), "A".into()];
    let edits = "env: [A=2], additionalGids: [0, 44], hooks: [{hookName: poststart, path: /h, args: [h, x], timeout: 3}]";
    let config = applied(edits, ContainerConfig { env, ..ContainerConfig::default() }).unwrap();
    assert_eq!(
        (config.env, config.groups),
        (vec!["B=1".to_owned(), "A=2".to_owned()], vec!["44".to_owned()])
    );
    let args = vec!["h".to_owned(), "x".to_owned()];
    let hook = config::Hook {
        stage: config::Stage::Poststart,
        path: "/h".into(),
        args,
        env: vec![],
        timeout_s: Some(3),
    };
    assert_eq!(config.hooks, [hook]);
}

#[test]
fn edits_without_effect_are_refused() {
    for edits in ["netDevices: [{hostInterfaceName: eth1, name: eth0}]", "intelRdt: {closID: a}"] {
        assert!(applied(edits, ContainerConfig::default()).unwrap_err().contains("not supported"));
    }
}
