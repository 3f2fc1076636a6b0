//! Builds for clients that take part in them: they send only changed files, answer questions, and get the files of the
//! image.

use bytes::Bytes;
use futures::StreamExt;
use swarm_types::container::Ulimit;
use swarm_worker_executor::ArchiveStream;
use swarm_worker_executor::build::{Build, BuildClient, BuildEventKind, BuildQuestion, Secret};
use tokio::io::AsyncReadExt;

use crate::support::build::{Node, context};
use crate::support::within;

/// Start of a Dockerfile for a base image with a shell.
const BASE: &str =
    "FROM scratch\nCOPY busybox /bin/busybox\nRUN [\"/bin/busybox\", \"--install\", \"-s\", \"/bin\"]\n";

/// Returns a context in which `kept` are the files of the last one, and `new` has another content.
fn changes(kept: &[&str], new: &str) -> ArchiveStream {
    let mut tar = tar::Builder::new(Vec::new());
    for name in kept {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Link);
        header.set_size(0);
        tar.append_link(&mut header, name, format!("previous/{name}")).unwrap();
    }
    let mut header = tar::Header::new_gnu();
    header.set_mode(0o644);
    header.set_size(4);
    tar.append_data(&mut header, new, &b"new\n"[..]).unwrap();
    let bytes = tar.into_inner().unwrap();
    futures::stream::iter([Ok(Bytes::from(bytes))]).boxed()
}

#[tokio::test]
async fn unchanged_files_come_from_the_last_context() {
    let node = Node::new("kept");
    let build = || Build { context_key: "shop:client".into(), ..Build::default() };
    let text = format!("{BASE}COPY . /c\nRUN cd /c && cat a b && ls\n");
    let (_, said) = node.build(&text, &[("a", "one\n"), ("b", "old\n")], build()).await.unwrap();
    assert!(said.contains("one\nold\na\nb\nbusybox\n"), "{said}");
    let (_, said) = node.build_with(&text, changes(&["busybox", "a"], "b"), build()).await.unwrap();
    assert!(said.contains("one\nnew\na\nb\nbusybox\n"), "{said}");
    node.assert_clean().await;

    // The list of the kept files is the first event.
    let mut events = node.builder.build(build(), futures::stream::pending().boxed());
    let BuildEventKind::ContextFiles(files, true) = within(events.next()).await.unwrap().unwrap().kind else {
        panic!("no list")
    };
    let files: Vec<_> = files.iter().map(|file| (file.path.as_str(), file.size_bytes)).collect();
    assert_eq!((&files[..2], files[2].0), (&[("a", 4), ("b", 4)][..], "busybox"));
    drop(events);
    node.assert_clean().await;
    // A context that did not arrive replaces nothing.
    let (_, said) = node.build_with(&text, changes(&["busybox", "b"], "a"), build()).await.unwrap();
    assert!(said.contains("new\nnew\na\nb\nbusybox\n"), "{said}");
}

#[tokio::test]
async fn steps_get_what_the_client_offers() {
    let node = Node::new("client");
    let (client, mut questions) = BuildClient::channel();
    let sockets = tempfile::tempdir().unwrap();
    let agent = sockets.path().join("agent");
    let _listens = std::os::unix::net::UnixListener::bind(&agent).unwrap();
    let answers = async {
        while let Some(question) = questions.recv().await {
            match question {
                BuildQuestion::Secret(id, to) => {
                    let secret = (id == "key").then(|| Secret(Bytes::from_static(b"hunter2\n")));
                    to.send(Ok(secret)).unwrap();
                }
                BuildQuestion::Login(_, to) => to.send(Ok(None)).unwrap(),
                BuildQuestion::SshAgent(id, to) => {
                    to.send(Ok((id == "default").then(|| agent.clone()))).unwrap()
                }
            }
        }
    };
    let text = format!(
        "{BASE}COPY --from=lib x /x\nRUN --mount=type=secret,id=key --mount=type=secret,id=other \\\n\
         cat /run/secrets/key /x && ls /run/secrets && grep db /etc/hosts\n\
         RUN --mount=type=ssh --mount=type=ssh,id=other test -S $SSH_AUTH_SOCK\n\
         RUN --mount=type=ssh,id=other,required true\n"
    );
    let build = Build {
        client: Some(client),
        contexts: [("lib".to_owned(), "folder:named".to_owned())].into(),
        hosts: [("db".to_owned(), "10.0.0.7".to_owned())].into(),
        ..Build::default()
    };
    let (done, ()) = tokio::join!(node.build(&text, &[("named/x", "named\n")], build), answers);
    let why = done.unwrap_err();
    assert!(why.contains("hunter2\nnamed\nkey\n10.0.0.7\tdb\n"), "{why}");
    assert!(why.contains("ERROR there is no SSH agent other") && why.contains("FAILED AT 8"), "{why}");
    node.assert_clean().await;
}

#[tokio::test]
async fn steps_do_not_get_the_hosts_of_the_node() {
    let node = Node::new("hosts");
    let text = format!("{BASE}RUN --network=none echo first && cat /etc/hosts && false\n");
    let why = node.build(&text, &[], Build::default()).await.unwrap_err();
    assert!(why.contains("first\n127.0.0.1\tlocalhost build\n"), "{why}");
    node.assert_clean().await;
}

