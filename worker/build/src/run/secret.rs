//! Mounts of secrets and SSH agents for a `RUN` step. Neither becomes part of a layer.

use std::fs;
use std::io;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::PathBuf;

use swarm_worker_image::Digest;
use swarm_worker_shim::config::FileMount;

use super::Extras;
use crate::BuildError;
use crate::dockerfile::Mount;
use crate::host::Request;
use crate::job::Job;

/// Variable with the socket of the SSH agent.
const SSH_AGENT: &str = "SSH_AUTH_SOCK";

impl Job {
    pub(super) async fn secret(&self, mount: &Mount, extras: &mut Extras) -> Result<(), BuildError> {
        let last = |path: &str| path.rsplit('/').next().unwrap_or_default().to_owned();
        let id = if mount.id.is_empty() { last(&mount.target) } else { mount.id.clone() };
        let secret = match self.spec.secrets.get(&id) {
            Some(secret) => Some(secret.clone()),
            None => self.host.ask::<Option<Vec<u8>>>(Request::Secret(id.clone())).await?,
        };
        let Some(secret) = secret else {
            return match mount.is_required {
                true => Err(BuildError::Refused(format!(
                    "secret {id} is missing: pass it with --secret id={id},src=FILE"
                ))),
                false => Ok(()),
            };
        };
        if !mount.env.is_empty() {
            extras.env.push(format!("{}={}", mount.env, String::from_utf8_lossy(&secret)));
            if mount.target.is_empty() {
                return Ok(());
            }
        }
        let target =
            if mount.target.is_empty() { format!("/run/secrets/{id}") } else { mount.target.clone() };
        let source = self.secret_file(&id, &secret, mount);
        let source = source.map_err(|e| BuildError::Refused(format!("keep secret {id} in memory: {e}")))?;
        extras.files.push(FileMount { source, target, read_only: true });
        Ok(())
    }

    /// Mounts a socket that leads to an SSH agent of the client.
    pub(super) async fn ssh_agent(&self, mount: &Mount, extras: &mut Extras) -> Result<(), BuildError> {
        let id = if mount.id.is_empty() { "default" } else { &mount.id };
        let Some(source) = self.host.ask::<Option<PathBuf>>(Request::SshAgent(id.to_owned())).await? else {
            return match mount.is_required {
                true => Err(BuildError::Refused(format!(
                    "there is no SSH agent {id}: build with --ssh {id} (`docker build`), or use a secret"
                ))),
                false => Ok(()),
            };
        };
        let allowed = chown(&source, Some(mount.uid), Some(mount.gid)).and_then(|()| {
            fs::set_permissions(&source, fs::Permissions::from_mode(mount.mode.unwrap_or(0o600)))
        });
        allowed.map_err(|e| BuildError::Refused(format!("forward the SSH agent {id} to the step: {e}")))?;
        let is_first = !extras.env.iter().any(|pair| pair.starts_with(SSH_AGENT));
        let number = extras.files.len();
        let target = match mount.target.as_str() {
            "" if is_first => "/run/buildkit/ssh_agent.0".to_owned(),
            "" => format!("/run/buildkit/ssh_agent.{number}"),
            target => target.to_owned(),
        };
        if is_first {
            extras.env.push(format!("{SSH_AGENT}={target}"));
        }
        extras.files.push(FileMount { source, target, read_only: false });
        Ok(())
    }

    /// Writes a secret into memory that is never swapped out.
    fn secret_file(&self, id: &str, content: &[u8], options: &Mount) -> io::Result<PathBuf> {
        let file = format!("{}-{}", self.spec.id, Digest::of(id.as_bytes()).short());
        let file = self.spec.dir.join("secrets").join(file);
        fs::write(&file, content)?;
        fs::set_permissions(&file, fs::Permissions::from_mode(options.mode.unwrap_or(0o400)))?;
        chown(&file, Some(options.uid), Some(options.gid))?;
        Ok(file)
    }
}
