//! Packages of a release, as `cargo xtask dist` names them: in a folder, or served by a web server.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::OnceLock;

use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_base::text_file;
use swarm_identity::digest::Digest;
use tokio::process::Command;

use super::look::Kind;

/// File with the digests of the packages.
const SUMS: &str = "SHA256SUMS";

/// Name of a package, taken apart.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Package {
    pub(crate) file: String,
    /// The way in which it is installed.
    pub(crate) kind: Kind,
    pub(crate) version: String,
    /// Architecture as `uname -m` prints it.
    pub(crate) machine: String,
}

impl Package {
    /// Reads a file name; `None` for other files.
    pub(crate) fn named(file: &str) -> Option<Package> {
        let rest = file.strip_prefix("swarmd")?;
        let (kind, (version, machine)) = if let Some(rest) = rest.strip_suffix(".deb") {
            (Kind::Deb, rest.strip_prefix('_')?.rsplit_once('_')?)
        } else if let Some(rest) = rest.strip_suffix(".rpm") {
            (Kind::Rpm, rest.strip_prefix('-')?.rsplit_once('.')?)
        } else {
            (Kind::Script, rest.strip_suffix("-linux.tar.xz")?.strip_prefix('-')?.rsplit_once('-')?)
        };
        let machine = match machine {
            "amd64" => "x86_64",
            "arm64" => "aarch64",
            other => other,
        };
        // The release number of Debian or Red Hat.
        let version = version.split_once('-').map_or(version, |(version, _)| version);
        let (file, version, machine) = (file.to_owned(), version.to_owned(), machine.to_owned());
        Some(Package { file, kind, version, machine })
    }
}

#[derive(Debug)]
enum Source {
    Folder(PathBuf),
    /// Address that ends with `/`.
    Server(String),
}

/// The packages of one version.
#[derive(Debug)]
pub(crate) struct Release {
    pub(crate) version: String,
    packages: Vec<Package>,
    source: Source,
    sums: BTreeMap<String, String>,
    /// Warning about packages without a digest, once it has been printed.
    warning: OnceLock<String>,
}

impl Release {
    /// Opens the release of a package, or the only one of a folder. `place`: a path, or an address.
    pub(crate) async fn open(place: &str) -> Outcome<Release> {
        let (source, named) = match place.starts_with("https://") || place.starts_with("http://") {
            true => served(place),
            false => local(Path::new(place))?,
        };
        let sums = match &source {
            Source::Folder(dir) => match std::fs::read(dir.join(SUMS)) {
                Ok(bytes) => bytes,
                Err(e) if e.kind() == ErrorKind::NotFound => Vec::new(),
                Err(e) => return Err(Failure::io(format!("read {}", dir.join(SUMS).display()), &e)),
            },
            Source::Server(base) => download(&format!("{base}{SUMS}")).await?,
        };
        let sums = sums_of(&text_file::decode(SUMS, &sums).map_err(Failure::Refused)?);
        let files: Vec<String> = match &source {
            Source::Server(_) => sums.keys().cloned().collect(),
            Source::Folder(dir) => {
                let entries = std::fs::read_dir(dir);
                let entries = entries.map_err(|e| Failure::io(format!("list {}", dir.display()), &e))?;
                entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok()).collect()
            }
        };
        let (version, packages) = one_version(place, named.as_deref(), &files)?;
        Ok(Release { version, packages, source, sums, warning: OnceLock::new() })
    }

    /// Returns the package for machines of a kind.
    pub(crate) fn package(&self, kind: Kind, machine: &str) -> Outcome<&Package> {
        let found = self.packages.iter().find(|package| package.kind == kind && package.machine == machine);
        let ending = match kind {
            Kind::Deb => ".deb",
            Kind::Rpm => ".rpm",
            Kind::Script => ".tar.xz",
        };
        found.ok_or_else(|| {
            Failure::Refused(format!(
                "there is no {ending} of version {} for {machine} next to the other packages: `cargo xtask dist` builds all of them",
                self.version
            ))
        })
    }

    /// Returns the content of a package, compared with its digest. Prints a warning if it has none.
    pub(crate) async fn read(&self, package: &Package) -> Outcome<Vec<u8>> {
        let file = &package.file;
        let bytes = match &self.source {
            Source::Server(base) => download(&format!("{base}{file}")).await?,
            Source::Folder(dir) => {
                let path = dir.join(file);
                std::fs::read(&path).map_err(|e| Failure::io(format!("read {}", path.display()), &e))?
            }
        };
        let digest = Digest::of(&bytes).to_string();
        match self.sums.get(file) {
            Some(sum) if digest.strip_prefix("sha256:") != Some(sum) => Err(Failure::Refused(format!(
                "{file} does not match its checksum in {SUMS}: it is incomplete or was modified. Download it again"
            ))),
            Some(_) => Ok(bytes),
            None => {
                self.warning.get_or_init(|| self.print_warning());
                Ok(bytes)
            }
        }
    }

    /// Prints a warning about all packages without a digest, and returns it.
    fn print_warning(&self) -> String {
        let files = self.packages.iter().map(|package| package.file.as_str());
        let files: Vec<&str> = files.filter(|file| !self.sums.contains_key(*file)).collect();
        let warning = format!(
            "not verified, because no {SUMS} in the same directory has a checksum for: {}. Put the {SUMS} of the release there",
            files.join(", ")
        );
        output::warnings(std::slice::from_ref(&warning));
        warning
    }
}

