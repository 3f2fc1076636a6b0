//! `swarmctl port-forward`: forwards a port of this machine to a task on any node, through the cluster's API.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::stream;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_container::task::{self, RunningTask};
use swarm_proto::v1::open_port_request::Message as Input;
use swarm_proto::v1::open_port_response::Message as Output;
use swarm_proto::v1::{OpenPortRequest, OpenPortResponse, OpenPortStart};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::Streaming;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  swarmctl port-forward web.3 8080:80\n  swarmctl port-forward db :5432 1053:53/udp"
)]
pub struct Args {
    /// Local address to listen on
    #[arg(long, value_name = "IP", default_value_t = IpAddr::V4(Ipv4Addr::LOCALHOST))]
    address: IpAddr,
    /// Task name (web.3) or ID, or a service to select one of its tasks
    #[arg(value_name = "TASK|SERVICE")]
    reference: String,
    /// Local port and task port; if the local port is omitted, a free one is used
    #[arg(required = true, value_name = "[LOCAL]:PORT[/udp]", value_parser = parse)]
    ports: Vec<Port>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Port {
    /// 0 for any free port.
    local: u16,
    remote: u16,
    is_udp: bool,
}

/// Parses `8080:80`, `:80`, or `80` for the same port on both sides. The suffix `/udp` selects UDP.
fn parse(text: &str) -> Result<Port, String> {
    let (ports, is_udp) = match text.split_once('/') {
        None | Some((_, "tcp")) => (text.trim_end_matches("/tcp"), false),
        Some((ports, "udp")) => (ports, true),
        Some((_, other)) => return Err(format!("invalid protocol \"{other}\": expected tcp or udp")),
    };
    let number = |text: &str| match text.parse::<u16>() {
        Ok(port) if port > 0 => Ok(port),
        _ => Err(format!("invalid port \"{text}\": expected a number from 1 to 65535")),
    };
    let (local, remote) = match ports.split_once(':') {
        Some(("", remote)) => (0, number(remote)?),
        Some((local, remote)) => (number(local)?, number(remote)?),
        None => (number(ports)?, number(ports)?),
    };
    Ok(Port { local, remote, is_udp })
}

/// The task that receives the connections. When it has ended, it is replaced by another one of the same name or
/// service.
struct Forward {
    client: Client,
    reference: String,
    subject: tokio::sync::Mutex<RunningTask>,
}

type Answers = Streaming<OpenPortResponse>;

const WINDOW: usize = 4;
const PIECE: usize = 32 << 10;
/// Idle time after which the connection of a UDP sender is closed. Its next datagram opens a new one.
const UDP_SILENCE: Duration = Duration::from_secs(60);

impl Forward {
    /// Connects to the task, or to its replacement if it has ended.
    async fn open(&self, port: Port) -> Outcome<(mpsc::Sender<OpenPortRequest>, Answers)> {
        let mut subject = self.subject.lock().await;
        let failure = match self.connect(&subject, port).await {
            Ok(open) => return Ok(open),
            Err(failure) => failure,
        };
        match task::running(&self.client, &self.reference).await {
            Ok(next) if next.id != subject.id => {
                output::note(&format!(
                    "{} has exited: switching to {} on {}",
                    subject.id, next.name, next.node_name
                ));
                *subject = next;
                self.connect(&subject, port).await
            }
            Ok(_) | Err(_) => Err(failure),
        }
    }

