//! Copies programs to a machine and installs them there: by `install.sh`, or by the machine's package manager.

use std::path::Path;

use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::{self, human};
use swarm_identity::digest::Digest;

use super::Host;
use super::look::Kind;
use super::package::{Package, Release};

const INSTALLER: &[u8] = include_bytes!("../../../../deploy/install.sh");
const UNIT: &[u8] = include_bytes!("../../../../deploy/swarmd.service");
const PROGRAMS: [&str; 3] = ["swarmd", "swarmd-shim", "swarmctl"];

/// Folder on a machine with the programs of `install.sh` before the last upgrade, and the script that brings them back.
pub(crate) const FORMER: &str = "/var/lib/swarmd-former";

/// Keeps the present programs in [`FORMER`].
const KEEP: &str = r"
if [ -x /usr/local/bin/swarmd ] && [ -e /etc/systemd/system/swarmd.service ]; then
    rm -rf $former.new && mkdir -m 0700 $former.new
    cp -pP /usr/local/bin/swarmd /usr/local/bin/swarmd-shim /usr/local/bin/swarmctl $former.new/
    cp -p /etc/systemd/system/swarmd.service $new/install.sh $former.new/
    rm -rf $former && mv $former.new $former
fi
";

/// Programs to install, read into memory.
pub(crate) enum Programs {
    /// The three programs, as they lie beside this one. In packages, `swarmctl` is a link to `swarmd`.
    Beside(Vec<(&'static str, Vec<u8>)>),
    Packed(Package, Vec<u8>),
}

/// Effect of an installation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Installed {
    Changed,
    /// The machine had the same programs, and its daemon was not restarted.
    Same,
}

impl Programs {
    /// Reads the programs that lie beside `swarmctl`.
    pub(crate) fn beside() -> Outcome<Programs> {
        let own = std::env::current_exe().map_err(|e| Failure::io("find the swarmctl binary", &e))?;
        let folder = own.parent().unwrap_or(Path::new("/"));
        let read = |name: &'static str| match std::fs::read(folder.join(name)) {
            Ok(bytes) => Ok((name, bytes)),
            Err(e) => Err(Failure::Refused(format!(
                "read {name} next to swarmctl, to install it there: {e}. Specify a package from `cargo xtask dist` with --package"
            ))),
        };
        PROGRAMS.into_iter().map(read).collect::<Outcome<_>>().map(Programs::Beside)
    }

    /// Reads the package that fits a machine: of the kind that is installed there, else the one with `install.sh`.
    pub(crate) async fn packed(release: &Release, host: &Host) -> Outcome<Programs> {
        let package = release.package(host.facts.kind().unwrap_or(Kind::Script), host.facts.machine())?;
        Ok(Programs::Packed(package.clone(), release.read(package).await?))
    }

    /// Installs the programs and starts the daemon, unless it runs with the same programs already.
    pub(crate) async fn install(&self, host: &Host) -> Outcome<Installed> {
        if self.is_there(host)? {
            return Ok(Installed::Same);
        }
        let folder = host.run("mktemp -d /var/tmp/swarmd-install.XXXXXX").await?.trim().to_owned();
        let result = self.install_from(host, &folder).await;
        // The installation unpacked files there as root.
        let cleaned = host.run_as_root(&format!("rm -rf {folder}")).await;
        let said = result?;
        cleaned?;
        Ok(if said.lines().any(|line| line == "same") { Installed::Same } else { Installed::Changed })
    }

    /// Compares plain programs with those of the machine, and their architecture with the machine's.
    fn is_there(&self, host: &Host) -> Outcome<bool> {
        let Programs::Beside(programs) = self else { return Ok(false) };
        let own = programs.first().and_then(|(_, bytes)| machine_of(bytes)).unwrap_or("unknown");
        if own != host.facts.machine() {
            return Err(Failure::Refused(format!(
                "{} has architecture {}, but the binaries next to swarmctl are for {own}: specify a matching package with \
                 --package",
                host.name,
                host.facts.machine()
            )));
        }
        if !host.facts.is_running() {
            return Ok(false);
        }
        let all: Vec<&[u8]> = programs.iter().map(|(_, bytes)| bytes.as_slice()).collect();
        let digest = Digest::of(&all.concat()).to_string();
        Ok(digest.strip_prefix("sha256:") == Some(host.facts.digest()))
    }

