//! `swarmctl admin-cert NAME -o FILE`: creates a certificate for access from another machine.

mod ls;

use std::path::{Path, PathBuf};
use std::time::Duration;

use swarm_ctl_flags::duration;
use swarm_identity::credentials::{Credentials, certs_to_pem, key_to_pem};
use swarm_identity::csr::NodeKey;
use swarm_proto::v1::{
    GetClusterRequest, GetClusterResponse, IssueAdminCertificateRequest, UpdateClusterRequest,
};
use swarm_sys::error::chain;
use swarm_types::rights::{Rights, RightsError, UserRole};

pub use ls::FILTERS;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::{self, Globals};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::listing::Format;
use swarm_ctl_base::{output, own_certificate};

/// Prefix of the line with the managers' addresses in the certificate file.
pub(crate) const ENDPOINT_LINE: &str = "# swarm-endpoint: ";

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: swarmctl admin-cert alice -o alice.pem, then on alice's machine:\n\
             swarmctl context import prod alice.pem && swarmctl context use prod\n\
             To deploy one stack only: swarmctl admin-cert ci --role operator --stack shop -o ci.pem\n\
             To list certificates and their expiry: swarmctl admin-cert --ls\n\
             If the file has leaked: swarmctl admin-cert --revoke alice")]
pub struct Args {
    /// Name of the user to issue the certificate to
    #[arg(required_unless_present_any = ["revoke", "confirm", "ls"])]
    name: Option<String>,
    /// Output file, readable only by you
    #[arg(short, long, value_name = "FILE", required_unless_present_any = ["revoke", "confirm", "docker", "ls"])]
    output: Option<PathBuf>,
    /// Write the certificate for Docker clients to this directory instead: ca.pem, cert.pem and key.pem
    #[arg(long, value_name = "DIR", conflicts_with = "output")]
    docker: Option<PathBuf>,
    /// Revoke all certificates issued for NAME so far, and close their open sessions
    #[arg(long, value_name = "NAME", conflicts_with_all = ["name", "output", "docker", "ttl"])]
    revoke: Option<String>,
    /// After a restore of the cluster, accept the earlier certificates of these users again, including any that were revoked
    /// after the backup
    #[arg(long, value_name = "NAME", num_args = 1.., conflicts_with_all = ["name", "output", "docker", "ttl", "revoke", "role", "ls"])]
    confirm: Vec<String>,
    /// Validity period [default: same as node certificates]
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true, value_parser = duration::parse)]
    ttl: Option<Duration>,
    /// A viewer reads lists, states and logs; an operator also deploys and runs commands in containers; an admin also
    /// manages nodes, users, keys and backups [default: admin]
    #[arg(long, value_parser = ["viewer", "operator", "admin"], conflicts_with_all = ["revoke", "ls"])]
    role: Option<String>,
    /// Restrict a viewer or operator to this stack, without host access; may be repeated
    #[arg(long, value_name = "STACK", requires = "role")]
    stack: Vec<String>,
    /// Deny an operator `exec`, `cp` and `port-forward`, which can expose secrets
    #[arg(long, requires = "role")]
    no_exec: bool,
    /// Allow an operator bind mounts, privileges and other access to hosts, with which they can become an admin. A name that has this
    /// access keeps it
    #[arg(long, requires = "role", conflicts_with = "stack")]
    host_access: bool,
    /// List the issued certificates, with their expiry, last use and host access
    #[arg(long, conflicts_with_all = ["name", "output", "docker", "revoke", "ttl"])]
    ls: bool,
    /// With --ls: only certificates that match: client (swarmctl or docker) or name
    #[arg(short, long, value_name = "KEY=VALUE", requires = "ls")]
    filter: Vec<String>,
    #[command(flatten)]
    format: Format,
}

