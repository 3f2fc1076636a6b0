//! Client of an authority that issues certificates by ACME (RFC 8555, RFC 9773).

pub mod caa;
mod dns;
mod external;
mod proof;
mod resolver;
pub mod tls_alpn;
mod transport;

use std::time::Duration;

use instant_acme::{
    Account, AccountCredentials, CertificateIdentifier, Challenge, ChallengeType, Error, Identifier, Key,
    NewAccount, NewOrder, Order, OrderStatus, Problem, RetryPolicy,
};
use rustls_pki_types::CertificateDer;
use swarm_manager_core::domain::certificate::{Failure, Setback};
use swarm_sys::error::chain;
use swarm_types::domain::acme::AcmeAccount;
use swarm_types::time::Timestamp;
use time::OffsetDateTime;

pub use external::ExternalAccount;
pub use proof::Method;
use transport::{Cause, Https, content};

/// Most changes of an order's state until it must be over.
const STEPS: usize = 8;
/// Limits of the time until the renewal window is read again (RFC 9773, section 4.3.2).
const AGAIN: (Duration, Duration) = (Duration::from_secs(60), Duration::from_secs(86_400));

/// Remedy for a server whose certificate cannot be verified.
const ISSUER: &str = ": pass the certificate of the CA that issued this server's certificate with --ca FILE";

fn setback(problem: &Problem) -> Setback {
    let kind = problem.r#type.as_deref().unwrap_or_default();
    let is_temporary = kind.ends_with(":badNonce") || kind.ends_with(":serverInternal");
    match is_temporary || problem.status.is_some_and(|status| status >= 500) {
        true => Setback::Unavailable,
        false => Setback::Refused,
    }
}

fn words(problem: &Problem) -> String {
    let text = problem.to_string().trim_start_matches("API error").trim_start_matches(": ").to_owned();
    match is_of_no_account(problem) {
        true => text + ": run your `swarmctl domain authority` command again to create a new account",
        false => text,
    }
}

/// True if the authority has no account of this key (RFC 8555, section 6.7).
fn is_of_no_account(problem: &Problem) -> bool {
    problem.r#type.as_deref().is_some_and(|kind| kind.ends_with(":accountDoesNotExist"))
}

/// True if this machine does not know the issuer of a server's certificate.
fn is_of_unknown_issuer(error: &(dyn std::error::Error + 'static)) -> bool {
    // `source` of an I/O error skips the error in it.
    let inner = error.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref);
    let unknown = rustls::Error::InvalidCertificate(rustls::CertificateError::UnknownIssuer);
    error.downcast_ref::<rustls::Error>() == Some(&unknown)
        || inner.is_some_and(|inner| is_of_unknown_issuer(inner))
        || error.source().is_some_and(is_of_unknown_issuer)
}

fn refused(text: String) -> Failure {
    Failure { setback: Setback::Refused, text, retry_after: Duration::ZERO }
}

/// Registers an account. `accepts_terms`: true if a user accepts the terms of service.
///
/// # Errors
/// If the authority cannot be reached or refuses, or has terms that are not accepted.
pub async fn register(
    directory: &str,
    mail: &str,
    roots_pem: &str,
    accepts_terms: bool,
    external: &ExternalAccount,
) -> Result<AcmeAccount, Failure> {
    let external = external.key()?;
    if !roots_pem.trim().is_empty() && !roots_pem.contains("-----BEGIN CERTIFICATE-----") {
        return Err(refused("read the --ca file: it contains no -----BEGIN CERTIFICATE-----".into()));
    }
    let https = Https::new(roots_pem)
        .map_err(|e| refused(format!("read the certificates in the --ca file: {}", chain(&e))))?;
    let listed = async {
        let answer = https.client.get(directory).send().await.and_then(reqwest::Response::error_for_status);
        // The text of the failure contains the address already.
        let mut answer = answer.map_err(reqwest::Error::without_url)?;
        Ok::<serde_json::Value, Cause>(serde_json::from_slice(&content(&mut answer).await?)?)
    };
    let listed = listed.await.map_err(|e| {
        let remedy = if is_of_unknown_issuer(&*e) { ISSUER } else { "" };
        refused(format!("read the directory {directory}: {}{remedy}", chain(&*e)))
    })?;
    if !listed["newOrder"].is_string() {
        return Err(refused(format!("{directory} is not an ACME directory")));
    }
    if let Some(terms) = listed["meta"]["termsOfService"].as_str().filter(|_| !accepts_terms) {
        return Err(refused(format!(
            "read the CA's terms of service, {terms}, and accept them with --accept-terms"
        )));
    }
    if listed["meta"]["externalAccountRequired"] == true && external.is_none() {
        return Err(refused(
            "the CA requires an external account: create one with the CA, then pass its key ID with \
             --eab-kid and its key with --eab-hmac-key"
                .into(),
        ));
    }
    let names = listed["meta"]["caaIdentities"].as_array().into_iter().flatten();
    let caa_names = names.filter_map(|name| name.as_str().map(str::to_owned)).collect();
    let contact = format!("mailto:{mail}");
    let contact: &[&str] = if mail.is_empty() { &[] } else { &[&contact] };
    let new = NewAccount { contact, terms_of_service_agreed: true, only_return_existing: false };
    let builder = Account::builder_with_http(Box::new(https.clone()));
    let created = builder.create(&new, directory.to_owned(), external.as_ref()).await;
    let (account, credentials) = created.map_err(|e| https.failure(&e))?;
    let credentials =
        serde_json::to_string(&credentials).map_err(|e| refused(format!("encode the account: {e}")))?;
    Ok(AcmeAccount {
        directory: directory.to_owned(),
        mail: mail.to_owned(),
        roots_pem: roots_pem.to_owned(),
        credentials,
        thumbprint: account.key_thumbprint().to_owned(),
        caa_names,
        dns_hook: String::new(),
    })
}