    async fn install_from(&self, host: &Host, folder: &str) -> Outcome<String> {
        let note = |what: &str, bytes: usize| {
            let size = human::size(u64::try_from(bytes).unwrap_or(u64::MAX));
            output::note(&format!("{}: copying {what} ({size})", host.name));
        };
        let script = match self {
            Programs::Beside(programs) => {
                let (sent, link) = without_copy(programs);
                note("swarmd, swarmd-shim and swarmctl", sent.iter().map(|(_, bytes)| bytes.len()).sum());
                for (name, bytes) in
                    sent.into_iter().chain([("install.sh", INSTALLER), ("swarmd.service", UNIT)])
                {
                    host.put(&format!("{folder}/{name}"), bytes).await?;
                }
                format!(
                    "new={folder}\ncd $new\n{link}\nchmod 0755 swarmd swarmd-shim swarmctl\n{}",
                    by_script()
                )
            }
            Programs::Packed(package, bytes) => {
                note(&package.file, bytes.len());
                let path = format!("{folder}/{}", package.file);
                host.put(&path, bytes).await?;
                by_package(package.kind, &path, folder)
            }
        };
        output::note(&format!("{}: installing", host.name));
        host.run_as_root(&format!("set -e; umask 022\n{script}")).await
    }
}

/// Returns the programs to send, and the command that makes the link to `swarmd`, if `swarmctl` is one.
fn without_copy<'a>(
    programs: &'a [(&'static str, Vec<u8>)],
) -> (Vec<(&'static str, &'a [u8])>, &'static str) {
    let mut sent: Vec<_> = programs.iter().map(|(name, bytes)| (*name, bytes.as_slice())).collect();
    let daemon = sent.iter().find(|(name, _)| *name == "swarmd").map(|(_, bytes)| *bytes);
    sent.retain(|(name, bytes)| *name != "swarmctl" || Some(*bytes) != daemon);
    let link = if sent.len() < programs.len() { "ln -s swarmd swarmctl" } else { "true" };
    (sent, link)
}

/// Returns the script that installs the unpacked programs in `$new`, unless the daemon runs with the same ones.
fn by_script() -> String {
    format!(
        "former={FORMER}; ./swarmd --version >/dev/null\n\
         if [ -S /run/swarmd.sock ] && cmp -s swarmd /usr/local/bin/swarmd && cmp -s swarmctl /usr/local/bin/swarmctl &&\n\
         cmp -s swarmd-shim /usr/local/bin/swarmd-shim; then echo same; exit 0; fi\n{KEEP}\
         sh ./install.sh --from \"$new\"\n"
    )
}

fn by_package(kind: Kind, path: &str, folder: &str) -> String {
    match kind {
        Kind::Deb => format!(
            // A package that is only unpacked has the new programs and the old daemon. Without the options, dpkg would wait for an
            // answer about edited settings. apt adds what the new version depends on, and waits for the lock of another one.
            "if dpkg-query -W -f '${{Status}}' swarmd 2>/dev/null | grep -q ' installed' &&\n\
             dpkg-deb --fsys-tarfile {path} | tar -xO ./usr/bin/swarmd 2>/dev/null | cmp -s - /usr/bin/swarmd; then\n\
             echo same; exit 0; fi\nexport DEBIAN_FRONTEND=noninteractive\n\
             put() {{ dpkg --force-confdef --force-confold -i {path}; }}\n\
             put || {{ apt-get -o DPkg::Lock::Timeout=300 install -y --fix-broken --no-remove; put; }}\n"
        ),
        // The package is not signed, which rpm rejects by default from Fedora 45 on. It has come from the user, over SSH.
        Kind::Rpm => format!("rpm -U --nosignature --oldpackage --replacepkgs {path}\n"),
        Kind::Script => format!(
            // One command a line: `set -e` does not end the script at a failure before `&&`.
            "new={folder}/new\nmkdir $new\ntar -C $new --strip-components=1 --no-same-owner -xJf {path}\ncd $new\n{}",
            by_script()
        ),
    }
}

