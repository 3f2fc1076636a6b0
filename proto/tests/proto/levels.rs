//! The table of feature levels agrees with the `.proto` files of the releases, and no release can undo one of its settings.

use std::collections::BTreeSet;

use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};
use swarm_proto::level::released_clients::{complete_cluster, complete_service, hide_schedule, show_ports};
use swarm_proto::level::{self, CURRENT, Kind, RELEASES, Row, TABLE};
use swarm_proto::v1;
use swarm_proto::v1::restart_policy::Condition;
use swarm_types::cluster::ClusterSpec;
use swarm_types::container::user_namespace::Userns;
use swarm_types::network::port_source;
use swarm_types::service::ServiceSpec;
use swarm_types::testing;

use crate::layout::Field;

/// Returns the stored fields of each level.
fn releases() -> Vec<Vec<Field>> {
    let root = std::env::current_dir().expect("the directory of the package");
    let recorded = std::fs::read_dir(root.join("../tests/releases")).unwrap();
    let count = recorded.filter(|entry| entry.as_ref().unwrap().path().is_dir()).count();
    assert_eq!(count, CURRENT as usize, "after a release, raise CONTAINER_LEVEL and name the next one");
    let released = RELEASES[..count].iter().map(|name| root.join("../tests/releases").join(name));
    released
        .chain([root.to_owned()])
        .map(|at| crate::layout::stored(&crate::layout::read(&at.join("proto"))))
        .collect()
}

fn name(field: &Field) -> String {
    format!("{}.{}", field.parent, field.name)
}

#[test]
fn every_added_field_and_value_has_its_row() {
    let releases = releases();
    let first =
        |is_it: &dyn Fn(&Field) -> bool| releases.iter().position(|all| all.iter().any(is_it)).unwrap();
    let mut added = BTreeSet::new();
    for field in releases.last().unwrap() {
        let level = first(&|then| (&then.parent, then.number) == (&field.parent, field.number));
        // Messages without fields, such as `GlobalJob`, exist from their first use.
        if level > first(&|then| then.parent == field.parent || then.of_type == field.parent) {
            added.insert((level, name(field)));
        }
    }
    let rows = TABLE.iter().filter(|row| !row.is_value);
    let rows: BTreeSet<_> = rows.map(|row| (row.level as usize, row.name.to_owned())).collect();
    let missing: Vec<_> = added.difference(&rows).collect();
    assert!(missing.is_empty(), "add to proto/src/level/table.rs, as `setting` or `harmless`: {missing:?}");
    let wrong: Vec<_> = rows.difference(&added).collect();
    assert!(wrong.is_empty(), "these levels have not added these fields: {wrong:?}");
}

#[test]
fn the_manual_has_the_level_and_the_date_of_every_release() {
    let [page, changelog] =
        ["../docs/compatibility.md", "../CHANGELOG.md"].map(|path| std::fs::read_to_string(path).unwrap());
    let table = page.lines().skip_while(|line| !line.starts_with("| Release | Level |")).skip(2);
    let rows = table.take_while(|line| line.starts_with('|'));
    let rows: Vec<String> =
        rows.map(|row| row.split('|').skip(1).take(2).collect::<Vec<_>>().join("|")).collect();
    // The builds of 0.1.0 share a row. The next release needs one from its first setting on.
    let mut expected = vec![" [0.1.0](older-releases.md#builds-of-010) | 0 to 2 ".to_owned()];
    for (level, name) in (0..).zip(RELEASES).skip(3) {
        if level < CURRENT || settings().any(|row| row.level == level) {
            expected.push(format!(" {name} | {level} "));
        }
        let has_date = changelog.contains(&format!("\n## {name} (20"));
        assert!(has_date || level == CURRENT, "CHANGELOG.md needs the heading `## {name} (YYYY-MM-DD)`");
    }
    assert_eq!(rows, expected, "update the table of feature levels in docs/compatibility.md");
}

fn encode(number: u32, content: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    encode_key(number, WireType::LengthDelimited, &mut out);
    encode_varint(content.len() as u64, &mut out);
    [&out, content].concat()
}

fn encode_number(number: u32, value: u32) -> Vec<u8> {
    let mut out = Vec::new();
    encode_key(number, WireType::Varint, &mut out);
    encode_varint(value.into(), &mut out);
    out
}