    async fn connect(
        &self,
        subject: &RunningTask,
        port: Port,
    ) -> Outcome<(mpsc::Sender<OpenPortRequest>, Answers)> {
        let (requests, received) = mpsc::channel(WINDOW);
        let start = OpenPortStart { task_id: subject.id.clone(), port: port.remote.into(), udp: port.is_udp };
        send(&requests, Input::Start(start)).await;
        let sent = stream::unfold(received, async |mut received: mpsc::Receiver<OpenPortRequest>| {
            received.recv().await.map(|request| (request, received))
        });
        let mut answers = self.client.node_api(&subject.node).open_port(sent).await?.into_inner();
        // The first message confirms the connection.
        answers.message().await?;
        Ok((requests, answers))
    }
}

async fn send(requests: &mpsc::Sender<OpenPortRequest>, message: Input) -> bool {
    requests.send(OpenPortRequest { message: Some(message) }).await.is_ok()
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let subject = task::running(client, &args.reference).await?;
    let to = format!("{} on {}", subject.name, subject.node_name);
    let forward = Arc::new(Forward {
        client: client.clone(),
        reference: args.reference,
        subject: tokio::sync::Mutex::new(subject),
    });
    let mut listeners = JoinSet::new();
    for port in args.ports {
        let at = SocketAddr::new(args.address, port.local);
        let fail = |e: std::io::Error| Failure::io(format!("listen on {at}"), &e);
        let forward = Arc::clone(&forward);
        let local = if port.is_udp {
            let socket = UdpSocket::bind(at).await.map_err(fail)?;
            let local = socket.local_addr().map_err(fail)?;
            listeners.spawn(udp(forward, Arc::new(socket), port));
            local
        } else {
            let listener = TcpListener::bind(at).await.map_err(fail)?;
            let local = listener.local_addr().map_err(fail)?;
            listeners.spawn(tcp(forward, listener, port));
            local
        };
        let kind = if port.is_udp { "/udp" } else { "" };
        output::line(&format!("{local}{kind} forwards to port {} of {to}", port.remote));
    }
    tokio::select! {
        Some(ended) = listeners.join_next() => ended.map_err(|e| Failure::Refused(e.to_string()))?,
        _ = tokio::signal::ctrl_c() => Ok(()),
    }
}

async fn tcp(forward: Arc<Forward>, listener: TcpListener, port: Port) -> Outcome {
    let mut connections = JoinSet::new();
    loop {
        let accepted = listener.accept().await;
        let (stream, _) = accepted.map_err(|e| Failure::io("accept a connection", &e))?;
        let forward = Arc::clone(&forward);
        connections.spawn(async move {
            if let Err(failure) = carry(&forward, stream, port).await {
                output::error(&failure.to_string());
            }
        });
        while connections.try_join_next().is_some() {}
    }
}

async fn carry(forward: &Forward, stream: TcpStream, port: Port) -> Outcome {
    let (requests, mut answers) = forward.open(port).await?;
    let (mut from, mut to) = stream.into_split();
    let up = async {
        let mut buffer = vec![0; PIECE];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            if !send(&requests, Input::Data(buffer[..length].to_vec().into())).await {
                return;
            }
        }
        send(&requests, Input::End(true)).await;
        // Only this direction has ended.
        std::future::pending().await
    };
    let down = async {
        while let Some(answer) = answers.message().await? {
            if let Some(Output::Data(data)) = answer.message
                && to.write_all(&data).await.is_err()
            {
                break;
            }
        }
        Ok::<_, Failure>(())
    };
    tokio::select! {
        () = up => Ok(()),
        done = down => done,
    }
}

/// Forwards datagrams. Each sender has its own socket in the task, so that answers return to it.
async fn udp(forward: Arc<Forward>, socket: Arc<UdpSocket>, port: Port) -> Outcome {
    let mut senders: BTreeMap<SocketAddr, mpsc::Sender<Vec<u8>>> = BTreeMap::new();
    let mut buffer = vec![0; 64 << 10];
    let mut exchanges = JoinSet::new();
    loop {
        while exchanges.try_join_next().is_some() {}
        let received = socket.recv_from(&mut buffer).await;
        let (length, from) = received.map_err(|e| Failure::io("receive a datagram", &e))?;
        senders.retain(|_, sender| !sender.is_closed());
        let sender = senders.entry(from).or_insert_with(|| {
            let (sender, datagrams) = mpsc::channel(64);
            let (forward, socket) = (Arc::clone(&forward), Arc::clone(&socket));
            exchanges.spawn(async move {
                if let Err(failure) = exchange(&forward, &socket, from, datagrams, port).await {
                    output::error(&failure.to_string());
                }
            });
            sender
        });
        // Drops the datagram if the buffer is full, which UDP allows.
        let _full = sender.try_send(buffer[..length].to_vec());
    }
}

async fn exchange(
    forward: &Forward,
    socket: &UdpSocket,
    from: SocketAddr,
    mut datagrams: mpsc::Receiver<Vec<u8>>,
    port: Port,
) -> Outcome {
    let (requests, mut answers) = forward.open(port).await?;
    loop {
        tokio::select! {
            Some(datagram) = datagrams.recv() => {
                if !send(&requests, Input::Data(datagram.into())).await {
                    return Ok(());
                }
            }
            answer = answers.message() => match answer? {
                Some(OpenPortResponse { message: Some(Output::Data(data)) }) => {
                    let _lost = socket.send_to(&data, from).await;
                }
                Some(_) => {}
                None => return Ok(()),
            },
            () = tokio::time::sleep(UDP_SILENCE) => return Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports() {
        let port = |local, remote, is_udp| Ok(Port { local, remote, is_udp });
        assert_eq!(parse("8080:80"), port(8080, 80, false));
        assert_eq!(parse(":80/tcp"), port(0, 80, false));
        assert_eq!(parse("53/udp"), port(53, 53, true));
        for bad in ["", ":", "x:80", "80:", "0", "70000", "80/sctp"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
