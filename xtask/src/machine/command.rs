//! `machine`: controls test machines by hand.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};

use super::network::Network;
use super::qemu::Lifetime;
use super::system::{FileSystem, System};
use crate::architecture::Architecture;
use crate::{dist, program};

const HELP: &str = "\
cargo xtask machine [--dir DIR] COMMAND
                       Debian machines in qemu, m1 to m5 at 192.0.2.1 to 192.0.2.5, which reach only each other
  --dir DIR            directory of their disks and consoles [default: target/machines/own]

  up NAME... [FLAG...] boots machines; creates those that do not exist
    --debian 12|13     [default: 12]
    --arch amd64|arm64 [default: that of this machine]
    --fs ext4|xfs|btrfs  root file system [default: ext4]
    --docker           with Debian's Docker
  install NAME PATH    installs a .deb, or one that is made of the programs in a directory such as target/debug
  run NAME COMMAND...  runs a shell command as root, with this terminal's input and output
  put NAME FILE...     copies files to /root
  reboot NAME          reboots a machine, and waits until it is up
  poweroff NAME        shuts a machine down; `up` boots it again
  cut NAME             cuts the power; `up` boots it again
  down                 switches all machines off, and removes their disks";

pub fn run(words: &[&str]) -> Result<()> {
    let (directory, words) = match words {
        ["--dir", directory, rest @ ..] => (std::path::absolute(directory)?, rest),
        _ => (program::built("machines")?.join("own"), words),
    };
    let network = || Network::open(&directory, Lifetime::Detached);
    match words {
        ["up", rest @ ..] => up(&network()?, rest),
        ["install", name, path] => install(&network()?, name, Path::new(path), &directory.join("package")),
        ["run", name, line @ ..] if !line.is_empty() => {
            let status = network()?.machine(name)?.shell(&line.join(" ")).status().context("run ssh")?;
            std::process::exit(status.code().unwrap_or(1))
        }
        ["put", name, files @ ..] if !files.is_empty() => {
            let machine = network()?.machine(name)?;
            files.iter().try_for_each(|file| machine.put(Path::new(file)).map(drop))
        }
        ["reboot", name] => network()?.machine(name)?.reboot(),
        ["poweroff", name] => network()?.machine(name)?.power_off("systemctl poweroff"),
        ["cut", name] => network()?.machine(name)?.cut_power(),
        ["down"] => network()?.remove(),
        [] | ["--help" | "-h"] => {
            println!("{HELP}");
            Ok(())
        }
        _ => bail!("unknown command: {}\n\n{HELP}", words.join(" ")),
    }
}

fn up(network: &Network, words: &[&str]) -> Result<()> {
    let (mut names, mut system) = (Vec::new(), System::DEBIAN_12);
    let mut words = words.iter().copied();
    while let Some(word) = words.next() {
        let mut value = || words.next().with_context(|| format!("{word} needs a value\n\n{HELP}"));
        match word {
            "--debian" => system.release = value()?.parse().context("read --debian")?,
            "--arch" => system.architecture = Architecture::parse(value()?)?,
            "--fs" => system.file_system = FileSystem::parse(value()?)?,
            "--docker" => system.has_docker = true,
            _ if word.starts_with('-') => bail!("unknown argument {word}\n\n{HELP}"),
            _ => names.push(word),
        }
    }
    ensure!(!names.is_empty(), "name the machines to boot, for example `up m1 m2`");
    let machines = names.iter().map(|name| network.start(name, system)).collect::<Result<Vec<_>>>()?;
    for machine in machines {
        machine.wait_for_boot()?;
        println!("{} is up", machine.name);
    }
    Ok(())
}

fn install(network: &Network, name: &str, path: &Path, work: &Path) -> Result<()> {
    let machine = network.machine(name)?;
    let mut deb = PathBuf::from(path);
    if path.is_dir() {
        let architecture = Architecture::parse(machine.ok("uname -m")?.trim())?;
        super::cache::empty(work)?;
        deb = dist::quick_deb(path, architecture, work)?;
    }
    print!("{}", machine.install(&deb)?);
    Ok(())
}
