//! Plans of deploys, applied to a simulated cluster.

use std::sync::Arc;

use swarm_stack::StackSpec;
use swarm_stack::plan::{
    Cluster, Difference, Needed, Plan, Return, Step, last_deploy, plan, refusals, way_back,
};
use swarm_types::data::{Content, DataKind, DataObject};
use swarm_types::network::Network;
use swarm_types::network::endpoint::PublishMode;
use swarm_types::service::phase::{Event, Proof};
use swarm_types::service::{Mode, Service};
use swarm_types::stack::{ReturnPoint, Stack};
use swarm_types::volume::Volume;

use super::specs::stack;

const SHOP: &str = "
services:
  web: {image: web:1, networks: [front], configs: [site], secrets: [key], volumes: [data:/data], deploy: {replicas: 2}}
  db: {image: db:1}
networks: {front: }
volumes: {data: {driver_opts: {type: nfs, device: \":/x\", o: addr=10.0.0.1}}}
configs: {site: {content: one}}
secrets: {key: {environment: KEY}}
";

fn shop(text: &str) -> StackSpec {
    super::Machine::new(text).variable("KEY", "k").stack()
}

/// Applies a plan, and fills in the fields that managers add to specs.
pub(super) fn deploy(cluster: &mut Cluster, stack: &StackSpec) -> Plan {
    let plan = plan(stack, cluster, true).expect("nothing is missing");
    for step in &plan.steps {
        match step {
            Step::CreateNetwork(spec) => {
                let id = format!("id-{}", cluster.networks.len()).as_str().into();
                cluster.networks.push(Network { id, spec: spec.clone(), ..Network::default() });
            }
            Step::CreateVolume(spec) => {
                cluster.volumes.push(Volume { spec: spec.clone(), ..Volume::default() });
            }
            Step::UpdateVolume(spec, _) => {
                let same = |volume: &&mut Volume| volume.spec.annotations.name == spec.annotations.name;
                cluster.volumes.iter_mut().find(same).expect("it is there").spec = spec.clone();
            }
            Step::CreateData(kind, spec) => put_data(cluster, *kind, spec, 1),
            Step::UpdateData { kind, spec, .. } => put_data(cluster, *kind, spec, 2),
            Step::CreateService(new) => {
                let spec = stored(cluster, new);
                cluster.services.push(Service { spec, ..Service::default() });
            }
            Step::UpdateService { old, new, .. } => {
                let spec = stored(cluster, new);
                let same =
                    |service: &&mut Service| service.spec.annotations.name == old.spec.annotations.name;
                let service = cluster.services.iter_mut().find(same).expect("it is there");
                service.releases =
                    swarm_types::testing::releases_after(std::mem::replace(&mut service.spec, spec));
            }
            Step::RetryService { .. } => {}
            Step::RemoveService(old) => {
                cluster.services.retain(|service| service.spec.annotations.name != old.spec.annotations.name);
            }
            Step::RemoveData(_, name) => cluster.data.retain(|data| data.spec.annotations.name != *name),
            Step::RemoveNetwork(name) => {
                cluster.networks.retain(|network| network.spec.annotations.name != *name);
            }
        }
    }
    plan
}

fn put_data(cluster: &mut Cluster, kind: DataKind, spec: &swarm_types::data::DataSpec, revision: u64) {
    let mut spec = spec.clone();
    cluster.data.retain(|data| data.spec.annotations.name != spec.annotations.name);
    let id = format!("{}-{revision}", spec.annotations.name).as_str().into();
    if kind == DataKind::Secret {
        spec.content = Content::default();
    }
    cluster.data.push(DataObject { id, kind, spec, revision, ..DataObject::default() });
}

fn stored(cluster: &Cluster, new: &swarm_stack::StackService) -> swarm_types::service::ServiceSpec {
    let mut spec = new.spec.clone();
    let task = Arc::make_mut(&mut spec.task);
    let host_ports = new.spec.endpoint.ports.iter().filter(|port| port.mode == PublishMode::Host);
    (task.gateway, task.job, task.host_ports) = (true, new.spec.mode.is_job(), host_ports.copied().collect());
    for (attachment, name) in task.networks.iter_mut().zip(&new.networks) {
        let network = cluster.networks.iter().find(|network| network.spec.annotations.name == *name);
        attachment.network = network.expect("made before").id;
    }
    for reference in &mut task.container.data {
        let data = cluster.data.iter().find(|data| data.spec.annotations.name == reference.name);
        reference.id = data.expect("made before").id;
    }
    for mount in &mut task.container.mounts {
        let volume = cluster.volumes.iter().find(|volume| volume.spec.annotations.name == mount.source);
        if let (swarm_types::container::MountKind::Volume(mount), Some(volume)) = (&mut mount.kind, volume) {
            mount.options.clone_from(&volume.spec.options);
        }
    }
    spec
}

fn changed(name: &str, differences: &[Difference]) -> String {
    let fields: Vec<String> =
        differences.iter().map(|d| format!("{}: {} → {}", d.field, d.old, d.new)).collect();
    format!("~{name} {}", fields.join(", "))
}

/// Returns the steps of a plan in a short notation.
pub(super) fn steps(plan: &Plan) -> Vec<String> {
    let step = |step: &Step| match step {
        Step::CreateNetwork(spec) => format!("+{}", spec.annotations.name),
        Step::CreateVolume(spec) => format!("+{}", spec.annotations.name),
        Step::CreateData(_, spec) => format!("+{}", spec.annotations.name),
        Step::UpdateData { spec, .. } => format!("~{}", spec.annotations.name),
        Step::CreateService(new) => format!("+{}", new.spec.annotations.name),
        Step::UpdateVolume(spec, differences) => changed(&spec.annotations.name, differences),
        Step::UpdateService { old, differences, .. } => changed(&old.spec.annotations.name, differences),
        Step::RetryService { old, .. } => format!("!{}", old.spec.annotations.name),
        Step::RemoveService(old) => format!("-{}", old.spec.annotations.name),
        Step::RemoveData(_, name) | Step::RemoveNetwork(name) => format!("-{name}"),
    };
    plan.steps.iter().map(step).collect()
}

#[test]
fn the_user_namespace_that_managers_choose_is_no_change() {
    use swarm_types::container::user_namespace::Userns::{Host, Private};
    let files = |more: &str| shop(&SHOP.replace("{image: db:1}", &format!("{{image: db:1{more}}}")));
    let db = |cluster: &Cluster| {
        let db = cluster.services.iter().find(|service| service.spec.annotations.name == "shop_db");
        db.unwrap().spec.task.container.privileges.userns
    };
    let mut cluster = Cluster::default();
    deploy(&mut cluster, &files(""));
    for service in &mut cluster.services {
        Arc::make_mut(&mut service.spec.task).container.privileges.userns = Private;
    }
    assert_eq!(steps(&deploy(&mut cluster, &files(""))), [""; 0]);
    let label = ", deploy: {labels: {swarmd.userns: host}}";
    for (more, userns) in [(", userns_mode: host", Host), ("", Private), (label, Host), ("", Private)] {
        let changes = steps(&deploy(&mut cluster, &files(more)));
        assert!(changes.len() == 1 && changes[0].contains("userns_mode"), "{more}: {changes:?}");
        assert_eq!(db(&cluster), userns, "{more}");
        assert_eq!(steps(&deploy(&mut cluster, &files(more))), [""; 0], "{more}");
    }
}

#[test]
fn the_label_that_dockers_client_adds_to_mounts_is_no_change() {
    let mut cluster = Cluster::default();
    deploy(&mut cluster, &shop(SHOP));
    let web =
        cluster.services.iter_mut().find(|service| service.spec.annotations.name == "shop_web").unwrap();
    let mount = &mut Arc::make_mut(&mut web.spec.task).container.mounts[0];
    let swarm_types::container::MountKind::Volume(volume) = &mut mount.kind else { panic!("no volume") };
    volume.labels.insert(swarm_types::meta::STACK_LABEL.to_owned(), "shop".to_owned());
    assert_eq!(steps(&deploy(&mut cluster, &shop(SHOP))), [""; 0]);
}

#[test]
fn a_second_deploy_changes_nothing() {
    let mut cluster = Cluster::default();
    let first = deploy(&mut cluster, &shop(SHOP));
    assert_eq!(
        steps(&first),
        ["+shop_front", "+shop_default", "+shop_data", "+shop_key", "+shop_site", "+shop_db", "+shop_web"]
    );
    let second = deploy(&mut cluster, &shop(SHOP));
    assert_eq!((steps(&second), second.unchanged.join(" ")), (vec![], "shop_db shop_web".into()));
}

#[test]
fn only_what_differs_is_changed() {
    let mut cluster = Cluster::default();
    deploy(&mut cluster, &shop(SHOP));
    let next = deploy(&mut cluster, &shop(&SHOP.replace("db:1", "db:2")));
    assert_eq!(
        steps(&next),
        ["~shop_db deploy.labels.com.docker.stack.image: db:1 → db:2, image: db:1 → db:2"]
    );
    let next =
        deploy(&mut cluster, &shop(&SHOP.replace("db:1", "db:2").replace("content: one", "content: two")));
    assert_eq!(steps(&next), ["~shop_site", "~shop_web configs.shop_site: as it was → new content"]);
    cluster.changed_secrets.insert("shop_key".into());
    let next =
        plan(&shop(&SHOP.replace("db:1", "db:2").replace("content: one", "content: two")), &cluster, false);
    assert_eq!(steps(&next.unwrap()), ["~shop_key", "~shop_web secrets.shop_key: as it was → new content"]);
}

#[test]
fn differences_read_as_in_a_file() {
    let mut cluster = Cluster::default();
    let text = |more: &str| format!("services: {{a: {{image: x, {more}}}}}\n");
    let old = "mem_limit: 512m, cpus: 0.5, environment: {A: 1, B: 2}, volumes: [/a:/a], deploy: {update_config: {delay: 90s}}";
    let new = "mem_limit: 1g, cpus: 0.5, environment: [A=2, B], volumes: [/a:/a:ro], deploy: {update_config: {delay: 0s}}";
    deploy(&mut cluster, &stack(&text(old)));
    let changed = steps(&plan(&stack(&text(new)), &cluster, false).unwrap());
    assert_eq!(
        changed,
        [
            "~shop_a deploy.resources.limits.memory: 512m → 1g, deploy.update_config.delay: 1m30s → 0s, environment.A: 1 → 2, \
          environment.B: 2 → (removed), volumes./a: /a create_host_path → /a read-only create_host_path"
        ]
    );
}

#[test]
fn pinned_secrets_keep_their_version() {
    let mut cluster = Cluster::default();
    let pinned = SHOP.replace("secrets: [key]", "secrets: [{source: key, pinned: true}]");
    deploy(&mut cluster, &shop(&pinned));
    cluster.changed_secrets.insert("shop_key".into());
    let next = deploy(&mut cluster, &shop(&pinned));
    assert_eq!(steps(&next), ["~shop_key"], "no service is updated");
    cluster.changed_secrets.clear();
    let next = plan(&shop(&pinned.replace("web:1", "web:2")), &cluster, false).unwrap();
    let Some(Step::UpdateService { new, .. }) = next.steps.last() else { panic!("{:?}", steps(&next)) };
    let ids: Vec<&str> = new.spec.task.container.data.iter().map(|data| data.id.as_str()).collect();
    assert_eq!(ids, ["shop_key-1", ""]);
}

#[test]
fn another_schedule_of_backups_changes_only_the_volume() {
    let file = |backup: &str| {
        shop(&format!(
            "services: {{db: {{image: db, volumes: ['data:/data']}}}}\nvolumes: {{data: {{{backup}}}}}"
        ))
    };
    let mut cluster = Cluster::default();
    deploy(&mut cluster, &file("x-backup: daily"));
    assert_eq!(steps(&deploy(&mut cluster, &file("x-backup: Daily"))), [""; 0]);
    let changed = file("x-backup: {schedule: '30 2 * * *', dump: pg_dump app}");
    assert_eq!(
        steps(&deploy(&mut cluster, &changed)),
        ["~shop_data x-backup.dump:  → pg_dump app, x-backup.method: freeze → dump, \
          x-backup.schedule: daily → 30 2 * * *"]
    );
    assert_eq!(
        steps(&deploy(&mut cluster, &file(""))),
        [""; 0],
        "a volume that the file says nothing about stays"
    );
}

#[test]
fn snapshots_and_a_standby_copy_are_turned_on_and_never_off() {
    let file = |keys: &str| {
        shop(&format!(
            "services: {{db: {{image: db, volumes: ['data:/data']}}}}\nvolumes: {{data: {{{keys}}}}}"
        ))
    };
    let mut cluster = Cluster::default();
    deploy(&mut cluster, &file(""));
    let started_at = swarm_types::time::Timestamp(1);
    cluster.volumes[0]
        .copies
        .insert("w1".into(), swarm_types::volume::VolumeCopy { started_at, ..Default::default() });
    let both = file("x-snapshots: true, x-standby: 1");
    let first = deploy(&mut cluster, &both);
    assert_eq!(steps(&first), ["~shop_data x-snapshots:  → true, x-standby:  → 1"]);
    let notes = first.notes.concat();
    assert!(
        notes.contains("unreachable for more than 8s") && notes.contains("volume move shop_data NODE"),
        "{notes}"
    );
    for stack in [both, file("")] {
        let again = deploy(&mut cluster, &stack);
        assert!(again.steps.is_empty() && again.notes.is_empty(), "{:?}", again.notes);
    }
    assert_eq!((cluster.volumes[0].spec.snapshots, cluster.volumes[0].spec.standby), (true, 1));
}

#[test]
fn a_volume_that_prevents_a_failover_is_named() {
    for (dumps, is_named) in
        [("", true), ("x-standby: 1", false), ("driver_opts: {type: nfs, device: ':/d', o: addr=nas}", false)]
    {
        let file = shop(&format!(
            "services: {{db: {{image: db, volumes: ['data:/data', 'dumps:/dumps']}}}}\n\
             volumes: {{data: {{x-standby: 1}}, dumps: {{{dumps}}}}}"
        ));
        let notes = deploy(&mut Cluster::default(), &file).notes.concat();
        assert_eq!(
            notes.contains("cannot fail over, because it also uses volume shop_dumps"),
            is_named,
            "{notes}"
        );
    }
}

#[test]
fn external_volumes_need_not_exist() {
    let text = "services: {a: {image: x, volumes: [data:/v]}}\nvolumes: {data: {external: true}}\n";
    let plan = plan(&stack(text), &Cluster::default(), false).unwrap();
    assert_eq!(steps(&plan), ["+shop_default", "+shop_a"]);
    assert!(
        plan.notes[0].starts_with("volume data is declared as external and does not exist yet"),
        "{:?}",
        plan.notes
    );
}

#[test]
fn a_scaled_service_stays_scaled_until_the_file_says_another_number() {
    let mut cluster = Cluster::default();
    deploy(&mut cluster, &shop(SHOP));
    let scale = |cluster: &mut Cluster| {
        let web = cluster.services.iter_mut().find(|service| service.spec.annotations.name == "shop_web");
        web.unwrap().spec.mode = Mode::Replicated { replicas: 7 };
    };
    scale(&mut cluster);
    let same = deploy(&mut cluster, &shop(SHOP));
    assert!(
        same.steps.is_empty() && same.notes[0].contains("keeps its number of replicas, 7"),
        "{:?}",
        same.notes
    );
    // The number also stays if the deploy changes another setting.
    deploy(&mut cluster, &shop(&SHOP.replace("web:1", "web:2")));
    assert_eq!(cluster.services[1].spec.mode, Mode::Replicated { replicas: 7 });
    deploy(&mut cluster, &shop(&SHOP.replace("replicas: 2", "replicas: 3")));
    assert_eq!(cluster.services[1].spec.mode, Mode::Replicated { replicas: 3 });
}

#[test]
fn what_the_files_have_no_more_goes_with_prune_alone() {
    let mut cluster = Cluster::default();
    deploy(&mut cluster, &shop(SHOP));
    let less = stack("services: {db: {image: db:1}}");
    assert!(plan(&less, &cluster, false).unwrap().steps.is_empty());
    let pruned = plan(&less, &cluster, true).unwrap();
    assert_eq!(steps(&pruned), ["-shop_web"], "a rollback needs the rest");
    cluster.services.retain(|service| service.spec.annotations.name != "shop_web");
    assert_eq!(steps(&plan(&less, &cluster, true).unwrap()), ["-shop_key", "-shop_site", "-shop_front"]);
}

#[test]
fn what_is_external_has_to_be_there() {
    let text = "services: {a: {image: x, networks: [n], secrets: [s]}}\n\
                networks: {n: {external: true}}\nsecrets: {s: {external: true, name: token}}\n";
    let missing = plan(&stack(text), &Cluster::default(), false).unwrap_err();
    assert_eq!(missing.len(), 2);
    assert!(
        missing[0].starts_with("network \"n\" is declared as external, but could not be found"),
        "{missing:?}"
    );
    assert!(missing[1].contains("secret \"token\"") && missing[1].contains("swarmctl secret create token"));
    assert!(!missing[1].contains("--label"), "{missing:?}");
    let name = stack(text).name;
    let own = stack(&text.replace("token", &format!("{name}_token")));
    let missing = plan(&own, &Cluster::default(), false).unwrap_err();
    assert!(missing[1].ends_with(&format!("`--label com.docker.stack.namespace={name}`")), "{missing:?}");
}

#[test]
fn a_file_without_subnets_accepts_those_of_an_existing_network() {
    let with = |subnet: &str| {
        shop(&SHOP.replace("{front: }", &format!("{{front: {{ipam: {{config: [{{subnet: {subnet}}}]}}}}}}")))
    };
    let mut cluster = Cluster::default();
    deploy(&mut cluster, &with("10.7.0.0/24"));
    assert_eq!(plan(&shop(SHOP), &cluster, false).unwrap().notes, [""; 0]);
    assert!(plan(&with("10.8.0.0/24"), &cluster, false).unwrap().notes[0].contains("ipam.config"));
}

#[test]
fn networks_that_are_there_stay_as_they_are_and_this_is_said() {
    let mut cluster = Cluster::default();
    deploy(&mut cluster, &shop(SHOP));
    let other = shop(&SHOP.replace("networks: {front: }", "networks: {front: {attachable: true}}"));
    let next = plan(&other, &cluster, false).unwrap();
    assert!(next.steps.is_empty());
    assert!(
        next.notes[0].contains("shop_front is left unchanged")
            && next.notes[0].contains("attachable: false → true")
    );
}

#[test]
fn a_volume_that_a_shorter_stack_has_created_is_refused_at_its_first_use() {
    let mut eu =
        shop("services: {db: {image: db, volumes: ['data:/d']}}\nvolumes: {data: {name: shop_eu_data}}");
    let mut cluster = Cluster::default();
    deploy(&mut cluster, &eu);
    eu.name = "shop_eu".into();
    let refusals = plan(&eu, &cluster, false).unwrap_err();
    assert!(refusals[0].starts_with("volume shop_eu_data already belongs to stack shop:"), "{refusals:?}");
    cluster.services[0].spec.annotations.labels.insert("com.docker.stack.namespace".into(), eu.name.clone());
    assert!(plan(&eu, &cluster, false).is_ok(), "a stack keeps what it uses");
}

#[test]
fn a_protection_that_an_existing_network_lacks_is_refused() {
    let with = |settings: &str| {
        shop(&SHOP.replace("networks: {front: }", &format!("networks: {{front: {{{settings}}}}}")))
    };
    let unencrypted = "driver_opts: {encrypted: 'false'}";
    for (weak, strong, word) in [("", "internal: true", "internal"), (unencrypted, "", "encrypted")] {
        let mut cluster = Cluster::default();
        deploy(&mut cluster, &with(weak));
        let refusals = plan(&with(strong), &cluster, false).unwrap_err();
        assert!(
            refusals[0].starts_with(&format!("network shop_front exists and is not {word}")),
            "{refusals:?}"
        );
        let mut cluster = Cluster::default();
        deploy(&mut cluster, &with(strong));
        assert_eq!(plan(&with(weak), &cluster, false).unwrap().notes.len(), 1, "{word}");
    }
}

#[test]
fn a_stack_returns_to_what_it_was_before_its_last_deploy() {
    let mut cluster = Cluster::default();
    deploy(&mut cluster, &shop(SHOP));
    let way = |cluster: &Cluster| {
        let step = |step: Return<'_>| match step {
            Return::RollBack(service) => format!("<{}", service.spec.annotations.name),
            Return::Restore(service, number) => format!("<{}@{number}", service.spec.annotations.name),
            Return::Remove(service) => format!("-{}", service.spec.annotations.name),
        };
        way_back("shop", cluster, last_deploy("shop", cluster).saturating_sub(1))
            .map(|way| way.into_iter().map(step).collect::<Vec<_>>().join(" "))
    };
    assert!(way(&cluster).unwrap_err().contains("was not deployed by"));
    cluster.record = Some(Stack::default());
    assert!(way(&cluster).unwrap_err().contains("deployed only once"));
    cluster.record = Some(Stack { return_point: Some(ReturnPoint::default()), ..Stack::default() });
    let more = SHOP.replace("db:1}", "db:2}\n  cache: {image: c}");
    deploy(&mut cluster, &shop(&more));
    assert_eq!(way(&cluster).unwrap(), "<shop_db -shop_cache");
    let db = cluster.services.iter_mut().find(|service| service.spec.annotations.name == "shop_db").unwrap();
    // Managers do a rollback in the same way.
    std::mem::swap(&mut db.spec, &mut db.releases.previous.as_mut().unwrap().spec);
    cluster.services.retain(|service| service.spec.annotations.name != "shop_cache");
    assert!(way(&cluster).unwrap_err().contains("nothing to roll back"));
}

#[test]
fn what_a_removed_service_needs_is_kept() {
    let mut cluster = Cluster::default();
    deploy(&mut cluster, &shop(SHOP));
    let less = "services: {db: {image: db:1}}";
    let pruned = deploy(&mut cluster, &shop(less));
    // The secret, the config and the network of the service are kept, because it could not be restored without them.
    assert_eq!(steps(&pruned), ["-shop_web"]);
    assert_eq!(pruned.kept.len(), 3);
}

#[test]
fn a_prune_keeps_external_objects_that_have_the_label_of_the_stack() {
    let (mut cluster, first) = (Cluster::default(), shop(SHOP));
    deploy(&mut cluster, &first);
    // A rollback of the prune would need the secret and the network of `web`.
    cluster.services.retain(|service| service.spec.annotations.name != "shop_web");
    let name = &first.name;
    let removals = |services: &str, is_declared: bool| {
        let declared = format!(
            "networks: {{n: {{external: true, name: {name}_front}}}}\nsecrets: {{s: {{external: true, name: {name}_key}}}}\n"
        );
        let text = format!("services: {services}\n{}", if is_declared { declared.as_str() } else { "" });
        let steps = plan(&shop(&text), &cluster, true).unwrap().steps;
        let is_removal = |step: &&Step| match step {
            Step::RemoveData(kind, _) => *kind == DataKind::Secret,
            Step::RemoveNetwork(network) => network.ends_with("_front"),
            _ => false,
        };
        steps.iter().filter(is_removal).count()
    };
    assert_eq!(removals("{db: {image: db:1}}", false), 2);
    assert_eq!(removals("{db: {image: db:1}}", true), 0);
    assert_eq!(removals("{db: {image: db:1, networks: [n], secrets: [s]}}", true), 0);
}

#[test]
fn a_volume_that_was_created_with_the_same_backup_schedule_needs_no_change() {
    let stack =
        shop("services: {db: {image: db:1, volumes: [data:/data]}}\nvolumes: {data: {x-backup: daily}}\n");
    let mut cluster = Cluster::default();
    deploy(&mut cluster, &stack);
    let policy = cluster.volumes[0].spec.backup.as_mut().unwrap();
    policy.method = swarm_types::volume::backup::BackupMethod::Labelled;
    let has_update = |cluster: &Cluster| {
        plan(&stack, cluster, true).unwrap().steps.iter().any(|step| matches!(step, Step::UpdateVolume(..)))
    };
    assert!(!has_update(&cluster));
    cluster.volumes[0].spec.backup.as_mut().unwrap().schedule = None;
    assert!(has_update(&cluster));
}

#[test]
fn a_prune_keeps_the_certificate_of_a_removed_service() {
    let mut cluster = Cluster::default();
    deploy(&mut cluster, &shop(SHOP));
    let db = cluster.services.iter_mut().find(|service| service.spec.annotations.name == "shop_db").unwrap();
    db.spec.certificates.insert("db.example".into(), "shop_key".into());
    cluster.services.retain(|service| service.spec.annotations.name == "shop_db");
    let removes_key = |cluster: &Cluster| {
        steps(&plan(&shop("services: {other: {image: db:1}}"), cluster, true).unwrap())
            .contains(&"-shop_key".to_owned())
    };
    assert!(!removes_key(&cluster));
    cluster.services[0].spec.certificates.clear();
    assert!(removes_key(&cluster));
}

#[test]
fn a_prune_keeps_the_last_spec_that_worked_as_long_as_a_later_one_has_not() {
    let file = |name: &str| {
        stack(&format!(
            "services: {{web: {{image: x, configs: [{name}]}}}}\nconfigs: {{{name}: {{content: text}}}}\n"
        ))
    };
    let mut cluster = Cluster::default();
    deploy(&mut cluster, &file("one"));
    deploy(&mut cluster, &file("two"));
    let kept = |cluster: &Cluster| {
        plan(&file("three"), cluster, true).unwrap().kept.iter().map(Needed::to_string).collect::<Vec<_>>()
    };
    assert_eq!(kept(&cluster), ["config shop_two"]);
    cluster.services[0].releases.current.note(Event::Began(Proof::Due));
    assert_eq!(kept(&cluster), ["config shop_one", "config shop_two"]);
}

#[test]
fn a_refusal_names_its_remedy() {
    let mut cluster = Cluster::default();
    deploy(&mut cluster, &stack("services: {web: {image: x, ports: ['8080:80']}}"));
    let refused = |service: &str, prune: bool| {
        let next = stack(&format!("services: {{{service}}}"));
        refusals(&next, &cluster, &plan(&next, &cluster, prune).unwrap()).join("\n")
    };
    let renamed = "site: {image: x, ports: ['8080:80']}";
    assert_eq!(refused(renamed, true), "");
    assert!(refused(renamed, false).ends_with("add --prune to remove it"));
    let with_step = renamed.replace("image: x", "image: x, x-pre_deploy: {command: up}");
    assert_eq!(refused(&with_step, true), "", "the managers hand the port over after the step");
    assert!(refused("web: {image: x, deploy: {mode: global}}", true).contains("rename it in the files"));
}

#[test]
fn a_limited_user_keeps_an_exemption_and_learns_why_a_network_is_missing() {
    let mut cluster = Cluster::default();
    deploy(&mut cluster, &stack("services: {db: {image: db:1, userns_mode: host}}"));
    cluster.is_limited = true;
    assert_eq!(steps(&plan(&stack("services: {db: {image: db:1}}"), &cluster, false).unwrap()), [""; 0]);
    let text = "services: {db: {image: db:1, networks: [proxy]}}\nnetworks: {proxy: {external: true}}\n";
    let missing = plan(&stack(text), &cluster, false).unwrap_err();
    assert!(missing[0].contains("your certificate is limited to stacks"), "{missing:?}");
}

#[test]
fn a_limited_user_deploys_without_a_collector_unless_an_admin_has_set_it() {
    let file = |options: &str| {
        stack(&format!(
            "services: {{web: {{image: a, logging: {{driver: fluentd, options: {{{options}}}}}}}}}"
        ))
    };
    let limited = |cluster: &Cluster, options: &str| {
        let mut cluster = Cluster { is_limited: true, ..cluster.clone() };
        let warnings = deploy(&mut cluster, &file(options)).warnings.len();
        assert_eq!(steps(&plan(&file(options), &cluster, false).unwrap()), [""; 0], "{options}");
        let log = &cluster.services[0].spec.task.container.log;
        format!("{warnings} {} {:?}", log.name, log.options.values())
    };
    let mut cluster = Cluster::default();
    assert_eq!(limited(&cluster, "fluentd-address: a, tag: t"), "1  []");
    assert_eq!(limited(&cluster, "tag: t"), r#"0 fluentd ["t"]"#);
    assert_eq!(deploy(&mut cluster, &file("fluentd-address: a")).warnings, [""; 0]);
    assert_eq!(limited(&cluster, "fluentd-address: a, tag: t"), r#"0 fluentd ["a", "t"]"#);
    assert_eq!(limited(&cluster, "fluentd-address: a, fluentd-async: 'true'"), r#"1 fluentd ["a"]"#);
    assert_eq!(limited(&cluster, "fluentd-address: b"), "1  []");
}
