//! I/O for one WebSocket: converts its frames to events for the node, and the node's frames to its own.

use std::error::Error as _;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade};
use axum::extract::{FromRequestParts as _, Request, State};
use axum::response::Response;
use futures::stream::{SplitSink, SplitStream};
use futures::{SinkExt as _, StreamExt as _};
use ops::web::link::{self, Frame, Purpose, SocketEvent};
use ops::web::{CLOSE_SEND_TIMEOUT, FRAME_QUEUE_CAPACITY};
use recovery::{CloseReason, MAX_REQUEST_BYTES, PROTOCOL};
use runtime::mailbox::mailbox;
use runtime::{Mailbox, MailboxSender};
use serde_json::Value;
use tokio::io::BufReader;
use tokio::net::unix::{ReadHalf, WriteHalf};
use tokio_tungstenite::tungstenite::Error;
use types::{Rate, TokenBucket};

use crate::problem::ProblemDetails;
use crate::state::{HttpState, client_address};

/// Rate limit on received frames. It is well above the hub's command limit, so that the hub returns an error before
/// reads are throttled.
const RECEIVED_FRAME_RATE_LIMIT: Rate = Rate::per_second(100, 200);
const CLOSE_REPLY_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) async fn upgrade_to_websocket(
    State(state): State<Arc<HttpState>>,
    request: Request,
) -> Result<Response, ProblemDetails> {
    let address = client_address(request.extensions());
    let (mut head, _) = request.into_parts();
    let upgrade = WebSocketUpgrade::from_request_parts(&mut head, &()).await;
    let upgrade = upgrade
        .map_err(|why| ProblemDetails::invalid(&why.body_text()))?
        .protocols([PROTOCOL]);
    if head.headers.contains_key("sec-websocket-protocol") && upgrade.selected_protocol().is_none()
    {
        let detail = format!("the only subprotocol is {PROTOCOL}");
        return Err(ProblemDetails::invalid(&detail));
    }
    let upgrade = upgrade
        .max_message_size(MAX_REQUEST_BYTES)
        .max_frame_size(MAX_REQUEST_BYTES)
        .read_buffer_size(4 << 10)
        .write_buffer_size(16 << 10)
        .max_write_buffer_size(1 << 20);
    Ok(upgrade.on_upgrade(async move |socket| {
        let _ended = serve_websocket(&state, socket, address).await;
    }))
}

async fn serve_websocket(state: &HttpState, socket: WebSocket, address: IpAddr) -> Option<()> {
    let mut channel = state.node.open(address, Purpose::WebSocket).await.ok()?;
    let ((from_node, to_node), (mut sink, mut stream)) = (channel.split(), socket.split());
    let ((frames, queued), (events, pending)) = (mailbox(FRAME_QUEUE_CAPACITY), mailbox(1));
    let client = async {
        // The channel closes with this sender, and a node that is stopping then ends this process.
        let events = events;
        // Cancel safe: the connection ends when any branch completes.
        let (code, close) = tokio::select! {
            end = read_frames(state, &events, &mut stream) => end,
            close = write_frames(&events, queued, &mut sink) => (None, close),
            () = queue_frames(from_node, frames) => (None, None),
        };
        let _node_has_stopped = events.send(SocketEvent::Closed(code)).await;
        if let Some(close) = close {
            let sent =
                tokio::time::timeout(CLOSE_SEND_TIMEOUT, sink.send(Message::Close(Some(close))));
            sent.await.ok()?.ok()?;
        }
        Some(())
    };
    tokio::join!(client, send_events(pending, to_node)).0?;
    drop(channel);
    // Drain the socket: closing it with unread data sends a reset, which can discard the last frames.
    let drain = async { while let Some(Ok(_)) = stream.next().await {} };
    tokio::time::timeout(CLOSE_REPLY_TIMEOUT, drain).await.ok()
}

async fn send_events(mut pending: Mailbox<SocketEvent>, mut to_node: WriteHalf<'_>) {
    while let Some(event) = pending.next().await {
        // If the node has closed the channel, its last frames are still written.
        let _closed = link::send(&mut to_node, &event).await;
    }
}

/// Queues the node's frames until it has no more or the queue is full, and then gives the client time to read them.
async fn queue_frames(from_node: ReadHalf<'_>, frames: MailboxSender<Frame>) {
    let mut from_node = BufReader::new(from_node);
    while let Ok(frame) = link::receive(&mut from_node, usize::MAX).await
        && frames.try_send(frame).is_ok()
    {}
    drop(frames);
    tokio::time::sleep(CLOSE_SEND_TIMEOUT).await;
}

