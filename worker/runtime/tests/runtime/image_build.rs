//! Builds images from Dockerfiles with only busybox: checks the environment of steps, the result, and that nothing is
//! left.

use bytes::Bytes;
use futures::StreamExt;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarm_worker_executor::build::{Build, BuildEvent, BuildEventKind, Secret};

use crate::support::build::{Node, context, tagged};
use crate::support::within;

/// Start of a Dockerfile for a base image with a shell.
const BASE: &str =
    "FROM scratch\nCOPY busybox /bin/busybox\nRUN [\"/bin/busybox\", \"--install\", \"-s\", \"/bin\"]\n";

#[tokio::test]
async fn steps_see_what_those_before_them_made() {
    let node = Node::new("steps");
    let text = format!(
        "ARG GREETING=hi\n{BASE}ENV WHO=world\nARG GREETING\nRUN mkdir -p /etc && echo web:x:33:34::/:/bin/sh > /etc/passwd\n\
         WORKDIR /srv\nCOPY --chown=web:7 --chmod=640 site ./\nRUN echo $GREETING $WHO > said && cat said && stat -c '%u:%g %a %n' *\n\
         COPY <<EOF list\none $WHO\nEOF\nRUN rm index.html && cat list && ls\n\
         EXPOSE 80\nUSER web\nHEALTHCHECK --interval=3s CMD true\nENTRYPOINT [\"httpd\"]\nCMD -f\n"
    );
    let files = [("site/index.html", "page"), ("site/deep/x", "x")];
    let (id, said) = node.build(&text, &files, tagged("site:1")).await.unwrap();
    for expected in ["hi world", "33:7 640 index.html", "one world", "[9/9] RUN rm index.html"] {
        assert!(said.contains(expected), "{expected} is missing in {said}");
    }
    let image = node.images.resolve("site:1").expect("it has its name");
    assert_eq!(image.id.to_string(), id);
    let config = &image.config;
    assert_eq!((config.working_dir.as_str(), config.user.as_str()), ("/srv", "web"));
    assert_eq!(
        (&config.exposed_ports[..], &config.entrypoint[..]),
        (&["80/tcp".to_owned()][..], &["httpd".to_owned()][..])
    );
    assert_eq!(config.cmd, ["/bin/sh", "-c", "-f"]);
    assert_eq!(config.healthcheck.as_ref().unwrap().interval.as_secs(), 3);
    node.assert_clean().await;

    // The base image is found by its name, and files removed in it stay removed.
    let next = "FROM site:1\nUSER 0\nRUN ls && id -u";
    let (_, said) = node.build(next, &[], Build::default()).await.unwrap();
    assert!(!said.contains("index.html") && said.contains("said\n") && said.contains("0\n"), "{said}");
}

#[tokio::test]
async fn what_was_done_before_is_not_done_again() {
    let node = Node::new("cache");
    let text = format!(
        "{BASE}COPY a /a\nRUN cat /a && cat /proc/sys/kernel/random/uuid > /when\nCOPY b /b\nRUN cat /b\n"
    );
    let files = |a, b| [("a", a), ("b", b)];
    let first = node.build(&text, &files("a1", "b1"), tagged("x:1")).await.unwrap();
    let (id, said) = node.build(&text, &files("a1", "b1"), tagged("x:1")).await.unwrap();
    assert_eq!((said.matches("CACHED").count(), &id), (7, &first.0), "{said}");
    let (_, said) = node.build(&text, &files("a1", "b2"), tagged("x:2")).await.unwrap();
    assert_eq!((said.matches("CACHED").count(), said.contains("b2")), (5, true), "{said}");
    let again = Build { no_cache: true, ..tagged("x:1") };
    let (id, said) = node.build(&text, &files("a1", "b1"), again).await.unwrap();
    assert!(said.matches("CACHED").count() < 2 && id != first.0, "{said}");
}

#[tokio::test]
async fn the_dockerfile_is_left_out_if_the_ignore_file_names_it() {
    let node = Node::new("ignored");
    let text = format!("{BASE}COPY . /context\nRUN ls -A /context\n");
    let files = [("Dockerfile", text.as_str()), (".dockerignore", "Dockerfile\n.docker*\n"), ("kept", "")];
    let (_, said) = node.build("", &files, tagged("x")).await.unwrap();
    assert!(said.contains("busybox\nkept\n") && !said.contains(".dockerignore\n"), "{said}");
    // In UTF-16: the client has sent what it excludes.
    let files = [("Dockerfile", text.as_str()), (".dockerignore", "*\0.\0k\0e\0y\0"), ("a.key", "")];
    let why = node.build("", &files, tagged("x")).await.unwrap_err();
    assert!(why.contains(".dockerignore:1: a NUL byte, as in UTF-16"), "{why}");
}

