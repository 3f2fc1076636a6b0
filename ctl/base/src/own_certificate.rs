//! The certificate with which `swarmctl` connects to managers on other machines: renewed while it is valid, as nodes renew
//! theirs.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use swarm_identity::ca::BACKDATE;
use swarm_identity::credentials::{Credentials, certs_from_pem};
use swarm_identity::csr::NodeKey;
use swarm_proto::v1::{IssueAdminCertificateResponse, RenewAdminCertificateRequest};
use swarm_sys::error::chain;
use swarm_types::cluster::admin_certificate::Validity;
use swarm_types::rights::Rights;
use swarm_types::time::Timestamp;

use crate::client::Client;
use crate::endpoint::{self, Target};
use crate::error::{Failure, Outcome};
use crate::output;

/// Longest time that a command waits for a new certificate.
const LIMIT: Duration = Duration::from_secs(2);

/// Renews the certificate for `target` if it is in the last third of its time. Warns if it ends soon and was not renewed.
///
/// # Errors
/// The certificate has ended.
pub(crate) async fn attend(target: &Target) -> Outcome {
    static TRIED: AtomicBool = AtomicBool::new(false);
    // The connection reports a file that cannot be used.
    let Some(own) = Own::read(&target.credentials) else { return Ok(()) };
    let now = crate::system::now();
    if now > own.validity.expires {
        return Err(own.ended());
    }
    if now < own.validity.renewed_from() || TRIED.swap(true, Ordering::Relaxed) {
        return Ok(());
    }
    let renewed = tokio::time::timeout(LIMIT, own.renew(async |csr| request(target, csr).await)).await;
    let renewed = renewed.unwrap_or_else(|_| Err("the managers are not responding".into()));
    if let Some(warning) = renewed.err().and_then(|why| own.warning(&why, now)) {
        output::warnings(&[warning]);
    }
    Ok(())
}

/// Returns the name and the rights in the certificate for `target`; none if it has none.
pub fn user(target: &Target) -> Option<(String, Rights)> {
    Own::read(&target.credentials).map(|own| (own.name, own.rights))
}

async fn request(target: &Target, csr: Vec<u8>) -> Result<IssueAdminCertificateResponse, String> {
    let client = Client::open(target).await.map_err(|e| e.to_string())?;
    let request = RenewAdminCertificateRequest { csr: csr.into() };
    let answer = client.control().renew_admin_certificate(request).await;
    answer.map(tonic::Response::into_inner).map_err(|refused| refused.message().to_owned())
}

/// Returns the complete credentials for a key, from the managers' answer.
pub fn complete(key: NodeKey, answer: &IssueAdminCertificateResponse) -> Result<Credentials, String> {
    let read = |pem: &str| certs_from_pem(pem).map_err(|e| chain(&e));
    let credentials =
        Credentials { key, chain: read(&answer.cert_pem)?, roots: read(&answer.root_cert_pem)? };
    credentials.check().map_err(|e| chain(&e))?;
    Ok(credentials)
}

/// A certificate and the place of its file.
struct Own {
    name: String,
    validity: Validity,
    rights: Rights,
    /// File of the context; `None` for the files of Docker's clients, to which their owner has to copy new ones.
    file: Option<PathBuf>,
}

impl Own {
    fn read(files: &[PathBuf]) -> Option<Own> {
        let texts =
            files.iter().map(|file| std::fs::read_to_string(file).ok()).collect::<Option<Vec<_>>>()?;
        let identity = Credentials::from_pem(&texts.join("\n")).ok()?.identity().ok()?;
        let validity = Validity { issued: identity.not_before.plus(BACKDATE), expires: identity.expires };
        let file = if let [file] = files { Some(file.clone()) } else { None };
        Some(Own { name: identity.node.to_string(), validity, rights: identity.rights, file })
    }

    /// Replaces the file by one with a new certificate, which `request` gets for a certificate request. Two commands may do
    /// it at the same time: both certificates are valid.
    async fn renew<F>(&self, request: F) -> Result<(), String>
    where
        F: AsyncFnOnce(Vec<u8>) -> Result<IssueAdminCertificateResponse, String>,
    {
        let file = self.file.as_ref().ok_or("Docker client certificate files are not renewed")?;
        // Each certificate is recorded by the managers, so none is requested that cannot be kept.
        let dir = file.parent().unwrap_or(Path::new("."));
        tempfile::NamedTempFile::new_in(dir).map_err(|e| format!("write to {}: {e}", dir.display()))?;
        let key = NodeKey::generate().map_err(|e| chain(&e))?;
        let answer = request(key.request().map_err(|e| chain(&e))?).await?;
        let credentials = complete(key, &answer)?;
        endpoint::put(file, credentials.to_pem().as_bytes()).map_err(|e| e.to_string())
    }

