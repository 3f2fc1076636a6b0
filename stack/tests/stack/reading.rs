//! Single files: expansion of short forms.

use expect_test::expect;
use swarm_stack::{Choice, Unresolved, load, yaml};

use super::Machine;

#[test]
fn short_forms() {
    let machine = Machine::new(
        r#"
version: "3.8"
services:
  web:
    image: nginx:1.27
    command: sh -c 'echo "$$HOME"'
    ports:
      - 80
      - 9022:22
      - "8000-8001:9000-9001/udp"
      - "127.0.0.1:443:443"
    volumes:
      - data:/data:ro
      - ./conf:/etc/nginx
      - /scratch
    environment:
      - A=1
      - EMPTY=
    env_file: web.env
    networks: [front]
    depends_on: [db]
    dns: 1.1.1.1
    tmpfs: /run
    extra_hosts: ["db2:10.0.0.2"]
    ulimits: {nofile: 1024, nproc: {soft: 1, hard: 2}}
    healthcheck: {test: curl -f localhost, interval: 90s}
    secrets: [key]
    configs: [{source: site, mode: 0440}]
    stop_grace_period: 1m30s
    labels: [a, b=c]
  db: {image: postgres}
networks: {front: }
volumes: {data: }
secrets: {key: {external: true}}
configs: {site: {content: "x: $$1"}}
"#,
    )
    .file("/app/web.env", "A=file\nB='from $file'\n");
    expect![[r#"
        services:
          db:
            image: postgres
          web:
            command:
              - sh
              - -c
              - "echo \"$$HOME\""
            configs:
              - mode: 0440
                source: site
            depends_on:
              db: {}
            dns:
              - "1.1.1.1"
            environment:
              A: "1"
              B: from $$file
              EMPTY: ""
            extra_hosts:
              - db2=10.0.0.2
            healthcheck:
              interval: 1m30s
              test:
                - CMD-SHELL
                - curl -f localhost
            image: nginx:1.27
            labels:
              a: ""
              b: c
            networks:
              front: {}
            ports:
              - mode: ingress
                protocol: tcp
                target: 80
              - mode: ingress
                protocol: tcp
                published: 9022
                target: 22
              - mode: ingress
                protocol: udp
                published: 8000
                target: 9000
              - mode: ingress
                protocol: udp
                published: 8001
                target: 9001
              - host_ip: "127.0.0.1"
                mode: ingress
                protocol: tcp
                published: 443
                target: 443
            secrets:
              - source: key
            stop_grace_period: 1m30s
            tmpfs:
              - /run
            ulimits:
              nofile:
                hard: 1024
                soft: 1024
              nproc:
                hard: 2
                soft: 1
            volumes:
              - read_only: true
                source: data
                target: /data
                type: volume
              - bind:
                  create_host_path: true
                source: /app/conf
                target: /etc/nginx
                type: bind
              - target: /scratch
                type: volume
        networks:
          front: {}
        volumes:
          data: {}
        secrets:
          key:
            external: true
        configs:
          site:
            content: "x: $$1"
        version: "3.8"
    "#]]
    .assert_eq(&machine.yaml());
}

#[test]
fn old_keys_move_to_deploy() {
    let machine = Machine::new(
        "services:\n  a:\n    image: x\n    scale: 2\n    mem_limit: 1g\n    cpus: 0.5\n    pids_limit: 100\n    \
         mem_reservation: 64m\n    restart: on-failure:3\n  b:\n    image: x\n    restart: \"no\"\n    pids_limit: -1\n  \
         c:\n    image: x\n    restart: \"\"\n",
    );
    expect![[r#"
        services:
          a:
            deploy:
              replicas: 2
              resources:
                limits:
                  cpus: "0.5"
                  memory: "1073741824"
                  pids: 100
                reservations:
                  memory: "67108864"
              restart_policy:
                condition: on-failure
                max_attempts: 3
            image: x
          b:
            deploy:
              restart_policy:
                condition: none
            image: x
          c:
            image: x
    "#]]
    .assert_eq(&machine.yaml());
}

#[test]
fn values_stay_as_they_are_written() {
    let machine = Machine::new(
        "services:\n  a:\n    image: x\n    user: 1000\n    environment:\n      A: 1.10\n      B: 010\n      C: true\n      \
         D: yes\n      E: ~\n      F: 2020-01-01\n      G: ''\n      H: |\n        two\n        lines\n      I: \"null\"\n",
    );
    expect![[r#"
        services:
          a:
            environment:
              A: "1.10"
              B: "010"
              C: "true"
              D: "yes"
              E: null
              F: "2020-01-01"
              G: ""
              H: |
                two
                lines
              I: "null"
            image: x
            user: "1000"
    "#]]
    .assert_eq(&machine.yaml());
    expect![[r#"
        compose.yaml:6:10: service a: environment.A: `1.10` is kept as written; Docker reads it as a different number: put it in quotes (2 times)
        compose.yaml:10:7: environment: E has no value here or in the environment: left unset in the containers, even if the image sets a value; write `E: ""` for an empty value
    "#]].assert_eq(&machine.warnings());
}

#[test]
fn anchors_and_merge_keys() {
    let machine = Machine::new(
        r#"
x-base: &base
  image: x
  environment: &env {A: 1, B: 2}
x-log: &log
  logging: {driver: local}
services:
  a:
    <<: [*base, *log]
    environment:
      <<: *env
      B: 3
  b: *base
"#,
    );
    let yaml = machine.yaml();
    expect![[r#"
        services:
          a:
            environment:
              A: "1"
              B: "3"
            image: x
            logging:
              driver: local
          b:
            environment:
              A: "1"
              B: "2"
            image: x
    "#]]
    .assert_eq(yaml.split("x-base").next().unwrap());
}

#[test]
fn variables() {
    let machine = Machine::new(
        "services:\n  a:\n    image: \"x:${TAG:-1}\"\n    environment: [\"A=$SHELL_WINS\", B, C]\n    \
         deploy: {replicas: \"${N}\"}\n",
    )
    .file("/app/.env", "SHELL_WINS=no\nN=3\nB=from .env\n")
    .variable("SHELL_WINS", "yes");
    expect![[r#"
        services:
          a:
            deploy:
              replicas: 3
            environment:
              A: "yes"
              B: from .env
              C: null
            image: x:1
    "#]]
    .assert_eq(&machine.yaml());
    expect![[r#"
        compose.yaml:4:39: environment: C has no value here or in the environment: left unset in the containers, even if the image sets a value; write `C: ""` for an empty value
    "#]].assert_eq(&machine.warnings());
}

#[test]
fn variables_that_are_not_set_are_empty() {
    let machine = Machine::new(
        "services:\n  a:\n    image: x:1$TAG\n    user: \"${UID}\"\n    command: [$TAG]\n  b:\n    image: x$TAG\n    \
         environment:\n      HASH: ${HASH:-$2y$05$abc}\n",
    );
    let project = machine.load(&["compose.yaml"]).project.unwrap();
    let (a, b) = (&project.services["a"], &project.services["b"]);
    assert_eq!((a.image.as_deref(), a.user.as_deref()), (Some("x:1"), Some("")));
    assert_eq!(b.environment["HASH"].as_deref(), Some("$2y$05$abc"));
    expect![[r#"
        compose.yaml:3:12: the variables TAG, UID are not set, defaulting to an empty string: set a value in the environment or in .env, or write ${TAG:-DEFAULT}
    "#]].assert_eq(&machine.warnings());
    let errors = machine.strict().errors();
    assert!(
        errors.starts_with("compose.yaml:3:12: service a: image: the variable TAG is not set"),
        "{errors}"
    );
    assert_eq!(errors.lines().count(), 3, "{errors}");
}

#[test]
fn the_stack_has_a_name() {
    let image = |machine: &Machine| {
        machine.load(&["compose.yaml"]).project.unwrap().services.remove("a").unwrap().image.unwrap()
    };
    let text = "services:\n  a:\n    image: $COMPOSE_PROJECT_NAME\n";
    assert_eq!(image(&Machine::new(text)), "app");
    let named = Machine::new(&format!("name: shop-${{STAGE:-test}}\n{text}"));
    assert_eq!(image(&named), "shop-test");
    assert_eq!(image(&named.variable("COMPOSE_PROJECT_NAME", "mine")), "mine");
}

#[test]
fn what_has_no_effect_is_said() {
    let machine = Machine::new(
        "services:\n  a:\n    image: x\n    build: .\n    container_name: a1\n    privileged: true\n    \
         links: [b]\n  b:\n    image: x\n    security_opt: [no-new-privileges]\n    command: a && b\n",
    );
    expect![[r#"
        compose.yaml:4:5: service a: `build` has no effect in a cluster: nodes pull images: build and push it, and name it with `image`
        compose.yaml:11:14: service b: command: this command is not run by a shell, so `&&` is passed as a literal argument: use sh -c "…"
    "#]].assert_eq(&machine.warnings());
}

#[test]
fn profiles() {
    let machine = Machine::new(
        "services:\n  a:\n    image: x\n    depends_on: {c: {condition: service_started, required: false}}\n  \
         b:\n    image: x\n    profiles: [debug]\n  c:\n    image: x\n    profiles: [other]\n",
    );
    let names = |machine: &Machine| -> Vec<String> {
        machine.load(&["compose.yaml"]).project.unwrap().services.into_keys().collect()
    };
    assert_eq!(names(&machine), ["a"]);
    assert_eq!(names(&machine.clone().profile("debug")), ["a", "b"]);
    assert_eq!(names(&machine.clone().profile("*")), ["a", "b", "c"]);
    assert_eq!(names(&machine.variable("COMPOSE_PROFILES", "debug, other")), ["a", "b", "c"]);
}

#[test]
fn a_dollar_without_a_name_is_kept() {
    let machine = Machine::new("services: {a: {image: x, environment: {A: '$(date) $1 $B 5$'}}}");
    let machine = machine.variable("B", "b");
    let read = |is_local| {
        let files = vec!["compose.yaml".to_owned()];
        let project = load(&Choice { files, is_local, ..Choice::default() }, &machine).project?;
        project.services["a"].environment.0["A"].clone()
    };
    assert_eq!(read(true).as_deref(), Some("$(date) $1 b 5$"));
    assert_eq!(read(false), read(true));
}

#[test]
fn parts_can_stay_as_they_are_written() {
    let machine = Machine::new(
        "services: {a: {image: x, env_file: a.env, environment: [B], volumes: ['./data:/data'], networks: [gone]}}",
    );
    let machine = machine.file("/app/a.env", "A=1").variable("B", "2");
    let read = |unresolved| {
        let files = vec!["compose.yaml".to_owned()];
        let loaded = load(&Choice { files, is_local: true, unresolved, ..Choice::default() }, &machine);
        loaded.project.map(|project| yaml(&project)).unwrap_or_default()
    };
    assert_eq!(read(Unresolved::default()), "");
    let contradictions = true;
    let found = read(Unresolved { contradictions, ..Unresolved::default() });
    assert!(found.contains("source: /app/data") && found.contains("A: \"1\""), "{found}");
    let found = read(Unresolved { contradictions, paths: true, env_files: false });
    assert!(found.contains("source: \"./data\"") && found.contains("A: \"1\""), "{found}");
    let found = read(Unresolved { contradictions, paths: true, env_files: true });
    assert!(found.contains("path: a.env") && !found.contains("\"2\""), "{found}");
}

#[test]
fn env_files() {
    let machine = Machine::new(
        "services:\n  a:\n    image: x\n    environment: {A: own}\n    env_file:\n      - a.env\n      \
         - {path: none.env, required: false}\n      - {path: raw.env, format: raw}\n",
    )
    .file("/app/a.env", "\u{feff}A=1\r\nexport B=\"2\" # c\r\n")
    .file("/app/raw.env", "C=\"3\" # c\n");
    expect![[r#"
        services:
          a:
            environment:
              A: own
              B: "2"
              C: "\"3\" # c"
            image: x
    "#]]
    .assert_eq(&machine.yaml());
}

#[test]
fn a_stack_keeps_a_single_dollar_with_a_warning() {
    let machine = Machine::new("services: {a: {image: a, command: [sh, -c, 'echo $(seq 1 60)']}}");
    assert!(machine.yaml().contains("echo $$(seq 1 60)"));
    assert!(
        machine.warnings().contains("service a: command: a `$` that begins no variable is kept"),
        "{}",
        machine.warnings()
    );
}
