//! Fuzz target `stack`: the input is `compose.yaml`, `other.yaml` and `.env`, with form feeds between them.

use super::Files;
use crate::{Choice, Loaded, json, load, specs, yaml};

const SEEDS: [&str; 4] = [
    r#"services:
  web:
    image: nginx:${TAG:-1}
    command: sh -c 'echo "$$A" ${A}'
    ports: ["8000-8002:80-82/udp", "[::1]:81:${A}", {target: 443, published: 8443, mode: host}]
    environment: [A, B=1, "C=x y"]
    volumes: ["data:/data:ro", "./conf:/conf", {type: tmpfs, target: /t, tmpfs: {size: 1m, mode: 0o755}}]
    networks: {front: {aliases: [www]}}
    healthcheck: {test: [CMD, "true"], interval: 1m30s, retries: 3}
volumes:
  data: {driver_opts: {type: nfs}}
networks:
  front: {ipam: {config: [{subnet: 10.1.0.0/24}]}}
"#,
    r#"x-base: &base
  image: db
  deploy:
    replicas: 2
    resources: {limits: {cpus: "0.5", memory: 1.5G, pids: 9}}
    placement: {constraints: [node.role == manager], preferences: [{spread: node.labels.a}]}
    update_config: {order: start-first, delay: 10s, max_failure_ratio: 0.1}
    restart_policy: {condition: on-failure, max_attempts: 3}
    labels: {a: 1}
services:
  db:
    <<: *base
    secrets: [{source: s, target: /s, mode: 0400, uid: "1"}]
    configs: [c]
    ulimits: {nofile: {soft: 1, hard: 2}, nproc: 3}
    sysctls: [net.core.somaxconn=1]
    extra_hosts: ["h:10.0.0.1"]
    logging: {driver: local, options: {max-size: 1m}}
    cap_add: [NET_ADMIN]
    tmpfs: /run:size=1m
    dns: 10.0.0.2
    stop_grace_period: 5s
    user: "1:2"
secrets:
  s: {file: ./.env}
configs:
  c:
    content: |
      a
       b
"#,
    "services:
  a:
    extends: {file: other.yaml, service: b}
    env_file: [.env, {path: none, required: false}]
    depends_on: {b: {condition: service_healthy}}
    ports: !override [\"${P:?unset}:80\"]
    expose: [80-81/tcp]
    devices: [\"/dev/a:/dev/b:rw\"]
    build: {context: ., args: [A]}
\x0cservices:
  a: {labels: !reset null, mem_limit: 1g, restart: \"on-failure:3\"}
  b: {image: x, entrypoint: [], labels: [a=b], profiles: []}
\x0cP=8080
",
    "name: shop
include: [other.yaml]
services: {a: {image: x, links: [\"b:c\"]}}
\x0cservices: {b: {image: y}}
",
];

/// Returns the inputs from which the fuzzer starts.
pub fn seeds() -> Vec<Vec<u8>> {
    SEEDS.map(Vec::from).into()
}

/// Checks that files give a project or an error, and that a printed project is read as the same one.
pub fn check(input: &[u8]) {
    let files = files(input);
    for names in [&["compose.yaml"][..], &["compose.yaml", "other.yaml"]] {
        let loaded = read(&files, names);
        assert_eq!(loaded.project.is_some(), loaded.errors.is_empty(), "{:?}", loaded.errors);
        let Some(project) = &loaded.project else { continue };
        let converted = specs(&loaded, "shop", &files);
        assert_eq!(converted.stack.is_some(), converted.errors.is_empty(), "{:?}", converted.errors);
        // YAML keeps the quotes of extensions, so only JSON is the same for the same values.
        let expected = json(project);
        for printed in [&yaml(project), &expected] {
            let again =
                read(&Files([&[("printed", printed.as_bytes())], &files.0[..]].concat()), &["printed"]);
            assert_eq!(again.project.as_ref().map(json).as_ref(), Some(&expected), "{:?}", again.errors);
        }
    }
}

fn files(input: &[u8]) -> Files<'_> {
    Files(["compose.yaml", "other.yaml", ".env"].into_iter().zip(input.split(|byte| *byte == 0x0c)).collect())
}

fn read(files: &Files<'_>, names: &[&str]) -> Loaded {
    load(&Choice { files: names.iter().map(|name| (*name).to_owned()).collect(), ..Choice::default() }, files)
}

#[test]
fn seeds_pass() {
    seeds().iter().for_each(|seed| check(seed));
}

#[test]
fn seeds_are_valid_stacks() {
    for (seed, names) in SEEDS.into_iter().zip([1, 1, 2, 1]) {
        let loaded = read(&files(seed.as_bytes()), &["compose.yaml", "other.yaml"][..names]);
        assert_eq!(loaded.errors, [], "{seed}");
    }
}
