//! `tandem trace` and `tandem delete sessions`.

use std::net::SocketAddr;
use std::process::ExitCode;

use proto::ops::{DeleteSessionsRequest, TraceRequest};

use crate::args::{DeleteCommand, DeleteSessionsArgs, TraceArgs};
use crate::client::Client;
use crate::failure::{EXIT_SOME_NODES_UNREACHABLE, Failure};
use crate::regular_file::read_configuration;
use crate::show::{CliOutput, CommandResult, print_result};

/// Runs `tandem trace`.
pub async fn run_trace(args: TraceArgs) -> ExitCode {
    print_result(trace(&args, None).await, args.options.json)
}

/// Runs a flow trace on the node and returns the output. `draft` is the shell's candidate configuration.
pub async fn trace(args: &TraceArgs, draft: Option<String>) -> Result<CliOutput, Failure> {
    if args.candidate && draft.is_none() {
        let why = "only the shell has a candidate; use --config FILE or --edit LINE";
        return Err(Failure::command(why));
    }
    let port = |it: SocketAddr| Some(it.port()).filter(|port| *port != 0);
    let file = args.config.as_deref().map(read_configuration).transpose()?;
    let request = TraceRequest {
        source: args.source.ip().to_string(),
        destination: args.destination.ip().to_string(),
        protocol: args.protocol.map(|it| it.to_string()),
        port: args.port.or(port(args.destination)).map(u32::from),
        source_port: port(args.source).map(u32::from),
        interface: args.interface.clone(),
        candidate: file.or(draft),
        edits: args.edit.clone(),
    };
    let client = Client::from_options(&args.options).await?;
    let reply = client.call(request).await?;
    CliOutput::from_reply(&reply, args.options.json)
}

/// Runs `tandem delete`.
pub async fn run_delete(command: DeleteCommand) -> ExitCode {
    let DeleteCommand::Sessions(args) = command;
    print_result(delete_sessions(&args).await, args.options.json)
}

pub(crate) async fn delete_sessions(args: &DeleteSessionsArgs) -> Result<CommandResult, Failure> {
    let request = DeleteSessionsRequest {
        id: args.session_id.clone(),
        service: args.service.clone(),
        tenant: args.tenant.clone(),
        protocol: args.protocol.map(|it| it.0.into()),
        address: args.address.clone(),
        port: args.port.map(u32::from),
        all: args.force,
    };
    let socket = &args.options.socket;
    let client = Client::from_options(&args.options).await?;
    let reply = client.call(request).await;
    let reply = reply.map_err(|it| it.for_mutating_call(socket, "tandem show sessions"))?;
    let exit = reply
        .warning
        .as_ref()
        .map_or(0, |_| EXIT_SOME_NODES_UNREACHABLE);
    Ok(CliOutput::from_reply(&reply, args.options.json)?.with_exit(exit))
}