#[tokio::test]
async fn the_same_source_and_date_give_the_same_image() {
    let text = format!("{BASE}WORKDIR /w\nCOPY a .\nRUN echo x > b && mkdir c && ln b c/d && ln -s b e\n");
    let mut ids = Vec::new();
    for name in ["date1", "date2"] {
        let node = Node::new(name);
        let args = [("SOURCE_DATE_EPOCH".to_owned(), "1700000000".to_owned())].into();
        let build = Build { args, ..tagged("x") };
        ids.push(node.build(&text, &[("a", "a")], build).await.unwrap().0);
        tokio::time::sleep(std::time::Duration::from_millis(1100)).await; // files have times in seconds
    }
    assert_eq!(ids[0], ids[1]);
}

#[tokio::test]
async fn only_the_stages_that_are_needed_are_built() {
    let node = Node::new("stages");
    let text = format!(
        "{BASE}\nFROM 0 AS unused\nRUN false\n{}FROM scratch\nCOPY --from=build /out/app /app\nCMD [\"/app\"]\n",
        BASE.replace("FROM scratch", "FROM scratch AS build")
            + "RUN mkdir /out && echo program > /out/app && chmod 755 /out/app\n",
    );
    // `FROM` accepts a stage only by its name: `0` would be an image there.
    let text = text.replace("FROM 0 AS unused", "FROM scratch AS unused\nCOPY busybox /bin/sh");
    let (_, said) = node.build(&text, &[], tagged("app:1")).await.unwrap();
    assert!(!said.contains("false"), "{said}");
    let image = node.images.resolve("app:1").unwrap();
    assert_eq!(image.layers.len(), 1);
    assert_eq!(std::fs::read_to_string(image.layers[0].join("app")).unwrap(), "program\n");
    let target = Build { target: "unused".into(), ..Build::default() };
    let why = node.build(&text, &[], target).await.unwrap_err();
    assert!(why.contains("RUN: process") && why.contains("exit code: 1"), "{why}");
    node.assert_clean().await;
}

#[tokio::test]
async fn mounts_are_for_one_step_and_caches_stay() {
    let node = Node::new("mounts");
    let text = format!(
        "{BASE}RUN --mount=type=cache,target=/cache --mount=type=secret,id=key --mount=type=bind,source=a,target=/in \\\n\
         cat /run/secrets/key /in && echo run >> /cache/runs && wc -l < /cache/runs\n\
         RUN ls -A /cache /in /run/secrets 2>&1 | cat\n"
    );
    let secrets = || [("key".to_owned(), Secret(Bytes::from_static(b"hunter2\n")))].into();
    let build = || Build { secrets: secrets(), no_cache: true, ..Build::default() };
    let (_, said) = node.build(&text, &[("a", "mounted")], build()).await.unwrap();
    assert!(said.contains("hunter2\nmounted1\n"), "{said}");
    let (id, said) = node.build(&text, &[("a", "mounted")], build()).await.unwrap();
    assert!(said.contains("mounted2\n") && said.contains("/cache: No such file"), "{said}");
    let (_, config, _) = node.images.details(&id).unwrap().unwrap();
    assert!(!String::from_utf8(config).unwrap().contains("hunter2"));
    node.assert_clean().await;
}

#[tokio::test]
async fn who_stops_waiting_stops_the_build() {
    let node = Node::new("stop");
    let build = Build { dockerfile: format!("{BASE}RUN echo up && sleep 1000").into(), ..Build::default() };
    let mut events = node.builder.build(build, context(&[]));
    loop {
        let event = within(events.next()).await.expect("it goes on").expect("it works");
        if matches!(event.kind, BuildEventKind::Output(text) if text == "up\n") {
            break;
        }
    }
    drop(events);
    node.assert_clean().await;
    assert!(node.images.list().is_empty());
}

/// The process is killed while it waits for the context, while it makes a layer, and while a container runs for it.
#[tokio::test]
async fn a_killed_build_fails_alone_and_leaves_nothing() {
    let node = Node::new("killed");
    let text = format!("{BASE}RUN echo up && sleep 1000");
    let steps = [
        ("b1", "load build context", futures::stream::pending().boxed()),
        ("b2", "COPY busybox", context(&[])),
        ("b3", "up\n", context(&[])),
    ];
    for (id, step, files) in steps {
        let build = Build { dockerfile: text.clone().into(), no_cache: true, ..tagged("x") };
        let mut events = node.builder.build(build, files);
        let error = loop {
            let output = match within(events.next()).await.expect("an error is the last event") {
                Ok(BuildEvent { kind: BuildEventKind::Step(line), .. }) => Bytes::from(line),
                Ok(BuildEvent { kind: BuildEventKind::Output(bytes), .. }) => bytes,
                Ok(_) => continue,
                Err(error) => break error.to_string(),
            };
            if String::from_utf8_lossy(&output).contains(step) {
                let pids = node.processes(id).expect("it has a control group");
                assert_eq!(pids.len(), 1, "{step}: {pids:?}");
                kill(Pid::from_raw(pids[0]), Signal::SIGKILL).unwrap();
            }
        };
        assert!(error.starts_with("the build process ended early, signal: 9"), "{step}: {error}");
        node.assert_clean().await;
        assert_eq!((node.processes(id), node.images.list().len()), (None, 0), "{step}");
    }
    let (_, output) = node.build(&format!("{BASE}RUN echo $((6 * 7))"), &[], tagged("x")).await.unwrap();
    assert!(output.contains("42\n"), "{output}");
}

