//! `dist`: makes the packages that users install, from one build.

mod deb;
#[cfg(test)]
mod maintainer_scripts;
mod rpm;
mod tree;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};

use crate::architecture::Architecture;
use crate::{package, program};
use tree::Tree;

const HELP: &str = "\
cargo xtask dist [--url URL] [--profile NAME]
                       makes a .deb, an .rpm, a .tar.xz, install.sh and SHA256SUMS in target/packages
  --url URL            where these files will be served: install.sh downloads from there
  --profile NAME       build profile [default: dist, which takes 25 minutes on two cores]
  --arch NAME          amd64 or arm64 [default: that of this machine]; another one needs Rust's standard library for it
  --deb                makes only the .deb
  --programs DIR       packs the programs in DIR instead of building them
  --out DIR            folder for the files; packages in it are removed [default: target/packages]
  --quick              compresses fast instead of well";

/// Time limit of commands that answer at once.
const SHORT: Duration = Duration::from_secs(20);

/// Folder for the work, below that of the packages.
const WORK: &str = ".work";

/// Arguments of the command.
struct Options {
    url: String,
    profile: String,
    programs: Option<PathBuf>,
    out: PathBuf,
    architecture: Architecture,
    is_quick: bool,
    is_deb_only: bool,
}

impl Options {
    fn new(out: PathBuf) -> Options {
        Options {
            url: String::new(),
            profile: "dist".into(),
            programs: None,
            out,
            architecture: Architecture::HOST,
            is_quick: false,
            is_deb_only: false,
        }
    }

    /// Returns `None` for `--help`.
    fn parse(words: &[&str]) -> Result<Option<Options>> {
        // Cargo has a folder `dist` of its own there, for the profile.
        let mut options = Options::new(program::built("packages")?);
        let mut words = words.iter().copied();
        while let Some(word) = words.next() {
            let mut value = || words.next().with_context(|| format!("{word} needs a value\n\n{HELP}"));
            match word {
                "--url" => options.url = address(value()?)?,
                "--profile" => options.profile = value()?.into(),
                "--programs" => {
                    options.programs = Some(fs::canonicalize(value()?).context("find --programs")?)
                }
                "--out" => options.out = std::path::absolute(value()?)?,
                "--arch" => options.architecture = Architecture::parse(value()?)?,
                "--deb" => options.is_deb_only = true,
                "--quick" => options.is_quick = true,
                "--help" | "-h" => return Ok(None),
                _ => bail!("unknown argument {word}\n\n{HELP}"),
            }
        }
        Ok(Some(options))
    }
}

/// Checks an address that becomes part of a shell script.
fn address(url: &str) -> Result<String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._~:/@%+=&?[]".contains(c);
    let is_web = url.starts_with("http://") || url.starts_with("https://");
    anyhow::ensure!(is_web && url.chars().all(is_plain), "--url {url}: write http://… or https://…");
    Ok(url.trim_end_matches('/').to_owned())
}

pub fn run(words: &[&str]) -> Result<()> {
    let Some(options) = Options::parse(words)? else {
        println!("{HELP}");
        return Ok(());
    };
    make(&options)?;
    sums(&options.out)
}

/// Makes the `.deb` of the programs in a directory, with fast compression, and returns its path.
pub fn quick_deb(programs: &Path, architecture: Architecture, out: &Path) -> Result<PathBuf> {
    let found = fs::canonicalize(programs).with_context(|| format!("find {}", programs.display()))?;
    // Cargo's output directory has the daemon and the client as one program too, which is what packages contain.
    let programs = Some(if found.join("swarm-multicall").exists() { named(&found)? } else { found });
    make(&Options {
        programs,
        architecture,
        is_quick: true,
        is_deb_only: true,
        ..Options::new(out.to_owned())
    })
}

/// Makes the packages, and returns the path of the `.deb`.
fn make(options: &Options) -> Result<PathBuf> {
    let architecture = options.architecture;
    check_folder(&options.out)?;
    package::install(package::DIST)?;
    package::install(architecture.pack_tools())?;
    let programs = match &options.programs {
        Some(folder) => folder.clone(),
        None => build(&options.profile, architecture)?,
    };
    let work = make_folder(&options.out)?;
    let tree = Tree::new(&work, &programs, architecture, &options.url)?;
    let pack =
        Pack { tree, work: work.clone(), out: options.out.clone(), is_quick: options.is_quick, date: date() };
    let deb = pack.deb()?;
    if !options.is_deb_only {
        pack.archive()?;
        pack.rpm()?;
        fs::copy(pack.tree.folder.join("install.sh"), options.out.join("install.sh"))
            .context("copy install.sh")?;
    }
    fs::remove_dir_all(&work).context("remove the work folder")?;
    Ok(deb)
}

/// Fails if the folder has other files than packages, which would be removed.
fn check_folder(out: &Path) -> Result<()> {
    let is_empty = !out.exists() || fs::read_dir(out).context("list --out")?.next().is_none();
    let is_ours = out.join("SHA256SUMS").exists() || out.join(WORK).exists();
    anyhow::ensure!(is_empty || is_ours, "{} has files that are not packages: choose another", out.display());
    Ok(())
}

/// Empties the folder of the packages, and returns a new one in it for the work.
fn make_folder(out: &Path) -> Result<PathBuf> {
    if out.exists() {
        fs::remove_dir_all(out).with_context(|| format!("empty {}", out.display()))?;
    }
    let work = out.join(WORK);
    fs::create_dir_all(&work).with_context(|| format!("make {}", work.display()))?;
    Ok(work)
}

