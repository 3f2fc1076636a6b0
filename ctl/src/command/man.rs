//! `swarmctl man`: writes a manual page for each command. Packages contain them.

use std::path::PathBuf;

use swarm_ctl_base::error::{Failure, Outcome};

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Existing directory to write the pages to
    folder: PathBuf,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let written = clap_mangen::generate_to(super::Cli::described(), &args.folder);
    written
        .map_err(|e| Failure::Refused(format!("write the manual pages into {}: {e}", args.folder.display())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_has_a_page() {
        let folder = tempfile::tempdir().unwrap();
        run(&Args { folder: folder.path().to_owned() }).unwrap();
        let page = std::fs::read_to_string(folder.path().join("swarmctl-service-create.1")).unwrap();
        assert!(page.contains("\\-\\-replicas"), "{page}");
        for name in ["swarmctl.1", "swarmctl-compose-up.1"] {
            assert!(folder.path().join(name).exists(), "{name}");
        }
        assert!(!folder.path().join("swarmctl-man.1").exists(), "hidden commands have none");
    }
}
