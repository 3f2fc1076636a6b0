//! The gRPC connection to a daemon, and error messages for refused calls.

mod dial;
mod local;
mod tasks;
mod version;

use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use swarm_proto::client::{self, Control};
use swarm_proto::refusal::Refusal;
use swarm_proto::v1;
use swarm_proto::v1::local_node_client::LocalNodeClient;
use swarm_proto::v1::web_admin_client::WebAdminClient;
use swarm_sys::error::chain;
use swarm_types::cluster::version::Version;
use swarm_types::network::Network;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::metadata::MetadataValue;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};
use tower::util::BoxService;

use crate::endpoint::{Contexts, Globals, Target};
use crate::error::{Failure, Outcome};
use crate::own_certificate;
pub use dial::{Dialer, Protocol, RELAY};
pub use tasks::{Tasks, standalone, task_name};
pub use version::Checked;

/// Client of a node's services.
pub type NodeApi = client::NodeApi<Checked>;

/// Interval and timeout of HTTP/2 pings. Calls to a daemon that is frozen or unreachable fail after both.
const KEEPALIVE: Duration = Duration::from_secs(10);

/// Longest time that a command waits for the addresses of the managers.
const INFO_LIMIT: Duration = Duration::from_secs(1);

/// A connection of any kind.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A connection to one daemon, restored automatically when it breaks.
#[derive(Clone)]
pub struct Client {
    channel: Channel,
    /// The same connection, for calls that concern the cluster.
    checked: Checked,
    stale: bool,
    target: Arc<Target>,
    /// Id of the connected node, set once it turns out to be a worker.
    worker: Arc<OnceLock<String>>,
    /// Warnings of the managers that this command has printed.
    pub warnings: Arc<crate::output::Printed>,
}

impl Client {
    /// Connects to the daemon that the flags select.
    pub async fn connect(globals: &Globals) -> Outcome<Client> {
        let target = globals.target()?;
        let is_missing = target.is_default && !Path::new(&target.url.replace("unix://", "")).exists();
        let client = Client::to(&target)
            .await
            .map_err(|failure| if is_missing { nothing_chosen() } else { failure })?;
        Box::pin(client.learn_managers()).await;
        Ok(Client { stale: globals.stale, ..client })
    }

    /// Stores the addresses of the managers in the context. The command needs none of them, so a failure is not reported.
    async fn learn_managers(&self) {
        let Some(name) = self.target.context.as_ref().filter(|_| self.target.url.starts_with("tcp://"))
        else {
            return;
        };
        let Ok(Ok(info)) = tokio::time::timeout(INFO_LIMIT, self.local().info(v1::InfoRequest {})).await
        else {
            return;
        };
        let _read_only = Contexts::open().and_then(|contexts| contexts.learn(name, &info.get_ref().managers));
    }

    /// Connects like [`Client::connect`], without waiting for each manager of the context that is down.
    pub async fn connect_to_any(globals: &Globals) -> Outcome<Client> {
        let mut target = globals.target()?;
        let urls: Vec<&str> = target.url.split(',').map(str::trim).collect();
        if urls.len() < 2 || !urls.iter().all(|url| url.starts_with("tcp://")) {
            return Client::connect(globals).await;
        }
        let dialer = &Dialer::new(&target)?;
        let dial =
            |number| Box::pin(async move { dialer.dial_one(number, Protocol::Grpc).await.map(|_| number) });
        let first = match futures::future::select_ok((0..urls.len()).map(dial)).await {
            Ok((first, _)) => first,
            Err(e) => {
                // An expired certificate has a better message.
                own_certificate::attend(&target).await?;
                return Err(unreachable(&target.url, &e));
            }
        };
        target.url = [&urls[first..], &urls[..first]].concat().join(",");
        Ok(Client { stale: globals.stale, ..Client::to(&target).await? })
    }

    /// Connects again, possibly to another manager if the previous one has been demoted.
    pub async fn again(&self) -> Outcome<Client> {
        Ok(Client { stale: self.stale, ..Client::to(&self.target).await? })
    }

    /// Connects to the first reachable address of a target.
    pub async fn to(target: &Target) -> Outcome<Client> {
        own_certificate::attend(target).await?;
        Client::open(target).await
    }

    /// Connects with the certificate as it is.
    pub(crate) async fn open(target: &Target) -> Outcome<Client> {
        let channel = endpoint().connect_with_connector(connector(target)?).await;
        let channel = channel.map_err(|e| unreachable(&target.url, &e))?;
        Ok(Client::on(channel, target.clone()))
    }

    /// Returns a client that connects when it is used.
    pub fn lazy(target: &Target) -> Outcome<Client> {
        Ok(Client::on(endpoint().connect_with_connector_lazy(connector(target)?), target.clone()))
    }

    fn on(channel: Channel, target: Target) -> Client {
        Client {
            checked: Checked::new(channel.clone()),
            channel,
            stale: false,
            target: Arc::new(target),
            worker: Arc::default(),
            warnings: Arc::default(),
        }
    }

