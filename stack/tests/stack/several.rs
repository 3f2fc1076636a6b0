//! Several files: merging, `extends` and `include`.

use expect_test::expect;
use swarm_stack::{Choice, load_written};

use super::Machine;

#[test]
fn merged() {
    let machine = Machine::default()
        .file(
            "/app/a.yaml",
            "services:\n  web:\n    image: x:1\n    command: [a, b]\n    ports: [\"80:80\", \"81:81\"]\n    \
             volumes: [\"one:/data\", \"/a:/a\"]\n    environment: {A: 1, B: 1}\n    dns: [1.1.1.1]\n    \
             cap_add: [NET_ADMIN]\n    labels: {a: 1}\n    deploy: {replicas: 2, labels: {x: y}}\n\
             volumes: {one: , two: }\n",
        )
        .file(
            "/app/b.yaml",
            "services:\n  web:\n    image: x:2\n    command: c\n    ports: [\"80:80\", \"82:82\"]\n    \
             volumes: [\"two:/data:ro\"]\n    environment: [B=2, C=2]\n    dns: 8.8.8.8\n    \
             cap_add: !override [SYS_TIME]\n    labels: !reset null\n    deploy: {replicas: 3}\n  new: {image: y}\n",
        );
    expect![[r#"
        services:
          new:
            image: "y"
          web:
            cap_add:
              - SYS_TIME
            command:
              - c
            deploy:
              labels:
                x: "y"
              replicas: 3
            dns:
              - "1.1.1.1"
              - "8.8.8.8"
            environment:
              A: "1"
              B: "2"
              C: "2"
            image: x:2
            ports:
              - mode: ingress
                protocol: tcp
                published: 80
                target: 80
              - mode: ingress
                protocol: tcp
                published: 81
                target: 81
              - mode: ingress
                protocol: tcp
                published: 82
                target: 82
            volumes:
              - read_only: true
                source: two
                target: /data
                type: volume
              - bind:
                  create_host_path: true
                source: /a
                target: /a
                type: bind
        volumes:
          one: {}
          two: {}
    "#]]
    .assert_eq(&machine.yaml_of(&["a.yaml", "b.yaml"]));
}

#[test]
fn extended() {
    let machine = Machine::new(
        "services:\n  a:\n    extends: {file: base/common.yaml, service: base}\n    environment: {B: 2}\n    \
         ports: !reset []\n  b:\n    extends: a\n    command: c\n",
    )
    .file(
        "/app/base/common.yaml",
        "services:\n  base:\n    extends: root\n    volumes: [./data:/data]\n    ports: [80]\n  \
         root:\n    image: x\n    environment: {A: 1, B: 1}\n  other:\n    image: $NOT_SET\n",
    );
    expect![[r#"
        services:
          a:
            environment:
              A: "1"
              B: "2"
            image: x
            volumes:
              - bind:
                  create_host_path: true
                source: /app/base/data
                target: /data
                type: bind
          b:
            command:
              - c
            environment:
              A: "1"
              B: "2"
            image: x
            volumes:
              - bind:
                  create_host_path: true
                source: /app/base/data
                target: /data
                type: bind
    "#]]
    .assert_eq(&machine.yaml());
}

#[test]
fn included() {
    let machine = Machine::new(
        "include:\n  - db/compose.yaml\n  - path: [cache/a.yaml, cache/b.yaml]\n    project_directory: .\n    \
         env_file: cache.env\nservices:\n  web:\n    image: x\n    depends_on: [db]\n",
    )
    .file("/app/.env", "PASSWORD=outer\n")
    .file("/app/db/.env", "PASSWORD=inner\nTAG=16\n")
    .file(
        "/app/db/compose.yaml",
        "services:\n  db:\n    image: postgres:$TAG\n    environment: {P: $PASSWORD}\n    volumes: [./d:/d]\n",
    )
    .file("/app/cache.env", "SIZE=5\n")
    .file("/app/cache/a.yaml", "services:\n  cache:\n    image: redis\n    volumes: [./d:/d]\n")
    .file("/app/cache/b.yaml", "services:\n  cache:\n    scale: $SIZE\n");
    expect![[r#"
        services:
          cache:
            deploy:
              replicas: 5
            image: redis
            volumes:
              - bind:
                  create_host_path: true
                source: /app/d
                target: /d
                type: bind
          db:
            environment:
              P: outer
            image: postgres:16
            volumes:
              - bind:
                  create_host_path: true
                source: /app/db/d
                target: /d
                type: bind
          web:
            depends_on:
              db: {}
            image: x
    "#]]
    .assert_eq(&machine.yaml());
}

#[test]
fn circles_and_what_is_not_there() {
    let image = "    image: x\n";
    for (file, expected) in [
        ("services:\n  a:\n    extends: b\n  b:\n    extends: a\n", "extends: circular reference: a → b → a"),
        ("include: [compose.yaml]\n", "include: circular reference: compose.yaml → compose.yaml"),
        ("include: [more.yaml]\n", "circular reference: compose.yaml → more.yaml → compose.yaml"),
        ("include: [none.yaml]\n", "include: cannot read /app/none.yaml: no such file"),
        ("services:\n  a:\n    extends: {file: none.yaml, service: b}\n", "cannot read /app/none.yaml"),
        (
            "services:\n  web: {image: x}\n  a:\n    extends: wbe\n",
            "there is no service `wbe` in compose.yaml: did you mean `web`?",
        ),
        (
            &format!("services:\n  a:\n{image}    depends_on: [b]\n  b:\n{image}    depends_on: [a]\n"),
            "dependency cycle: a → b → a",
        ),
        (
            &format!("include: [other.yaml]\nservices:\n  a:\n{image}"),
            "an included file defines another service with this name",
        ),
    ] {
        let machine = Machine::new(file)
            .file("/app/more.yaml", "include: [compose.yaml]\n")
            .file("/app/other.yaml", "services:\n  a: {image: y}\n");
        let errors = machine.errors();
        assert!(errors.contains(expected), "{file}\n{errors}");
    }
}

#[test]
fn merged_with_their_variables() {
    let machine = Machine::default()
        .file(
            "/app/a.yaml",
            "services:\n  web:\n    image: x:${TAG:-1}\n    scale: ${N}\n    ports: [\"${PORT}:80\", \"81:81\"]\n    \
             volumes: [\"${DATA:?}:/data\"]\n    environment: [A=$A, B=$$5]\n",
        )
        .file("/app/b.yaml", "services:\n  web:\n    ports: [\"82:82\"]\n    environment: {A: 2}\n")
        .variable("TAG", "2");
    let files = ["a.yaml", "b.yaml"].map(str::to_owned).to_vec();
    let written = load_written(&Choice { files, ..Choice::default() }, &machine).unwrap();
    expect![[r#"
        services:
          web:
            environment:
              A: 2
              B: "$$5"
            image: "x:${TAG:-1}"
            ports:
              - "${PORT}:80"
              - mode: ingress
                protocol: tcp
                published: 81
                target: 81
              - mode: ingress
                protocol: tcp
                published: 82
                target: 82
            scale: "${N}"
            volumes:
              - "${DATA:?}:/data"
    "#]]
    .assert_eq(&written.yaml());
    let variables = written.variables();
    assert_eq!(variables.keys().collect::<Vec<_>>(), ["DATA", "N", "PORT", "TAG"]);
    assert!(variables["DATA"].is_required && variables["TAG"].default == "1");
}

#[test]
fn a_later_file_drops_no_restriction_by_accident() {
    let merged = |base: &str, over: &str| {
        Machine::new(&format!("services: {{web: {{image: a, {base}}}}}"))
            .file("/app/over.yaml", format!("services: {{web: {{{over}}}}}"))
            .yaml_of(&["compose.yaml", "over.yaml"])
    };
    let domains = "x-domains: ['a.b.example/admin,from=192.0.2.0/24', old.example]";
    let port = "ports: [{target: 80, published: 7070, x-from: [192.0.2.0/24]}]";
    for (base, over, is_kept) in [
        (domains, "x-domains: [a.b.example]", true),
        (domains, "x-domains: '*.b.example'", true),
        (domains, "x-domains: [c.example]", false),
        (domains, "x-domains: [a.b.example, a.b.example/admin]", false),
        (domains, "x-domains: !override [a.b.example]", false),
        (port, "ports: ['7070:81']", true),
        (port, "ports: [{target: 81, published: 7070, x-from: [10.0.0.0/8]}]", false),
        (port, "ports: !override ['7070:81']", false),
    ] {
        let yaml = merged(base, over);
        assert_eq!(yaml.contains("192.0.2.0/24"), is_kept, "{over}: {yaml}");
        assert!(!yaml.contains("old.example") && !yaml.contains("target: 80"), "{over}: {yaml}");
    }
}
