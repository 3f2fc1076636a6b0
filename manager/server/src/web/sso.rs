//! Single sign-on: the leader's requests to the identity provider.

use std::sync::Arc;
use std::time::Duration;

use swarm_manager_core::web::sso;
use swarm_manager_sso::{Callback, Discovered, SsoError};
use swarm_proto::v1;
use swarm_types::web::sso::Provider;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::Instant;
use tonic::Status;

use crate::call::author;
use crate::shared::Shared;

/// Time for which the provider's endpoints and keys are kept, and for which a failure is.
const KEPT: Duration = Duration::from_secs(60);
const FAILURE_KEPT: Duration = Duration::from_secs(2);
/// Most logins that wait for the provider.
const MOST_EXCHANGES: usize = 32;

/// The end of its validity, the settings, and what was fetched for them.
type Cached = (Instant, Provider, Result<Arc<Discovered>, Status>);

/// Bounds the requests that strangers can cause.
pub(crate) struct SingleSignOn {
    cached: Mutex<Option<Cached>>,
    exchanges: Semaphore,
}

impl Default for SingleSignOn {
    fn default() -> Self {
        SingleSignOn { cached: Mutex::default(), exchanges: Semaphore::new(MOST_EXCHANGES) }
    }
}

impl SingleSignOn {
    /// Returns the provider and the redirect URI.
    async fn provider(&self, shared: &Shared) -> Result<(Arc<Discovered>, String), Status> {
        let view = shared.state.view();
        let found = sso::provider(&view).zip(sso::redirect_uri(&view));
        let (settings, uri) =
            found.ok_or_else(|| Status::failed_precondition("single sign-on is not set up"))?;
        let mut cached = self.cached.lock().await;
        let known = cached.as_ref().filter(|(until, known, _)| Instant::now() < *until && known == settings);
        if let Some((.., result)) = known {
            return Ok((result.clone()?, uri));
        }
        let result = Discovered::fetch(settings).await.map(Arc::new).map_err(for_user);
        let kept = if result.is_ok() { KEPT } else { FAILURE_KEPT };
        *cached = Some((Instant::now() + kept, settings.clone(), result.clone()));
        Ok((result?, uri))
    }

    /// Returns the URL at which a browser logs in.
    pub(super) async fn begin(&self, shared: &Shared, secret: &str) -> Result<String, Status> {
        let (provider, uri) = self.provider(shared).await?;
        provider.begin(&uri, secret).map_err(for_user)
    }

    /// Returns the name of the user, and the token of their new login.
    pub(super) async fn finish(
        &self,
        shared: &Shared,
        request: &v1::FinishSsoRequest,
        address: &str,
    ) -> Result<(String, String), Status> {
        let busy = |_| Status::failed_precondition("too many logins are in progress: try again");
        let _permit = self.exchanges.try_acquire().map_err(busy)?;
        let (provider, uri) = self.provider(shared).await?;
        let v1::FinishSsoRequest { secret, state, code, error, error_description, address: _ } = request;
        let callback = Callback { secret, state, code, error, error_description };
        let identity = provider.finish(&uri, &callback, shared.clock.wall()).await.map_err(for_user)?;
        let ((token, proof), user) = (super::new_token(super::Use::Login, None)?, identity.name());
        let stored =
            shared.write(|draft, _| sso::log_in(draft, provider.settings(), &identity, &proof, address));
        author::as_web_user(&user, stored).await?;
        Ok((user, token))
    }
}

fn for_user(error: SsoError) -> Status {
    match error {
        SsoError::Refused(why) => Status::unauthenticated(why),
        SsoError::Provider(_) | SsoError::Issuer(_) => {
            tracing::warn!(%error, "single sign-on failed");
            Status::failed_precondition(
                "a request to the identity provider has failed. The leader's log has the cause",
            )
        }
    }
}
