//! Dockerfiles and requests with links, pipes and names that point out of the build. They point to a temporary folder of
//! the test, which must be neither read nor changed.

use std::fs;
use std::path::Path;

use swarm_worker_executor::build::Build;

use crate::support::build::Node;

/// Creates the folder outside of the build, with a file and an empty folder.
fn outside() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("marker"), "untouched").unwrap();
    fs::create_dir(dir.path().join("empty")).unwrap();
    dir
}

fn assert_untouched(dir: &Path) {
    let mut names: Vec<_> = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    names.sort();
    assert_eq!(names, ["empty", "marker"]);
    assert_eq!(fs::read_to_string(dir.join("marker")).unwrap(), "untouched");
}

#[tokio::test]
async fn steps_reach_no_file_of_the_node() {
    let (node, dir) = (Node::new("misled"), outside());
    let out = dir.path().display();
    let base = format!(
        "FROM scratch AS base\nCOPY busybox /bin/busybox\nRUN [\"/bin/busybox\", \"--install\", \"-s\", \"/bin\"]\n\
         RUN ln -s {out} /link && mkdir -p /etc && mkfifo /pipe /etc/passwd\nFROM base\n"
    );
    for (step, expected) in [
        ("COPY --from=base /link/marker /copy", "\"/link/marker\" not found"),
        ("RUN --mount=type=bind,from=base,source=/link,target=/in true", "\"/link\" not found"),
        ("RUN --mount=type=cache,from=base,source=/link,target=/in true", "\"/link\" not found"),
        ("COPY --chown=web busybox /copy", "unable to find user web"),
        ("RUN --security=insecure true", "--security=insecure is not supported"),
        ("RUN --network=host true", "network.host is not allowed"),
    ] {
        let why = node.build(&format!("{base}{step}\n"), &[], Build::default()).await.unwrap_err();
        assert!(why.contains(expected), "{step}: {why}");
    }
    let steps = format!(
        "{base}RUN --mount=type=cache,id={out},target=/cache touch /cache/new\n\
         COPY busybox /link/marker\n\
         RUN --mount=type=tmpfs,target=/a/empty mv /a /b && ln -s {out} /a\n\
         COPY --from=base /pipe /copy\nRUN test -p /copy && test -L /a\n"
    );
    node.build(&steps, &[], Build::default()).await.unwrap();
    assert_untouched(dir.path());
    node.assert_clean().await;
}

#[tokio::test]
async fn a_context_is_no_folder_of_the_node() {
    let (node, dir) = (Node::new("misled-context"), outside());
    let out = dir.path().display().to_string();
    let named = [("other".to_owned(), format!("folder:{out}"))].into();
    for (step, build) in [
        ("COPY marker /", Build { context_folder: out, ..Build::default() }),
        ("COPY --from=other marker /", Build { contexts: named, ..Build::default() }),
    ] {
        let why = node.build(&format!("FROM scratch\n{step}\n"), &[], build).await.unwrap_err();
        assert!(why.contains("it must be a directory within the build's files"), "{step}: {why}");
    }
    assert_untouched(dir.path());
    node.assert_clean().await;
}
