//! `tandem capture`: starts a capture and copies it to a file or standard output.

use std::io::{self, IsTerminal as _, Write};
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
    if path.is_none() && args.options.json {
        return Err(Failure::command(
            "--json prints only the totals: add '--write FILE' for the packets",
        ));
    }
    let is_read_by_user = output != OutputMode::Stream || io::stdout().is_terminal();
    let text = args.text || path.is_none() && is_read_by_user;
    let request = StartCaptureRequest {
        filter: args.filter.join(" "),
        interface: args.interface.clone(),
        dropped: args.dropped,
        count: args.count,
        duration_s: args.duration.map(|ms| ms.div_ceil(1000)),
        max_bytes: args.max_bytes,
        snap_length: args.snap_length,
        text,
    };
    let started = client.call(request).await?;
    let mut buffer = Vec::new();
    let copy = async {
        let sink: Box<dyn Write + Send> = match path {
            Some(path) => Box::new(create_output_file(path)?),
            None if output == OutputMode::Buffered => Box::new(&mut buffer),
            None => Box::new(io::stdout()),
        };
        stream_capture(client, &started, sink, output).await
    };
    let copied = copy.await;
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
    Ok(CliOutput {
        out: String::from_utf8_lossy(&buffer).into_owned(),
        err: format!(
            "{} packets captured, {} lost; ended by {}.\n",
            last.packets, last.lost, last.ended_by
        ),
    })
}

/// Copies a running capture to `sink` until it ends, and returns the last reply.
async fn stream_capture(
    client: &Client<'_>,
    started: &CaptureReply,
    mut sink: Box<dyn Write + Send + '_>,
    output: OutputMode,
) -> Result<CaptureReply, Failure> {
    // A signal handler stays for the life of the process, and the interactive shell has one only for SIGINT.
    let listen = |kind, applies: bool| applies.then(|| signal(kind)).transpose();
    let interrupt = listen(SignalKind::interrupt(), output != OutputMode::Buffered)?;
    let terminate = listen(SignalKind::terminate(), output == OutputMode::Stream)?;
    let mut interrupted = pin!(async {
        tokio::select! {
            Some(()) = async { interrupt?.recv().await } => {}
            Some(()) = async { terminate?.recv().await } => {}
            else => std::future::pending().await,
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
            () = &mut interrupted, if !stop => {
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