pub async fn run(args: Args, globals: &Globals) -> Outcome {
    if args.ls {
        return ls::run(&args.filter, &args.format, &Client::connect(globals).await?).await;
    }
    if args.format.format.is_some() || args.format.quiet {
        return Err(Failure::Usage("--format and --quiet require --ls".into()));
    }
    if let Some(name) = args.revoke {
        return revoke(name, globals).await;
    }
    if !args.confirm.is_empty() {
        return confirm(args.confirm, globals).await;
    }
    let Some(name) = args.name else {
        return Err(Failure::Usage("a user name and an output file are required: NAME -o FILE".into()));
    };
    let role = args.role.as_deref().map_or(Ok(UserRole::Admin), str::parse);
    let rights = role.and_then(|role| Rights::new(role, args.no_exec, args.stack.into_iter().collect()));
    let rights = rights.map_err(|e| Failure::Usage(e.to_string()))?;
    check_host_access(args.host_access, [&rights])?;
    let ttl_ms = args.ttl.map_or(0, |d| u64::try_from(d.as_millis()).unwrap_or(u64::MAX));
    let request = IssueAdminCertificateRequest {
        name,
        ttl_ms,
        for_docker: args.docker.is_some(),
        rights: rights.to_string(),
        host_access: args.host_access,
        ..Default::default()
    };
    let client = Client::connect(globals).await?;
    check_limit(&client, args.host_access, [&rights]).await?;
    let (credentials, addrs) = issue(request, &client).await?;
    let issued =
        credentials.identity().map_err(|e| Failure::Refused(format!("read the new certificate: {e}")))?;
    let grants = grants(&issued.rights);
    match (args.output, args.docker) {
        (Some(file), _) => write(&credentials, &addrs, &file, &grants),
        (None, Some(dir)) => write_for_docker(&credentials, &addrs, &dir, &grants),
        (None, None) => Err(Failure::Usage("an output file is required: use -o FILE".into())),
    }
}

/// Fails if `--host-access` is given, and applies to none of these rights.
pub(crate) fn check_host_access<'a>(is_given: bool, rights: impl IntoIterator<Item = &'a Rights>) -> Outcome {
    match is_given && !rights.into_iter().any(Rights::has_host_access) {
        true => Err(Failure::Usage(RightsError::HostAccess.to_string())),
        false => Ok(()),
    }
}

/// Fails if an operator is to have no host access, and a manager may ignore that limit.
pub(crate) async fn check_limit<'a>(
    client: &Client,
    has_host_access: bool,
    rights: impl IntoIterator<Item = &'a Rights>,
) -> Outcome {
    if !has_host_access && rights.into_iter().any(Rights::is_host_operator) {
        client.require_version("an operator without host access").await?;
    }
    Ok(())
}

fn grants(rights: &Rights) -> String {
    if rights.is_host_operator() {
        format!("the permissions `{rights}` with host access")
    } else if rights.is_limited() {
        format!("the permissions `{rights}`")
    } else {
        "full control of the cluster".into()
    }
}

async fn revoke(name: String, globals: &Globals) -> Outcome {
    let request = UpdateClusterRequest { revoke_admin: name.clone(), ..UpdateClusterRequest::default() };
    let client = Client::connect(globals).await?;
    let before = client.control().get_cluster(GetClusterRequest {}).await.map(tonic::Response::into_inner);
    client.control().update_cluster(request).await?;
    output::line(&format!(
        "All certificates issued for {name} so far are revoked, and their open sessions are closed."
    ));
    if let Some(warning) = before.ok().and_then(|before| unlisted(&name, &before)) {
        output::warnings(&[warning]);
    }
    Ok(())
}

