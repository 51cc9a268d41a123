//! Runs the diagnostic commands.

mod capture;
mod files;
mod ping;

use std::process::ExitCode;

use crate::args::{DiagnosticCommand, SaveCommand};
use crate::client::Client;
use crate::failure::Failure;
use crate::show::{CommandResult, print_result};

/// Whether a diagnostic command prints while it runs, or returns its whole output at the end.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum OutputMode {
    /// The command may write to standard output while it runs.
    Stream,
    /// Like `Stream`, in the interactive shell. The command handles Ctrl-C, but no other signal.
    Interactive,
    /// The command returns its whole output at the end, for the shell's pipes and pager.
    Buffered,
}

/// Runs a diagnostic command and prints its result.
pub async fn run_diagnostic(command: DiagnosticCommand) -> ExitCode {
    let done = Box::pin(diagnose(&command, OutputMode::Stream)).await;
    print_result(done, command.options().json)
}

pub(crate) async fn diagnose(
    command: &DiagnosticCommand,
    output: OutputMode,
) -> Result<CommandResult, Failure> {
    let options = command.options();
    let client = Client::from_options(options).await?;
    match command {
        DiagnosticCommand::Capture(args) => {
            Ok(capture::run_capture(&client, args, output).await?.into())
        }
        DiagnosticCommand::Ping(args) => {
            let sender = ping::PingSource::Router(&args.path);
            ping::run_ping(&client, &args.echo, sender, output).await
        }
        DiagnosticCommand::ServicePing(args) => {
            ping::run_ping(&client, &args.echo, ping::PingSource::Host(args), output).await
        }
        DiagnosticCommand::Traceroute(args) => ping::traceroute(&client, args).await,
        DiagnosticCommand::SupportBundle(args)
        | DiagnosticCommand::Save(SaveCommand::TechSupportInfo(args)) => {
            Ok(files::save_bundle(&client, args).await?.into())
        }
    }
}
