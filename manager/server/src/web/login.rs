//! The service `WebLogin`: checks the tokens that the server of the web interface presents, and issues their certificates.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use swarm_identity::ca::Grant;
use swarm_identity::login_token::{self, Use};
use swarm_identity::role::Role;
use swarm_manager_core::store::View;
use swarm_manager_core::web::{login, sso};
use swarm_proto::v1;
use swarm_types::web::{CERTIFICATE_LIFETIME, INVITED_LIFETIME, Proof, certificate_name};
use tonic::{Code, Request, Response, Status};

use super::sso::SingleSignOn;
use crate::call::author;
use crate::certificate::rotation;
use crate::shared::Shared;

pub(crate) struct WebLoginApi {
    shared: Arc<Shared>,
    sso: SingleSignOn,
}

impl WebLoginApi {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        WebLoginApi { shared, sso: SingleSignOn::default() }
    }
}

#[tonic::async_trait]
impl v1::web_login_server::WebLogin for WebLoginApi {
    async fn get_web_server(
        &self,
        _: Request<v1::GetWebServerRequest>,
    ) -> Result<Response<v1::GetWebServerResponse>, Status> {
        let has_sso = sso::provider(&self.shared.state.view()).is_some();
        Ok(Response::new(v1::GetWebServerResponse { program: swarm_sys::build::own_file(), has_sso }))
    }

    async fn accept_invitation(
        &self,
        request: Request<v1::AcceptInvitationRequest>,
    ) -> Result<Response<v1::NewLogin>, Status> {
        let address = address(&request.get_ref().address);
        logged(accept(&self.shared, &request.get_ref().token, &address).await, &address)
    }

    async fn begin_sso(
        &self,
        request: Request<v1::BeginSsoRequest>,
    ) -> Result<Response<v1::BeginSsoResponse>, Status> {
        let url = self.sso.begin(&self.shared, &request.get_ref().secret).await?;
        Ok(Response::new(v1::BeginSsoResponse { url }))
    }

    async fn finish_sso(
        &self,
        request: Request<v1::FinishSsoRequest>,
    ) -> Result<Response<v1::NewLogin>, Status> {
        let address = address(&request.get_ref().address);
        let finished = self.sso.finish(&self.shared, request.get_ref(), &address).await;
        logged(
            finished.map(|(user, token)| (user, new_login(token, swarm_types::web::sso::LIFETIME))),
            &address,
        )
    }

    async fn authenticate(
        &self,
        request: Request<v1::AuthenticateRequest>,
    ) -> Result<Response<v1::AuthenticateResponse>, Status> {
        let (shared, request) = (&self.shared, request.into_inner());
        let proof = login_token::parse(Use::Login, &request.token).ok_or_else(ended)?;
        if login::authenticate(&shared.state.view(), &proof, shared.now()).is_none() {
            // The login may have been committed a moment ago.
            shared.barrier().await?;
        }
        certify(shared, &shared.state.view(), &proof, &request.csr).map(Response::new)
    }

    async fn log_out(
        &self,
        request: Request<v1::LogOutRequest>,
    ) -> Result<Response<v1::LogOutResponse>, Status> {
        let shared = &self.shared;
        let proof = login_token::parse(Use::Login, &request.get_ref().token).ok_or_else(ended)?;
        shared.barrier().await?;
        let view = shared.state.view();
        let user = &login::authenticate(&view, &proof, shared.now()).ok_or_else(ended)?.user;
        author::as_web_user(user, shared.write(|draft, _| login::log_out(draft, &proof))).await?;
        Ok(Response::new(v1::LogOutResponse {}))
    }
}

/// Returns the address that the server has reported, so that no other text reaches the store or the log.
fn address(text: &str) -> String {
    text.parse::<IpAddr>().map(|address| address.to_string()).unwrap_or_default()
}

fn ended() -> Status {
    Status::unauthenticated("the login has expired or was revoked")
}

/// Logs the result of a login: its user and the answer. Refusals change nothing, so the audit log does not have them.
fn logged(
    result: Result<(String, v1::NewLogin), Status>,
    address: &str,
) -> Result<Response<v1::NewLogin>, Status> {
    match &result {
        Ok((user, _)) => tracing::info!(user, address, "web login accepted"),
        Err(status) => tracing::info!(address, reason = status.message(), "web login refused"),
    }
    result.map(|(_, login)| Response::new(login))
}

fn new_login(token: String, lifetime: Duration) -> v1::NewLogin {
    v1::NewLogin { token, lifetime_ms: u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX) }
}

async fn accept(shared: &Shared, token: &str, address: &str) -> Result<(String, v1::NewLogin), Status> {
    let refused = || Status::unauthenticated("the invitation was already used, has expired or was revoked");
    let proof = login_token::parse(Use::Invitation, token)
        .ok_or_else(|| Status::unauthenticated("the link is incomplete: copy all of it"))?;
    shared.barrier().await?;
    let user =
        login::invitation(&shared.state.view(), &proof, shared.now()).ok_or_else(refused)?.user.clone();
    let (token, next) = super::new_token(Use::Login, Some(&proof.id))?;
    let accepted = shared.write(|draft, _| login::accept(draft, &proof, &next.digest, address));
    match author::as_web_user(&user, accepted).await {
        Ok(()) => Ok((user, new_login(token, INVITED_LIFETIME))),
        Err(status) if status.code() == Code::NotFound => Err(refused()),
        Err(status) => Err(status),
    }
}

/// Signs without a write: the certificate is not listed, and counts only while its login does.
fn certify(
    shared: &Shared,
    view: &View,
    proof: &Proof,
    csr: &[u8],
) -> Result<v1::AuthenticateResponse, Status> {
    let now = shared.now();
    let (cluster, login) = view.cluster().zip(login::authenticate(view, proof, now)).ok_or_else(ended)?;
    let node = certificate_name(&proof.id);
    let grant = Grant { node, role: Role::Admin, cluster: cluster.id, ttl: CERTIFICATE_LIFETIME, addr: None };
    let cert_pem = match csr {
        [] => String::new(),
        csr => rotation::issue_with(cluster, csr, &grant, &login.rights, now)?,
    };
    Ok(v1::AuthenticateResponse {
        user: login.user.clone(),
        cert_pem,
        root_cert_pem: cluster.trusted_roots(),
    })
}
