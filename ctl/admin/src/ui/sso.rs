//! `swarmctl ui sso …`: single sign-on for the web interface.

use std::path::{Path, PathBuf};

use clap::Subcommand;
use serde_json::json;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome, Several};
use swarm_ctl_base::{output, text_file};
use swarm_proto::v1;
use swarm_types::web::sso::{Provider, Rule};

#[derive(Debug, Subcommand)]
pub(super) enum SsoCommand {
    /// Set up an OpenID Connect provider, or change its settings
    Set(Box<SetArgs>),
    /// Show the provider, its rules and the blocked users
    Show {
        /// Print JSON
        #[arg(long, value_parser = ["json"])]
        format: Option<String>,
    },
    /// Admit users again after a restore of the cluster, with the rules and blocks of the backup
    Confirm,
    /// Remove the provider, and end the logins of its users
    Rm,
    /// Let users log in again after `ui revoke`
    Unblock {
        #[arg(required = true, value_name = "USER")]
        users: Vec<String>,
    },
}

#[derive(Debug, clap::Args)]
#[command(
    arg_required_else_help = true,
    after_help = "Register https://DOMAIN/login/callback as the redirect URI. Omitted settings are kept, unless the issuer changes.\n\
                  An email= rule needs a verified address. With Google, a rule for a domain also needs the claim hd, which private\n\
                  accounts lack.\n\
                  \n\
                  Example:\n\
                  \x20 swarmctl ui sso set --issuer https://id.example.com --client-id swarmd --client-secret-file secret.txt \\\n\
                  \x20   --rule group=shop,role=operator,stack=shop --rule 'email=*@example.com,role=viewer'"
)]
pub(super) struct SetArgs {
    /// URL of the provider, exactly as in its tokens
    #[arg(long, value_name = "URL")]
    issuer: Option<String>,
    /// ID of the client that you have registered at the provider
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// File containing the client's secret
    #[arg(long, value_name = "FILE")]
    client_secret_file: Option<PathBuf>,
    /// group=NAME or email=ADDRESS, then role=ROLE[,stack=STACK][,no-exec][,no-host]. Repeat it for all rules, in order: the first match decides
    #[arg(long, value_name = "RULE")]
    rule: Vec<Rule>,
    /// Allow the operators of these rules access to hosts, with which they can become admins, unless a rule has ,no-host or a stack. A
    /// rule that has this access keeps it
    #[arg(long, requires = "rule")]
    host_access: bool,
    /// Claim that lists a user's groups; nested with dots [default: groups]
    #[arg(long, value_name = "NAME")]
    groups_claim: Option<String>,
    /// Scope to request in addition to openid, email and profile; may be repeated
    #[arg(long, value_name = "SCOPE")]
    scope: Vec<String>,
    /// Do not request the scope `groups`, even if the provider lists it
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    no_groups_scope: Option<bool>,
    /// Treat all email addresses as verified. Only for a provider whose users cannot choose their address
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    trust_email: Option<bool>,
    /// CA certificate of the provider, if it is not publicly trusted
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
}

pub(super) async fn run(command: SsoCommand, client: &Client) -> Outcome {
    match command {
        SsoCommand::Set(args) => {
            let (rights, host_access) =
                (Vec::from_iter(args.rule.iter().map(|rule| &rule.rights)), args.host_access);
            super::check_host_access(client, host_access, &rights).await?;
            set(client, Some(provider(*args)?), host_access).await?;
            show(client, false).await
        }
        SsoCommand::Show { format } => show(client, format.is_some()).await,
        SsoCommand::Confirm => {
            set(client, Some(Provider::default()), false).await?;
            show(client, false).await
        }
        SsoCommand::Rm => set(client, None, false).await,
        SsoCommand::Unblock { users } => {
            let mut several = Several::new();
            for user in users {
                let answer =
                    client.web_admin().unblock_user(v1::UnblockUserRequest { user: user.clone() }).await;
                several.note(answer.map_err(Failure::from)).iter().for_each(|_| output::line(&user));
            }
            several.finish()
        }
    }
}