/// Forwards received frames to the node. Returns the close code to report to it, and the close frame still to be sent to
/// the client.
async fn read_frames(
    state: &HttpState,
    events: &MailboxSender<SocketEvent>,
    stream: &mut SplitStream<WebSocket>,
) -> (Option<u16>, Option<CloseFrame>) {
    let fault = |CloseReason { code, reason }| {
        (
            Some(code),
            Some(CloseFrame {
                code,
                reason: reason.into(),
            }),
        )
    };
    let mut limiter = TokenBucket::default();
    loop {
        // Control frames also cost hub time, so throttle a client that sends too many frames of any type.
        while let Err(wait) =
            limiter.take_or_retry_after(RECEIVED_FRAME_RATE_LIMIT, state.clock.now())
        {
            tokio::time::sleep(wait).await;
        }
        let event = match stream.next().await {
            Some(Ok(Message::Text(text))) => SocketEvent::Text(rewrite_request(state, &text)),
            Some(Ok(Message::Pong(number))) => {
                SocketEvent::Pong((*number).try_into().map_or(0, u64::from_be_bytes))
            }
            // The WebSocket library sends the pong. For the hub, a ping only shows activity and acknowledges no
            // message.
            Some(Ok(Message::Ping(_))) => SocketEvent::Pong(0),
            Some(Ok(Message::Binary(_))) => return fault(CloseReason::BINARY_FRAME),
            Some(Ok(Message::Close(frame))) => return (frame.map(|frame| frame.code), None),
            Some(Err(error)) => return close_reason_for_error(&error).map_or((None, None), fault),
            None => return (None, None),
        };
        let _open_while_this_runs = events.send(event).await;
    }
}

/// Writes a client's request anew, so that the node parses no malformed text. A valid ticket is used up, and replaced by
/// its key.
fn rewrite_request(state: &HttpState, text: &str) -> String {
    let Ok(mut request) = serde_json::from_str::<Value>(text) else {
        return String::new();
    };
    if let Some(fields) = request.as_object_mut()
        && !fields.get("api_key").is_some_and(Value::is_string)
        && let Some(ticket) = fields.get("ticket").and_then(Value::as_str)
        && let Some((key, end)) = state.unused_websocket_tickets.lock().remove(ticket)
        && state.clock.now() < end
    {
        fields.insert("api_key".to_owned(), key.into());
    }
    request.to_string()
}

/// The close code for an error caused by the client; `None` for a network error.
fn close_reason_for_error(error: &axum::Error) -> Option<CloseReason> {
    use tokio_tungstenite::tungstenite::error::ProtocolError::ResetWithoutClosingHandshake;
    let error = error.source()?.downcast_ref::<Error>()?;
    if matches!(error, Error::Capacity(_)) {
        Some(CloseReason::TOO_BIG)
    } else if matches!(error, Error::Utf8(_)) {
        Some(CloseReason::NOT_UTF8)
    } else {
        matches!(error, Error::Protocol(why) if *why != ResetWithoutClosingHandshake)
            .then_some(CloseReason::PROTOCOL_ERROR)
    }
}

/// Writes queued frames to the socket. Returns the close frame to send, if the node has requested one.
async fn write_frames(
    events: &MailboxSender<SocketEvent>,
    mut queued: Mailbox<Frame>,
    sink: &mut SplitSink<WebSocket, Message>,
) -> Option<CloseFrame> {
    loop {
        let (mut next, mut flushed) = (Some(queued.next().await?), None);
        while let Some(frame) = next {
            let message = match frame {
                Frame::Text(seq, text) => {
                    flushed = seq.or(flushed);
                    Message::text(&*text)
                }
                Frame::Ping(number) => Message::Ping(number.to_be_bytes().to_vec().into()),
                Frame::Close(code, reason) => {
                    return Some(CloseFrame {
                        code,
                        reason: reason.into(),
                    });
                }
            };
            sink.feed(message).await.ok()?;
            next = queued.try_next();
        }
        sink.flush().await.ok()?;
        if let Some(seq) = flushed {
            events.send(SocketEvent::Flushed(seq)).await.ok()?;
        }
    }
}