#[tokio::test]
async fn documents_patterns_and_arguments_are_as_in_docker() {
    let node = Node::new("documents");
    let text = BASE.replace("FROM scratch", "FROM scratch AS base")
        + "ARG V=inherited\nFROM base\nCOPY a none* /files/\nCOPY no[a-z]e /never\n\
           COPY <<EOF /a.json\n{\"a\": \"it's $V\"}\nEOF\nRUN cat /a.json && ls /files && test ! -e /never\n\
           RUN <<EOF\n#!/bin/awk -f\nBEGIN { print \"by\", \"awk\" }\nEOF\nRUN ls -A /dev\n";
    let (id, said) = node.build(&text, &[("a", "a")], Build::default()).await.unwrap();
    for expected in ["{\"a\": \"it's inherited\"}\na\n", "\nby awk\n"] {
        assert!(said.contains(expected), "{expected} is missing in {said}");
    }
    let top = node.images.resolve(&id).unwrap().layers.pop().unwrap();
    assert!(!top.join("dev/pipes").exists(), "the script is in the image");
    node.assert_clean().await;
}

/// A build that needs too much memory fails alone.
#[tokio::test]
async fn a_build_without_end_ends_alone() {
    let node = Node::with_memory("memory", 64 << 20);
    let mut text = format!("{BASE}ENV A0={}\n", "x".repeat(1 << 10));
    for n in 1..=11 {
        text += &format!("ENV A{n}=$A{0}$A{0}\n", n - 1);
    }
    (0..100).for_each(|n| text += &format!("ENV B{n}=$A11\n"));
    let why = node.build(&text, &[], tagged("x")).await.unwrap_err();
    assert!(why.contains("out of memory: limit 64 MiB for a build"), "{why}");
    node.assert_clean().await;
    node.build(&format!("{BASE}RUN true"), &[], tagged("x")).await.unwrap();
    node.assert_clean().await;
}

#[tokio::test]
async fn mistakes_are_told_with_their_place() {
    let node = Node::new("mistakes");
    let nested = format!("ENV A={}x{}", "${a:-".repeat(1000), "}".repeat(1000));
    let base = format!("FROM scratch\nONBUILD {nested}");
    node.build(&base, &[], tagged("base:1")).await.unwrap();
    for (text, expected) in [
        (
            &*format!("FROM scratch\nENV B=1\n{nested}"),
            "Dockerfile:3: ENV: variables are nested more than 100",
        ),
        ("ARG V\nFROM base:1", "Dockerfile:2: ONBUILD ENV: variables are nested more than 100"),
        ("FROM scratch\nRUM x", "Dockerfile:2: unknown instruction: RUM (did you mean RUN?)"),
        ("FROM scratch\nCOPY none /", "Dockerfile:2: COPY: \"none\" not found"),
        ("FROM scratch\nCOPY busybox a b", "must be a directory and end with a /"),
        ("FROM scratch\nCOPY --from=Bad:Name a b", "Dockerfile:2: COPY: Bad:Name: invalid reference format"),
        ("FROM --platform=windows/amd64 scratch", "Dockerfile:1: FROM: this node builds for linux/"),
        ("FROM scratch\nRUN x", "/bin/sh"),
        ("FROM scratch\nCOPY busybox /bin/sh\nRUN exit 3", "exit code: 3"),
    ] {
        let why = node.build(text, &[], tagged("x")).await.unwrap_err();
        assert!(why.contains(expected), "{text}: {why}");
    }
    assert_eq!(node.images.list().len(), 1, "base:1 alone");
    node.assert_clean().await;
}

/// A small archive with a Dockerfile of 600 MB, which is one hole.
#[tokio::test]
async fn a_dockerfile_of_zeros_is_refused_unread() {
    let node = Node::with_memory("zeros", 64 << 20);
    let dir = tempfile::tempdir().unwrap();
    std::fs::File::create(dir.path().join("Dockerfile")).unwrap().set_len(600 << 20).unwrap();
    let tar =
        std::process::Command::new("tar").arg("-cSC").arg(dir.path()).arg("Dockerfile").output().unwrap();
    assert!(tar.status.success() && tar.stdout.len() < 20_000);
    let context = futures::stream::iter([Ok(Bytes::from(tar.stdout))]).boxed();
    let why = node.build_with("", context, tagged("x")).await.unwrap_err();
    assert!(why.contains("read Dockerfile of the context: it is larger than 4 MiB"), "{why}");
    node.assert_clean().await;
}
