//! `tandem capture`: starts a capture and copies it to a file or standard output.

use std::io::{self, IsTerminal as _, Write};
use std::path::Path;
use std::pin::pin;

use proto::ops::{CaptureReply, ReadCaptureRequest, StartCaptureRequest};
use tokio::signal::unix::{SignalKind, signal};

use super::Output;
use super::files::{create, decode};
use crate::args::CaptureArgs;
use crate::client::Client;
use crate::failure::Failure;
use crate::show::Page;

pub(super) async fn run(
    client: &Client<'_>,
    args: &CaptureArgs,
    output: Output,
) -> Result<Page, Failure> {
    let path = args.write.as_deref().filter(|it| it.as_os_str() != "-");
    if path.is_none() && (output == Output::Page || args.options.json || io::stdout().is_terminal())
    {
        return Err(Failure::command(
            "a capture is binary: add '--write FILE', or run 'tandem capture | tshark -r -'",
        ));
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
    let copied = copy(client, &started, path, output).await;
    if matches!(copied, Err(Failure::Output(_) | Failure::CommandFailed(_))) {
        // Frees the node for the next capture.
        while read(client, &started.id, true)
            .await
            .is_ok_and(|it| !it.done)
        {}
    }
    let last = CaptureReply {
        data: String::new(),
        ..copied?
    };
    if args.options.json {
        return Ok((serde_json::to_string(&last)? + "\n").into());
    }
    Ok(Page::stderr(format!(
        "{} packets captured, {} lost; ended by {}.\n",
        last.packets, last.lost, last.ended_by
    )))
}

/// Returns the last reply.
async fn copy(
    client: &Client<'_>,
    started: &CaptureReply,
    path: Option<&Path>,
    output: Output,
) -> Result<CaptureReply, Failure> {
    let mut sink: Box<dyn Write + Send> = match path {
        Some(path) => Box::new(create(path)?),
        None => Box::new(io::stdout()),
    };
    // A handler stays for the life of the process, so a shell gets none.
    let mut signals = match output {
        Output::Stream => Some((
            signal(SignalKind::interrupt())?,
            signal(SignalKind::terminate())?,
        )),
        Output::Page => None,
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
        let mut reading = pin!(read(client, &started.id, stop));
        // A cancelled read would lose its part, so it always completes.
        let reply = tokio::select! {
            reply = &mut reading => reply?,
            _ = &mut interrupted, if !stop && output == Output::Stream => {
                stop = true;
                reading.await?
            }
        };
        sink.write_all(&decode(&reply.data)?)?;
        sink.flush()?;
        if reply.done {
            return Ok(reply);
        }
    }
}

async fn read(client: &Client<'_>, id: &str, stop: bool) -> Result<CaptureReply, Failure> {
    let id = id.to_owned();
    client.call(ReadCaptureRequest { id, stop }).await
}