/// Returns an encoded field with a value that uses the setting of `row`.
fn example(all: &[Field], field: &Field, row: &Row) -> Vec<u8> {
    let is_enum = all.iter().any(|value| value.parent == field.of_type && value.count == "value");
    let content = match row.name {
        "Privileges.userns" => return encode_number(field.number, v1::Userns::Private as u32),
        "ContainerSpec.privileges" => {
            v1::Privileges { privileged: true, ..Default::default() }.encode_to_vec()
        }
        "ContainerSpec.log" if row.is_value => {
            v1::LogDriver { name: "gelf".into(), ..Default::default() }.encode_to_vec()
        }
        "Cluster.alerts" => {
            v1::Alerts { silences: [("a".into(), 1)].into(), ..Default::default() }.encode_to_vec()
        }
        "Cluster.admin_certificates" => {
            encode(2, &v1::AdminCertificate { rights: "viewer".into(), ..Default::default() }.encode_to_vec())
        }
        "VolumeBackupPolicy.schedule" => b"CRON_TZ=Europe/Berlin 0 4 * * *".to_vec(),
        "Port.host_ip" if row.level == 8 => b"0.0.0.0".to_vec(),
        "AdminCertificate.rights" | "BrowserLogin.rights" if row.level == 8 => b"operator,no-host".to_vec(),
        "SsoProvider.rules" if row.level == 8 => b"group=ops,role=operator,no-host".to_vec(),
        "AlertReceiver.format" => b"heartbeat".to_vec(),
        _ if field.of_type == "number" || is_enum => return encode_number(field.number, 1),
        _ if field.of_type == "bytes" => b"x".to_vec(),
        _ => Vec::new(),
    };
    encode(field.number, &content)
}

/// Returns a message of the type `root` for each place in it where the setting of `row` can be.
fn examples(all: &[Field], root: &str, row: &Row) -> Vec<Vec<u8>> {
    let is_harmless =
        |field: &Field| TABLE.iter().any(|row| row.kind == Kind::Harmless && row.name == name(field));
    let mut found = Vec::new();
    for field in all.iter().filter(|field| field.parent == root && !is_harmless(field)) {
        let is_value = |value: &&Field| value.parent == field.of_type && value.count == "value";
        if name(field) == row.name {
            found.push(example(all, field, row));
        } else if let Some(value) = all.iter().filter(is_value).find(|value| name(value) == row.name) {
            found.push(encode_number(field.number, value.number));
        } else if !all.iter().any(|value| is_value(&value)) {
            found.extend(examples(all, &field.of_type, row).iter().map(|inner| encode(field.number, inner)));
        }
    }
    found
}

/// Returns what is left of a message that a release has decoded and encoded again.
fn through(release: &[Field], message: &str, mut bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    while !bytes.is_empty() {
        let before = bytes;
        let (number, wire_type) = decode_key(&mut bytes).unwrap();
        let value = usize::try_from(decode_varint(&mut bytes).unwrap()).unwrap();
        let (content, rest) = bytes.split_at(if wire_type == WireType::Varint { 0 } else { value });
        bytes = rest;
        match release.iter().find(|field| field.parent == message && field.number == number) {
            None => {}
            Some(field) if wire_type == WireType::Varint || field.of_type == "bytes" => {
                out.extend(&before[..before.len() - rest.len()]);
            }
            Some(field) => out.extend(encode(number, &through(release, &field.of_type, content))),
        }
    }
    out
}

fn settings() -> impl Iterator<Item = &'static Row> {
    TABLE.iter().filter(|row| row.kind != Kind::Harmless)
}

#[test]
fn every_setting_raises_the_level_and_is_refused_for_older_managers() {
    let today = releases().pop().unwrap();
    for row in settings() {
        let entries = examples(&today, "Transaction", row);
        let objects = examples(&today, "Object", row);
        let of_entries = entries.iter().map(|entry| level::needed::<v1::Transaction>(entry));
        let of_object = |object: &Vec<u8>| level::needed::<v1::SnapshotChunk>(&encode(2, object));
        // Some places are within a newer setting. None at all: the row is only within harmless fields.
        assert_eq!(of_entries.chain(objects.iter().map(of_object)).min(), Some(row.level), "{}", row.name);
        for object in &objects {
            let added = level::added(None, &v1::Object::decode(&object[..]).unwrap());
            for level in 0..=CURRENT {
                let is_accepted = level::check(&added, &testing::manager("m2"), level).is_ok();
                assert_eq!(is_accepted, level >= of_object(object), "{} at level {level}", row.name);
            }
        }
    }
}

