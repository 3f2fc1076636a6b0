//! `swarmctl`: converts flags to API requests, and answers to text. Uses only information from the API.
//!
//! This crate assembles the commands of the crates below `ctl/`. It parses the command line (`parse`, and `docker_line`
//! under the name `docker`), runs the command (`command`), and sets the exit code. Help, completion, manual pages and the
//! tests of whole commands are here too, because they need the list of all commands.
#![allow(rustdoc::broken_intra_doc_links)] // help texts are documentation too, with brackets that are no links

mod command;
mod docker_line;
mod help;
mod parse;

use std::ffi::OsString;
use std::process::ExitCode;

use swarm_ctl_base::{arguments, docker_name, output};
use swarm_ctl_docker::plugin;

/// Runs the program.
pub fn main() -> ExitCode {
    if let Err(e) = swarm_sys::lookup::use_own_modules() {
        output::error(&format!("set up name resolution: {e}"));
        return ExitCode::FAILURE;
    }
    let mut words: Vec<_> = std::env::args_os().collect();
    let mut docker = None;
    if docker_name::is_docker(&words) {
        match docker_line::converted(&words, &|name| std::env::var_os(name)) {
            docker_line::Line::Words(converted, called) => (words, docker) = (converted, Some(called)),
            docker_line::Line::Version => {
                output::line(&docker_line::version());
                return ExitCode::SUCCESS;
            }
            docker_line::Line::Config(folder, rest) => {
                let e = docker_line::run_again(&folder, &rest);
                output::error(&format!("start again with --config: {e}"));
                return ExitCode::FAILURE;
            }
        }
    }
    let cli = match parse::parse(&words) {
        Ok(cli) => cli,
        Err(said) => return refuse(&said, &words, docker.is_some()),
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(e) => {
            output::error(&format!("start: {e}"));
            return ExitCode::FAILURE;
        }
    };
    let is_docker = docker.is_some();
    let cli = cli.called_as(docker).with_docker_variables(&|name| std::env::var_os(name));
    let cli = match runtime.block_on(command::for_containers(cli, &words)) {
        Ok(cli) => cli,
        Err(said) => return refuse(&said, &words, is_docker),
    };
    let globals = cli.globals();
    match runtime.block_on(command::run(cli)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            match failure.line().filter(|_| is_docker) {
                Some(line) => output::note(&docker_name::renamed(&line)),
                None => failure.print(),
            }
            if !is_docker {
                runtime.block_on(command::similar_name::print(&globals));
            }
            ExitCode::from(failure.exit_code())
        }
    }
}

/// Prints the message about a command line, or its help.
fn refuse(said: &clap::Error, words: &[OsString], is_docker: bool) -> ExitCode {
    if let Some(page) = help::page(said, words).filter(|_| !is_docker) {
        output::text(&page);
        return ExitCode::SUCCESS;
    }
    if is_docker {
        let text = docker_line::help(&said.render().to_string(), &plugin::installed);
        if said.use_stderr() { output::error_bytes(text.as_bytes()) } else { output::text(&text) }
    } else if !output::message::send_text("error", said.render().to_string().trim_start_matches("error: ")) {
        // Fails if the terminal was closed.
        let _gone = said.print();
    }
    ExitCode::from(arguments::exit_code(said))
}