/// True unless the authority answers that it has no such account. Then another one is needed.
pub async fn has_account(account: &AcmeAccount) -> bool {
    let Ok(credentials) = serde_json::from_str::<AccountCredentials>(&account.credentials) else {
        return false;
    };
    let key = credentials.private_key().clone_key();
    let (Ok(signer), Ok(https)) = (Key::from_pkcs8_der(key.clone_key()), Https::new(&account.roots_pem))
    else {
        return false;
    };
    let builder = Account::builder_with_http(Box::new(https));
    let found = builder.from_key((signer, key.into()), account.directory.clone()).await;
    !matches!(found, Err(Error::Api(problem)) if is_of_no_account(&problem))
}

/// An authority at which the cluster has an account.
pub struct Authority {
    account: Account,
    https: Https,
}

impl Authority {
    /// Reads the authority's directory.
    ///
    /// # Errors
    /// If it cannot be reached.
    pub async fn open(account: &AcmeAccount) -> Result<Self, Failure> {
        let unreadable = |e: String| refused(format!("read the stored account: {e}"));
        let credentials: AccountCredentials =
            serde_json::from_str(&account.credentials).map_err(|e| unreadable(e.to_string()))?;
        let https = Https::new(&account.roots_pem).map_err(|e| unreadable(chain(&e)))?;
        let builder = Account::builder_with_http(Box::new(https.clone()));
        let account = builder.from_credentials(credentials).await.map_err(|e| https.failure(&e))?;
        Ok(Self { account, https })
    }

    /// Orders a certificate for a name, and returns the URL of the order. `replaced`: the present certificate, whose
    /// renewal does not count for the limits of some authorities.
    ///
    /// # Errors
    /// If the authority cannot be reached or refuses.
    pub async fn order(&self, name: &str, replaced: Option<&CertificateDer<'_>>) -> Result<String, Failure> {
        let names = [Identifier::Dns(name.to_owned())];
        if let Some(Ok(replaced)) = replaced.map(CertificateIdentifier::try_from) {
            let order = NewOrder::new(&names).replaces(replaced);
            // Not every authority knows this, or still knows the certificate.
            if let Ok(order) = self.account.new_order(&order).await {
                return Ok(order.url().to_owned());
            }
        }
        let order = self.account.new_order(&NewOrder::new(&names)).await;
        Ok(order.map_err(|e| self.https.failure(&e))?.url().to_owned())
    }

    /// Returns the SHA-256 that nodes have to show by TLS for an order, if the authority verifies the name so.
    /// `is_reachable`: true if nodes can be reached by HTTP, which is used then if the authority does that.
    ///
    /// # Errors
    /// If the authority cannot be reached.
    pub async fn tls_challenge(&self, url: &str, is_reachable: bool) -> Result<Option<Vec<u8>>, Failure> {
        let failure = |e: Error| self.https.failure(&e);
        let mut order = self.account.order(url.to_owned()).await.map_err(failure)?;
        let mut authorizations = order.authorizations();
        let Some(authorization) = authorizations.next().await else { return Ok(None) };
        let mut authorization = authorization.map_err(failure)?;
        let is_http = |challenge: &Challenge| challenge.r#type == ChallengeType::Http01;
        if is_reachable && authorization.challenges.iter().any(is_http) {
            return Ok(None);
        }
        let challenge = authorization.challenge(ChallengeType::TlsAlpn01);
        Ok(challenge.map(|challenge| challenge.key_authorization().digest().as_ref().to_vec()))
    }

