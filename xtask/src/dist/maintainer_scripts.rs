//! Test of the scripts in the `.deb`, with small programs, in a copy of this machine's root. `deploy/package/test/debian.sh`
//! tests the real package.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::Pack;
use super::tree::{Tree, link_client, write};
use crate::architecture::Architecture;
use crate::program::{SWARM, repository};

/// Calls of `systemctl` in each step, and what exists after it.
const EXPECTED: &str = "\
installed by install.sh: restart
  program of install.sh
  unit of install.sh
  starts with the machine
  setting of install.sh
  data
  swarmctl 0.1.0
package: restart
  program of the package
  unit of the package
  starts with the machine
  setting of install.sh
  settings
  data
  swarmctl 0.1.0
newer package: restart
  program of the package
  unit of the package
  starts with the machine
  setting of install.sh
  settings
  data
  swarmd 0.2.0
older package: restart
  program of the package
  unit of the package
  starts with the machine
  setting of install.sh
  settings
  data
  swarmctl 0.1.0
removed: stop
  starts with the machine
  setting of install.sh
  settings
  data
  process of a container
purged:
  volume
  pool
  backup
Keeping /var/lib/swarm/volumes: delete it if you no longer need its data
Keeping /var/lib/swarm/pool.img: delete it if you no longer need its data
Keeping /var/lib/swarm/backups: delete it if you no longer need its data
installed without systemd:
  program of the package
  unit of the package
  starts with the machine
  settings
  swarmd 0.2.0
";

/// Folder that is removed with its content.
struct Scratch(PathBuf);

impl Drop for Scratch {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.0).unwrap();
    }
}

#[test]
#[ignore = "needs root, dpkg-deb"]
fn scripts_of_the_package_keep_data_and_settings() {
    let scratch = Scratch(std::env::temp_dir().join(format!("swarmd-package-{}", std::process::id())));
    let [copy, files] = ["copy", "files"].map(|name| scratch.0.join(name));
    fs::create_dir_all(&copy).unwrap();
    pack(&files, "0.2.0", "new.deb", true);
    let release = pack(&files, "0.1.0", "old.deb", false);
    fs::rename(release, files.join("release")).unwrap();
    let script = repository().join("deploy/package/test/copy.sh");
    let mut steps = Command::new("unshare");
    steps.args(["--mount", "--net", "--propagation", "private", "sh"]).arg(script).args([&copy, &files]);
    let steps = steps.output().unwrap();
    let printed = String::from_utf8_lossy(&steps.stdout);
    assert!(steps.status.success(), "{printed}\n{}", String::from_utf8_lossy(&steps.stderr));
    assert_eq!(printed, EXPECTED);
}

/// Packs programs that print their name and version. Returns the folder of these programs. `is_one`: `swarmctl` is a link to
/// `swarmd`.
fn pack(out: &Path, version: &str, name: &str, is_one: bool) -> PathBuf {
    let work = out.join(version);
    let tree =
        Tree { folder: work.join("tree"), version: version.to_owned(), architecture: Architecture::HOST };
    for program in SWARM.iter().filter(|program| !is_one || **program != "swarmctl") {
        let text = format!("#!/bin/sh\necho {program} {version}\n");
        write(&tree.folder.join(program), text.as_bytes(), 0o755).unwrap();
    }
    if is_one {
        link_client(&tree.folder).unwrap();
    }
    for file in ["install.sh", "swarmd.service"] {
        let text = fs::read(repository().join("deploy").join(file)).unwrap();
        write(&tree.folder.join(file), &text, 0o755).unwrap();
    }
    write(&tree.folder.join("share/zsh/site-functions/_swarmctl"), b"", 0o644).unwrap();
    let folder = tree.folder.clone();
    let pack = Pack { tree, work, out: out.to_owned(), is_quick: true, date: "0".to_owned() };
    fs::rename(pack.deb().unwrap(), out.join(name)).unwrap();
    folder
}
