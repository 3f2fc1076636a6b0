//! Devices that are found, with conflicts and priorities.

use super::super::spec::tests::NVIDIA;
use super::*;

fn file(path: &str, priority: usize, text: &str) -> SpecFile {
    SpecFile { path: path.into(), priority, content: Ok(text.into()) }
}

/// Specification of one device, which sets a variable.
fn device(kind: &str, name: &str, value: &str) -> String {
    format!(
        "cdiVersion: 0.6.0\nkind: {kind}\ncontainerEdits: {{env: [ALL={kind}]}}\ndevices: [{{name: '{name}', containerEdits: \
         {{env: [X={value}]}}}}]"
    )
}

fn variables(specs: &Specs, names: &[&str]) -> Result<String, String> {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    specs.edits(&names).map(|edits| edits.env.join(" "))
}

#[test]
fn devices_come_with_what_their_file_needs_once() {
    let files = [file("a", 0, &device("v/c", "x", "1")), file("b", 0, &device("v/c", "y", "2"))];
    let specs = Specs::read(&files);
    for (names, expected) in [
        (vec![], ""),
        (vec!["v/c=x"], "ALL=v/c X=1"),
        (vec!["v/c=x", "v/c=x"], "ALL=v/c X=1"),
        (vec!["v/c=y", "v/c=x"], "ALL=v/c X=2 ALL=v/c X=1"),
    ] {
        assert_eq!(variables(&specs, &names).as_deref(), Ok(expected), "{names:?}");
    }
    assert_eq!(specs.names(), ["v/c=x", "v/c=y"]);
    let both =
        Specs::read(&[file("a", 0, NVIDIA)]).edits(&["nvidia.com/gpu=0".into(), "nvidia.com/gpu=all".into()]);
    let paths: Vec<String> = both.unwrap().device_nodes.into_iter().map(|node| node.path).collect();
    assert_eq!(paths, ["/dev/nvidiactl", "/dev/nvidia0", "/dev/nvidia0", "/dev/nvidia1"]);
}

#[test]
fn the_last_folder_takes_precedence_and_equal_ones_conflict() {
    let [one, two, three] = ["1", "2", "3"].map(|value| device("v/c", "x", value));
    let specs = Specs::read(&[file("/etc/cdi/a.yaml", 0, &one), file("/run/a.yaml", 1, &two)]);
    assert_eq!(variables(&specs, &["v/c=x"]).as_deref(), Ok("ALL=v/c X=2"));
    let files = [file("/etc/a.yaml", 0, &one), file("/etc/b.yaml", 0, &two)];
    let conflict = variables(&Specs::read(&files), &["v/c=x"]).unwrap_err();
    assert!(conflict.contains("/etc/a.yaml and /etc/b.yaml"), "{conflict}");
    assert!(Specs::read(&files).names().is_empty());
    let [a, b] = files;
    let specs = Specs::read(&[a, b, file("/run/a.yaml", 1, &three)]);
    assert_eq!(variables(&specs, &["v/c=x"]).as_deref(), Ok("ALL=v/c X=3"));
}

#[test]
fn gpus_are_those_of_the_first_vendor() {
    let [nvidia, amd] = ["nvidia.com/gpu", "amd.com/gpu"].map(|kind| file(kind, 0, &device(kind, "0", "1")));
    let specs = Specs::read(&[amd]);
    assert_eq!(variables(&specs, &["gpu=0"]).as_deref(), Ok("ALL=amd.com/gpu X=1"));
    let specs = Specs::read(&[file("a", 0, &device("amd.com/gpu", "0", "2")), nvidia]);
    assert_eq!(variables(&specs, &["gpu=0"]).as_deref(), Ok("ALL=nvidia.com/gpu X=1"));
}

#[test]
fn what_is_missing_is_named() {
    let why = |files: &[SpecFile], name: &str| variables(&Specs::read(files), &[name]).unwrap_err();
    for name in ["gpu=all", "nvidia.com/gpu=all"] {
        let none = why(&[], name);
        assert!(none.starts_with(&format!("unresolvable CDI devices {name}")), "{none}");
        assert!(
            none.contains("/etc/cdi")
                && none.contains("nvidia-ctk cdi generate --output=/etc/cdi/nvidia.yaml")
        );
    }
    let other = why(&[file("a", 0, NVIDIA)], "nvidia.com/gpu=7");
    assert!(other.ends_with("this node has nvidia.com/gpu=0, nvidia.com/gpu=all"), "{other}");
    let invalid = why(&[file("/etc/cdi/a.yaml", 0, "kind: x")], "v/c=x");
    assert!(invalid.contains("/etc/cdi/a.yaml: "), "{invalid}");
    assert!(why(&[], "v/c=x").ends_with("no CDI specification in /etc/cdi or /var/run/cdi"));
}

#[test]
fn a_named_resource_has_the_device_of_its_kind_and_name() {
    let gpu = file("a", 0, &device("nvidia.com/gpu", "GPU-1f-22", "1"));
    let [one, two] =
        ["one.example/card", "two.example/card"].map(|kind| file(kind, 0, &device(kind, "x", "1")));
    let specs = Specs::read(&[gpu, one, two]);
    let found = |specs: &Specs, kind: &str, name: &str| {
        let found = specs.device_of(&NamedResource { kind: kind.into(), name: name.into() }, false);
        found.map_err(|why| format!("{why:?}"))
    };
    for (kind, name) in
        [("gpu", "GPU-1f-22"), ("GPU", "GPU-1f-22"), ("NVIDIA-GPU", "GPU-1f"), ("nvidia.com/gpu", "GPU-1f")]
    {
        assert_eq!(found(&specs, kind, name), Ok(Some("nvidia.com/gpu=GPU-1f-22".into())), "{kind}={name}");
    }
    assert_eq!(found(&specs, "license", "x"), Ok(None));
    assert!(found(&specs, "gpu", "GPU-1").unwrap_err().contains("this node has nvidia.com/gpu=GPU-1f-22"));
    assert!(found(&specs, "card", "x").unwrap_err().contains("use vendor/class"));
    assert_eq!(found(&specs, "two.example/card", "x"), Ok(Some("two.example/card=x".into())));
    let invalid = Specs::read(&[file("/etc/cdi/a.yaml", 0, "kind: x")]);
    assert!(found(&invalid, "gpu", "GPU-1f").unwrap_err().contains("/etc/cdi/a.yaml"));
    for specs in [&specs, &invalid, &Specs::default()] {
        let needed =
            specs.device_of(&NamedResource { kind: "NVIDIA-GPU".into(), name: "GPU-2".into() }, true);
        assert!(matches!(needed, Err(NoDevice::NotYet(_))), "{needed:?}");
    }
}