    /// Goes on with an order, in whatever state it is, until its certificate is issued. Returns the chain as PEM.
    ///
    /// # Errors
    /// If the authority cannot be reached, or has refused one of the steps.
    pub async fn complete(&self, url: &str, csr: &[u8], method: Method<'_>) -> Result<String, Failure> {
        let failure = |e: Error| self.https.failure(&e);
        let mut order = self.account.order(url.to_owned()).await.map_err(failure)?;
        for _ in 0..STEPS {
            let status = order.state().status;
            let step = match status {
                OrderStatus::Pending => proof::prove(&mut order, method).await,
                OrderStatus::Ready => order.finalize_csr(csr).await,
                OrderStatus::Processing | OrderStatus::Valid => {
                    return order.poll_certificate(&RetryPolicy::new()).await.map_err(failure);
                }
                OrderStatus::Invalid => Err(match &order.state().error {
                    Some(problem) => Error::Api(problem.clone()),
                    None => Error::Str("the order failed without a reason"),
                }),
            };
            let Err(e) = step else { continue };
            // Another manager may have gone on with the order a moment ago.
            if order
                .refresh()
                .await
                .is_ok_and(|now| now.status != status && now.status != OrderStatus::Invalid)
            {
                continue;
            }
            return Err(match failed_challenge(&mut order).await {
                Some(problem) => {
                    refused(format!("the CA could not validate the domain: {}", words(&problem)))
                }
                None if order.state().status == OrderStatus::Invalid => refused(failure(e).text),
                None => failure(e),
            });
        }
        Err(refused("timed out waiting for the order".into()))
    }

    /// Returns the window in which the authority wants the certificate to be renewed, if it has one, and the time until
    /// this is read again.
    ///
    /// # Errors
    /// If the authority cannot be reached or refuses.
    pub async fn window(
        &self,
        certificate: &CertificateDer<'_>,
    ) -> Result<(Option<(Timestamp, Timestamp)>, Duration), Failure> {
        let Ok(id) = CertificateIdentifier::try_from(certificate) else { return Ok((None, AGAIN.1)) };
        let (info, again) = match self.account.renewal_info(&id).await {
            Ok(found) => found,
            Err(Error::Unsupported(_)) => return Ok((None, AGAIN.1)),
            Err(e) => return Err(self.https.failure(&e)),
        };
        let at = |time: OffsetDateTime| {
            Timestamp(u64::try_from(time.unix_timestamp()).unwrap_or(0).saturating_mul(1000))
        };
        let window = (at(info.suggested_window.start), at(info.suggested_window.end));
        Ok((Some(window), again.clamp(AGAIN.0, AGAIN.1)))
    }
}

/// Returns the authority's description of a check that has failed.
async fn failed_challenge(order: &mut Order) -> Option<Problem> {
    let mut authorizations = order.authorizations();
    while let Some(Ok(mut authorization)) = authorizations.next().await {
        let now = authorization.refresh().await.ok()?;
        if let Some(problem) = now.challenges.iter().find_map(|challenge| challenge.error.clone()) {
            return Some(problem);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use base64::Engine;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// Registers at a server on loopback that answers 404. Returns the failure, and the request that the server has got.
    async fn register_at_server(is_trusted: bool) -> (String, String) {
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let encoded = base64::engine::general_purpose::STANDARD.encode(made.cert.der());
        let pem = format!("-----BEGIN CERTIFICATE-----\n{encoded}\n-----END CERTIFICATE-----\n");
        let key = rustls_pki_types::PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
        swarm_sys::tls::install_provider();
        let settings = rustls::ServerConfig::builder_with_provider(swarm_sys::tls::provider().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth();
        let settings = settings.with_single_cert(vec![made.cert.der().clone()], key.into()).unwrap();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let directory = format!("https://{}/dir", listener.local_addr().unwrap());
        let served = async {
            let (stream, _) = listener.accept().await.unwrap();
            let accepted = tokio_rustls::TlsAcceptor::from(Arc::new(settings)).accept(stream).await;
            let Ok(mut stream) = accepted else { return String::new() };
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                assert!(stream.read_buf(&mut head).await.unwrap() > 0);
            }
            stream.write_all(b"HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n").await.unwrap();
            stream.flush().await.unwrap();
            String::from_utf8(head).unwrap()
        };
        let (roots, external) = (if is_trusted { pem.as_str() } else { "" }, ExternalAccount::default());
        let (registered, head) = tokio::join!(register(&directory, "", roots, true, &external), served);
        (registered.err().unwrap().text, head)
    }

    #[tokio::test]
    async fn a_server_of_an_unknown_issuer_has_a_remedy() {
        let (failure, _) = register_at_server(false).await;
        assert!(failure.ends_with(ISSUER), "{failure}");
    }

    #[tokio::test]
    async fn the_first_request_names_the_client() {
        let (failure, head) = register_at_server(true).await;
        assert!(failure.contains("404") && !failure.contains("--ca"), "{failure}");
        assert!(head.contains("user-agent: swarmd/"), "{head}");
    }

    #[tokio::test]
    async fn a_file_without_certificates_is_refused() {
        let found =
            register("https://ca.example/dir", "", "not PEM", true, &ExternalAccount::default()).await;
        assert!(found.err().unwrap().text.contains("contains no -----BEGIN CERTIFICATE-----"));
    }
}