/// Lets each release that lacks a setting read a spec with it and send it back. Returns the settings that are refused.
fn update_by_releases<M: level::Stored + PartialEq + std::fmt::Debug>(
    plain: &M,
    complete: fn(&M, &mut M) -> Result<(), String>,
) -> BTreeSet<&'static str> {
    let releases = releases();
    let (mut refused, mut kept) = (BTreeSet::new(), 0);
    for row in settings() {
        for example in examples(releases.last().unwrap(), M::NAME, row) {
            let stored = M::decode(&[plain.encode_to_vec(), example].concat()[..]).unwrap();
            assert!(level::added(Some(plain), &stored).iter().any(|used| used.name == row.name), "{row:?}");
            for release in &releases[..row.level as usize] {
                let mut sent = M::decode(&through(release, M::NAME, &stored.encode_to_vec())[..]).unwrap();
                if let Err(refusal) = complete(&stored, &mut sent) {
                    assert!(refusal.contains("upgrade swarmctl"), "{refusal}");
                    refused.insert(row.name);
                    continue;
                }
                let lost = level::added(Some(&sent), &stored);
                assert!(lost.is_empty(), "{lost:?}");
                kept += 1;
            }
        }
    }
    assert!(kept > 10, "{kept}");
    refused
}

#[test]
fn updates_by_releases_keep_every_setting_or_are_refused() {
    let service = v1::ServiceSpec::from(&testing::service("web").build());
    let refused = update_by_releases(&service, complete_service);
    let newer = settings().filter(|row| row.level == 3 && refused.contains(row.name));
    // 80a0fc7 cannot have read the messages around these, and is refused for them.
    let newer: Vec<_> = newer.map(|row| row.name).collect();
    assert_eq!(newer, ["Privileges.labels"]);
    let cluster = ClusterSpec { user_namespaces: None, ..ClusterSpec::default() };
    let cluster = v1::ClusterSpec { published_ports: "open".into(), ..(&cluster).into() };
    assert_eq!(update_by_releases(&cluster, complete_cluster), BTreeSet::new());
}

#[test]
fn no_release_turns_off_required_user_namespaces() {
    let spec = |on, required| v1::ClusterSpec {
        published_ports: "open".into(),
        user_namespaces: Some(on),
        user_namespaces_required: required,
        ..v1::ClusterSpec::default()
    };
    let stored = spec(true, Some(true));
    assert!(complete_cluster(&stored, &mut spec(false, None)).is_err());
    assert!(complete_cluster(&stored, &mut spec(true, None)).is_ok());
    assert!(complete_cluster(&spec(true, Some(false)), &mut spec(false, None)).is_ok());
    let mut current = v1::ClusterSpec { sender_level: CURRENT, ..spec(false, Some(false)) };
    assert!(complete_cluster(&stored, &mut current).is_ok());
}

#[test]
fn every_release_scales_a_service_that_requires_a_user_namespace() {
    let spec = |replicas| {
        let service = testing::service("web").replicas(replicas);
        service.with(|_, task| task.container.privileges.userns = Userns::Required).build()
    };
    let (stored, scaled) = (v1::ServiceSpec::from(&spec(1)), v1::ServiceSpec::from(&spec(2)));
    for release in &releases() {
        let mut sent =
            v1::ServiceSpec::decode(&through(release, "ServiceSpec", &scaled.encode_to_vec())[..]).unwrap();
        complete_service(&stored, &mut sent).unwrap();
        assert_eq!(ServiceSpec::try_from(sent), Ok(spec(2)));
    }
}

#[test]
fn a_node_whose_level_the_first_release_has_dropped_has_that_of_its_version() {
    for (version, expected) in [("", None), ("0.1.0", Some(0)), ("0.2.0", Some(3)), ("0.3.0", Some(4))] {
        let mut node = testing::manager("m1");
        (node.description.container_level, node.description.engine_version) = (0, version.into());
        assert_eq!(level::of_node(&node), expected, "{version}");
    }
}

#[test]
fn a_client_that_knows_a_setting_removes_it() {
    let mut stored = v1::ServiceSpec::from(&testing::service("web").build());
    let plain = stored.clone();
    stored.pre_deploy = Some(v1::PreDeploy { command: vec!["migrate".into()], ..Default::default() });
    for sender_level in [0, CURRENT] {
        let mut sent = v1::ServiceSpec { sender_level, ..plain.clone() };
        complete_service(&stored, &mut sent).unwrap();
        assert_eq!(sent.pre_deploy, None);
    }
}