fn local(path: &Path) -> Outcome<(Source, Option<String>)> {
    let found = std::fs::metadata(path).map_err(|e| Failure::io(format!("read {}", path.display()), &e))?;
    if found.is_dir() {
        return Ok((Source::Folder(path.to_owned()), None));
    }
    let folder = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    Ok((Source::Folder(folder.to_owned()), Some(name)))
}

fn served(url: &str) -> (Source, Option<String>) {
    if url.starts_with("http://") {
        output::warnings(&["http:// does not protect the binaries in transit: prefer https://".into()]);
    }
    let (base, last) = url.rsplit_once('/').unwrap_or((url, ""));
    match Package::named(last) {
        Some(_) => (Source::Server(format!("{base}/")), Some(last.to_owned())),
        None => (Source::Server(format!("{}/", url.trim_end_matches('/'))), None),
    }
}

/// Downloads with `curl`, which has the user's proxies and certificates.
async fn download(url: &str) -> Outcome<Vec<u8>> {
    let mut command = Command::new("curl");
    command.args([
        "-fsSL",
        "--retry",
        "2",
        "--connect-timeout",
        "15",
        "--speed-time",
        "60",
        "--speed-limit",
        "1",
    ]);
    command.args(["--proto", "=https,http", "--"]).arg(url).stdin(Stdio::null());
    let output = command.output().await;
    let output =
        output.map_err(|e| Failure::Refused(format!("download {url}: start curl: {e}. Install curl")))?;
    match output.status.success() {
        true => Ok(output.stdout),
        false => {
            let why = String::from_utf8_lossy(&output.stderr).trim().to_owned();
            Err(Failure::Refused(format!("download {url}: {why}")))
        }
    }
}

/// Reads lines of `sha256sum`.
fn sums_of(text: &str) -> BTreeMap<String, String> {
    let line = |line: &str| {
        let (sum, file) = line.trim().split_once(char::is_whitespace)?;
        Some((file.trim_start_matches([' ', '*']).to_owned(), sum.to_lowercase()))
    };
    text.lines().filter_map(line).collect()
}

