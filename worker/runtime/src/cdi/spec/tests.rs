//! Files that are read, and files that are refused.

use proptest::prelude::*;

use super::*;

/// Output of `nvidia-ctk cdi generate`, shortened.
pub(crate) const NVIDIA: &str = r#"---
cdiVersion: 0.5.0
containerEdits:
  deviceNodes:
  - path: /dev/nvidiactl
  env:
  - NVIDIA_VISIBLE_DEVICES=void
  hooks:
  - args:
    - nvidia-cdi-hook
    - create-symlinks
    - --link
    - libcuda.so.1::/usr/lib/x86_64-linux-gnu/libcuda.so
    env:
    - NVIDIA_CTK_DEBUG=false
    hookName: createContainer
    path: /usr/bin/nvidia-cdi-hook
  mounts:
  - containerPath: /usr/bin/nvidia-smi
    hostPath: /usr/bin/nvidia-smi
    options: [ro, nosuid, nodev, rbind, rprivate]
devices:
- containerEdits:
    deviceNodes:
    - path: /dev/nvidia0
  name: "0"
- containerEdits:
    deviceNodes:
    - path: /dev/nvidia0
    - path: /dev/nvidia1
  name: all
kind: nvidia.com/gpu
"#;

fn read(text: &str) -> Result<Option<Spec>, String> {
    parse(text.as_bytes())
}

#[test]
fn a_specification_of_nvidia_is_read() {
    let spec = read(NVIDIA).unwrap().unwrap();
    assert_eq!((spec.kind.as_str(), spec.devices.len()), ("nvidia.com/gpu", 2));
    let hook = &spec.container_edits.hooks[0];
    assert_eq!((hook.hook_name, hook.args[1].as_str()), (Stage::CreateContainer, "create-symlinks"));
    assert_eq!(spec.container_edits.mounts[0].options, ["ro", "nosuid", "nodev", "rbind", "rprivate"]);
    assert_eq!((spec.devices[0].name.as_str(), spec.devices[1].container_edits.device_nodes.len()), ("0", 2));
}

#[test]
fn encodings_of_editors_and_json_mean_the_same() {
    let clean = read(NVIDIA).unwrap();
    assert_eq!(read(&format!("\u{feff}{NVIDIA}")).unwrap(), clean);
    assert_eq!(read(&NVIDIA.replace('\n', "\r\n")).unwrap(), clean);
    let json = r#"{"cdiVersion": "v1.0.0", "kind": "v.com/net",
	"annotations": {"a": "b"}, "containerEdits": {"env": null},
	"devices": [{"name": "x", "containerEdits": {"deviceNodes": [{"path": "/dev/x", "fileMode": 384}]}}]}"#;
    let yaml = "cdiVersion: 1.0.0\nkind: v.com/net\ndevices:\n- name: x\n  containerEdits:\n    deviceNodes:\n    - path: \
                /dev/x\n      fileMode: 0600\n";
    let [json, yaml] = [json, yaml].map(|text| read(text).unwrap().unwrap());
    assert_eq!(json.devices, yaml.devices);
    for empty in ["", "\n \r\n", "\u{feff}"] {
        assert_eq!(read(empty), Ok(None));
    }
}

#[test]
fn quoted_numbers_are_read_as_in_0_5_0() {
    let with_major = |major| NVIDIA.replace("/dev/nvidiactl", &format!("/dev/nvidiactl\n    major: {major}"));
    let spec = read(&with_major("\"195\"")).unwrap().unwrap();
    assert_eq!(spec.container_edits.device_nodes[0].major, 195);
    assert_eq!(read(&with_major("'195'")), read(&with_major("195")));
}

#[test]
fn invalid_specifications_are_refused_with_the_reason() {
    let device = |edits: &str| {
        format!("cdiVersion: 0.7.0\nkind: v/c\ndevices: [{{name: a, containerEdits: {{{edits}}}}}]")
    };
    assert!(read(&device("env: [A=1]")).is_ok());
    for (text, why) in [
        (device(""), "device a has no containerEdits"),
        (device("env: [A]"), "invalid environment variable"),
        (device("of_tomorrow: 1"), "of_tomorrow"),
        (device("hooks: [{hookName: now, path: /x}]"), "now"),
        (device("hooks: [{hookName: poststop, path: x}]"), "absolute path"),
        (device("deviceNodes: [{path: /dev/x, type: x}]"), "invalid type"),
        (device("deviceNodes: [{path: /dev/x, permissions: rx}]"), "invalid permissions"),
        (device("mounts: [{hostPath: /x, containerPath: x}]"), "absolute paths"),
        (device("env: [A=1]").replace("0.7.0", "2.0.0"), "version"),
        (device("env: [A=1]").replace("v/c", "v"), "invalid kind"),
        (device("env: [A=1]").replace("name: a", "name: a/b"), "invalid device name"),
        ("cdiVersion: 0.7.0\nkind: v/c\ndevices: []".into(), "no devices"),
        ("[".into(), ""),
        ("text".into(), ""),
    ] {
        let refused = read(&text).unwrap_err();
        assert!(refused.contains(why) && !refused.is_empty(), "{text}: {refused}");
    }
    assert_eq!(
        parse(b"a: \xff").unwrap_err(),
        "line 1: not UTF-8: save the file as UTF-8, or convert it with iconv"
    );
}

/// Pieces that replace parts of a valid file.
const PIECES: &[&str] = &[
    "",
    "\n",
    "\r",
    "\t",
    "  ",
    "- ",
    ": ",
    "[",
    "]",
    "{",
    "}",
    "\"",
    "'",
    "&a ",
    "*a",
    "<<: ",
    "|",
    ">",
    "#",
    "!!int ",
    "---",
    "...",
    "null",
    "-1",
    "99999999999999999999",
    "0x",
    "0888",
    "\0",
    "\u{feff}",
    "ä",
    "kind",
    "devices",
    "containerEdits",
];

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 2000,
        failure_persistence: None,
        rng_seed: proptest::test_runner::RngSeed::Fixed(7),
        ..ProptestConfig::default()
    })]

    #[test]
    fn damaged_files_never_panic(
        changes in prop::collection::vec((0..NVIDIA.len(), 0..40_usize, prop::sample::select(PIECES)), 1..8),
    ) {
        let mut text = NVIDIA.to_owned();
        for (from, length, piece) in changes {
            let from = (0..=from.min(text.len())).rev().find(|at| text.is_char_boundary(*at)).unwrap_or(0);
            let to = (from + length..).find(|at| *at >= text.len() || text.is_char_boundary(*at)).unwrap();
            text.replace_range(from..to.min(text.len()), piece);
        }
        // A change of the line ends has no effect either.
        let plain = read(&text);
        if !text.contains('\r') && plain.is_ok() {
            prop_assert_eq!(plain, read(&text.replace('\n', "\r\n")));
        }
    }

    #[test]
    fn any_bytes_give_a_result(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        // An error always has a reason.
        prop_assert!(parse(&bytes).err().is_none_or(|why| !why.is_empty()));
    }
}
