//! Variables that have gone missing, and external objects that outlive their stack.

use swarm_stack::StackSpec;
use swarm_stack::plan::{Cluster, Step, plan, refusals, removal};
use swarm_types::stack::Stack;

use super::Machine;

fn stack(service: &str, variables: &[(&str, &str)]) -> StackSpec {
    let text = format!("services: {{db: {{image: db, {service}}}}}");
    variables.iter().fold(Machine::new(&text), |machine, (name, value)| machine.variable(name, value)).stack()
}

fn deploy(cluster: &mut Cluster, stack: &StackSpec) -> Result<(), String> {
    let refusals = refusals(stack, cluster, &plan(stack, cluster, false).expect("nothing is missing"));
    refusals.is_empty().ok_or_else(|| refusals.join("\n"))?;
    let declared = super::plan::deploy(cluster, stack).declared;
    cluster.record = Some(Stack { declared, ..Stack::default() });
    Ok(())
}

#[test]
fn a_variable_that_had_a_value_must_stay_set() {
    for service in [
        "environment: {P: '${V}'}",
        "environment: [V]",
        "command: 'run $V'",
        "x-pre_deploy: {command: 'a $V'}",
    ] {
        let mut cluster = Cluster::default();
        deploy(&mut cluster, &stack(service, &[])).unwrap();
        deploy(&mut cluster, &stack(service, &[("V", "secret")])).unwrap();
        // Files without the variable, such as an export, leave it on record.
        deploy(&mut cluster, &stack("", &[])).unwrap();
        let why = deploy(&mut cluster, &stack(service, &[])).unwrap_err();
        assert!(why.contains(":1: the variable V is not set, but had a value"), "{why}");
        deploy(&mut cluster, &stack("environment: {P: '${V:-}'}", &[])).unwrap();
        deploy(&mut cluster, &stack(service, &[("V", "")])).unwrap();
        deploy(&mut cluster, &stack(service, &[])).unwrap();
    }
}

#[test]
fn a_deploy_without_steps_still_records_its_variables() {
    let (mut cluster, stack) = (Cluster::default(), stack("command: $V", &[("V", "run")]));
    deploy(&mut cluster, &stack).unwrap();
    assert!(!plan(&stack, &cluster, false).unwrap().has_effect());
    cluster.record = Some(Stack::default());
    assert!(plan(&stack, &cluster, false).unwrap().has_effect());
}

#[test]
fn sources_ports_and_allowlists_need_their_variables_from_the_first_deploy_on() {
    let first_deploy = |service, variables| deploy(&mut Cluster::default(), &stack(service, variables));
    for (service, part) in [
        ("volumes: ['${D:-/srv}/${V}/db:/data']", "the source of a mount"),
        ("volumes: [{type: bind, source: '/srv/$V', target: /data}]", "the source of a mount"),
        ("command: a$V, ports: ['${V}:5432:80']", "a port"),
        ("deploy: {labels: {traefik.http.middlewares.a.ipAllowList.sourceRange: '$V'}}", "an allowlist"),
        ("deploy: {labels: ['traefik.http.middlewares.a.ipwhitelist.sourcerange=$V']}", "an allowlist"),
    ] {
        let why = first_deploy(service, &[]).unwrap_err();
        assert!(why.contains(&format!("V is not set, but is part of {part}:")), "{why}");
        first_deploy(service, &[("V", "")]).unwrap();
    }
    for service in ["volumes: ['/srv:/data$V']", "volumes: ['/srv${V:-}:/data']", "labels: {a: '$V'}"] {
        first_deploy(service, &[]).unwrap();
    }
}

#[test]
fn external_objects_outlive_the_stack_although_they_have_its_label() {
    let file = |secret: &str, network: &str| {
        let text = format!(
            "services: {{db: {{image: db, secrets: [key], configs: [own], networks: [back]}}}}
secrets: {{key: {{name: key, {secret}}}}}
configs: {{own: {{content: a}}}}
networks: {{back: {{name: back, {network}}}}}"
        );
        Machine::new(&text).variable("KEY", "k").stack()
    };
    let (mut cluster, own) = (Cluster::default(), file("environment: KEY", ""));
    deploy(&mut cluster, &own).unwrap();
    assert_eq!(removal(&own.name, &cluster).len(), 4);
    deploy(&mut cluster, &file("external: true", "external: true")).unwrap();
    let steps = removal(&own.name, &cluster);
    assert!(
        matches!(&steps[..], [Step::RemoveService(_), Step::RemoveData(_, name)] if name.ends_with("_own")),
        "{steps:?}"
    );
}

#[test]
fn volumes_from_is_refused() {
    let source = Machine::new("services: {db: {image: db}, copy: {image: copy, volumes_from: [db]}}");
    let errors = swarm_stack::specs(&source.load(&["compose.yaml"]), "shop", &source).errors;
    assert!(errors[0].text.contains("`volumes_from` is not supported"), "{errors:?}");
}
