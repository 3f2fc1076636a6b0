//! Exports of a simulated cluster. `tests/tests/cluster/stacks/export.rs` has those of real managers.

use proptest::prelude::*;
use serde_json::json;
use swarm_stack::export;
use swarm_stack::plan::Cluster;
use swarm_types::data::{DataObject, DataSpec};
use swarm_types::meta::Annotations;
use swarm_types::network::{Network, NetworkSpec};

use super::Machine;
use super::plan::{deploy, steps};

/// A file with every setting, in the form of an export.
const ALL_KEYS: &str = include_str!("all-keys.yaml");

/// Returns a cluster with the stack, the network `shared` and the secret `key`.
fn deployed(text: &str) -> Cluster {
    let named = |name: &str| Annotations { name: name.into(), ..Annotations::default() };
    let spec = NetworkSpec { annotations: named("shared"), ..NetworkSpec::default() };
    let networks = vec![Network { id: "shared".into(), spec, ..Network::default() }];
    let spec = DataSpec { annotations: named("key"), ..DataSpec::default() };
    let data = vec![DataObject { id: "key".into(), spec, ..DataObject::default() }];
    let mut cluster = Cluster { networks, data, ..Cluster::default() };
    deploy(&mut cluster, &Machine::new(text).stack());
    cluster
}

/// Returns the export, whose deploy must change nothing.
fn exact_export(cluster: &mut Cluster) -> String {
    let export = export::stack("shop", cluster, false).expect("the stack exists");
    assert_eq!(export.warnings, [""; 0], "{}", export.text);
    assert_eq!(steps(&deploy(cluster, &Machine::new(&export.text).stack())), [""; 0], "{}", export.text);
    export.text
}

#[test]
fn every_setting_is_exported_as_it_was_written() {
    let text = exact_export(&mut deployed(ALL_KEYS));
    let differing = text.lines().zip(ALL_KEYS.lines()).find(|(exported, written)| exported != written);
    assert!(text == ALL_KEYS, "{differing:?}\n{text}");
}

#[test]
fn defaults_are_left_out() {
    let file = "services: {web: {image: 'web:1', init: false, deploy: {mode: replicated, update_config: {parallelism: 1}}}}";
    assert_eq!(
        exact_export(&mut deployed(file)),
        "services:\n  web:\n    image: web:1\n    pull_policy: missing\n"
    );
}

#[test]
fn objects_with_the_same_short_name_stay_apart() {
    let file = "
services: {web: {image: 'web:1', networks: [a, b, c], volumes: ['one:/a', 'two:/b']}}
networks: {a: {name: shared, external: true}, b: {name: shop_shared}, c: {name: default}}
volumes: {one: {name: db}, two: {name: shop_db, external: true}}";
    let text = exact_export(&mut deployed(file));
    assert!(text.contains("  shared_:\n    name: shared\n    external: true\n  shared: {}\n"), "{text}");
}

#[test]
fn a_viewers_export_cannot_be_deployed() {
    let cluster = deployed("services: {web: {image: 'web:1'}}");
    let hidden = deployed("services: {web: {image: 'web:1', labels: {token: (hidden)}}}");
    for export in [export::stack("shop", &cluster, true), export::stack("shop", &hidden, false)] {
        let errors = Machine::new(&export.unwrap().text).errors();
        assert!(errors.contains("a viewer has exported this file"), "{errors}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_text_survives(text in "\\PC{0,12}|[ \\t\\n\\r:#$'\"\\\\a0,{<|-]{0,8}|(a| a|\\t|\\n|\\n){0,6}|[a-z0-9.:_-]{1,6}") {
        let (value, key) = (text.replace('$', "$$"), format!("k{text}k").replace(['=', '{'], ""));
        let web = json!({"image": "web:1", "command": [value, "a"], "labels": {key: value}, "configs": ["site"]});
        let file = json!({"services": {"web": web}, "configs": {"site": {"content": value}}});
        let exported = exact_export(&mut deployed(&file.to_string()));
        let other: serde_json::Value = serde_yaml::from_str(&exported).unwrap();
        prop_assert_eq!(&other["configs"], &file["configs"]);
        prop_assert_eq!(&other["services"]["web"]["command"], &web["command"]);
    }
}
