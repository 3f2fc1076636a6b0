//! Invalid files: each error has a position, a reason and a remedy.

use std::time::{Duration, Instant};

use expect_test::expect;

use super::Machine;

#[test]
fn all_errors_at_once() {
    let machine = Machine::new(
        r#"services:
  web:
    imgae: nginx
    ports:
      - "80:eighty"
      - target: 80
        published: 70000
    environment:
      - A: 1
    deploy:
      replicas: two
      resources: {limits: {memory: lots, cpus: half}}
      update_config: {delay: 10, order: first}
    volumes:
      - C:\data:/data
      - data:relative
    networks: [frnt]
    configs: [site]
  db:
    image: postgres:$TAG
    ports: ["5432:5432", "5432:5433"]
    volumes: ["/a:/data", "/b:/data/"]
    secrets: [{source: key, mode: 444}]
    healthcheck: {test: [curl, localhost]}
    tty: maybe
networks: {front: }
secrets: {key: {}}
unknown: 1
"#,
    );
    expect![[r#"
        compose.yaml:3:5: service web: unknown key `imgae`: did you mean `image`?
        compose.yaml:5:9: service web: ports: invalid port `80:eighty`: `eighty` is not a number from 1 to 65535; write "PUBLISHED:TARGET"
        compose.yaml:7:20: service web: ports.published: `70000` is not an integer from 0 to 65535
        compose.yaml:9:9: service web: environment: invalid entry (a mapping): write `- NAME=value` in a list, or `NAME: value` without the dash
        compose.yaml:11:17: service web: deploy.replicas: `two` is not a non-negative integer
        compose.yaml:12:36: service web: deploy.resources.limits.memory: `lots` is not a size, such as 64k, 512m or 1.5g
        compose.yaml:12:48: service web: deploy.resources.limits.cpus: `half` is not a number of CPUs, such as 0.5 or 2
        compose.yaml:13:30: service web: deploy.update_config.delay: `10` is not a duration with its unit, such as 10s, 1m30s or 500ms
        compose.yaml:13:41: service web: deploy.update_config.order: `first` is not one of `stop-first` `start-first`
        compose.yaml:15:9: service web: volumes: invalid mount `C:\data:/data`: Windows paths are not supported, because nodes run Linux: use the path on the node, with `/`
        compose.yaml:16:9: service web: volumes: the target `relative` is not absolute: start it with `/`
        compose.yaml:17:16: service web: undefined network `frnt`: did you mean `front`?
        compose.yaml:18:15: service web: undefined config `site`: add it below `configs:` at the root of the file
        compose.yaml:21:26: service db: ports: 5432/tcp is already published by db on line 21: choose another port for one of them
        compose.yaml:22:27: service db: duplicate mount point /data/ (also on line 22): remove one of them
        compose.yaml:23:35: service db: secrets.mode: `444` is not the octal permissions of a file, such as 0444
        compose.yaml:24:25: service db: healthcheck.test: the list must start with `CMD` (a program and its arguments), `CMD-SHELL` (one string) or `NONE`
        compose.yaml:25:10: service db: tty: `maybe` is not true or false
        compose.yaml:27:16: secret key: its content is missing: specify `file`, `environment`, `driver` or `external: true`
        compose.yaml:28:1: unknown key `unknown`: remove it, or call it `x-…` if it is for another program
    "#]].assert_eq(&machine.errors());
}

#[test]
fn files_that_are_no_stacks() {
    let tab = "services:\n  web:\n\timage: x\n";
    for (text, expected) in [
        ("", "compose.yaml: the file is empty"),
        ("# only a comment\n", "compose.yaml: the file is empty"),
        ("just text", "compose.yaml:1:1: expected a mapping with `services:`, found `just text`"),
        ("- a\n", "compose.yaml:1:1: expected a mapping with `services:`, found a list"),
        ("networks: {a: }\n", "compose.yaml:1:1: the stack has no services"),
        ("web:\n  image: x\n", "compose.yaml:1:1: the service web is at the root of the file"),
        (tab, "compose.yaml:3:1: a tab is part of the indentation"),
        (
            "services:\n  a: {image: x}\n  a: {image: y}\n",
            "compose.yaml:3:3: duplicate key `a`, first defined on line 2",
        ),
        ("services: {}\n---\nservices: {}\n", "compose.yaml:3:1: a second document"),
        ("services:\n  a:\n    image: x\n   command: y\n", "compose.yaml:4:4: "),
        ("services:\n  a: *none\n", "compose.yaml:2:6: this alias (`*`) has no anchor"),
        ("services: [a]\n", "compose.yaml:1:11: services: expected a mapping (`name: value`), found a list"),
        (
            "services:\n  a: &a\n    image: x\n    labels: *a\n",
            "compose.yaml:4:13: an alias (`*`) cannot be used inside",
        ),
        ("services:\n  a: \"image\n", "unterminated quoted string"),
        ("services:\n  a: {image: !foo x}\n", "unknown tag `!foo`"),
    ] {
        let errors = Machine::new(text).errors();
        assert!(errors.contains(expected), "{text}\n{errors}");
    }
}

/// Docker refuses these, too.
#[test]
fn settings_that_exclude_each_other() {
    let service =
        |volume: &str| format!("services: {{a: {{image: x, volumes: [{{target: /a, {volume}}}]}}}}\n");
    let external = |more: &str| {
        let service = "services: {a: {image: x, volumes: [\"v:/a\"], networks: [n]}}\n";
        format!(
            "{service}volumes: {{v: {{external: true{more}}}}}\nnetworks: {{n: {{external: true, driver: overlay}}}}\n"
        )
    };
    for (text, expected) in [
        (
            service("type: volume, source: v, bind: {propagation: rshared}"),
            "`bind` options require `type: bind`",
        ),
        (service("type: bind, source: /b, volume: {nocopy: true}"), "but this mount has `type: bind`"),
        (service("type: tmpfs, volume: {}"), "`volume` options require"),
        (
            external(", driver: local, labels: {a: b}"),
            "volume v: `driver`, `labels` and `external: true` are mutually exclusive",
        ),
    ] {
        let errors = Machine::new(&text).errors();
        assert!(errors.contains(expected), "{text}\n{errors}");
    }
    assert_eq!(Machine::new(&external("")).errors(), "");
    let warnings = Machine::new(&external("")).warnings();
    assert!(warnings.contains("network n: `driver` has no effect with `external: true`"), "{warnings}");
}

#[test]
fn encodings_and_line_ends() {
    let text = "services:\n  wéb:\n    image: x\n    environment:\n      A: |\n        one\n        two\n";
    let expected = Machine::new(text).yaml();
    let with_mark = format!("\u{feff}{text}");
    let utf16: Vec<u8> = with_mark.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [with_mark.as_bytes(), &utf16, text.replace('\n', "\r\n").as_bytes()] {
        assert_eq!(Machine::default().file("/app/compose.yaml", bytes).yaml(), expected);
    }
    let errors = Machine::default().file("/app/compose.yaml", b"services: # \xe4\n").errors();
    assert!(errors.starts_with("compose.yaml:1:13: not UTF-8"), "{errors}");
}

#[test]
fn large_files_end_soon() {
    let anchors: String =
        (1..40).map(|n| format!("a{n}: &a{n} [{}]\n", vec![format!("*a{}", n - 1); 9].join(","))).collect();
    let extends: String = (1..2000).map(|n| format!("  s{n}: {{extends: s{}}}\n", n - 1)).collect();
    for text in [
        format!("a0: &a0 [x,x,x,x,x,x,x,x,x]\n{anchors}"),
        "[".repeat(100_000),
        "a: ".repeat(50_000),
        "{a: ".repeat(50_000),
        "- ".repeat(100_000),
        "services: {a: {b: 1}}\n".repeat(20_000),
        "x".repeat(5 << 20),
        format!("services:\n  s0: {{image: x}}\n{extends}"),
    ] {
        let start = Instant::now();
        assert!(!Machine::new(&text).errors().is_empty());
        let taken = start.elapsed();
        assert!(taken < Duration::from_secs(5), "{taken:?} for {}…", &text[..20]);
    }
}

#[test]
fn no_key_panics() {
    let table = swarm_stack::support_table();
    let services = table.split("## `services`").nth(1).and_then(|rest| rest.split("##").next()).unwrap();
    let keys: Vec<&str> =
        services.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next()).collect();
    assert!(keys.len() > 100, "{keys:?}");
    for key in keys {
        let depth = key.matches('.').count();
        for value in ["[[x]]", "{a: {b: {c: [d]}}}", "{-: -}", "[{x: 1}]", "\"\\0\"", "[~]", "''", "-1"] {
            // The parent of `a.b` is a mapping or a list of mappings.
            for (open, close) in [(": {", "}"), (": [{", "}]")] {
                let value = format!("{}: {value}{}", key.replace('.', open), close.repeat(depth));
                let text = format!("services:\n  a:\n    image: x\n    {value}\n");
                for error in Machine::new(&text).load(&["compose.yaml"]).errors {
                    assert!(error.at.line > 0, "{text}{error}");
                }
            }
        }
    }
}

#[test]
fn a_key_at_the_wrong_level_gets_its_place() {
    let machine = Machine::new(
        "services:\n  web:\n    image: x\n    replicas: 2\n    deploy: {constraints: [], environment: {}}\n",
    );
    let errors = machine.errors();
    for place in ["deploy.replicas", "placement.constraints", "services.web.environment"] {
        assert!(errors.contains(&format!("did you mean `{place}`?")), "{errors}");
    }
}
