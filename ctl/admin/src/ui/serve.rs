//! `swarmctl ui serve`: the program of the service `swarmd-ui`. It has no credentials but those that logins bring.

mod managers;

use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_identity::server_certificate::ServerCertificate;
use swarm_types::web::{PORT, SECRET};
use swarm_web::Server;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

use managers::Managers;

/// Time between two checks of the manager.
const PERIOD: Duration = Duration::from_secs(1);
/// Time for which the manager may be silent before its browsers are sent to another one.
const SILENCE: Duration = Duration::from_secs(5);

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Address of an interface with a port of its own
    #[arg(long, value_name = "URL", value_parser = super::enable::parse_url)]
    url: Option<String>,
}

pub(super) async fn run(args: Args) -> Outcome {
    let path = Path::new("/run/secrets").join(SECRET);
    let pem = std::fs::read(&path).map_err(|e| {
        Failure::Refused(format!(
            "read {}: {e}: this command is for the service of `swarmctl ui enable`",
            path.display()
        ))
    })?;
    let key =
        ServerCertificate::from_pem(&pem).map_err(|e| Failure::Refused(format!("use {SECRET}: {e}")))?;
    let managers = Managers::new()?;
    let server = Server::for_team(managers.clone(), key.chain, key.key, args.url)
        .map_err(|e| Failure::io("set up TLS", &e))?;
    let mut terminate = signal(SignalKind::terminate()).map_err(|e| Failure::io("listen for SIGTERM", &e))?;
    let result = tokio::select! {
        result = serve(&server, &managers) => result,
        _ = terminate.recv() => Ok(()),
    };
    server.finish_commands().await;
    result
}

/// Serves while the node's manager answers, and closes the port otherwise, so that the proxies choose another task. Returns when the
/// daemon has another program: the next task gets the new `swarmctl`.
async fn serve(server: &Arc<Server>, managers: &Managers) -> Outcome {
    let first = answer(managers).await;
    loop {
        let listener =
            TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT)).await.map_err(|e| Failure::io("listen", &e))?;
        output::line("serving the web interface");
        let watch = async {
            while tokio::time::timeout(SILENCE, answer(managers)).await.is_ok_and(|program| program == first)
            {
                tokio::time::sleep(PERIOD).await;
            }
        };
        tokio::select! {
            never = Arc::clone(server).serve(listener) => match never {},
            () = watch => output::line("stopped serving: the daemon of this node has stopped or is not a manager"),
        }
        if answer(managers).await != first {
            output::line("exiting: the daemon was upgraded");
            return Ok(());
        }
    }
}

/// Waits until the manager answers, and returns the identity of its program.
async fn answer(managers: &Managers) -> String {
    loop {
        match managers.program().await {
            Ok(program) => return program,
            Err(_) => tokio::time::sleep(PERIOD / 4).await,
        }
    }
}
