//! Flags of Docker's classic builder that have no effect, as with BuildKit.

/// Accepted, so that older scripts work.
#[derive(Debug, Clone, Default, clap::Args)]
pub(super) struct IgnoredFlags {
    /// No effect: intermediate containers are always removed
    #[arg(long, hide_short_help = true)]
    rm: bool,
    /// No effect: intermediate containers are always removed
    #[arg(long, hide_short_help = true)]
    force_rm: bool,
    /// No effect: files are sent uncompressed
    #[arg(long, hide_short_help = true)]
    compress: bool,
    /// No effect: steps run as containers
    #[arg(long, value_name = "KIND", hide_short_help = true)]
    isolation: Option<String>,
    /// No effect: the image keeps a layer for each step
    #[arg(long, hide_short_help = true)]
    squash: bool,
    /// No effect: steps have the permissions of containers
    #[arg(long, value_name = "OPTION", hide_short_help = true)]
    security_opt: Vec<String>,
}

impl IgnoredFlags {
    /// Returns warnings about flags whose missing effect could surprise.
    pub(super) fn warnings(&self) -> Vec<String> {
        let given = [("squash", self.squash), ("security-opt", !self.security_opt.is_empty())];
        let given = given.iter().filter(|(_, is_given)| *is_given);
        given.map(|(name, _)| format!("--{name} has no effect on builds")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flag_without_effect_has_a_warning() {
        let flags = IgnoredFlags { rm: true, squash: true, ..IgnoredFlags::default() };
        assert_eq!(flags.warnings(), ["--squash has no effect on builds"]);
    }
}
