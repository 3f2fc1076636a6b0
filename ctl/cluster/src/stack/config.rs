//! `swarmctl stack config`: prints the merged files of a stack.

use std::collections::BTreeSet;

use clap::ValueEnum;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_stack::model::Project;

use super::files::FileFlags;

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: swarmctl stack config -c compose.yaml -c production.yaml")]
pub struct Args {
    #[command(flatten)]
    files: FileFlags,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Yaml)]
    format: Format,
    /// Print only the names of services
    #[arg(long, group = "part")]
    services: bool,
    /// Print only the images of services
    #[arg(long, group = "part")]
    images: bool,
    /// Print only the names of volumes
    #[arg(long, group = "part")]
    volumes: bool,
    /// Do not interpolate variables. Fails if a variable is used for a number, such as replicas
    #[arg(long)]
    skip_interpolation: bool,
    /// Only check whether the stack is valid, and print errors
    #[arg(short, long, group = "part")]
    quiet: bool,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Format {
    Yaml,
    Json,
}

pub(crate) fn run(args: &Args) -> Outcome {
    output::text(&args.result()?);
    Ok(())
}

impl Args {
    fn result(&self) -> Outcome<String> {
        match self.skip_interpolation {
            // A `$` is written as `$$`, so that it does not begin a variable. Here it does.
            true => Ok(self.text(&self.files.with_variables()?).replace("$$", "$")),
            false => Ok(self.text(&self.files.checked(None, self.quiet)?.project)),
        }
    }

    fn text(&self, project: &Project) -> String {
        let lines = |names: BTreeSet<&str>| names.into_iter().map(|name| format!("{name}\n")).collect();
        if self.quiet {
            String::new()
        } else if self.services {
            lines(project.services.keys().map(String::as_str).collect())
        } else if self.images {
            lines(project.services.values().filter_map(|service| service.image.as_deref()).collect())
        } else if self.volumes {
            lines(project.volumes.keys().map(String::as_str).collect())
        } else {
            match self.format {
                Format::Yaml => swarm_stack::yaml(project),
                Format::Json => swarm_stack::json(project),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use swarm_ctl_base::error::Failure;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        args: Args,
    }

    const FILE: &str = "services:\n  web:\n    image: nginx\n    volumes: [data:/data]\n  db:\n    image: postgres\n\
                        volumes:\n  data:\n";

    fn result(text: &str, flags: &[&str]) -> Outcome<String> {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("compose.yaml");
        std::fs::write(&file, text).unwrap();
        let file = file.to_str().unwrap();
        let args = Line::try_parse_from(["config", "-c", file].iter().chain(flags)).unwrap().args;
        args.result()
    }

    fn printed(flags: &[&str]) -> String {
        result(FILE, flags).unwrap()
    }

    #[test]
    fn parts() {
        assert_eq!(printed(&["--services"]), "db\nweb\n");
        assert_eq!(printed(&["--images"]), "nginx\npostgres\n");
        assert_eq!(printed(&["--volumes"]), "data\n");
        assert_eq!(printed(&["-q"]), "");
        assert!(printed(&[]).starts_with("services:\n  db:\n    image: postgres\n"));
        let json: serde_json::Value = serde_json::from_str(&printed(&["--format", "json"])).unwrap();
        assert_eq!(json["services"]["web"]["volumes"][0]["source"], "data");
    }

    #[test]
    fn variables_stay_if_they_are_not_interpolated() {
        let text = "services:\n  web:\n    image: \"shop:${TAG:-1}\"\n    command: echo $$HOME\n";
        let kept = result(text, &["--skip-interpolation"]).unwrap();
        assert!(kept.contains("shop:${TAG:-1}") && kept.contains("$$HOME"), "{kept}");
        let replaced = result(text, &[]).unwrap();
        assert!(replaced.contains("shop:1") && replaced.contains("$$HOME"), "{replaced}");
    }

    #[test]
    fn what_a_deploy_refuses_is_refused() {
        for (text, flags) in [
            ("services: {a: {image: x, mem_limit: 1k}}\n", &[][..]),
            ("services: {a: {build: .}}\n", &[]),
            ("services: {a: {image: \"x:${NOT_SET_ANYWHERE}1\"}}\n", &["--strict"]),
        ] {
            let refused = result(text, flags);
            assert!(matches!(refused, Err(Failure::Refused(why)) if why.ends_with("1 error")), "{text}");
        }
        assert!(result("services: {a: {image: \"x:${NOT_SET_ANYWHERE}1\"}}\n", &[]).unwrap().contains("x:1"));
    }

    #[test]
    fn only_a_deploy_needs_the_files_of_secrets() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("compose.yaml");
        let text = "services: {a: {image: x, secrets: [key]}}\nsecrets: {key: {file: ./key.txt}}\n";
        std::fs::write(&file, text).unwrap();
        let args = Line::try_parse_from(["config", "-c", file.to_str().unwrap()]).unwrap().args;
        assert!(args.result().unwrap().contains("key.txt"));
        let refused = args.files.stack("shop");
        assert!(matches!(refused, Err(Failure::Refused(why)) if why.ends_with("1 error")));
    }

    #[test]
    fn a_missing_file_is_an_error_with_its_name() {
        let line = Line::try_parse_from(["config", "-c", "/nowhere/compose.yaml"]).unwrap();
        let choice = line.args.files.choice(None, line.args.files.compose_file.clone());
        let loaded = swarm_stack::load(&choice, &swarm_ctl_base::stack_source::Machine::default());
        assert!(
            loaded.errors[0].to_string().starts_with("/nowhere/compose.yaml: cannot read it: No such file")
        );
        let refused = line.args.files.checked(None, true);
        assert!(matches!(refused, Err(Failure::Refused(text)) if text.ends_with("1 error")));
    }
}
