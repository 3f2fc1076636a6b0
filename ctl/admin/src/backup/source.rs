//! Reads a backup, from a file or the backup target, and the keys that open it.

use std::io::Read;
use std::path::{Path, PathBuf};

use swarm_backup::{About, Key};
use swarm_ctl_base::client::{Client, on_this_machine};
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::{output, prompt, text_file};
use swarm_proto::v1::{FetchBackupRequest, GetBackupKeysRequest};

use super::login::LoginFlags;

#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct KeyFlag {
    /// File containing the backup key (see `backup key`), or - for standard input [default: the connected cluster's
    /// key, otherwise prompt]
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    #[command(flatten)]
    login: LoginFlags,
}

/// Reads a backup from a file, or the newest one from a place, which is a URL or a folder; - is standard input.
pub(crate) async fn read(path: &Path, key: &KeyFlag, globals: &Globals) -> Outcome<Vec<u8>> {
    let is_url = path.to_string_lossy().contains("://");
    if !is_url && !path.is_dir() {
        return read_file(path);
    }
    let absolute = if is_url { Ok(path.to_owned()) } else { std::path::absolute(path) };
    let place = absolute.map_err(|e| Failure::io(format!("read {}", path.display()), &e))?;
    let request = FetchBackupRequest { url: place.display().to_string(), login: key.login.read()? };
    let client = Client::connect(globals).await?;
    let mut parts = on_this_machine(client.local().fetch_backup(request).await)?;
    let mut file = Vec::new();
    while let Some(part) = parts.message().await? {
        if !part.url.is_empty() {
            output::note(&format!("Reading {}", part.url));
        }
        file.extend_from_slice(&part.data);
    }
    Ok(file)
}

fn read_file(path: &Path) -> Outcome<Vec<u8>> {
    let mut bytes = Vec::new();
    let read = match path.as_os_str() == "-" {
        true => std::io::stdin().lock().read_to_end(&mut bytes).map(drop),
        false => std::fs::read(path).map(|read| bytes = read),
    };
    read.map_err(|e| Failure::io(format!("read {}", path.display()), &e))?;
    Ok(bytes)
}

/// Returns the description of a backup, which needs no key.
pub(crate) fn about(path: &Path, mut file: &[u8]) -> Outcome<About> {
    swarm_backup::about(&mut file).map_err(|e| refused(path, &e))
}

/// Returns the error for a backup that cannot be opened.
pub(crate) fn refused(path: &Path, error: &dyn std::error::Error) -> Failure {
    Failure::Refused(format!("open the backup {}: {error}", path.display()))
}

impl KeyFlag {
    pub(crate) fn is_given(&self) -> bool {
        self.key.is_some() || self.login.is_given()
    }

    /// Returns the keys for a backup: from the flag, the connected cluster, or the user. `globals`: none if there is no
    /// cluster yet.
    pub(crate) async fn keys(&self, about: &About, globals: Option<&Globals>) -> Outcome<Vec<Key>> {
        if let Some(path) = &self.key {
            let text = match path.as_os_str() == "-" {
                true => text_file::decode("standard input", &read_file(path)?).map_err(Failure::Refused)?,
                false => text_file::read(path)?,
            };
            return swarm_backup::keys(&text)
                .map_err(|e| Failure::Refused(format!("{}: {e}", path.display())));
        }
        if let Some(globals) = globals
            && let Ok(keys) = of_cluster(globals).await
            && keys.iter().any(|key| key.public_text() == about.key)
        {
            return Ok(keys);
        }
        match prompt::hidden("Backup key (AGE-SECRET-KEY-1…): ") {
            Some(answer) => swarm_backup::keys(&answer?).map_err(|e| Failure::Refused(e.to_string())),
            None => Err(Failure::Refused(format!(
                "the backup is encrypted for public key {}: specify the key file with --key. `swarmctl backup key` prints the \
                 key in the original cluster",
                about.key
            ))),
        }
    }
}

/// Returns the keys of the connected cluster.
async fn of_cluster(globals: &Globals) -> Outcome<Vec<Key>> {
    let client = Client::connect(globals).await?;
    let request = GetBackupKeysRequest { rotate: false, shown: false };
    let keys = client.control().get_backup_keys(request).await?.into_inner().keys;
    swarm_backup::keys(&keys.join("\n")).map_err(|e| Failure::Refused(e.to_string()))
}
