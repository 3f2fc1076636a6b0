//! `swarmctl version`: shows the versions of client and daemon.

use serde_json::json;
use swarm_ctl_base::client::{Client, on_this_machine};
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_ctl_base::output::template::Template;
use swarm_proto::v1;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// json, or a Go template of fields such as {{.Server.Version}}
    #[arg(short, long, value_name = "FORMAT")]
    format: Option<String>,
}

pub async fn run(args: Args, globals: &Globals) -> Outcome {
    let (own, build) = (env!("CARGO_PKG_VERSION"), swarm_sys::build::get());
    let format = args.format.filter(|format| !format.is_empty());
    if format.is_none() {
        // Printed even if no daemon is reachable.
        output::line(&format!("Client: swarmctl {}", swarm_sys::build::with_version(own)));
    }
    let client = Client::connect(globals).await?;
    let info = on_this_machine(client.local().info(v1::InfoRequest {}).await)?;
    let Some(format) = format else {
        let build = if info.build.is_empty() { String::new() } else { format!(" ({})", info.build) };
        output::line(&format!("Server: swarmd {}{build} ({}/{})", info.version, info.os, info.architecture));
        return Ok(());
    };
    let all = json!({
        "Client": { "Version": own, "Build": build },
        "Server": { "Version": info.version, "Build": info.build, "Os": info.os, "Arch": info.architecture },
    });
    match format.as_str() {
        "json" => output::line(&all.to_string()),
        template => output::line(&Template::parse(template)?.render(&all, "version")?),
    }
    Ok(())
}