/// Fails for an empty file, because an empty setting would keep the former value.
fn read(path: &Path) -> Outcome<String> {
    let text = text_file::read(path)?.trim().to_owned();
    if text.is_empty() { Err(Failure::Refused(format!("{} is empty", path.display()))) } else { Ok(text) }
}

fn provider(args: SetArgs) -> Outcome<Provider> {
    let client_secret = args.client_secret_file.as_deref().map(read).transpose()?.unwrap_or_default();
    if client_secret.contains(['\r', '\n']) {
        return Err(Failure::Refused(
            "the file of --client-secret-file has several lines: it must contain only the secret".into(),
        ));
    }
    let roots_pem = args.ca.as_deref().map(read).transpose()?.unwrap_or_default();
    if args.ca.is_some()
        && (!roots_pem.contains("-----BEGIN CERTIFICATE-----") || roots_pem.contains("PRIVATE KEY"))
    {
        return Err(Failure::Refused(
            "the file of --ca must contain certificates in PEM format, and no key".into(),
        ));
    }
    let trimmed = |text: Option<String>| text.unwrap_or_default().trim().to_owned();
    Ok(Provider {
        // Providers often show the URL of their configuration instead.
        issuer: trimmed(args.issuer).trim_end_matches("/.well-known/openid-configuration").to_owned(),
        client_id: trimmed(args.client_id),
        client_secret,
        roots_pem,
        scopes: args.scope.iter().flat_map(|scopes| scopes.split_whitespace()).map(Into::into).collect(),
        groups_claim: trimmed(args.groups_claim),
        rules: args.rule,
        trust_email: args.trust_email,
        no_groups_scope: args.no_groups_scope,
    })
}

async fn set(client: &Client, provider: Option<Provider>, host_access: bool) -> Outcome {
    let request = v1::SetSsoRequest { provider: provider.as_ref().map(Into::into), host_access };
    let ended = client.web_admin().set_sso(request).await?.into_inner().ended_logins;
    if ended > 0 {
        output::note(&format!("Logins that have ended with the former settings: {ended}"));
    }
    Ok(())
}

async fn show(client: &Client, is_json: bool) -> Outcome {
    let answer = client.web_admin().get_sso(v1::GetSsoRequest {}).await?.into_inner();
    let provider = answer.provider.unwrap_or_default();
    if is_json {
        let shown = json!({
            "Issuer": provider.issuer,
            "ClientID": provider.client_id,
            "RedirectURI": answer.redirect_uri,
            "Scopes": provider.scopes,
            "GroupsClaim": provider.groups_claim,
            "NoGroupsScope": provider.no_groups_scope(),
            "TrustEmail": provider.trust_email(),
            "Rules": provider.rules,
            "Blocked": answer.blocked,
        });
        output::line(&shown.to_string());
        return Ok(());
    }
    if provider.issuer.is_empty() {
        output::line("Single sign-on is not set up: see `swarmctl ui sso set --help`.");
        return Ok(());
    }
    let disabled = "none until `swarmctl ui enable`".to_owned();
    let options =
        [("--no-groups-scope", provider.no_groups_scope()), ("--trust-email", provider.trust_email())];
    let options =
        options.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag.to_owned()).collect();
    for (label, values) in [
        ("Issuer:", vec![provider.issuer]),
        ("Client ID:", vec![provider.client_id]),
        ("Redirect URI:", vec![if answer.redirect_uri.is_empty() { disabled } else { answer.redirect_uri }]),
        ("Extra scopes:", provider.scopes),
        ("Groups claim:", vec![provider.groups_claim]),
        ("Options:", options),
        ("Rules:", provider.rules),
        ("Blocked:", answer.blocked),
    ] {
        for (label, value) in std::iter::once(label).chain(std::iter::repeat("")).zip(values) {
            output::line(&format!("{label:14}{value}"));
        }
    }
    Ok(())
}
