//! `swarmctl domain authority`: shows or changes the authority that issues the certificates of domains.

use std::path::PathBuf;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::{output, text_file};
use swarm_proto::v1::{ListDomainsRequest, SetAcmeAccountRequest};
use swarm_types::domain::acme;

/// Name for the cluster's own authority.
const CLUSTER: &str = "cluster";
/// Names for the directories of public authorities.
const KNOWN: [(&str, &str); 4] = [
    ("letsencrypt", "https://acme-v02.api.letsencrypt.org/directory"),
    ("letsencrypt-staging", "https://acme-staging-v02.api.letsencrypt.org/directory"),
    ("zerossl", "https://acme.zerossl.com/v2/DV90"),
    ("google", "https://dv.acme-v02.api.pki.goog/directory"),
];

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The cluster registers one account, and requests certificates for the domains of all services. \
             Until they are issued, nodes use certificates from the cluster CA.\n\
             \n\
             Examples:\n\
             \x20 swarmctl domain authority letsencrypt --email ops@example.com --accept-terms\n\
             \x20 swarmctl domain authority letsencrypt --accept-terms --dns-hook /usr/local/bin/set-txt\n\
             \x20 swarmctl domain authority zerossl --accept-terms --eab-kid ID --eab-hmac-key FILE\n\
             \x20 swarmctl domain authority https://ca.example.com/acme/directory --ca ca.pem\n\
             \x20 swarmctl domain authority cluster"
)]
pub struct Args {
    /// letsencrypt, letsencrypt-staging (for tests), zerossl, google, the ACME directory URL of another CA, or cluster
    /// (the cluster's own CA). If omitted, the current CA is printed
    #[arg(value_name = "AUTHORITY")]
    authority: Option<String>,
    /// Contact email address for the CA
    #[arg(long, value_name = "ADDRESS", requires = "authority")]
    email: Option<String>,
    /// Accept the CA's terms of service
    #[arg(long, requires = "authority")]
    accept_terms: bool,
    /// PEM certificate for verifying the CA's server, if the system does not trust it
    #[arg(long, value_name = "FILE", requires = "authority")]
    ca: Option<PathBuf>,
    /// Use DNS validation, which also allows wildcards: a program on the managers, or a URL, that sets TXT records. It
    /// is called like lego's exec and httpreq providers
    #[arg(long, value_name = "PROGRAM|URL", requires = "authority", value_parser = acme::dns_hook)]
    dns_hook: Option<String>,
    /// Key ID for a CA that requires external account binding (EAB)
    #[arg(long, value_name = "ID", requires = "eab_hmac_key")]
    eab_kid: Option<String>,
    /// File containing the EAB key
    #[arg(long, value_name = "FILE", requires = "eab_kid", requires = "authority")]
    eab_hmac_key: Option<PathBuf>,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let Some(authority) = &args.authority else {
        let now = client.control().list_domains(ListDomainsRequest {}).await?.into_inner();
        let mail = if now.mail.is_empty() { String::new() } else { format!(" ({})", now.mail) };
        let directory = if now.directory.is_empty() { CLUSTER } else { &now.directory };
        output::text(&format!("{directory}{mail}\n"));
        return Ok(());
    };
    let request = SetAcmeAccountRequest {
        directory: directory(authority).map_err(Failure::Usage)?,
        mail: args.email.map(|mail| mail.trim().trim_start_matches("mailto:").to_owned()).unwrap_or_default(),
        roots_pem: args.ca.map(|path| text_file::read(&path)).transpose()?.unwrap_or_default(),
        accepts_terms: args.accept_terms,
        dns_hook: args.dns_hook.unwrap_or_default(),
        external_id: args.eab_kid.unwrap_or_default().trim().to_owned(),
        external_key: args.eab_hmac_key.map(|path| text_file::read(&path)).transpose()?.unwrap_or_default(),
    };
    client.control().set_acme_account(request).await?;
    Ok(())
}

/// Returns the URL of an authority's directory; empty: the cluster's own authority.
fn directory(authority: &str) -> Result<String, String> {
    let authority = authority.trim();
    if authority.eq_ignore_ascii_case(CLUSTER) {
        return Ok(String::new());
    }
    let known = KNOWN.iter().find(|(name, _)| authority.eq_ignore_ascii_case(name));
    match known {
        Some((_, url)) => Ok((*url).to_owned()),
        None if authority.to_ascii_lowercase().starts_with("https://") => Ok(authority.to_owned()),
        None => Err(format!(
            "unknown CA \"{authority}\": use letsencrypt, letsencrypt-staging, zerossl, google, cluster, or an https:// URL"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn authorities_by_name_and_by_url() {
        assert_eq!(directory(" LetsEncrypt ").unwrap(), KNOWN[0].1);
        assert_eq!(directory("cluster").unwrap(), "");
        assert_eq!(directory("https://ca.lab/dir").unwrap(), "https://ca.lab/dir");
        assert!(directory("http://ca.lab/dir").unwrap_err().contains("an https:// URL"));
    }
}