/// Chooses the packages of the version of `named`, or of the only version.
fn one_version(place: &str, named: Option<&str>, files: &[String]) -> Outcome<(String, Vec<Package>)> {
    let mut packages: Vec<Package> = files.iter().filter_map(|file| Package::named(file)).collect();
    let version = match named {
        Some(file) => Package::named(file).map(|package| package.version).ok_or_else(|| {
            Failure::Refused(format!(
                "{file} is not a swarmd package: expected a name such as swarmd_0.2.0_amd64.deb, as built by `cargo xtask dist`"
            ))
        })?,
        None => {
            let Some(first) = packages.first() else {
                return Err(Failure::NotFound(format!("{place} contains no swarmd package: build one with `cargo xtask dist`")));
            };
            if packages.iter().any(|package| package.version != first.version) {
                return Err(Failure::Usage(format!("{place} has packages of several versions: specify one of them")));
            }
            first.version.clone()
        }
    };
    packages.retain(|package| package.version == version);
    Ok((version, packages))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_packages() {
        let all = [
            ("swarmd_0.2.0_amd64.deb", Kind::Deb, "x86_64"),
            ("swarmd_0.2.0-1_arm64.deb", Kind::Deb, "aarch64"),
            ("swarmd-0.2.0.x86_64.rpm", Kind::Rpm, "x86_64"),
            ("swarmd-0.2.0-1.aarch64.rpm", Kind::Rpm, "aarch64"),
            ("swarmd-0.2.0-x86_64-linux.tar.xz", Kind::Script, "x86_64"),
        ];
        for (file, kind, machine) in all {
            let (version, machine) = ("0.2.0".to_owned(), machine.to_owned());
            assert_eq!(Package::named(file), Some(Package { file: file.into(), kind, version, machine }));
        }
        for other in ["SHA256SUMS", "install.sh", "swarmd", "docker_1_amd64.deb", "swarmd.deb"] {
            assert_eq!(Package::named(other), None, "{other}");
        }
    }

    #[test]
    fn addresses_of_a_package_or_of_all() {
        for (url, base, named) in [
            ("https://x.org/d/swarmd_0.2.0_amd64.deb", "https://x.org/d/", Some("swarmd_0.2.0_amd64.deb")),
            ("https://x.org/d", "https://x.org/d/", None),
            ("https://x.org/d/", "https://x.org/d/", None),
        ] {
            let (source, found) = served(url);
            assert!(matches!(source, Source::Server(found) if found == base), "{url}");
            assert_eq!(found.as_deref(), named);
        }
    }

    #[test]
    fn sums_as_people_save_them() {
        let sums = sums_of("ABC  a.deb\r\n\r\ndef *b.rpm\n");
        assert_eq!(sums, [("a.deb".to_owned(), "abc".to_owned()), ("b.rpm".into(), "def".into())].into());
    }

    #[tokio::test]
    async fn packages_lie_side_by_side_and_are_checked() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
        let place = dir.path().display().to_string();
        assert!(Release::open(&place).await.unwrap_err().to_string().contains("no swarmd package"));
        write("swarmd_0.2.0_amd64.deb", "deb");
        write("swarmd-0.2.0-x86_64-linux.tar.xz", "cut off");
        let tar = format!("{}  swarmd-0.2.0-x86_64-linux.tar.xz", "0".repeat(64));
        write("SHA256SUMS", &tar);
        let release = Release::open(&place).await.unwrap();
        assert_eq!(release.version, "0.2.0");
        let deb = release.package(Kind::Deb, "x86_64").unwrap();
        assert_eq!(release.warning.get(), None);
        assert_eq!(release.read(deb).await.unwrap(), b"deb");
        let warning = release.warning.get().unwrap();
        assert!(warning.contains("has a checksum for: swarmd_0.2.0_amd64.deb. "), "{warning}");
        let tar = release.package(Kind::Script, "x86_64").unwrap();
        assert!(release.read(tar).await.unwrap_err().to_string().contains("incomplete"));
        assert!(release.package(Kind::Rpm, "x86_64").unwrap_err().to_string().contains(".rpm"));
        write("swarmd_0.1.0_amd64.deb", "old");
        assert!(Release::open(&place).await.unwrap_err().to_string().contains("several versions"));
        let old = Release::open(&format!("{place}/swarmd_0.1.0_amd64.deb")).await.unwrap();
        assert_eq!((old.version.as_str(), old.packages.len()), ("0.1.0", 1));
    }

    #[tokio::test]
    async fn digests_that_cannot_be_read_are_an_error() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("swarmd_0.2.0_amd64.deb"), "deb").unwrap();
        std::fs::create_dir(dir.path().join(SUMS)).unwrap();
        let error = Release::open(&dir.path().display().to_string()).await.unwrap_err();
        assert!(error.to_string().contains(SUMS), "{error}");
    }
}
