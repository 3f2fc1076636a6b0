//! `swarmctl ui logins` and `ui revoke`: list and end the logins of the web interface.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome, Several};
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::{output, system};
use swarm_proto::v1::{ListLoginsRequest, RevokeLoginsRequest};
use swarm_types::web::Login;

#[derive(Debug, clap::Args)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    format: Format,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RevokeArgs {
    /// The name or email address of a user, for all of their logins and invitations, or the ID of one. A user of single sign-on is also blocked
    #[arg(required = true, value_name = "USER|ID")]
    references: Vec<String>,
}

pub(super) async fn list(args: ListArgs, client: &Client) -> Outcome {
    let listed = client.web_admin().list_logins(ListLoginsRequest {}).await?.into_inner().logins;
    let logins = listed.into_iter().map(|(id, login)| Login::try_from(login).map(|login| (id, login)));
    let mut logins = logins.collect::<Result<Vec<_>, _>>().map_err(|e| Failure::Refused(e.to_string()))?;
    logins.sort_by_key(|(_, login)| (login.user.clone(), login.created));
    let now = system::now();
    Listing::of(&logins)
        .column("ID", "ID", |(id, _)| id)
        .column("User", "USER", |(_, login)| &login.user)
        .column("Rights", "RIGHTS", |(_, login)| login.rights.to_string())
        .column("Kind", "KIND", |(_, login)| login.kind.as_str())
        .column("Address", "ADDRESS", |(_, login)| &login.address)
        .column("Created", "CREATED", |(_, login)| login.created.to_string())
        .shown_as(|(_, login)| output::human::ago(login.created, now))
        .column("Expires", "EXPIRES", |(_, login)| login.expires.to_string())
        .print(&args.format)?;
    Ok(())
}

pub(super) async fn revoke(args: RevokeArgs, client: &Client) -> Outcome {
    let mut several = Several::new();
    for reference in args.references {
        let revoked = client.web_admin().revoke_logins(RevokeLoginsRequest { reference }).await;
        if let Some(answer) = several.note(revoked.map(tonic::Response::into_inner).map_err(Failure::from)) {
            answer.ids.iter().for_each(|id| output::line(id));
            output::warnings(&answer.warnings);
        }
    }
    several.finish()
}
