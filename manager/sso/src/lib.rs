//! Client of an OpenID Connect provider: the authorization code flow with PKCE. It says who a user is; `manager/core` decides
//! about their rights.
//!
//! Nothing is stored between the two steps of a login. State, nonce and verifier derive from a secret in the browser's cookie.

mod claims;
#[cfg(test)]
mod tests;
mod transport;

use std::borrow::Cow;

use openidconnect::core::{CoreAuthenticationFlow, CoreClient, CoreClientAuthMethod, CoreProviderMetadata};
use openidconnect::{
    AccessToken, AuthType, AuthorizationCode, ClientId, ClientSecret, CsrfToken, DiscoveryError,
    EndpointMaybeSet, EndpointNotSet, EndpointSet, IssuerUrl, Nonce, OAuth2TokenResponse, PkceCodeChallenge,
    PkceCodeVerifier, RedirectUrl, RequestTokenError, Scope, TokenResponse,
};
use sha2::{Digest, Sha256};
use swarm_sys::error::chain;
use swarm_types::time::Timestamp;
use swarm_types::web::sso::{Condition, Identity, Provider};

use claims::Profile;
use transport::Transport;

type Client = CoreClient<
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointMaybeSet,
    EndpointMaybeSet,
>;

/// Fewest bytes of a browser's secret. A missing cookie must not have a valid state.
const SHORTEST_SECRET: usize = 32;

/// Reason why a login has failed.
#[derive(Debug, thiserror::Error)]
pub enum SsoError {
    /// The provider cannot be used. The text may describe its network, and is only for admins.
    #[error("{0}")]
    Provider(String),
    /// The provider has another issuer. The text is for admins.
    #[error("use the issuer that the provider reports: {0}")]
    Issuer(String),
    /// The answer is not accepted. The text is for the user.
    #[error("{0}")]
    Refused(String),
}

fn failed(action: &str, error: &dyn std::error::Error) -> SsoError {
    SsoError::Provider(format!("{action}: {}", chain(error)))
}

/// What the browser brings back from the provider.
pub struct Callback<'a> {
    /// Secret of its cookie.
    pub secret: &'a str,
    /// Parameter `state`.
    pub state: &'a str,
    /// Parameter `code`.
    pub code: &'a str,
    /// Parameter `error`.
    pub error: &'a str,
    /// Parameter `error_description`.
    pub error_description: &'a str,
}

/// A provider with its endpoints and keys.
pub struct Discovered {
    settings: Provider,
    metadata: CoreProviderMetadata,
    transport: Transport,
}

impl Discovered {
    /// Fetches the configuration and the keys of a provider.
    ///
    /// # Errors
    /// The provider cannot be reached, or has another issuer.
    pub async fn fetch(settings: &Provider) -> Result<Discovered, SsoError> {
        let transport = Transport::https(&settings.roots_pem).map_err(|e| failed("set up TLS", &e))?;
        Discovered::through(transport, settings).await
    }

    /// Does the same as [`Discovered::fetch`], and corrects a last slash of the issuer, which the URL of its configuration does not show.
    ///
    /// # Errors
    /// As for `fetch`.
    pub async fn fetch_either(settings: &Provider) -> Result<Discovered, SsoError> {
        let first = match Discovered::fetch(settings).await {
            Err(error @ SsoError::Issuer(_)) => error,
            result => return result,
        };
        let given = &settings.issuer;
        let issuer = given.strip_suffix('/').map_or_else(|| format!("{given}/"), Into::into);
        let second = Discovered::fetch(&Provider { issuer, ..settings.clone() }).await;
        second.map_err(|error| if matches!(error, SsoError::Issuer(_)) { first } else { error })
    }

    async fn through(transport: Transport, settings: &Provider) -> Result<Discovered, SsoError> {
        let issuer = IssuerUrl::new(settings.issuer.clone()).map_err(|e| failed("parse the issuer", &e))?;
        let metadata = CoreProviderMetadata::discover_async(issuer, &transport).await;
        let metadata = metadata.map_err(|e| match e {
            DiscoveryError::Validation(e) => SsoError::Issuer(e),
            DiscoveryError::Parse(e) => failed(
                "read the configuration and the keys of the identity provider, which needs a signing key for RS256 or ES256",
                &e,
            ),
            e => failed("fetch the configuration of the identity provider", &e),
        })?;
        Ok(Discovered { settings: settings.clone(), metadata, transport })
    }

    /// Returns the settings for which it was fetched.
    pub fn settings(&self) -> &Provider {
        &self.settings
    }

    fn client(&self) -> Client {
        let Provider { client_id, client_secret, .. } = self.settings.clone();
        let secret = (!client_secret.is_empty()).then(|| ClientSecret::new(client_secret));
        let methods = self.metadata.token_endpoint_auth_methods_supported();
        let has_basic =
            methods.is_none_or(|methods| methods.contains(&CoreClientAuthMethod::ClientSecretBasic));
        CoreClient::from_provider_metadata(self.metadata.clone(), ClientId::new(client_id), secret)
            .set_auth_type(if has_basic { AuthType::BasicAuth } else { AuthType::RequestBody })
    }

