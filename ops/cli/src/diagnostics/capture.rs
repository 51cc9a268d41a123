//! `tandem capture`: starts a capture and copies it to a file or standard output.

use std::io::{self, IsTerminal as _, Write};
use std::path::Path;
use std::pin::pin;

use proto::ops::{CaptureReply, ReadCaptureRequest, StartCaptureRequest};
use tokio::signal::unix::{SignalKind, signal};

use super::OutputMode;
use super::files::{create_output_file, decode_base64};
use crate::args::CaptureArgs;
use crate::client::Client;
use crate::failure::Failure;
use crate::show::CliOutput;

pub(super) async fn run_capture(
    client: &Client<'_>,
    args: &CaptureArgs,
    output: OutputMode,
) -> Result<CliOutput, Failure> {
    let path = args.write.as_deref().filter(|it| it.as_os_str() != "-");
    let expects_text = output == OutputMode::Buffered || args.options.json;
    if path.is_none() && (expects_text || io::stdout().is_terminal()) {
        let why = "a capture is binary: add '--write FILE', or run 'tandem capture | tshark -r -'";
        return Err(Failure::command(why));
    }
    let request = StartCaptureRequest {
        filter: args.filter.join(" "),
        interface: args.interface.clone(),
        dropped: args.dropped,
        count: args.count,
        duration_s: args.duration.map(|ms| ms.div_ceil(1000)),
        max_bytes: args.max_bytes,
        snap_length: args.snap_length,
    };
    let started = client.call(request).await?;
    let copied = stream_capture(client, &started, path, output).await;
    if matches!(copied, Err(Failure::Output(_) | Failure::CommandFailed(_))) {
        // Stop and drain the capture, so that the node can start the next one.
        let drain = || read_capture(client, &started.id, true);
        while drain().await.is_ok_and(|it| !it.done) {}
    }
    let last = CaptureReply {
        data: String::new(),
        ..copied?
    };
    if args.options.json {
        return Ok((serde_json::to_string(&last)? + "\n").into());
    }
    Ok(CliOutput::stderr(format!(
        "{} packets captured, {} lost; ended by {}.\n",
        last.packets, last.lost, last.ended_by
    )))
}

/// Copies a running capture to `path` or standard output until it ends, and returns the last reply.
async fn stream_capture(
    client: &Client<'_>,
    started: &CaptureReply,
    path: Option<&Path>,
    output: OutputMode,
) -> Result<CaptureReply, Failure> {
    let mut sink: Box<dyn Write + Send> = match path {
        Some(path) => Box::new(create_output_file(path)?),
        None => Box::new(io::stdout()),
    };
    // A signal handler stays for the life of the process, so none is installed in the shell.
    let mut signals = match output {
        OutputMode::Stream => Some((
            signal(SignalKind::interrupt())?,
            signal(SignalKind::terminate())?,
        )),
        OutputMode::Buffered => None,
    };
    let mut interrupted = pin!(async {
        let (interrupt, terminate) = signals.as_mut()?;
        tokio::select! {
            it = interrupt.recv() => it,
            it = terminate.recv() => it,
        }
    });
    let node = &started.node;
    writeln!(io::stderr(), "Capturing on node {node}; Ctrl-C stops.")?;
    let mut stop = false;
    loop {
        let mut reading = pin!(read_capture(client, &started.id, stop));
        // A cancelled read would lose its data, so it is always completed.
        let reply = tokio::select! {
            reply = &mut reading => reply?,
            _ = &mut interrupted, if !stop && output == OutputMode::Stream => {
                stop = true;
                reading.await?
            }
        };
        sink.write_all(&decode_base64(&reply.data)?)?;
        sink.flush()?;
        if reply.done {
            return Ok(reply);
        }
    }
}

async fn read_capture(client: &Client<'_>, id: &str, stop: bool) -> Result<CaptureReply, Failure> {
    let id = id.to_owned();
    client.call(ReadCaptureRequest { id, stop }).await
}
