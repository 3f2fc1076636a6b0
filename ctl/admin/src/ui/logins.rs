//! `swarmctl ui logins` and `ui revoke`: list and end the logins of the web interface.

use serde_json::json;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome, Several};
use swarm_ctl_base::output::listing::{Column, Format, Listing, Row};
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

const COLUMNS: &[Column] = &[
    Column { field: "ID", header: "ID" },
    Column { field: "User", header: "USER" },
    Column { field: "Rights", header: "RIGHTS" },
    Column { field: "Kind", header: "KIND" },
    Column { field: "Address", header: "ADDRESS" },
    Column { field: "Created", header: "CREATED" },
    Column { field: "Expires", header: "EXPIRES" },
];
/// Index of the time of creation in [`COLUMNS`].
const CREATED: usize = 5;

pub(super) async fn list(args: ListArgs, client: &Client) -> Outcome {
    let listed = client.web_admin().list_logins(ListLoginsRequest {}).await?.into_inner().logins;
    let logins = listed.into_iter().map(|(id, login)| Login::try_from(login).map(|login| (id, login)));
    let mut logins = logins.collect::<Result<Vec<_>, _>>().map_err(|e| Failure::Refused(e.to_string()))?;
    logins.sort_by_key(|(_, login)| (login.user.clone(), login.created));
    let now = system::now();
    let row = |(id, login): (String, Login)| {
        let Login { user, rights, kind, address, created, expires, digest: _ } = login;
        let values = [
            id,
            user,
            rights.to_string(),
            kind.as_str().into(),
            address,
            created.to_string(),
            expires.to_string(),
        ];
        Row {
            values: values.map(|text| json!(text)).to_vec(),
            shown: Some((CREATED, output::human::ago(created, now))),
        }
    };
    output::text(
        &Listing { columns: COLUMNS, rows: logins.into_iter().map(row).collect() }.render(&args.format)?,
    );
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
