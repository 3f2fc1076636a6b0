//! The service `WebAdmin`: invites users, and lists and revokes their logins.

use std::sync::Arc;
use std::time::Duration;

use swarm_manager_core::web::{self, login};
use swarm_proto::v1;
use swarm_types::rights::Rights;
use swarm_types::web::INVITATION_LIFETIME;
use tonic::{Request, Response, Status};

use crate::control_api::admin_name;
use crate::shared::Shared;

pub(crate) struct WebAdminApi(pub(crate) Arc<Shared>);

#[tonic::async_trait]
impl v1::web_admin_server::WebAdmin for WebAdminApi {
    async fn invite(
        &self,
        request: Request<v1::InviteRequest>,
    ) -> Result<Response<v1::InviteResponse>, Status> {
        let request = request.into_inner();
        let user = admin_name(&request.user)?;
        // Unlike those of a certificate, empty rights are an error.
        let rights: Rights =
            request.rights.parse().map_err(|e| Status::invalid_argument(format!("rights: {e}")))?;
        let ttl = match request.ttl_ms {
            0 => INVITATION_LIFETIME,
            ms => Duration::from_millis(ms),
        };
        let (token, proof) = super::new_token(None)?;
        let invited = self.0.write(|draft, _| {
            let (expires, warnings) = login::invite(draft, &proof, user, &rights, ttl)?;
            Ok((web::domain(draft).unwrap_or_default().to_owned(), expires, warnings))
        });
        let (domain, expires, warnings) = invited.await?;
        Ok(Response::new(v1::InviteResponse { token, domain, expires_ms: expires.0, warnings }))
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
}
