//! Builds typical Dockerfiles on base images made of this machine's Debian packages, without a network.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use bytes::Bytes;
use futures::StreamExt;
use swarm_worker_executor::ArchiveStream;

use crate::support::build::{Node, tagged};

const NOT_NEEDED: &[&str] = &["/usr/share/doc", "/usr/share/man", "/usr/share/locale", "/usr/share/info"];
/// This file makes `pip` refuse to install into system directories. Python images do not have it.
const ONLY_BY_APT: &str = "EXTERNALLY-MANAGED";

fn output(program: &str, args: &[&str]) -> String {
    let output = Command::new(program).args(args).output().unwrap();
    assert!(output.status.success(), "{program} {args:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the packages with all their installed dependencies.
fn with_dependencies(names: &[&str]) -> BTreeSet<String> {
    let all = output("dpkg-query", &["-W", "-f", "${Package}\t${Depends},${Pre-Depends}\n"]);
    let depends: BTreeMap<&str, &str> = all.lines().filter_map(|line| line.split_once('\t')).collect();
    let mut found = BTreeSet::new();
    let mut next: Vec<&str> = names.to_vec();
    while let Some(name) = next.pop() {
        let Some(more) = depends.get(name) else { continue };
        if found.insert(name.to_owned()) {
            next.extend(more.split([',', '|']).filter_map(|one| one.trim().split([' ', ':']).next()));
        }
    }
    found
}

/// Returns the files of packages as a build context with one archive.
fn root_of(packages: &[&str]) -> ArchiveStream {
    let packages = with_dependencies(packages);
    let args: Vec<&str> = ["-L"].into_iter().chain(packages.iter().map(String::as_str)).collect();
    let listed = output("dpkg-query", &args);
    let mut files = BTreeSet::<PathBuf>::new();
    for path in listed.lines().map(Path::new).filter(|path| path.is_absolute()) {
        let is_needed = !NOT_NEEDED.iter().any(|dir| path.starts_with(dir)) && !path.ends_with(ONLY_BY_APT);
        // `/bin` and others are links to folders below `/usr`.
        let place = path.parent().and_then(|dir| fs::canonicalize(dir).ok());
        if let (true, Some(dir), Some(name)) = (is_needed, place, path.file_name()) {
            files.insert(dir.join(name));
        }
    }
    let mut root = tar::Builder::new(Vec::new());
    root.follow_symlinks(false);
    for file in files {
        let Ok(meta) = fs::symlink_metadata(&file) else { continue };
        let name = file.strip_prefix("/").unwrap();
        match meta.is_dir() {
            true => root.append_dir(name, &file).unwrap(),
            false => root.append_path_with_name(&file, name).unwrap(),
        }
    }
    let root = root.into_inner().unwrap();
    archive(&[("rootfs.tar", &root)])
}

fn archive(files: &[(&str, &[u8])]) -> ArchiveStream {
    let mut tar = tar::Builder::new(Vec::new());
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_mode(0o644);
        header.set_size(content.len() as u64);
        tar.append_data(&mut header, name, *content).unwrap();
    }
    let bytes = tar.into_inner().unwrap();
    futures::stream::iter([Ok(Bytes::from(bytes))]).boxed()
}

async fn base(node: &Node, name: &str, packages: &[&str]) {
    let packages = [&["bash", "coreutils", "dash"], packages].concat();
    let dockerfile = "
FROM scratch
ADD rootfs.tar /
COPY <<EOF /etc/passwd
root:x:0:0:root:/root:/bin/bash
nobody:x:65534:65534:nobody:/:/bin/false
EOF
COPY <<EOF /etc/group
root:x:0:
nogroup:x:65534:
EOF
";
    node.build_with(dockerfile, root_of(&packages), tagged(name)).await.unwrap();
}

#[tokio::test]
async fn a_program_is_compiled_in_one_stage_and_runs_in_the_next() {
    let node = Node::new("compiled");
    base(&node, "debian-gcc:12", &["gcc", "libc6-dev"]).await;
    let dockerfile = "
FROM debian-gcc:12 AS build
WORKDIR /src
COPY src/ .
RUN gcc -O2 -static -o hello hello.c

FROM scratch
COPY --from=build /src/hello /hello
RUN [\"/hello\"]
ENTRYPOINT [\"/hello\"]
";
    let source = "#include <stdio.h>\nint main(void) { puts(\"hello from C\"); return 0; }\n";
    let (_, said) = node.build(dockerfile, &[("src/hello.c", source)], tagged("hello:1")).await.unwrap();
    assert!(said.contains("hello from C"), "{said}");
    let image = node.images.resolve("hello:1").unwrap();
    assert_eq!(image.config.entrypoint, ["/hello"]);
    node.assert_clean().await;
}

#[tokio::test]
async fn a_web_application_gets_its_packages_from_pip() {
    let node = Node::new("pip");
    base(&node, "debian-python:3", &["python3", "python3-pip"]).await;
    let dockerfile = "
FROM debian-python:3
ENV PYTHONUNBUFFERED=1
WORKDIR /app
COPY requirements.txt ./
COPY greeting/ /packages/greeting/
RUN --mount=type=cache,target=/root/.cache/pip \\
    pip3 install --no-index --no-build-isolation -r requirements.txt
COPY app.py .
RUN python3 app.py
USER nobody
EXPOSE 8000
CMD [\"python3\", \"app.py\"]
";
    let files = [
        ("requirements.txt", "/packages/greeting\n"),
        (
            "greeting/setup.py",
            "from setuptools import setup\nsetup(name='greeting', version='1.0', py_modules=['greeting'])\n",
        ),
        ("greeting/greeting.py", "def hello():\n    return 'hello from a package'\n"),
        ("app.py", "import greeting\nprint(greeting.hello())\n"),
    ];
    let (_, said) = node.build(dockerfile, &files, tagged("app:1")).await.unwrap();
    assert!(said.contains("hello from a package"), "{said}");
    node.assert_clean().await;
}

#[tokio::test]
async fn a_web_server_has_a_page() {
    let node = Node::new("page");
    base(&node, "debian-nginx:1", &["nginx"]).await;
    let dockerfile = "
FROM debian-nginx:1
COPY html/ /usr/share/nginx/html/
COPY <<EOF /etc/nginx/nginx.conf
user root;
events {}
http { server { listen 127.0.0.1:80; root /usr/share/nginx/html; } }
EOF
RUN ln -sf /dev/stdout /var/log/nginx/access.log && nginx -t
RUN --network=none [\"bash\", \"-c\", \"nginx; exec 3<>/dev/tcp/127.0.0.1/80; printf 'GET / HTTP/1.0\\r\\n\\r\\n' >&3; cat <&3\"]
EXPOSE 80
STOPSIGNAL SIGQUIT
CMD [\"nginx\", \"-g\", \"daemon off;\"]
";
    let (_, said) =
        node.build(dockerfile, &[("html/index.html", "<h1>Hello</h1>")], tagged("page:1")).await.unwrap();
    assert!(said.contains("<h1>Hello</h1>"), "{said}");
    node.assert_clean().await;
}
