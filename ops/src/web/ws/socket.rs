//! Connects one WebSocket of the web process to the hub.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use recovery::{ConnectionId, Credential, Event, MAX_REQUEST_BYTES, Request};
use runtime::Mailbox;
use runtime::mailbox::mailbox;
use tokio::io::{AsyncWriteExt as _, BufReader, BufWriter};
use tokio::net::UnixStream;
use tokio::net::unix::{ReadHalf, WriteHalf};
use tokio::sync::oneshot;

use super::driver::to_principal;
use crate::web::context::{HubDriverMessage, ServerContext, WebSocketHandle};
use crate::web::link::{self, Frame, SocketEvent};

/// Capacity of a socket's outgoing frame queue. The hub has at most 64 sequenced messages in flight; a client that lets
/// pongs and errors fill the rest is disconnected.
pub const FRAME_QUEUE_CAPACITY: usize = 256;
/// Time allowed for sending the close frame to a client that has stopped reading.
pub const CLOSE_SEND_TIMEOUT: Duration = Duration::from_secs(20);
/// The web process writes each request again, which can lengthen its numbers.
const MAX_EVENT_BYTES: usize = 5 * MAX_REQUEST_BYTES;

pub(in crate::web) async fn serve(
    context: &ServerContext,
    mut channel: UnixStream,
    address: IpAddr,
) -> io::Result<()> {
    let _counted = context.open_websocket_tracker.subscribe();
    let (frames, queued) = mailbox(FRAME_QUEUE_CAPACITY);
    let ((open, closed), (id_sender, id_receiver)) = (oneshot::channel(), oneshot::channel());
    let handle = WebSocketHandle {
        frames,
        _close_on_drop: open,
    };
    let opened = HubDriverMessage::Opened(address, handle, id_sender);
    let _driver_stopped = context.websocket_hub_mailbox.send(opened).await;
    let (id, (input, output)) = (
        id_receiver.await.map_err(io::Error::other)?,
        channel.split(),
    );
    let close_timeout = async {
        let _dropped = closed.await;
        tokio::time::sleep(CLOSE_SEND_TIMEOUT).await;
    };
    // Cancel safe: the connection ends when any branch completes.
    tokio::select! {
        () = read_events(context, id, input) => {}
        () = write_frames(queued, output) => {}
        () = close_timeout => {}
    }
    context.send_event_to_hub(Event::Closed(id, None)).await;
    Ok(())
}

/// Passes the socket's events to the hub, until the web process has closed the connection.
async fn read_events(context: &ServerContext, id: ConnectionId, input: ReadHalf<'_>) {
    let mut input = BufReader::new(input);
    while let Ok(event) = link::receive(&mut input, MAX_EVENT_BYTES).await {
        let event = match event {
            SocketEvent::Text(text) => {
                let request = Request::parse(&text);
                // The web process has replaced each valid ticket with its key.
                let holder = match request.credential() {
                    Some(Credential::Key(secret)) => {
                        context.node_services.authenticate_bearer(secret)
                    }
                    Some(Credential::Ticket(_)) | None => None,
                };
                Event::ClientRequest(
                    id,
                    request,
                    holder.map(|it| to_principal(it, context.clock)),
                )
            }
            SocketEvent::Pong(number) => Event::Pong(id, number),
            SocketEvent::Flushed(seq) => Event::Flushed(id, seq),
            SocketEvent::Closed(code) => Event::Closed(id, code),
        };
        context.send_event_to_hub(event).await;
    }
}

/// Writes the hub's frames, and then ends this direction of the channel. Never returns, because the events that are still
/// on their way tell the hub how the connection has ended.
async fn write_frames(mut queued: Mailbox<Frame>, output: WriteHalf<'_>) {
    let mut output = BufWriter::new(output);
    let written = async {
        while let Some(first) = queued.next().await {
            let mut next = Some(first);
            while let Some(frame) = next {
                link::send(&mut output, &frame).await?;
                next = queued.try_next();
            }
            output.flush().await?;
        }
        output.shutdown().await
    };
    let _connection_ended = written.await;
    std::future::pending::<()>().await;
}
