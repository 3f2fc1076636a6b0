//! The service `WebAdmin`: invites users, lists and revokes their logins, and sets up single sign-on.

use std::sync::Arc;
use std::time::Duration;

use swarm_manager_core::control::host_limit::grant::Grant;
use swarm_manager_core::web::{self, login, sso};
use swarm_manager_sso::Discovered;
use swarm_proto::v1;
use swarm_types::rights::Rights;
use swarm_types::web::INVITATION_LIFETIME;
use swarm_types::web::sso::Provider;
use tonic::{Request, Response, Status};

use crate::call::status::{denied, malformed};
use crate::shared::Shared;

pub(crate) struct WebAdminApi(pub(crate) Arc<Shared>);

#[tonic::async_trait]
impl v1::web_admin_server::WebAdmin for WebAdminApi {
    async fn invite(
        &self,
        request: Request<v1::InviteRequest>,
    ) -> Result<Response<v1::InviteResponse>, Status> {
        let request = request.into_inner();
        // Unlike those of a certificate, empty rights are an error.
        let rights: Rights =
            request.rights.parse().map_err(|e| Status::invalid_argument(format!("rights: {e}")))?;
        let ttl = match request.ttl_ms {
            0 => INVITATION_LIFETIME,
            ms => Duration::from_millis(ms),
        };
        let (token, proof) = super::new_token(super::Use::Invitation, None)?;
        let invited = self.0.write(|draft, _| {
            let cluster = draft.cluster().cloned().unwrap_or_default();
            let rights = Grant::of(request.host_access).to_name(&cluster, &request.user, rights.clone());
            let (expires, warnings) = login::invite(draft, &proof, &request.user, &rights, ttl)?;
            let (token, domain) = (token.clone(), web::host(draft).unwrap_or_default().to_owned());
            Ok(v1::InviteResponse {
                token,
                domain,
                expires_ms: expires.0,
                warnings,
                rights: rights.to_string(),
            })
        });
        invited.await.map(Response::new)
    }

    async fn list_logins(
        &self,
        _: Request<v1::ListLoginsRequest>,
    ) -> Result<Response<v1::ListLoginsResponse>, Status> {
        self.0.barrier().await?;
        let view = self.0.state.view();
        let logins = login::all(&view, self.0.now())
            .map(|(id, login)| (id.clone(), v1::BrowserLogin { digest: String::new(), ..login.into() }));
        Ok(Response::new(v1::ListLoginsResponse { logins: logins.collect() }))
    }

    async fn revoke_logins(
        &self,
        request: Request<v1::RevokeLoginsRequest>,
    ) -> Result<Response<v1::RevokeLoginsResponse>, Status> {
        let reference = request.get_ref().reference.trim();
        let (ids, warnings) = self.0.write(|draft, _| login::revoke(draft, reference)).await?;
        Ok(Response::new(v1::RevokeLoginsResponse { ids, warnings }))
    }

    async fn set_sso(
        &self,
        request: Request<v1::SetSsoRequest>,
    ) -> Result<Response<v1::SetSsoResponse>, Status> {
        let v1::SetSsoRequest { provider, host_access } = request.into_inner();
        let mut given = provider.map(Provider::try_from).transpose().map_err(malformed)?;
        if let Some(given) = &mut given {
            self.0.barrier().await?;
            sso::limit_rules(&self.0.state.view(), given, Grant::of(host_access));
            let merged = sso::merge(&self.0.state.view(), given).map_err(|e| denied(&e))?;
            let found = Discovered::fetch_either(&merged).await.map_err(|e| {
                Status::failed_precondition(format!("{e}. Check --issuer, and for a private CA, use --ca"))
            })?;
            given.issuer.clone_from(&found.settings().issuer);
        }
        let ended = self.0.write(|draft, _| {
            let merged = given.as_ref().map(|given| sso::merge(draft, given)).transpose()?;
            sso::set(draft, merged.as_ref())
        });
        Ok(Response::new(v1::SetSsoResponse { ended_logins: ended.await? as u64 }))
    }

    async fn get_sso(&self, _: Request<v1::GetSsoRequest>) -> Result<Response<v1::GetSsoResponse>, Status> {
        self.0.barrier().await?;
        let view = self.0.state.view();
        let public = |one: &Provider| v1::SsoProvider {
            client_secret: String::new(),
            groups_claim: one.groups_claim().to_owned(),
            ..one.into()
        };
        Ok(Response::new(v1::GetSsoResponse {
            provider: sso::provider(&view).map(public),
            redirect_uri: sso::redirect_uri(&view).unwrap_or_default(),
            blocked: view.cluster().iter().flat_map(|cluster| cluster.web.blocked.keys().cloned()).collect(),
        }))
    }

    async fn unblock_user(
        &self,
        request: Request<v1::UnblockUserRequest>,
    ) -> Result<Response<v1::UnblockUserResponse>, Status> {
        self.0.write(|draft, _| sso::unblock(draft, request.get_ref().user.trim())).await?;
        Ok(Response::new(v1::UnblockUserResponse {}))
    }
}
