//! `swarmctl domain …`: shows the names under which services are reached by HTTPS.

mod authority;
mod ca;
mod check;
mod ls;
mod middleware;
pub mod served;

pub use ls::closed;

use clap::Subcommand;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::human;
use swarm_types::domain::Domain;
use swarm_types::task::Task;

#[derive(Debug, Subcommand)]
pub enum DomainCommand {
    /// List the domains of all services, with their certificates
    #[command(visible_alias = "list")]
    Ls(ls::Args),
    /// Diagnose a domain: its DNS records and ports 80 and 443
    Check(check::Args),
    /// Show or change the CA that issues the certificates
    Authority(authority::Args),
    /// Print the CA certificate that browsers and other clients must trust
    Ca(ca::Args),
    /// Manage the middlewares that labels and domains reference as NAME@file
    #[command(subcommand)]
    Middleware(middleware::MiddlewareCommand),
}

pub async fn run(command: DomainCommand, globals: &Globals) -> Outcome {
    let client = Client::connect(globals).await?;
    match command {
        DomainCommand::Ls(args) => ls::run(args, &client).await,
        DomainCommand::Check(args) => check::run(args, &client).await,
        DomainCommand::Authority(args) => authority::run(args, &client).await,
        DomainCommand::Ca(args) => ca::run(args, &client).await,
        DomainCommand::Middleware(command) => middleware::run(command, &client).await,
    }
}

/// Returns a warning for each domain without a port whose tasks have an image that exposes several. Returns none if the
/// managers do not answer.
pub(crate) async fn warnings(client: &Client, service: &str, domains: &[Domain]) -> Vec<String> {
    if domains.iter().all(|domain| domain.port != 0) {
        return Vec::new();
    }
    let Ok(answer) = client.stored_tasks(vec![service.to_owned()], Vec::new()).await else {
        return Vec::new();
    };
    let tasks = answer.tasks.into_iter().filter_map(|task| Task::try_from(task).ok());
    let mut own = tasks.filter(|task| task.is_wanted() && task.service_annotations.name == service);
    let container = own.find_map(|task| task.status.container.filter(|container| container.pid != 0));
    container.map(|container| ambiguous(service, domains, &container.exposed)).unwrap_or_default()
}

fn ambiguous(service: &str, domains: &[Domain], exposed: &[u16]) -> Vec<String> {
    let unclear = domains.iter().filter(|domain| domain.target(exposed).is_none());
    let ports: Vec<String> = exposed.iter().map(ToString::to_string).collect();
    let warning = |domain: &Domain| {
        // The command replaces the whole domain.
        let options = if domain.rules.access().is_empty() { "" } else { ",OPTIONS_AS_BEFORE" };
        format!(
            "{domain} is not served yet: the image exposes ports {}. Choose one: swarmctl service update --domain-add \
             {domain}:{}{options} {service}",
            human::list(&ports),
            ports[0]
        )
    };
    unclear.map(warning).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn several_exposed_ports_need_a_choice() {
        let domains = ["a.example".parse().unwrap(), "a.example/api:9000".parse().unwrap()];
        assert_eq!(ambiguous("web", &domains, &[8080]), [""; 0]);
        assert_eq!(
            ambiguous("web", &domains, &[8080, 9090]),
            [
                "a.example is not served yet: the image exposes ports 8080 and 9090. Choose one: swarmctl service update \
              --domain-add a.example:8080 web"
            ]
        );
    }
}
