//! `swarmctl domain check`: looks up where a domain leads, and names what is wrong.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_proto::v1::{CheckDomainRequest, DomainFinding};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "A manager resolves the name and connects to its addresses on ports 80 and 443, as browsers and CAs do. No \
                  certificate is requested. The exit code is 1 if a check failed."
)]
pub struct Args {
    /// Domain name, such as app.example.com
    #[arg(value_name = "NAME")]
    name: String,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let request = CheckDomainRequest { name: args.name };
    let findings = client.control().check_domain(request).await?.into_inner().findings;
    output::text(&report(&findings));
    if findings.iter().all(|finding| finding.good) { Ok(()) } else { Err(Failure::Exit(1)) }
}

fn report(findings: &[DomainFinding]) -> String {
    let line = |finding: &DomainFinding| {
        let mark = if finding.good { "ok    " } else { "failed" };
        format!("{mark}  {}\n", finding.text)
    };
    findings.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_wrong_can_be_seen() {
        let finding = |good, text: &str| DomainFinding { good, text: text.into() };
        assert_eq!(report(&[finding(true, "a"), finding(false, "b")]), "ok      a\nfailed  b\n");
    }
}