#[tokio::test]
async fn the_files_of_an_image_follow_its_id() {
    let node = Node::new("files");
    let text = "FROM scratch AS one\nCOPY a /d/a\nFROM one\nCOPY b /d/b\nCOPY b /d/a\n";
    let build = Build { dockerfile: Bytes::from(text), sends_files: true, ..Build::default() };
    let mut events = node.builder.build(build, context(&[("a", "1"), ("b", "2")]));
    let (mut id, mut archive) = (None, Vec::new());
    while let Some(event) = within(events.next()).await {
        match event.unwrap().kind {
            BuildEventKind::Done(image) => id = Some(image),
            BuildEventKind::Files(bytes) if id.is_some() => archive.extend(bytes),
            _ => {}
        }
    }
    let mut archive = tar::Archive::new(&archive[..]);
    let files = archive.entries().unwrap().map(|entry| {
        let mut entry = entry.unwrap();
        let text = std::io::read_to_string(&mut entry).unwrap();
        (entry.path().unwrap().display().to_string(), text)
    });
    let files: Vec<_> = files.map(|(name, text)| (name.trim_end_matches('/').to_owned(), text)).collect();
    assert_eq!(files, [("d", ""), ("d/a", "2"), ("d/b", "2")].map(|(name, text)| (name.into(), text.into())));
    node.assert_clean().await;
}

/// The folder has no settings, such as a search path for programs of its own.
#[tokio::test]
async fn a_folder_is_a_base_image() {
    let node = Node::new("folder");
    let contexts = || [("root".to_owned(), "folder:.".to_owned())].into();
    let text = "FROM root\nRUN [\"/busybox\", \"cat\", \"/named/x\"]\n";
    let build = Build { contexts: contexts(), ..Build::default() };
    let (id, said) = node.build(text, &[("named/x", "of the folder\n")], build).await.unwrap();
    assert!(said.contains("of the folder\n"), "{said}");
    assert_eq!(node.images.resolve(&id).unwrap().config.working_dir, "/");
    node.assert_clean().await;
}

#[tokio::test]
async fn steps_have_the_limits_of_the_build() {
    let node = Node::new("limits");
    let build = Build {
        ulimits: vec![Ulimit { name: "nofile".into(), soft: 77, hard: 88 }],
        shm_bytes: 1 << 20,
        memory_bytes: 64 << 20,
        ..Build::default()
    };
    let text = format!("{BASE}RUN ulimit -Sn && ulimit -Hn && df -k /dev/shm\nRUN tail -c 200m /dev/zero\n");
    let why = node.build(&text, &[], build).await.unwrap_err();
    assert!(why.contains("77\n88\n") && why.contains(" 1024 "), "{why}");
    assert!(why.contains("FAILED AT 5") && why.contains("out of memory, its limit is 64 MiB"), "{why}");
    node.assert_clean().await;
}

/// A second node has never run the steps, and takes them from the image that lists them.
#[tokio::test]
async fn an_image_brings_its_steps_to_another_node() {
    let (first, second) = (Node::new("steps1"), Node::new("steps2"));
    let text = format!("{BASE}COPY a /a\nRUN cat /proc/sys/kernel/random/uuid > /id\n");
    let listing = Build { inline_cache: true, ..crate::support::build::tagged("x:1") };
    first.build(&text, &[("a", "1")], listing).await.unwrap();
    let mut archive = Vec::new();
    first.images.export("x:1").unwrap().read_to_end(&mut archive).await.unwrap();
    second.images.load_archive(&archive[..]).await.unwrap();

    let build = || Build { cache_from: vec!["x:1".into()], ..Build::default() };
    let (id, said) = second.build(&text, &[("a", "1")], build()).await.unwrap();
    assert_eq!(said.matches("CACHED").count(), 5, "{said}");
    let layers = |node: &Node, image: &str| {
        let layers = node.images.details(image).unwrap().unwrap().2;
        layers.into_iter().map(|(layer, _)| layer).collect::<Vec<_>>()
    };
    assert_eq!(layers(&second, &id), layers(&first, "x:1"));
    // Other builds do not trust the image.
    let (_, said) = second.build(&text, &[("a", "1")], Build::default()).await.unwrap();
    assert!(said.matches("CACHED").count() < 3, "{said}");
    second
        .build("FROM scratch\nCOPY a /", &[("a", "1")], crate::support::build::tagged("plain:1"))
        .await
        .unwrap();
    let none = Build { cache_from: vec!["plain:1".into()], ..Build::default() };
    let (_, said) = second.build("FROM scratch\nCOPY a /", &[("a", "1")], none).await.unwrap();
    assert!(said.contains("Warning: no cached steps from plain:1: it lists no steps"), "{said}");
}

#[tokio::test]
async fn a_report_takes_the_place_of_the_image() {
    let node = Node::new("report");
    let build = |report: &str| Build { report: report.into(), ..Build::default() };
    let (_, said) = node.build("FROM none\nCMD x\n", &[], build("lint")).await.unwrap();
    assert!(said.contains("JSONArgsRecommended") && !said.contains("FROM none"), "{said}");
    assert!(node.images.list().is_empty());
    assert!(
        node.build("FROM none\n", &[], build("other"))
            .await
            .unwrap_err()
            .contains("unknown Dockerfile report other")
    );
    node.assert_clean().await;
}