    fn warning(&self, why: &str, now: Timestamp) -> Option<String> {
        let (name, end) = (&self.name, self.validity.last_day());
        (now >= self.validity.warned_from()).then(|| {
            format!(
                "the certificate of {name} expires on {end} and was not renewed ({why}): create a new one on a manager with \
                 `{}`",
                self.command()
            )
        })
    }

    fn ended(&self) -> Failure {
        let (name, end) = (&self.name, self.validity.last_day());
        let context = self.file.as_deref().and_then(Path::file_stem).map(|stem| stem.display().to_string());
        let then = context.map_or_else(
            || "Then copy its files into DOCKER_CERT_PATH".to_owned(),
            |context| {
                format!(
                    "Then run here: swarmctl context rm -f {context} && swarmctl context import {context} {name}.pem && \
                     swarmctl context use {context}"
                )
            },
        );
        let command = self.command();
        Failure::Refused(format!(
            "the certificate of {name} expired on {end}. Create a new one on a manager: {command}\n{then}"
        ))
    }

    /// Returns the command that makes another certificate.
    fn command(&self) -> String {
        let (name, flags) = (&self.name, self.rights.flags());
        match self.file {
            Some(_) => format!("swarmctl admin-cert {name}{flags} -o {name}.pem"),
            None => format!("swarmctl admin-cert {name}{flags} --docker DIR"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use swarm_identity::ca::{Grant, RootCa};
    use swarm_identity::credentials::certs_to_pem;
    use swarm_identity::csr::Csr;
    use swarm_identity::role::Role;

    use super::*;

    const DAY: Duration = Duration::from_secs(24 * 3600);

    fn grant() -> Grant {
        Grant { node: "alice".into(), role: Role::Admin, cluster: "c".into(), ttl: DAY * 90, addr: None }
    }

    /// A folder with the context `prod`, whose certificate was issued that long ago.
    fn issued(ago: Duration) -> (tempfile::TempDir, RootCa, Target) {
        let dir = tempfile::tempdir().unwrap();
        let root = RootCa::create(crate::system::now().minus(DAY * 100)).unwrap();
        let issued = crate::system::now().minus(ago);
        let credentials = root.credentials(NodeKey::generate().unwrap(), &grant(), issued).unwrap();
        let file = dir.path().join("prod.pem");
        endpoint::put(&file, credentials.to_pem().as_bytes()).unwrap();
        let target =
            Target { url: "unix:///nonexistent/socket".into(), credentials: vec![file], ..Target::default() };
        (dir, root, target)
    }

    #[tokio::test]
    async fn the_file_is_replaced_by_a_renewed_one() {
        let (_dir, root, target) = issued(DAY * 61);
        let own = Own::read(&target.credentials).unwrap();
        let sign = async |csr: Vec<u8>| {
            let csr = Csr::from_der(&csr).unwrap();
            let cert = root.issue(&csr, &grant(), crate::system::now()).unwrap();
            let (cert_pem, root_cert_pem) = (certs_to_pem(&[cert]), root.cert_pem());
            Ok(IssueAdminCertificateResponse { cert_pem, root_cert_pem, ..Default::default() })
        };
        own.renew(sign).await.unwrap();
        let renewed = Own::read(&target.credentials).unwrap();
        assert!(renewed.validity.expires >= own.validity.expires.plus(DAY * 60));
        let mode = std::fs::metadata(&target.credentials[0]).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        let refused = renewed.renew(async |_| Err("no".to_owned())).await;
        assert_eq!(refused, Err("no".to_owned()));
        assert_eq!(Own::read(&target.credentials).unwrap().validity, renewed.validity, "the old one stays");
    }

    #[tokio::test]
    async fn a_certificate_that_has_ended_names_the_command_for_another() {
        let (_dir, _, target) = issued(DAY * 91);
        let text = attend(&target).await.unwrap_err().to_string();
        let wanted = "Create a new one on a manager: swarmctl admin-cert alice -o alice.pem\nThen run here: swarmctl context rm -f prod";
        assert!(text.contains(wanted), "{text}");
        let (_dir, _, target) = issued(DAY * 59);
        attend(&target).await.unwrap();
    }

    #[test]
    fn a_warning_comes_14_days_before_the_end() {
        let warning = |days| {
            let (_dir, _, target) = issued(DAY * days);
            Own::read(&target.credentials).unwrap().warning("why", crate::system::now())
        };
        assert_eq!(warning(75), None);
        let text = warning(77).unwrap();
        assert!(
            text.contains("was not renewed (why): create a new one on a manager with `swarmctl admin-cert"),
            "{text}"
        );
    }
}
