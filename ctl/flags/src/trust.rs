//! `--disable-content-trust`, which is on by default, as in Docker.

use swarm_ctl_base::error::{Failure, Outcome};

#[derive(Debug, Clone, clap::Args)]
pub struct TrustFlag {
    /// Accept images without a signature; =false is rejected, because signatures are not checked
    #[arg(long, action = clap::ArgAction::Set, default_value = "true", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL", hide_short_help = true)]
    disable_content_trust: bool,
}

impl TrustFlag {
    /// Refuses to go on if only signed images are wanted.
    pub fn check(&self) -> Outcome {
        match self.disable_content_trust {
            true => Ok(()),
            false => Err(Failure::Usage(
                "--disable-content-trust=false: signatures of images are not checked here. Reference images by digest, \
                 IMAGE@sha256:…, which pins the content"
                    .into(),
            )),
        }
    }
}