/// Returns the architecture of a program for Linux, as `uname -m` prints it.
fn machine_of(program: &[u8]) -> Option<&'static str> {
    if !program.starts_with(b"\x7fELF") {
        return None;
    }
    match program.get(18..20)? {
        [0x3e, 0] => Some("x86_64"),
        [0xb7, 0] => Some("aarch64"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs rpmbuild"]
    fn an_unsigned_package_is_installed_where_rpm_requires_signatures() {
        let dir = tempfile::tempdir().unwrap();
        let spec = "Name: x\nVersion: 1\nRelease: 1\nSummary: x\nLicense: MIT\nBuildArch: noarch\n%description\nx\n%files\n";
        std::fs::write(dir.path().join("x.spec"), spec).unwrap();
        let script = r#"set -e; rpmbuild -bb --define "_topdir $PWD" x.spec
            rpm() { command rpm --dbpath "$PWD/db" --test --nodeps --define '_pkgverify_level all' "$@"; }
            "#;
        let script = script.to_owned() + &by_package(Kind::Rpm, "RPMS/noarch/x-1-1.noarch.rpm", ".");
        let output =
            std::process::Command::new("sh").args(["-c", &script]).current_dir(&dir).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    #[test]
    fn scripts_are_valid() {
        let packages =
            [Kind::Deb, Kind::Rpm, Kind::Script].map(|kind| by_package(kind, "/tmp/x/p", "/tmp/x"));
        for script in packages.into_iter().chain([by_script()]) {
            let checked = std::process::Command::new("sh").args(["-n", "-c", &script]).output().unwrap();
            assert!(checked.status.success(), "{script}\n{}", String::from_utf8_lossy(&checked.stderr));
        }
    }

    /// Runs a script as `install_from` does, with these scripts in place of programs.
    fn run_with(script: impl Fn(&str) -> String, programs: &[(&str, &str)]) -> (bool, String) {
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in programs {
            let path = dir.path().join(name);
            std::fs::write(&path, format!("#!/bin/sh\n{text}\n")).unwrap();
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
        }
        let folder = dir.path().to_str().unwrap();
        let script = format!("set -e; PATH={folder}:$PATH; cd {folder}\n{}", script(folder));
        let output = std::process::Command::new("sh").args(["-c", &script]).output().unwrap();
        (output.status.success(), String::from_utf8(output.stdout).unwrap())
    }

    #[test]
    fn dpkg_keeps_edited_settings_and_completes_an_unpacked_package() {
        let run = |status: &str| {
            let query = format!("echo install ok {status}");
            let programs = [
                ("dpkg-query", &*query),
                ("dpkg-deb", ""),
                ("tar", ""),
                ("cmp", ""),
                ("dpkg", "echo \"$@\""),
            ];
            run_with(|folder| by_package(Kind::Deb, "p.deb", folder), &programs)
        };
        assert_eq!(run("installed"), (true, "same\n".into()));
        assert_eq!(run("unpacked"), (true, "--force-confdef --force-confold -i p.deb\n".into()));
    }

    #[test]
    fn apt_adds_missing_dependencies_and_hides_no_other_failure() {
        let run = |dpkg| {
            let programs = [("dpkg-query", "exit 1"), ("dpkg", dpkg), ("apt-get", "touch dependency")];
            run_with(|folder| by_package(Kind::Deb, "p.deb", folder), &programs).0
        };
        assert!(run("test -e dependency"));
        assert!(!run("exit 1"));
    }

    #[test]
    fn an_archive_that_cannot_be_unpacked_ends_the_installation() {
        // The working folder has programs of an earlier installation.
        let programs = [("tar", "exit 2"), ("swarmd", "echo started >&3; exit 1")];
        let script = |folder: &str| format!("exec 3>&1\n{}", by_package(Kind::Script, "p.tar.xz", folder));
        assert_eq!(run_with(script, &programs), (false, String::new()));
    }

    #[test]
    fn a_program_with_two_names_is_sent_once() {
        let names = |client: &[u8]| {
            let programs =
                PROGRAMS.map(|name| (name, if name == "swarmctl" { client.to_vec() } else { b"d".to_vec() }));
            let (sent, link) = without_copy(&programs);
            (sent.into_iter().map(|(name, _)| name).collect::<Vec<_>>(), link)
        };
        assert_eq!(names(b"d"), (vec!["swarmd", "swarmd-shim"], "ln -s swarmd swarmctl"));
        assert_eq!(names(b"c"), (PROGRAMS.to_vec(), "true"));
    }

    #[test]
    fn the_architecture_is_in_the_program() {
        let own = std::fs::read(std::env::current_exe().unwrap()).unwrap();
        assert_eq!(machine_of(&own), Some(std::env::consts::ARCH));
        assert_eq!(machine_of(b"#!/bin/sh"), None);
    }
}
