//! The calls of the web server for logins, and the credentials of each tab.

use std::net::IpAddr;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use swarm_ctl_base::client::{Client, RELAY};
use swarm_ctl_base::endpoint::{Context, Contexts, Target};
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::own_certificate;
use swarm_ctl_cluster::service::history;
use swarm_identity::csr::NodeKey;
use swarm_proto::v1::web_login_client::WebLoginClient;
use swarm_proto::v1::{self, AuthenticateRequest};
use swarm_types::web::{API_SOCKET, LOGIN_SOCKET, SOCKETS};
use swarm_web::{Callback, Cluster, Logins, NewLogin, User};
use tempfile::TempDir;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Status};

/// Age at which a tab gets another certificate for new calls, so that each shell or command has most of a lifetime.
const RENEWED_AFTER: Duration = Duration::from_secs(3600);
/// Interval between checks of a tab's login. A failed check closes the tab. Its commands continue unless the login was revoked.
const PERIOD: Duration = Duration::from_secs(3);
const CONTEXT: &str = "login";

/// The socket for logins.
#[derive(Clone)]
pub(super) struct Managers(Channel);

impl Managers {
    pub(super) fn new() -> Outcome<Managers> {
        let target = Target { url: format!("unix://{SOCKETS}/{LOGIN_SOCKET}"), ..Target::default() };
        Client::lazy(&target)?.new_channel().map(Managers)
    }

    fn api(&self) -> WebLoginClient<Channel> {
        WebLoginClient::new(self.0.clone())
    }

    /// Returns a text that changes with the daemon's program.
    pub(super) async fn program(&self) -> Result<String, Status> {
        Ok(self.api().get_web_server(v1::GetWebServerRequest {}).await?.into_inner().program)
    }

    async fn authenticate(&self, token: &str, csr: Vec<u8>) -> Result<v1::AuthenticateResponse, Status> {
        let request = AuthenticateRequest { token: token.to_owned(), csr: csr.into() };
        Ok(self.api().authenticate(request).await?.into_inner())
    }
}

fn internal(error: impl ToString) -> Status {
    Status::internal(error.to_string())
}

fn new_login(answer: tonic::Response<v1::NewLogin>) -> NewLogin {
    let v1::NewLogin { token, lifetime_ms } = answer.into_inner();
    NewLogin { token, lifetime: Duration::from_millis(lifetime_ms) }
}

impl Logins for Managers {
    fn accept<'a>(&'a self, invitation: &'a str, address: IpAddr) -> BoxFuture<'a, Result<NewLogin, Status>> {
        let request =
            v1::AcceptInvitationRequest { token: invitation.to_owned(), address: address.to_string() };
        Box::pin(async { self.api().accept_invitation(request).await.map(new_login) })
    }

    fn has_sso(&self) -> BoxFuture<'_, Result<bool, Status>> {
        Box::pin(async {
            Ok(self.api().get_web_server(v1::GetWebServerRequest {}).await?.into_inner().has_sso)
        })
    }

    fn begin_sso<'a>(&'a self, secret: &'a str) -> BoxFuture<'a, Result<String, Status>> {
        let request = v1::BeginSsoRequest { secret: secret.to_owned() };
        Box::pin(async { Ok(self.api().begin_sso(request).await?.into_inner().url) })
    }

    fn finish_sso(&self, callback: Callback, address: IpAddr) -> BoxFuture<'_, Result<NewLogin, Status>> {
        let Callback { secret, state, code, error, error_description } = callback;
        let request = v1::FinishSsoRequest {
            secret,
            state,
            code,
            error,
            error_description,
            address: address.to_string(),
        };
        Box::pin(async { self.api().finish_sso(request).await.map(new_login) })
    }

    fn user<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<User, Status>> {
        Box::pin(async move {
            let key = NodeKey::generate().map_err(internal)?;
            let answer = self.authenticate(token, key.request().map_err(internal)?).await?;
            let (cert_pem, roots) = (answer.cert_pem, answer.root_cert_pem);
            let issued = v1::IssueAdminCertificateResponse {
                cert_pem,
                root_cert_pem: roots.clone(),
                ..Default::default()
            };
            let credentials = own_certificate::complete(key, &issued).map_err(internal)?;
            let rights = credentials.identity().map_err(internal)?.rights;
            let directory = tempfile::tempdir().map_err(internal)?;
            let client = store(&directory, &credentials.to_pem()).map_err(internal)?;
            let (managers, token, issued) = (self.clone(), token.to_owned(), Instant::now());
            let cluster = Arc::new(Certified { managers, token, roots, issued, client, directory });
            Ok(User { name: answer.user, rights, cluster })
        })
    }

    fn log_out<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<(), Status>> {
        Box::pin(async { self.api().log_out(v1::LogOutRequest { token: token.to_owned() }).await.map(drop) })
    }
}

/// Writes a context with these credentials, and returns its client.
fn store(directory: &TempDir, pem: &str) -> Outcome<Client> {
    let contexts = Contexts::at(directory.path().to_owned());
    let endpoint = format!("{RELAY}{SOCKETS}/{API_SOCKET}");
    contexts.write(Context { name: CONTEXT.into(), endpoint, ..Context::default() }, Some(pem))?;
    Client::lazy(&contexts.target(CONTEXT)?)
}

/// One certificate of a login.
struct Certified {
    managers: Managers,
    token: String,
    /// The authorities when it was issued. After `ca --rotate`, it no longer counts.
    roots: String,
    issued: Instant,
    client: Client,
    /// Has the context for its commands, in memory.
    directory: TempDir,
}

impl Cluster for Certified {
    fn connect(&self) -> Result<Channel, String> {
        self.client.new_channel().map_err(|e| e.to_string())
    }

    fn versions<'a>(&'a self, service: &'a str) -> BoxFuture<'a, Result<serde_json::Value, String>> {
        Box::pin(async { history::as_json(&self.client, service).await.map_err(|e| e.to_string()) })
    }

    fn program(&self) -> Result<Command, String> {
        let mut program = crate::ui::program();
        program.env("SWARM_CONFIG_DIR", self.directory.path()).arg(format!("--context={CONTEXT}"));
        Ok(program)
    }

    fn renewed(&self) -> BoxFuture<'_, Result<Arc<dyn Cluster>, Status>> {
        Box::pin(async {
            loop {
                tokio::time::sleep(PERIOD).await;
                let is_due = match self.managers.authenticate(&self.token, Vec::new()).await {
                    Ok(answer) => {
                        answer.root_cert_pem != self.roots || self.issued.elapsed() >= RENEWED_AFTER
                    }
                    Err(status) if status.code() == Code::Unauthenticated => return Err(status),
                    // The manager refuses the calls of a revoked login, whatever this server knows.
                    Err(_) => false,
                };
                if is_due {
                    return Ok(self.managers.user(&self.token).await?.cluster);
                }
            }
        })
    }
}
