//! `swarmctl backup create`: writes a backup of the cluster to a file.

use std::io::Write;
use std::path::{Path, PathBuf};

use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_proto::v1::{CreateBackupRequest, CreateBackupResponse, GetBackupKeysRequest};
use tonic::Streaming;

use super::contents::Contents;

#[derive(Debug, clap::Args)]
#[command(after_help = "The cluster keeps running. Volume data is not included.\n\
             \n\
             Examples:\n\
             \x20 swarmctl backup create cluster.swb\n\
             \x20 swarmctl backup create - | ssh backup@host 'cat > cluster.swb'\n\
             \n\
             The file is encrypted. `swarmctl backup key` shows the backup key: store it outside the cluster.\n\
             `swarmctl init --restore cluster.swb` restores the cluster on an empty machine.")]
pub struct Args {
    /// Output file, or - for standard output
    file: PathBuf,
}

pub(crate) async fn run(args: Args, globals: &Globals) -> Outcome {
    let is_output = args.file.as_os_str() == "-";
    if is_output && output::is_terminal() {
        return Err(Failure::Refused(
            "refusing to write a backup to a terminal: specify a file, or redirect the output".into(),
        ));
    }
    must_be_local(&args.file)?;
    // The file behind a link is replaced, not the link.
    let path = std::fs::canonicalize(&args.file).unwrap_or_else(|_| args.file.clone());
    if !is_output && path.exists() && !path.is_file() {
        let name = args.file.display();
        return Err(Failure::Refused(format!(
            "{name} is not a regular file: specify another path, or - for standard output"
        )));
    }
    let client = Client::connect(globals).await?;
    let mut pieces = client.control().create_backup(CreateBackupRequest {}).await?.into_inner();
    if is_output {
        while let Some(piece) = pieces.message().await? {
            output::bytes(&piece.data);
        }
    } else {
        let summary = write(&path, &mut pieces, &client).await?;
        output::line(&format!("{}: {summary}", args.file.display()));
    }
    super::warn_of_unseen_key(&client).await;
    Ok(())
}

/// Refuses a URL, which would be taken for a relative path.
fn must_be_local(file: &Path) -> Outcome {
    match file.to_string_lossy().contains("://") {
        false => Ok(()),
        true => Err(Failure::Refused(
            "this command writes to a file, not to a URL. To have the managers store their backups there, run `swarmctl backup \
             target set URL`"
                .into(),
        )),
    }
}

/// Writes a backup beside the file, reads it back, and only then replaces the file. Returns what is in it.
async fn write(
    path: &Path,
    pieces: &mut Streaming<CreateBackupResponse>,
    client: &Client,
) -> Outcome<String> {
    let failed = |e: std::io::Error| Failure::io(format!("write {}", path.display()), &e);
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    // Only its owner may read a temporary file, and the backup keeps that.
    let mut file = tempfile::NamedTempFile::new_in(dir).map_err(failed)?;
    while let Some(piece) = pieces.message().await? {
        file.write_all(&piece.data).map_err(failed)?;
    }
    file.as_file().sync_all().map_err(failed)?;
    let written = std::fs::read(file.path()).map_err(failed)?;
    let request = GetBackupKeysRequest { rotate: false, shown: false };
    let keys = client.control().get_backup_keys(request).await?.into_inner().keys;
    let keys = swarm_backup::keys(&keys.join("\n")).map_err(|e| Failure::Refused(e.to_string()))?;
    let (_, contents) = Contents::read(path, &written, &keys)?;
    file.persist(path).map_err(|e| failed(e.error))?;
    std::fs::File::open(dir).and_then(|dir| dir.sync_all()).map_err(failed)?;
    Ok(contents.summary())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_no_file() {
        let refused = must_be_local(Path::new("s3+http://store.test/bucket")).unwrap_err().to_string();
        assert!(refused.contains("backup target set"), "{refused}");
        assert!(must_be_local(Path::new("backups/12:00.swb")).is_ok());
    }
}
