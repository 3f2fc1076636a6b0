//! `swarmctl ui invite`: prints a link that logs in one browser.

use std::time::Duration;

use serde_json::json;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_flags::duration;
use swarm_proto::v1::InviteRequest;
use swarm_types::rights::Rights;
use swarm_types::time::Timestamp;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The link works once, and its login lasts 30 days. Invite a user again for each further browser.\n\
                        \n\
                        Examples:\n\
                        \x20 swarmctl ui invite bob --role viewer\n\
                        \x20 swarmctl ui invite alice --role operator --stack shop"
)]
pub(crate) struct Args {
    /// Name of the user in the audit log, such as anna or anna@example.com
    name: String,
    /// A viewer reads lists, states and logs; an operator also deploys and opens shells; an admin also manages nodes
    #[arg(long, value_parser = ["viewer", "operator", "admin"], ignore_case = true)]
    role: String,
    /// Restrict a viewer or operator to this stack, without host access; may be repeated
    #[arg(long, value_name = "STACK")]
    stack: Vec<String>,
    /// Deny an operator shells, which can expose secrets
    #[arg(long)]
    no_exec: bool,
    /// Allow an operator bind mounts, privileges and other access to hosts, with which they can become an admin. A name that has this
    /// access keeps it
    #[arg(long, conflicts_with = "stack")]
    host_access: bool,
    /// Time within which the link must be used [default: 7d]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_long)]
    ttl: Option<Duration>,
    /// Print the link with its ID and expiry as JSON
    #[arg(long, value_parser = ["json"])]
    format: Option<String>,
}

pub(super) async fn run(args: Args, client: &Client) -> Outcome {
    let stacks = args.stack.into_iter().collect();
    let rights = args.role.to_lowercase().parse().and_then(|role| Rights::new(role, args.no_exec, stacks));
    let rights = rights.map_err(|e| Failure::Usage(e.to_string()))?;
    let ttl_ms = args.ttl.map_or(0, |ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX));
    let user = args.name.to_lowercase();
    super::check_host_access(client, args.host_access, &[&rights]).await?;
    let request = InviteRequest {
        user: user.clone(),
        rights: rights.to_string(),
        ttl_ms,
        host_access: args.host_access,
    };
    let answer = client.web_admin().invite(request).await?.into_inner();
    let rights = answer.rights.parse().unwrap_or(rights);
    let access = if rights.is_host_operator() { " with host access" } else { "" };
    let (link, expires) =
        (format!("https://{}/#invite={}", answer.domain, answer.token), Timestamp(answer.expires_ms));
    if args.format.is_some() {
        let id = answer.token.split('.').next();
        output::line(&json!({ "ID": id, "Link": link, "Expires": expires.to_string() }).to_string());
    } else {
        output::note(&format!(
            "Send this link to {user} only. It gives the permissions `{rights}`{access} to one browser, if used before {expires}."
        ));
        output::line(&link);
    }
    output::warnings(&answer.warnings);
    Ok(())
}
