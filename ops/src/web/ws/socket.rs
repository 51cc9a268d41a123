//! I/O for one WebSocket: converts frames to hub events and hub actions to frames.

use std::error::Error as _;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade};
use axum::extract::{FromRequestParts as _, Request, State};
use axum::response::Response;
use futures::stream::{SplitSink, SplitStream};
use futures::{SinkExt as _, StreamExt as _};
use recovery::{CloseReason, ConnectionId, Event, MAX_REQUEST_BYTES, PROTOCOL};
use runtime::Mailbox;
use runtime::mailbox::mailbox;
use tokio::sync::oneshot;
use tokio_tungstenite::tungstenite::Error;
use types::{Rate, TokenBucket};

use super::driver::to_principal;
use crate::web::context::{Frame, HubDriverMessage, ServerContext, WebSocketHandle};
use crate::web::problem::ProblemDetails;
use crate::web::state::{HttpState, client_address};

/// Capacity of a socket's outgoing frame queue. The hub has at most 64 sequenced messages in flight; a client that lets
/// pongs and errors fill the rest is disconnected.
const FRAME_QUEUE_CAPACITY: usize = 256;
/// Rate limit on received frames. It is well above the hub's command limit, so that the hub returns an error before
/// reads are throttled.
const RECEIVED_FRAME_RATE_LIMIT: Rate = Rate::per_second(100, 200);
/// Time allowed for sending the close frame to a client that has stopped reading.
const CLOSE_SEND_TIMEOUT: Duration = Duration::from_secs(20);
const CLOSE_REPLY_TIMEOUT: Duration = Duration::from_secs(1);

pub(in crate::web) async fn upgrade_to_websocket(
    State(state): State<Arc<HttpState>>,
    request: Request,
) -> Result<Response, ProblemDetails> {
    let address = client_address(&request);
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
    let context = &*state.context;
    let _counted = context.open_websocket_tracker.subscribe();
    let (frames, queued) = mailbox(FRAME_QUEUE_CAPACITY);
    let (open, closed) = oneshot::channel();
    let (id_sender, id_receiver) = oneshot::channel();
    let handle = WebSocketHandle {
        frames,
        _close_on_drop: open,
    };
    let opened = HubDriverMessage::Opened(address, handle, id_sender);
    context.websocket_hub_mailbox.send(opened).await.ok()?;
    let (id, (mut sink, mut stream)) = (id_receiver.await.ok()?, socket.split());
    let close_timeout = async {
        let _dropped = closed.await;
        tokio::time::sleep(CLOSE_SEND_TIMEOUT).await;
    };
    // Cancel safe: the connection ends when any branch completes.
    let (code, close) = tokio::select! {
        end = read_frames(state, id, &mut stream) => end,
        close = write_frames(context, id, queued, &mut sink) => (None, close),
        () = close_timeout => (None, None),
    };
    context.send_event_to_hub(Event::Closed(id, code)).await;
    if let Some(CloseReason { code, reason }) = close {
        let reason = reason.into();
        let frame = Message::Close(Some(CloseFrame { code, reason }));
        let sent = tokio::time::timeout(CLOSE_SEND_TIMEOUT, sink.send(frame)).await;
        sent.ok()?.ok()?;
    }
    // Drain the socket: closing it with unread data sends a reset, which can discard the last frames.
    let drain = async { while let Some(Ok(_)) = stream.next().await {} };
    tokio::time::timeout(CLOSE_REPLY_TIMEOUT, drain).await.ok()
}

/// Forwards received frames to the hub. Returns the close code to report to the hub, and the close frame still to be
/// sent to the client.
async fn read_frames(
    state: &HttpState,
    id: ConnectionId,
    stream: &mut SplitStream<WebSocket>,
) -> (Option<u16>, Option<CloseReason>) {
    let fault = |close: CloseReason| (Some(close.code), Some(close));
    let mut limiter = TokenBucket::default();
    loop {
        // Control frames also cost hub time, so throttle a client that sends too many frames of any type.
        while let Err(wait) =
            limiter.take_or_retry_after(RECEIVED_FRAME_RATE_LIMIT, state.context.clock.now())
        {
            tokio::time::sleep(wait).await;
        }
        let event = match stream.next().await {
            Some(Ok(Message::Text(text))) => {
                let request = recovery::Request::parse(&text);
                let credential = request.credential();
                let holder = credential.and_then(|it| state.authenticate_ws_credential(it));
                let principal = holder.map(|holder| to_principal(holder, state.context.clock));
                Event::ClientRequest(id, request, principal)
            }
            Some(Ok(Message::Pong(number))) => {
                Event::Pong(id, (*number).try_into().map_or(0, u64::from_be_bytes))
            }
            // The WebSocket library sends the pong. For the hub, a ping only shows activity and acknowledges no
            // message.
            Some(Ok(Message::Ping(_))) => Event::Pong(id, 0),
            Some(Ok(Message::Binary(_))) => return fault(CloseReason::BINARY_FRAME),
            Some(Ok(Message::Close(frame))) => return (frame.map(|frame| frame.code), None),
            Some(Err(error)) => return close_reason_for_error(&error).map_or((None, None), fault),
            None => return (None, None),
        };
        if state.context.send_event_to_hub(event).await.is_none() {
            // The driver has stopped. Let the writer finish the queued frames.
            return std::future::pending().await;
        }
    }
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

/// Writes queued frames to the socket. Returns the close frame to send, if the hub requested one.
async fn write_frames(
    context: &ServerContext,
    id: ConnectionId,
    mut queued: Mailbox<Frame>,
    sink: &mut SplitSink<WebSocket, Message>,
) -> Option<CloseReason> {
    loop {
        let (mut next, mut flushed) = (Some(queued.next().await?), None);
        while let Some(frame) = next {
            let message = match frame {
                Frame::Text(seq, text) => {
                    flushed = seq.or(flushed);
                    Message::text(&*text)
                }
                Frame::Ping(number) => Message::Ping(number.to_be_bytes().to_vec().into()),
                Frame::Close(close) => return Some(close),
            };
            sink.feed(message).await.ok()?;
            next = queued.try_next();
        }
        sink.flush().await.ok()?;
        if let Some(seq) = flushed {
            context.send_event_to_hub(Event::Flushed(id, seq)).await;
        }
    }
}
