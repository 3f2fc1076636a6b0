//! The `.rpm`, for Fedora, Rocky and the like.

use std::process::{Command, Stdio};

use anyhow::{Context, Result};

use super::Pack;
use super::tree::{license, part, write};

/// `%{…}` are macros of rpm; `@…@` is replaced here.
const SPEC: &str = r#"
Name: swarmd
Version: @VERSION@
Release: 1
Summary: Container orchestrator with Docker Swarm's commands
License: Apache-2.0
# The programs are static.
AutoReqProv: no
Requires: ca-certificates
Requires(pre): coreutils grep
Requires(post): coreutils grep sed shadow-utils
Recommends: (apparmor-parser if apparmor-abstractions)
Recommends: (container-selinux if selinux-policy-targeted)
Recommends: xfsprogs

%description
Runs services on a cluster of hosts: replicas, rolling updates, jobs, stack files, secrets, volumes, encrypted
networks, published ports. Does not need Docker.

%install
mkdir -p %{buildroot}
cp -a @ROOT@/. %{buildroot}/

%files
@FILES@

%pre
@BEFORE@
check_kernel || exit 1

%post
@AFTER@
add_group
take_over
if [ "$1" = 1 ]; then systemctl enable --quiet swarmd || true; fi
offer_docker
start_daemon

%preun
@REMOVING@
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
    systemctl disable --now --quiet swarmd || true
    end_https
fi

%postun
if [ -d /run/systemd/system ]; then systemctl daemon-reload; fi
if [ "$1" = 0 ] && [ "$(readlink /usr/bin/docker)" = swarmctl ]; then rm -f /usr/bin/docker; fi
"#;

impl Pack {
    pub(super) fn rpm(&self) -> Result<()> {
        let root = self.work.join("rpm");
        self.tree.install(&root, "usr/lib/systemd/system")?;
        write(&root.join("usr/share/licenses/swarmd/LICENSE"), &license()?, 0o644)?;
        self.set_times(&root)?;
        let list = Command::new("find").arg(&root).args(["!", "-type", "d", "-printf", "/%P\n"]).output()?;
        let mut files: Vec<_> = String::from_utf8(list.stdout)?.lines().map(str::to_owned).collect();
        files.sort();
        for file in files.iter_mut().filter(|file| file.starts_with("/etc")) {
            *file = format!("%config(noreplace) {file}");
        }
        let spec = SPEC
            .replace("@VERSION@", &self.tree.version.replace('-', "~"))
            .replace("@ROOT@", &root.display().to_string())
            .replace("@FILES@", &files.join("\n"))
            // `%` begins a macro.
            .replace("@BEFORE@", &part("before.sh")?.replace('%', "%%"))
            .replace("@AFTER@", &part("after.sh")?.replace('%', "%%"))
            .replace("@REMOVING@", &part("removing.sh")?.replace('%', "%%"));
        let path = self.work.join("swarmd.spec");
        write(&path, spec.as_bytes(), 0o644)?;
        let top = self.work.join("rpmbuild");
        let payload = if self.is_quick { "w1.gzdio" } else { "w19.zstdio" };
        let mut command = Command::new("rpmbuild");
        for (name, value) in [
            ("_topdir", top.to_str().context("the folder's name")?),
            ("_dbpath", top.join("db").to_str().context("the folder's name")?),
            ("_rpmdir", self.out.to_str().context("the folder's name")?),
            ("_build_name_fmt", "swarmd-%%{VERSION}.%%{ARCH}.rpm"),
            ("_binary_payload", payload),
            // Nothing is to be stripped, compressed or linked a second time.
            ("__os_install_post", "%{nil}"),
            ("_build_id_links", "none"),
            ("debug_package", "%{nil}"),
            ("_buildhost", "localhost"),
            ("use_source_date_epoch_as_buildtime", "1"),
            ("clamp_mtime_to_source_date_epoch", "1"),
        ] {
            command.args(["--define", &format!("{name} {value}")]);
        }
        command.args(["-bb", "--quiet", "--target", self.tree.architecture.name()]).arg(path);
        let built = command.env("SOURCE_DATE_EPOCH", &self.date).stdin(Stdio::null()).output();
        let built = built.context("run rpmbuild")?;
        anyhow::ensure!(built.status.success(), "rpmbuild: {}", String::from_utf8_lossy(&built.stderr));
        Ok(())
    }
}
