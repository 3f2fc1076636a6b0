//! Folder that becomes the `.tar.xz`: programs, unit, install script, completions, manual pages and `.proto` files.
//! The other packages take their files from it.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::SHORT;
use crate::architecture::Architecture;
use crate::program::{self, SWARM, repository};

/// Folder of each shell's completion scripts below `share`, and the name of the script.
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "bash-completion/completions/swarmctl"),
    ("zsh", "zsh/site-functions/_swarmctl"),
    ("fish", "fish/vendor_completions.d/swarmctl.fish"),
];

/// The folder, and the version and architecture of its programs.
pub(super) struct Tree {
    pub(super) folder: PathBuf,
    pub(super) version: String,
    pub(super) architecture: Architecture,
}

/// Reads `swarmctl 0.6.0 (63b6b7202 2026-12-24T04:31Z)`. The time stands before the commit, so that newer packages of one
/// release sort higher: `0.6.0+202612240431.63b6b7202`.
fn package_version(printed: &str) -> Option<String> {
    let mut words = printed.split_whitespace().skip(1).map(|word| word.trim_matches(['(', ')']));
    let number = words.next()?;
    let Some(commit) = words.next() else { return Some(number.to_owned()) };
    let time: String = words.next().unwrap_or_default().chars().filter(char::is_ascii_digit).collect();
    Some(format!("{number}+{time}.{}", commit.replace('-', ".")))
}

impl Tree {
    pub(super) fn new(work: &Path, programs: &Path, architecture: Architecture, url: &str) -> Result<Tree> {
        let swarmctl = programs.join("swarmctl");
        let printed = program::output(architecture.command(&swarmctl).arg("--version"), SHORT)?;
        let version = package_version(&printed).context("the version of swarmctl")?;
        let folder = work.join(format!("swarmd-{version}-{}-linux", architecture.name()));
        let tree = Tree { folder, version, architecture };
        fs::create_dir(&tree.folder).context("make the folder of the archive")?;
        for name in SWARM {
            let to = tree.folder.join(name);
            copy_program(&programs.join(name), &to)?;
            if !to.is_symlink() {
                program::show(Command::new(architecture.tool("strip")).arg(&to))?;
            }
        }
        tree.scripts(url)?;
        tree.completions(&swarmctl)?;
        tree.manual(programs)?;
        tree.protos()?;
        Ok(tree)
    }

    fn scripts(&self, url: &str) -> Result<()> {
        let deploy = repository().join("deploy");
        let script = fs::read_to_string(deploy.join("install.sh")).context("read install.sh")?;
        let script = script.replacen("\ndefault_url=\n", &format!("\ndefault_url='{url}'\n"), 1);
        write(&self.folder.join("install.sh"), script.as_bytes(), 0o755)?;
        let unit = fs::read(deploy.join("swarmd.service")).context("read the unit")?;
        write(&self.folder.join("swarmd.service"), &unit, 0o644)
    }

    fn completions(&self, swarmctl: &Path) -> Result<()> {
        for (shell, place) in COMPLETIONS {
            // Longer than a pipe's buffer, so the program must not wait for its reader.
            let script = self
                .architecture
                .command(swarmctl)
                .args(["completion", shell])
                .output()
                .context("run swarmctl")?;
            anyhow::ensure!(script.status.success(), "swarmctl completion {shell} failed");
            write(&self.folder.join("share").join(place), &script.stdout, 0o644)?;
        }
        Ok(())
    }

    fn manual(&self, programs: &Path) -> Result<()> {
        let (user, admin) = (self.folder.join("share/man/man1"), self.folder.join("share/man/man8"));
        fs::create_dir_all(&user).context("make the folder of the manual")?;
        program::show(self.architecture.command(&programs.join("swarmctl")).arg("man").arg(&user))?;
        let page = self
            .architecture
            .command(&programs.join("swarmd"))
            .arg("--man-page")
            .output()
            .context("run swarmd")?;
        anyhow::ensure!(page.status.success(), "swarmd --man-page failed");
        write(&admin.join("swarmd.8"), &page.stdout, 0o644)?;
        let shim =
            fs::read(repository().join("deploy/package/swarmd-shim.8")).context("read a manual page")?;
        write(&admin.join("swarmd-shim.8"), &shim, 0o644)?;
        for folder in [user, admin] {
            // Without the name and time of the file, so that the same page gives the same bytes.
            let mut gzip = Command::new("find");
            program::show(gzip.arg(folder).args(["-type", "f", "-exec", "gzip", "-9n", "{}", "+"]))?;
        }
        Ok(())
    }