async fn confirm(names: Vec<String>, globals: &Globals) -> Outcome {
    let request = UpdateClusterRequest { confirm_admins: names.clone(), ..UpdateClusterRequest::default() };
    let answer = Client::connect(globals).await?.control().update_cluster(request).await?.into_inner();
    let cluster = answer.cluster.unwrap_or_default();
    for name in &names {
        output::line(&format!("The certificates of {name} are accepted again."));
    }
    let unknown =
        names.iter().filter(|name| cluster.admin_certificates.values().all(|one| one.name != **name));
    let warning = |name| {
        format!("the backup has no certificate for {name}: check the name, unless it was issued later")
    };
    output::warnings(&Vec::from_iter(unknown.map(warning)));
    Ok(())
}

/// Returns a warning if no certificate with this name is listed, as after a typo. It is not an error: a certificate that was issued
/// before the cluster had the list is listed only after its next use.
fn unlisted(name: &str, answer: &GetClusterResponse) -> Option<String> {
    let cluster = answer.cluster.as_ref()?;
    let is_listed = cluster.admin_certificates.values().any(|one| one.name == name);
    (!is_listed).then(|| {
        format!(
            "no certificate was listed for {name}: run `swarmctl admin-cert --ls` to see who still has access"
        )
    })
}

/// Requests a certificate for a new key. Returns it with the managers' addresses.
pub(crate) async fn issue(
    request: IssueAdminCertificateRequest,
    client: &Client,
) -> Outcome<(Credentials, Vec<String>)> {
    let failed = |why: String| Failure::Refused(format!("create a certificate: {why}"));
    let key = NodeKey::generate().map_err(|e| failed(chain(&e)))?;
    let csr = key.request().map_err(|e| failed(chain(&e)))?.into();
    let request = IssueAdminCertificateRequest { csr, ..request };
    let answer = client.control().issue_admin_certificate(request).await?.into_inner();
    let credentials = own_certificate::complete(key, &answer).map_err(failed)?;
    Ok((credentials, answer.manager_addrs))
}

fn write(credentials: &Credentials, addrs: &[String], file: &Path, grants: &str) -> Outcome {
    let urls: Vec<_> = addrs.iter().map(|addr| format!("tcp://{addr}")).collect();
    let text = format!("{ENDPOINT_LINE}{}\n{}", urls.join(","), credentials.to_pem());
    endpoint::put(file, text.as_bytes())?;
    let file = file.display();
    output::line(&format!("Wrote {file}. It grants {grants}. On the other machine, run:\n"));
    output::line(&format!("    swarmctl context import NAME {file} && swarmctl context use NAME"));
    Ok(())
}

/// Writes the files that Docker's clients expect in DOCKER_CERT_PATH.
fn write_for_docker(credentials: &Credentials, addrs: &[String], dir: &Path, grants: &str) -> Outcome {
    for (name, text) in [
        ("ca.pem", certs_to_pem(&credentials.roots)),
        ("cert.pem", certs_to_pem(&credentials.chain)),
        ("key.pem", key_to_pem(&credentials.key)),
    ] {
        endpoint::put(&dir.join(name), text.as_bytes())?;
    }
    let dir = std::path::absolute(dir).map_err(|e| Failure::io("get the current directory", &e))?;
    output::line(&format!(
        "Wrote ca.pem, cert.pem and key.pem. These files grant {grants}. For Docker clients:\n"
    ));
    output::line(&format!(
        "    export DOCKER_HOST=tcp://{}",
        addrs.first().map_or("MANAGER:2377", String::as_str)
    ));
    output::line(&format!("    export DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH='{}'", dir.display()));
    Ok(())
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{AdminCertificate, Cluster};

    use super::*;

    #[test]
    fn a_typo_in_the_revoked_name_is_a_warning() {
        let alice = AdminCertificate { name: "alice".into(), ..Default::default() };
        let cluster = Cluster { admin_certificates: [("1".to_owned(), alice)].into(), ..Default::default() };
        let answer =
            GetClusterResponse { cluster: Some(cluster), lists_admin_certificates: true, level: None };
        assert_eq!(unlisted("alice", &answer), None);
        assert!(unlisted("alcie", &answer).unwrap().starts_with("no certificate was listed for alcie"));
    }
}