    /// Returns the URL at which the browser with this secret logs in.
    ///
    /// # Errors
    /// The redirect URI is not a URL.
    pub fn begin(&self, redirect_uri: &str, secret: &str) -> Result<String, SsoError> {
        // Some providers refuse a scope that they do not have.
        let offered = self.metadata.scopes_supported().into_iter().flatten().map(|scope| scope.as_str());
        let mut scopes = vec!["email", "profile"];
        let wants_groups = self.needs_groups() && self.settings.no_groups_scope != Some(true);
        scopes.extend(offered.filter(|scope| *scope == "groups" && wants_groups));
        let more = self.settings.scopes.iter().map(String::as_str);
        let more = Vec::from_iter(more.filter(|scope| *scope != "openid" && !scopes.contains(scope)));
        let (state, nonce) = (CsrfToken::new(derive("state", secret)), Nonce::new(derive("nonce", secret)));
        let client = self.client();
        let request = client
            .authorize_url(CoreAuthenticationFlow::AuthorizationCode, || state, || nonce)
            .set_redirect_uri(redirect(redirect_uri)?)
            .add_scopes(scopes.into_iter().chain(more).map(|scope| Scope::new(scope.to_owned())))
            .set_pkce_challenge(PkceCodeChallenge::from_code_verifier_sha256(&verifier(secret)));
        Ok(request.url().0.into())
    }

    /// Exchanges the code, verifies the ID token, and returns its user.
    ///
    /// # Errors
    /// The login began in another browser, the provider refuses it or cannot be reached, or its answer is not valid.
    pub async fn finish(
        &self,
        redirect_uri: &str,
        callback: &Callback<'_>,
        now: Timestamp,
    ) -> Result<Identity, SsoError> {
        let Callback { secret, state, code, error, error_description } = *callback;
        if secret.len() < SHORTEST_SECRET || state != derive("state", secret) {
            return Err(SsoError::Refused(
                "this login took too long, or began in another tab or browser: try again".into(),
            ));
        }
        if !error.is_empty() {
            return Err(refusal(error, error_description));
        }
        let client = self.client();
        let exchange = client.exchange_code(AuthorizationCode::new(code.to_owned()));
        let exchange = exchange.map_err(|e| failed("exchange the code", &e))?;
        let exchange = exchange.set_redirect_uri(redirect(redirect_uri)?).set_pkce_verifier(verifier(secret));
        let tokens = exchange.request_async(&self.transport).await.map_err(|e| match e {
            RequestTokenError::ServerResponse(e) => {
                SsoError::Refused(format!("the identity provider has answered `{e}`"))
            }
            e => failed("exchange the code", &e),
        })?;
        let token = tokens
            .id_token()
            .ok_or_else(|| SsoError::Provider("the provider has sent no ID token".into()))?;
        let nonce = Nonce::new(derive("nonce", secret));
        let profile =
            claims::verify(&token.to_string(), client.id_token_verifier(), &self.settings, &nonce, now)?;
        self.complete(profile, tokens.access_token()).await.map(Into::into)
    }

    /// Adds the claims that only the UserInfo endpoint has.
    async fn complete(&self, mut profile: Profile, token: &AccessToken) -> Result<Profile, SsoError> {
        let lacks_groups = |profile: &Profile| profile.groups.is_none() && self.needs_groups();
        let client = self.client();
        if (profile.email.is_none() || lacks_groups(&profile))
            && let Ok(request) = client.user_info(token.clone(), Some(profile.subject.clone()))
        {
            // Without a claim, a later rule with more rights could match, or a block could miss its user.
            let has_address_rule =
                self.settings.rules.iter().any(|rule| matches!(rule.condition, Condition::Email(_)));
            let is_needed = lacks_groups(&profile) || has_address_rule || profile.unverified_email.is_none();
            match request.request_async(&self.transport).await {
                Ok(info) => profile = profile.or(Profile::of_user_info(&info, &self.settings)),
                Err(e) if is_needed => return Err(failed("fetch the user's claims", &e)),
                Err(_) => {}
            }
        }
        if lacks_groups(&profile) && profile.has_too_many_groups {
            return Err(SsoError::Refused(
                "the provider has left out your groups, because they are too many. An admin can limit its claim to the groups \
                 that are assigned to the application"
                    .into(),
            ));
        }
        Ok(profile)
    }

    fn needs_groups(&self) -> bool {
        self.settings.rules.iter().any(|rule| matches!(rule.condition, Condition::Group(_)))
    }
}

/// Describes an error in the provider's redirect.
fn refusal(error: &str, description: &str) -> SsoError {
    let plain =
        |text: &str| String::from_iter(text.chars().take(500).map(|c| if c.is_control() { ' ' } else { c }));
    let mut text = format!("the identity provider has answered `{}`", plain(error));
    if !description.is_empty() {
        text += &format!(": {}", plain(description).trim_end_matches('.'));
    }
    if error == "invalid_scope" {
        text +=
            ". An admin can assign the scope to this client, or run `swarmctl ui sso set --no-groups-scope`";
    }
    SsoError::Refused(text)
}

fn redirect(uri: &str) -> Result<Cow<'static, RedirectUrl>, SsoError> {
    RedirectUrl::new(uri.to_owned()).map(Cow::Owned).map_err(|e| failed("parse the redirect URI", &e))
}

fn derive(purpose: &str, secret: &str) -> String {
    hex::encode(Sha256::digest(format!("{purpose} {secret}")))
}

fn verifier(secret: &str) -> PkceCodeVerifier {
    PkceCodeVerifier::new(derive("verifier", secret))
}