    /// Adds the files from which users generate clients of the gRPC API.
    fn protos(&self) -> Result<()> {
        for entry in fs::read_dir(repository().join("proto/proto")).context("list the .proto files")? {
            let entry = entry.context("list the .proto files")?;
            copy(&entry.path(), &self.folder.join("share/swarmd/proto").join(entry.file_name()), 0o644)?;
        }
        Ok(())
    }

    /// Copies the files to the places that packages have for them. `unit`: folder of the systemd unit.
    pub(super) fn install(&self, root: &Path, unit: &str) -> Result<()> {
        for name in SWARM {
            copy_program(&self.folder.join(name), &root.join("usr/bin").join(name))?;
        }
        let text = fs::read_to_string(self.folder.join("swarmd.service")).context("read the unit")?;
        let text = text.replace("/usr/local/bin/", "/usr/bin/");
        write(&root.join(unit).join("swarmd.service"), text.as_bytes(), 0o644)?;
        for (name, place) in [
            ("swarmd.default", "etc/default/swarmd"),
            ("swarmd.needrestart", "etc/needrestart/conf.d/swarmd.conf"),
            ("swarmd.network", "usr/lib/systemd/network/00-swarmd.network"),
            ("swarmd.networkmanager", "usr/lib/NetworkManager/conf.d/00-swarmd.conf"),
        ] {
            copy(&repository().join("deploy/package").join(name), &root.join(place), 0o644)?;
        }
        let share = root.join("usr/share");
        fs::create_dir_all(&share).context("make usr/share")?;
        program::show(Command::new("cp").arg("-r").arg(self.folder.join("share/.")).arg(share))
    }
}

/// Writes a file with its mode, and makes its folder.
pub(super) fn write(path: &Path, content: &[u8], mode: u32) -> Result<()> {
    fs::create_dir_all(path.parent().context("a file's folder")?)?;
    fs::write(path, content).with_context(|| format!("write {}", path.display()))?;
    set_mode(path, mode)
}

/// Makes `swarmctl` a link to a `swarmd` that is both programs (`deploy/multicall`).
pub(super) fn link_client(folder: &Path) -> Result<()> {
    symlink("swarmd", folder.join("swarmctl")).context("link swarmctl to swarmd")
}

/// Copies a program, or the link that `swarmctl` is.
fn copy_program(from: &Path, to: &Path) -> Result<()> {
    match fs::read_link(from) {
        Ok(target) if target == Path::new("swarmd") => link_client(to.parent().context("a file's folder")?),
        _ => copy(from, to, 0o755),
    }
}

fn copy(from: &Path, to: &Path, mode: u32) -> Result<()> {
    write(to, &fs::read(from).with_context(|| format!("read {}", from.display()))?, mode)
}

fn set_mode(path: &Path, mode: u32) -> Result<()> {
    let permissions = fs::Permissions::from_mode(mode);
    fs::set_permissions(path, permissions).with_context(|| format!("set the mode of {}", path.display()))
}

pub(super) fn license() -> Result<Vec<u8>> {
    fs::read(repository().join("LICENSE")).context("read LICENSE")
}

/// Returns a file of `deploy/package` that becomes part of the packages' scripts.
pub(super) fn part(name: &str) -> Result<String> {
    let path = repository().join("deploy/package").join(name);
    fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs dpkg-deb"]
    fn dpkg_sorts_later_builds_higher() {
        let printed = [
            "swarmctl 0.1.0",
            "swarmctl 0.2.0 (ff0f34091 2026-12-24T04:31Z)",
            "swarmctl 0.2.0 (0a0000000-dirty 2026-12-24T17:55Z)",
            "swarmctl 0.3.0 (000000000 2026-01-01T00:00Z)",
        ];
        let versions = printed.map(|line| package_version(line).unwrap());
        assert_eq!(versions[1], "0.2.0+202612240431.ff0f34091");
        for pair in versions.windows(2) {
            let compared =
                Command::new("dpkg").args(["--compare-versions", &pair[0], "lt", &pair[1]]).status();
            assert!(compared.unwrap().success(), "{pair:?}");
        }
    }
}
