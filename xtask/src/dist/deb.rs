//! The `.deb`, for Debian and Ubuntu.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::Pack;
use super::tree::{license, part, write};
use crate::program;

const INSTALL: &str = "
check_kernel
";
const CONFIGURE: &str = "
[ \"$1\" = configure ] || exit 0
add_group
take_over
# Enabled at the first installation. Later the administrator's choice counts.
if deb-systemd-helper --quiet was-enabled swarmd.service; then
    deb-systemd-helper enable swarmd.service >/dev/null
else
    deb-systemd-helper update-state swarmd.service >/dev/null
fi
offer_docker
start_daemon
";
/// An upgrade does not stop the daemon: `postinst` restarts it once.
const REMOVE: &str = "
if [ \"$1\" = remove ] && [ -d /run/systemd/system ]; then
    systemctl stop swarmd
    end_https
fi
";
const REMOVED: &str = "
if [ -d /run/systemd/system ]; then systemctl daemon-reload; fi
if [ \"$1\" = remove ] && [ \"$(readlink /usr/bin/docker)\" = swarmctl ]; then rm -f /usr/bin/docker; fi
if [ \"$1\" = purge ]; then
    purge
    if command -v deb-systemd-helper >/dev/null; then deb-systemd-helper purge swarmd.service >/dev/null; fi
fi
";

impl Pack {
    /// Makes the package, and returns its path.
    pub(super) fn deb(&self) -> Result<PathBuf> {
        let root = self.work.join("deb");
        self.tree.install(&root, "lib/systemd/system")?;
        let share = root.join("usr/share");
        fs::rename(share.join("zsh/site-functions"), share.join("zsh/vendor-completions"))
            .context("move zsh's completion")?;
        write(&share.join("doc/swarmd/copyright"), &license()?, 0o644)?;
        let architecture = self.tree.architecture.debian();
        let control = root.join("DEBIAN");
        write(&control.join("control"), self.control(&root, architecture)?.as_bytes(), 0o644)?;
        write(
            &control.join("conffiles"),
            b"/etc/default/swarmd\n/etc/needrestart/conf.d/swarmd.conf\n",
            0o644,
        )?;
        let sums = "cd \"$0\" && find usr lib -type f | LC_ALL=C sort | xargs md5sum > DEBIAN/md5sums";
        program::show(Command::new("sh").args(["-c", sums]).arg(&root))?;
        let scripts = [
            ("preinst", part("before.sh")?, INSTALL),
            ("postinst", part("after.sh")?, CONFIGURE),
            ("prerm", part("removing.sh")?, REMOVE),
            ("postrm", part("removed.sh")?, REMOVED),
        ];
        for (name, functions, steps) in scripts {
            let script = format!("#!/bin/sh\nset -e\n\n{functions}{steps}");
            write(&control.join(name), script.as_bytes(), 0o755)?;
        }
        self.set_times(&root)?;
        let package = self.out.join(format!("swarmd_{}_{architecture}.deb", self.tree.version));
        let mut command = Command::new("dpkg-deb");
        let pack = if self.is_quick { ["-Zgzip", "-z1"] } else { ["-Zxz", "-z9"] };
        command.arg("--root-owner-group").args(pack);
        command.arg("-b").arg(root).arg(&package).env("SOURCE_DATE_EPOCH", &self.date);
        program::show(command.stdout(std::process::Stdio::null()))?;
        Ok(package)
    }

    fn control(&self, root: &Path, architecture: &str) -> Result<String> {
        let size =
            program::output(Command::new("du").args(["-sk", "--apparent-size"]).arg(root), super::SHORT)?;
        let size = size.split_whitespace().next().context("the size of the files")?;
        Ok(format!(
            "Package: swarmd\nVersion: {}\nArchitecture: {architecture}\nMaintainer: swarmd <root@localhost>\n\
             Installed-Size: {size}\nDepends: ca-certificates, passwd\nRecommends: apparmor, iproute2, xfsprogs\nSection: admin\nPriority: optional\n\
             Description: container orchestrator with Docker Swarm's commands\n \
             Runs services on a cluster of hosts: replicas, rolling updates, jobs, stack files,\n \
             secrets, volumes, encrypted networks, published ports. Does not need Docker.\n",
            debian_version(&self.tree.version)
        ))
    }
}

/// Returns a version as Debian writes it. For dpkg, `0.6.0-rc1` is later than `0.6.0`, and `0.6.0~rc1` earlier.
fn debian_version(version: &str) -> String {
    version.replace('-', "~")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_candidate_is_older_than_its_release() {
        assert_eq!(["0.2.0-rc1", "0.2.0"].map(debian_version), ["0.2.0~rc1", "0.2.0"]);
    }
}