    /// Connects over streams that `dial` opens, such as the input and output of a program. `place`: for errors.
    pub async fn through<D, F, S>(place: &str, dial: D) -> Outcome<Client>
    where
        D: Fn() -> F + Send + Sync + 'static,
        F: Future<Output = std::io::Result<S>> + Send + 'static,
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let connector = tower::service_fn(move |_| {
            let stream = dial();
            async move { stream.await.map(TokioIo::new) }
        });
        let channel = Endpoint::from_static("http://swarmd").connect_with_connector(connector).await;
        let channel = channel.map_err(|e| unreachable(place, &e))?;
        Ok(Client::on(channel, Target::default()))
    }

    /// Returns a channel of its own to the same daemon, which connects when it is used.
    pub fn new_channel(&self) -> Outcome<Channel> {
        Ok(endpoint().connect_with_connector_lazy(connector(&self.target)?))
    }

    /// True if the certificate of this client is limited to stacks.
    pub fn is_limited(&self) -> bool {
        own_certificate::user(&self.target).is_some_and(|(_, rights)| rights.is_limited())
    }

    /// True if the user's certificate is that of a viewer, for whom the managers redact credentials.
    pub fn is_viewer(&self) -> bool {
        own_certificate::user(&self.target)
            .is_some_and(|(_, rights)| !rights.has(swarm_types::rights::Right::Operate))
    }

    /// Returns a client for possibly outdated answers, which need no leader.
    pub fn stale(&self) -> Client {
        Client { stale: true, ..self.clone() }
    }
    /// Returns a client of the managers' API.
    pub fn control(&self) -> Control<Checked> {
        client::control(self.checked.clone(), self.stale)
    }
    /// Returns a client for the logins of the web interface.
    pub fn web_admin(&self) -> WebAdminClient<Checked> {
        WebAdminClient::new(self.checked.clone())
    }
    /// Fails until the cluster has the version of this release. It is for a protection that no field of the request shows.
    pub async fn require_version(&self, what: &str) -> Outcome {
        Ok(Box::pin(self.checked.require(Version::CURRENT, what)).await?)
    }
    /// Returns a client of the API of the node with this id. A manager forwards the calls.
    pub fn node_api(&self, node: &str) -> NodeApi {
        let is_connected = self.worker.get().is_some_and(|own| own == node);
        let id = MetadataValue::try_from(node).unwrap_or_else(|_| MetadataValue::from_static(""));
        client::node_api(self.checked.clone(), (!is_connected).then_some(id))
    }
    /// Returns a client of the API of the connected node, which may belong to no cluster.
    pub async fn own_node_api(&self) -> Outcome<NodeApi> {
        if self.target.url.starts_with("unix://") {
            return Ok(client::node_api(self.checked.clone(), None));
        }
        // The port for other nodes forwards each call to the node that it names.
        Ok(self.node_api(&self.node_reference("self").await?))
    }
    /// Returns a client of the API for the daemon's own machine.
    pub fn local(&self) -> LocalNodeClient<Channel> {
        LocalNodeClient::new(self.channel.clone())
    }

    /// Returns the networks that the connected node has alone, or none if the daemon cannot list them.
    pub async fn networks_of_node(&self) -> Vec<Network> {
        let listed = client::standalone(self.channel.clone()).list_networks(v1::ListNetworksRequest {}).await;
        let networks = listed.map(|answer| answer.into_inner().networks).unwrap_or_default();
        networks.into_iter().filter_map(|network| network.try_into().ok()).collect()
    }

    /// Returns the id of the connected node, or `None` if it belongs to no cluster.
    pub async fn own_node(&self) -> Option<String> {
        let info = self.local().info(v1::InfoRequest {}).await.ok()?.into_inner();
        Some(info.node_id).filter(|id| !id.is_empty())
    }
    /// Returns the host name of the connected node, or nothing if it does not answer.
    pub async fn own_node_name(&self) -> String {
        let info = self.local().info(v1::InfoRequest {}).await;
        info.map(|info| info.into_inner().hostname).unwrap_or_default()
    }
    /// Replaces `self` by the id of the connected node.
    pub async fn node_reference(&self, reference: &str) -> Outcome<String> {
        if reference != "self" {
            return Ok(reference.to_owned());
        }
        let id = self.own_node().await;
        id.ok_or_else(|| Failure::Refused("`self`: this node is not part of a swarm, or not local".into()))
    }
}

/// Returns an endpoint with a placeholder name, which is never resolved: [`connector`] dials the target's addresses.
fn endpoint() -> Endpoint {
    Endpoint::from_static("http://swarmd")
        .http2_keep_alive_interval(KEEPALIVE)
        .keep_alive_timeout(KEEPALIVE)
        .keep_alive_while_idle(true)
}

type Connector = BoxService<http::Uri, TokioIo<Box<dyn Stream>>, std::io::Error>;

