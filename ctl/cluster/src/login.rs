//! `swarmctl login` and `logout`: store and remove registry logins.

use std::io::IsTerminal;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::prompt::{ask, unseen};
use swarm_ctl_base::registry::DockerConfig;
use swarm_ctl_base::{output, text_file};
use swarm_ctl_container::image_node::first_ready;
use swarm_proto::v1::{CheckLoginRequest, RegistryAuth};
use swarm_types::image::name::login_host;

#[derive(Debug, clap::Args)]
#[command(after_help = "The default registry is Docker Hub.\n\
             Example: swarmctl login -u bob --password-stdin reg.example.com < password.txt")]
pub struct Args {
    /// User name
    #[arg(short, long, value_name = "NAME")]
    username: Option<String>,
    /// Password or token; visible to all users of this machine while the command runs, so prefer --password-stdin
    #[arg(short, long, value_name = "PASSWORD", conflicts_with = "password_stdin")]
    password: Option<String>,
    /// Read the password from standard input
    #[arg(long)]
    password_stdin: bool,
    #[arg(value_name = "REGISTRY")]
    registry: Option<String>,
}

#[derive(Debug, clap::Args)]
pub struct LogoutArgs {
    #[arg(value_name = "REGISTRY")]
    registry: Option<String>,
}

pub async fn run(args: Args, globals: &Globals) -> Outcome {
    let registry = login_host(args.registry.as_deref().unwrap_or_default()).to_owned();
    if args.password_stdin && args.username.is_none() {
        return Err(Failure::Usage("--password-stdin requires --username".into()));
    }
    let mut config = DockerConfig::open()?;
    let auth = credentials(args)?;
    match Client::connect(globals).await {
        // Such a user may not make a node call an address of their choice.
        Ok(client) if client.is_limited() || client.is_viewer() => {
            output::note(
                "The credentials are stored without verifying them with the registry, which your role may not do.",
            );
        }
        Ok(client) => check(&client, &registry, &auth).await?,
        Err(_) => output::note(
            "No cluster is reachable: the credentials are stored without verifying them with the registry.",
        ),
    }
    if let Some(path) = config.store(&registry, &auth)? {
        output::note(&format!(
            "Your password is stored unencrypted in {}; configure a credential helper (credsStore) to protect it.",
            path.display()
        ));
    }
    output::line("Login Succeeded");
    Ok(())
}

/// Checks a login through a node, because it may need the node's certificates and network to reach the registry.
async fn check(client: &Client, registry: &str, auth: &RegistryAuth) -> Outcome {
    let node = first_ready(client).await?;
    let request = CheckLoginRequest { registry: registry.to_owned(), auth: Some(auth.clone()) };
    client.node_api(&node.id).check_login(request).await?;
    Ok(())
}

fn credentials(args: Args) -> Outcome<RegistryAuth> {
    if args.password.is_some() {
        output::warnings(&[
            "a password on the command line is visible to other users: use --password-stdin".into()
        ]);
    }
    let is_terminal = std::io::stdin().is_terminal();
    if !is_terminal && (args.username.is_none() || (args.password.is_none() && !args.password_stdin)) {
        return Err(Failure::Refused(
            "cannot prompt for credentials without a terminal: use --username and --password-stdin".into(),
        ));
    }
    let username = match args.username {
        Some(name) => name,
        None => ask("Username: ")?,
    };
    let password = match args.password {
        Some(password) => password,
        None if args.password_stdin => text_file::password_of_input()?,
        None => unseen(|| ask("Password: "))?,
    };
    if username.is_empty() || password.is_empty() {
        return Err(Failure::Refused("the user name or password is empty".into()));
    }
    Ok(RegistryAuth { username, password })
}

pub fn logout(args: &LogoutArgs) -> Outcome {
    let registry = login_host(args.registry.as_deref().unwrap_or_default()).to_owned();
    match DockerConfig::open()?.erase(&registry)? {
        true => output::line(&format!("Removing login credentials for {registry}")),
        false => output::line(&format!("Not logged in to {registry}")),
    }
    Ok(())
}