#[test]
fn a_client_without_schedules_cannot_make_a_scheduled_job_retry_forever() {
    let with_restart = |spec: &v1::ServiceSpec, condition: Condition, max_attempts: u64| {
        let mut spec = spec.clone();
        let policy = v1::RestartPolicy { condition: condition.into(), max_attempts, ..Default::default() };
        spec.task.as_mut().unwrap().restart = Some(policy);
        spec
    };
    let plain = with_restart(&v1::ServiceSpec::from(&testing::service("job").build()), Condition::None, 0);
    let scheduled = v1::ServiceSpec { schedule: Some(v1::JobSchedule::default()), ..plain.clone() };
    let releases = releases();
    for (level, release) in releases.iter().enumerate().skip(1) {
        let update = |stored: &v1::ServiceSpec, condition: Condition, max_attempts: u64| {
            let sent = with_restart(stored, condition, max_attempts).encode_to_vec();
            let mut sent = v1::ServiceSpec::decode(&through(release, "ServiceSpec", &sent)[..]).unwrap();
            complete_service(stored, &mut sent)
        };
        let refusal = update(&scheduled, Condition::OnFailure, 0).err();
        assert_eq!(refusal.is_some_and(|why| why.contains("indefinitely")), level < 3, "{level}");
        assert_eq!(update(&scheduled, Condition::None, 0), Ok(()));
        assert_eq!(update(&scheduled, Condition::OnFailure, 2), Ok(()));
        assert_eq!(update(&plain, Condition::OnFailure, 0), Ok(()));
    }
}

#[test]
fn ff0f340_reads_restricted_ports_and_domains_and_cannot_open_them() {
    let ff0f340 = &releases()[2];
    let mut spec = testing::service("db").build();
    spec.endpoint.ports = swarm_types::text::port::publish("5432:5432").unwrap();
    spec.annotations.labels.insert("swarm.from.5432:5432/tcp".into(), "10.0.0.0/8".into());
    port_source::mark(&mut spec);
    let domains =
        ["a.test,from=10.0.0.0/8", "b.test,middleware=gzip", "c.test,user=b:{SHA}abc=,user-header=X-User"];
    spec.domains = domains.map(|text| text.parse().unwrap()).to_vec();
    let stored = v1::ServiceSpec::from(&spec);
    let mut shown = v1::Service { spec: Some(stored.clone()), ..Default::default() };
    show_ports(&mut shown);
    let read = through(ff0f340, "ServiceSpec", &shown.spec.unwrap().encode_to_vec());
    let read = v1::ServiceSpec::decode(&read[..]).unwrap();
    assert_eq!(read.endpoint.as_ref().unwrap().ports[0].target, 5432);
    assert!(read.domains.iter().all(|domain| !domain.rules.contains("middleware")), "{read:?}");
    let update = |edit: fn(&mut v1::ServiceSpec)| {
        let mut sent = read.clone();
        edit(&mut sent);
        complete_service(&stored, &mut sent).map(|()| ServiceSpec::try_from(sent).unwrap())
    };
    assert_eq!(update(|_| ()), Ok(spec));
    assert!(update(|sent| sent.annotations.as_mut().unwrap().labels.clear()).unwrap_err().contains("Port."));
    assert!(update(|sent| sent.domains[0].rules.clear()).unwrap_err().contains("Domain.all_rules"));
}

#[test]
fn lists_of_volumes_have_only_schedules_that_ff0f340_parses() {
    for (schedule, is_shown) in [("daily", true), ("CRON_TZ=Europe/Berlin daily", false)] {
        let policy = v1::VolumeBackupPolicy { schedule: schedule.into(), ..Default::default() };
        let spec = v1::VolumeSpec { backup: Some(policy.clone()), ..Default::default() };
        let mut volume = v1::Volume { spec: Some(spec), ..Default::default() };
        hide_schedule(&mut volume);
        let listed = volume.spec.unwrap().backup.unwrap();
        assert_eq!(!listed.schedule.is_empty(), is_shown);
        let read = |policy| swarm_types::volume::backup::BackupPolicy::try_from(policy).unwrap();
        assert_eq!(read(listed), read(policy));
    }
}