fn connector(target: &Target) -> Outcome<Connector> {
    let dialer = Arc::new(Dialer::new(target)?);
    Ok(BoxService::new(tower::service_fn(move |_: http::Uri| {
        let dialer = Arc::clone(&dialer);
        async move { dialer.dial(Protocol::Grpc).await.map(|(_, stream)| TokioIo::new(stream)) }
    })))
}

/// Returns the error for a missing daemon when the user has not selected one.
pub fn nothing_chosen() -> Failure {
    let contexts = Contexts::open().and_then(|contexts| contexts.list()).unwrap_or_default();
    let names: Vec<_> = contexts.iter().map(|context| context.name.as_str()).collect();
    let advice = match names.as_slice() {
        [] => "Start swarmd here, or specify a daemon with --host".to_owned(),
        names => {
            format!("Choose one with `swarmctl context use NAME`; available contexts: {}", names.join(" "))
        }
    };
    Failure::Refused(format!("no context is selected, and swarmd is not running on this machine. {advice}"))
}

pub(crate) fn unreachable(url: &str, error: &dyn std::error::Error) -> Failure {
    let why = chain(error).replace("transport error: ", "");
    let hint = match (url.starts_with("unix://"), why.contains("ermission denied")) {
        (true, true) => "Run it as root, or join the group `swarm`.",
        (true, false) => {
            "Is it running? Try `systemctl status swarmd`, or specify another daemon with --host or --context."
        }
        (false, _) => "Is a manager running there, and does a firewall allow port 2377?",
    };
    Failure::Refused(format!("Cannot connect to swarmd at {url}: {why}. {hint}"))
}

impl From<Status> for Failure {
    /// Converts a gRPC status to an error message. All commands use only this conversion.
    fn from(status: Status) -> Self {
        let text = match status.message() {
            "" => status.code().description().to_owned(),
            text => text.to_owned(),
        };
        // Only errors of the connection have a source, answers of the daemon do not.
        if let Some(cause) = std::error::Error::source(&status) {
            return Failure::Refused(format!(
                "the daemon stopped responding ({}). The change may or may not have been applied: check before \
                 you try again",
                chain(cause).replace("transport error: ", "")
            ));
        }
        match status.code() {
            Code::NotFound => Failure::NotFound(text),
            Code::Aborted => Failure::Stale(text),
            Code::Unimplemented if status.message().is_empty() || text.contains("nimplemented") => {
                Failure::Refused(
                    "This node cannot handle the request: it is not a swarm manager, or runs a different version. Use a \
                     manager: --host, --context, or `swarmctl node promote` on a manager."
                        .into(),
                )
            }
            Code::Unavailable => Failure::Refused(format!(
                "{text}. Nothing is known to have changed; try again, and see `swarmctl info` if the error persists."
            )),
            Code::DeadlineExceeded => Failure::Refused(format!("request timed out: {text}")),
            Code::PermissionDenied | Code::Unauthenticated => Failure::Refused(format!("not allowed: {text}")),
            Code::Internal | Code::Unknown | Code::DataLoss => {
                Failure::Refused(format!("the daemon failed: {text} (see its log for details)"))
            }
            _ if Refusal::of(&status) == Some(Refusal::InUse) => Failure::InUse(text),
            _ => Failure::Refused(text),
        }
    }
}

/// Maximum number of attempts of a change that is relative to the stored value, in case other clients change it too.
pub const UPDATE_TRIES: usize = 5;

/// Returns the answer to a call that a daemon accepts only on its own machine, or an error that explains this.
pub fn on_this_machine<T>(answer: Result<tonic::Response<T>, tonic::Status>) -> Outcome<T> {
    match answer {
        Ok(answer) => Ok(answer.into_inner()),
        Err(status) if status.code() == tonic::Code::Unimplemented => Err(Failure::Refused(
            "This command only works locally on the node: run swarmctl there, without --host or a remote --context".into(),
        )),
        Err(status) => Err(status.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_that_breaks_is_told_in_words() {
        let broken = Status::from_error(Box::new(std::io::Error::other("broken pipe")));
        let text = Failure::from(broken).to_string();
        assert!(text.starts_with("the daemon stopped responding (broken pipe). The change may"), "{text}");
    }

    #[tokio::test]
    async fn nobody_there_is_said_with_advice() {
        let target = Target { url: "unix:///nonexistent/s.sock".into(), ..Target::default() };
        let text = Client::to(&target).await.err().unwrap().to_string();
        assert!(text.starts_with("Cannot connect to swarmd at unix:///nonexistent/s.sock: "), "{text}");
        assert!(text.contains("No such file") && text.contains("systemctl status swarmd"), "{text}");
        let target = Target { url: "ftp://x".into(), ..Target::default() };
        assert_eq!(Client::to(&target).await.err().unwrap().exit_code(), 125);
    }

    #[test]
    fn statuses_have_words() {
        let words = |status: Status| Failure::from(status).to_string();
        assert_eq!(words(Status::not_found("no such service: x")), "no such service: x");
        assert!(words(Status::unimplemented("")).contains("not a swarm manager"));
        assert!(words(Status::unavailable("no leader")).starts_with("no leader. Nothing"));
    }
}
