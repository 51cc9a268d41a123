//! Runs the diagnostic commands.

mod capture;
mod files;
mod ping;

use std::process::ExitCode;

use crate::args::{DiagnosticCommand, SaveCommand};
use crate::client::Client;
use crate::failure::Failure;
use crate::show::{CommandResult, finish};

/// Where a command's output goes.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Output {
    /// The command may write to standard output while it runs.
    Stream,
    /// The shell needs the whole page, for its pipes and pager.
    Page,
}

/// Runs a diagnostic command and prints its result.
pub async fn run_diagnostic(command: DiagnosticCommand) -> ExitCode {
    let done = Box::pin(diagnose(&command, Output::Stream)).await;
    finish(done, command.options().json)
}

pub(crate) async fn diagnose(
    command: &DiagnosticCommand,
    output: Output,
) -> Result<CommandResult, Failure> {
    let options = command.options();
    let client = Client::open(options).await?;
    match command {
        DiagnosticCommand::Capture(args) => Ok(capture::run(&client, args, output).await?.into()),
        DiagnosticCommand::Ping(args) => {
            let sender = ping::Sender::Router(&args.path);
            ping::run(&client, &args.echo, sender, output).await
        }
        DiagnosticCommand::ServicePing(args) => {
            ping::run(&client, &args.echo, ping::Sender::Host(args), output).await
        }
        DiagnosticCommand::Traceroute(args) => ping::traceroute(&client, args).await,
        DiagnosticCommand::SupportBundle(args)
        | DiagnosticCommand::Save(SaveCommand::TechSupportInfo(args)) => {
            Ok(files::save_bundle(&client, args).await?.into())
        }
    }
}