/// True if Rust has the standard library for an architecture.
pub fn can_build(architecture: Architecture) -> bool {
    let mut rustc = Command::new("rustc");
    rustc.args(["--print", "target-libdir", "--target", &architecture.target()]);
    program::output(&mut rustc, SHORT).is_ok_and(|directory| Path::new(directory.trim()).exists())
}

/// Builds static programs, which run with any C library, and returns their folder.
pub fn build(profile: &str, architecture: Architecture) -> Result<PathBuf> {
    package::install(package::BUILD)?;
    let target = architecture.target();
    let home = || Some(PathBuf::from(std::env::var_os("HOME")?).join(".cargo"));
    let cargo_home = std::env::var_os("CARGO_HOME").map(PathBuf::from).or_else(home).unwrap_or_default();
    // Panic messages contain paths of the sources, which would make each build different.
    let mut flags = vec![
        "-Ctarget-feature=+crt-static".to_owned(),
        "-Clink-arg=-Wl,-z,pack-relative-relocs".to_owned(),
        format!("--remap-path-prefix={}=/cargo", cargo_home.display()),
        format!("--remap-path-prefix={}=/swarmd", program::repository().display()),
    ];
    // Functions with the same code are stored once. Rust links with LLD on this architecture alone, and GNU's linker does
    // not have this option.
    if architecture == Architecture::Amd64 {
        flags.push("-Clink-arg=-Wl,--icf=all".to_owned());
    }
    if architecture != Architecture::HOST {
        package::install(architecture.cross_compiler())?;
        flags.push(format!("-Clinker={}", architecture.tool("gcc")));
    }
    let mut command = program::cargo_command();
    command.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\u{1f}"));
    // With a target, the flags do not apply to build scripts.
    command.args(["build", "--bins", "--profile", profile, "--target", &target]);
    command.args(["-p", "swarm-deploy-multicall", "-p", "swarm-worker-shim"]);
    program::show(&mut command)?;
    named(&program::built(&target)?.join(if profile == "dev" { "debug" } else { profile }))
}

/// Returns a folder with the built programs under the names that they have in the packages.
fn named(built: &Path) -> Result<PathBuf> {
    let folder = built.join("programs");
    if folder.exists() {
        fs::remove_dir_all(&folder).context("remove the programs of the last build")?;
    }
    fs::create_dir(&folder).context("make a folder for the programs")?;
    for (from, to) in [("swarm-multicall", "swarmd"), ("swarmd-shim", "swarmd-shim")] {
        fs::hard_link(built.join(from), folder.join(to)).with_context(|| format!("link {from}"))?;
    }
    tree::link_client(&folder)?;
    Ok(folder)
}

/// Time of all files in the packages, in seconds since 1970: that of the commit, so that the same commit gives the same
/// packages.
fn date() -> String {
    if let Ok(date) = std::env::var("SOURCE_DATE_EPOCH") {
        return date;
    }
    let date = program::output(Command::new("git").args(["log", "-1", "--format=%ct"]), SHORT);
    date.map_or_else(|_| "0".to_owned(), |date| date.trim().to_owned())
}

/// Files to pack, and where the packages go.
struct Pack {
    tree: Tree,
    work: PathBuf,
    out: PathBuf,
    is_quick: bool,
    date: String,
}

impl Pack {
    /// Sets the times and modes of all files below a folder, so that the same content gives the same package.
    fn set_times(&self, folder: &Path) -> Result<()> {
        program::show(Command::new("chmod").args(["-R", "u=rwX,go=rX"]).arg(folder))?;
        let time = format!("@{}", self.date);
        program::show(Command::new("find").arg(folder).args(["-exec", "touch", "-h", "-d", &time, "{}", "+"]))
    }

    fn archive(&self) -> Result<()> {
        let folder = &self.tree.folder;
        self.set_times(folder)?;
        let name = folder.file_name().context("the folder's name")?;
        let mut file = name.to_owned();
        file.push(".tar.xz");
        let out = fs::File::create(self.out.join(file)).context("create the archive")?;
        let mut tar = Command::new("tar");
        tar.args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner", "-C"]).arg(&self.work);
        let mut tar = tar.arg("-cf-").arg(name).stdout(Stdio::piped()).spawn().context("run tar")?;
        let mut xz = Command::new("xz");
        xz.arg(if self.is_quick { "-0" } else { "-9" })
            .arg("-c")
            .stdin(tar.stdout.take().context("tar's output")?);
        program::show(xz.stdout(out))?;
        anyhow::ensure!(tar.wait()?.success(), "tar failed");
        Ok(())
    }
}

/// Writes SHA256SUMS, and prints the files with their sizes.
fn sums(out: &Path) -> Result<()> {
    let mut names = Vec::new();
    for entry in fs::read_dir(out).context("list the packages")? {
        names.push(entry?.file_name());
    }
    names.sort();
    let sums = Command::new("sha256sum").args(&names).current_dir(out).output().context("run sha256sum")?;
    anyhow::ensure!(sums.status.success(), "sha256sum failed");
    fs::write(out.join("SHA256SUMS"), sums.stdout).context("write SHA256SUMS")?;
    println!("{}:", out.display());
    for name in names {
        let bytes = fs::metadata(out.join(&name))?.len();
        println!("  {:>6}.{} MB  {}", bytes / 1_000_000, bytes / 100_000 % 10, name.to_string_lossy());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_cannot_change_the_script() {
        assert_eq!(address("https://example.com/swarmd/").unwrap(), "https://example.com/swarmd");
        for url in
            ["example.com", "https://a;reboot", "https://a'b", "https://a b", "https://$(b)", "file:///a"]
        {
            assert!(address(url).is_err(), "{url}");
        }
    }
}
