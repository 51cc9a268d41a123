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
use recovery::{Bucket, Close, ConnectionId, Event, LARGEST_REQUEST, PROTOCOL};
use runtime::Mailbox;
use runtime::mailbox::mailbox;
use tokio::sync::oneshot;
use tokio_tungstenite::tungstenite::Error;

use super::driver::principal;
use crate::web::context::{Context, DriverMessage, Frame, SocketHandle};
use crate::web::problem::Problem;
use crate::web::state::{HttpState, address};

/// Frames that wait for the socket. The hub has 64 numbered ones under way at most; a client that lets pongs and errors pile up
/// beyond the rest is cut off.
const FRAMES: usize = 256;
/// Well above the hub's limit of commands, which answers before this holds back.
const FRAMES_PER_SECOND: u32 = 100;
/// For a client that has stopped reading to get as far as the close frame, and for the answer to that.
const LAST_FRAMES: Duration = Duration::from_secs(20);
const ANSWER: Duration = Duration::from_secs(1);

pub(in crate::web) async fn upgrade(
    State(state): State<Arc<HttpState>>,
    request: Request,
) -> Result<Response, Problem> {
    let address = address(&request);
    let (mut head, _) = request.into_parts();
    let upgrade = WebSocketUpgrade::from_request_parts(&mut head, &()).await;
    let upgrade = upgrade
        .map_err(|why| Problem::invalid(&why.body_text()))?
        .protocols([PROTOCOL]);
    if head.headers.contains_key("sec-websocket-protocol") && upgrade.selected_protocol().is_none()
    {
        return Err(Problem::invalid(&format!(
            "the only subprotocol is {PROTOCOL}"
        )));
    }
    let upgrade = upgrade
        .max_message_size(LARGEST_REQUEST)
        .max_frame_size(LARGEST_REQUEST);
    let upgrade = upgrade
        .read_buffer_size(4 << 10)
        .write_buffer_size(16 << 10)
        .max_write_buffer_size(1 << 20);
    Ok(upgrade
        .on_upgrade(async move |socket| run(&state, socket, address).await.unwrap_or_default()))
}

async fn run(state: &HttpState, socket: WebSocket, address: IpAddr) -> Option<()> {
    let context = &*state.context;
    let _counted = context.sockets.subscribe();
    let ((frames, queued), (open, closed), (name, named)) =
        (mailbox(FRAMES), oneshot::channel(), oneshot::channel());
    context
        .driver
        .send(DriverMessage::Opened(
            address,
            SocketHandle {
                frames,
                _open: open,
            },
            name,
        ))
        .await
        .ok()?;
    let (id, (mut sink, mut stream)) = (named.await.ok()?, socket.split());
    let given_up = async {
        let _dropped = closed.await;
        tokio::time::sleep(LAST_FRAMES).await;
    };
    // Cancel safe: the connection ends with any of them.
    let (code, close) = tokio::select! {
        end = read(state, id, &mut stream) => end,
        close = write(context, id, queued, &mut sink) => (None, close),
        () = given_up => (None, None),
    };
    let _or_gone = context
        .driver
        .send(DriverMessage::Event(Event::Closed(id, code)))
        .await;
    if let Some(Close { code, reason }) = close {
        let frame = Message::Close(Some(CloseFrame {
            code,
            reason: reason.into(),
        }));
        tokio::time::timeout(LAST_FRAMES, sink.send(frame))
            .await
            .ok()?
            .ok()?;
    }
    // A socket that is closed with something unread is reset, and its last frames may be lost with that.
    tokio::time::timeout(ANSWER, async {
        while let Some(Ok(_)) = stream.next().await {}
    })
    .await
    .ok()
}

/// Ends with the code that counts for the session, and with what the client is still to be told.
async fn read(
    state: &HttpState,
    id: ConnectionId,
    stream: &mut SplitStream<WebSocket>,
) -> (Option<u16>, Option<Close>) {
    let fault = |close: Close| (Some(close.code), Some(close));
    let mut pace = Bucket::default();
    loop {
        // Control frames too cost the hub its time: who sends more than any client needs is read more slowly.
        while let Err(wait) = pace.take(FRAMES_PER_SECOND, state.context.clock.now()) {
            tokio::time::sleep(wait).await;
        }
        let event = match stream.next().await {
            Some(Ok(Message::Text(text))) => {
                let request = recovery::Request::read(&text);
                let holder = request.credential().and_then(|shown| state.redeem(shown));
                Event::Said(
                    id,
                    request,
                    holder.map(|holder| principal(holder, state.context.clock)),
                )
            }
            Some(Ok(Message::Pong(number))) => {
                Event::Pong(id, (*number).try_into().map_or(0, u64::from_be_bytes))
            }
            // It is answered below; to the hub it is a sign of life that proves nothing.
            Some(Ok(Message::Ping(_))) => Event::Pong(id, 0),
            Some(Ok(Message::Binary(_))) => return fault(Close::BINARY),
            Some(Ok(Message::Close(frame))) => return (frame.map(|frame| frame.code), None),
            Some(Err(error)) => return blame(&error).map_or((None, None), fault),
            None => return (None, None),
        };
        if state
            .context
            .driver
            .send(DriverMessage::Event(event))
            .await
            .is_err()
        {
            // What the driver has said last is still to be written.
            return std::future::pending().await;
        }
    }
}

/// What the client has done wrong, if the network has not.
fn blame(error: &axum::Error) -> Option<Close> {
    use tokio_tungstenite::tungstenite::error::ProtocolError::ResetWithoutClosingHandshake;
    let error = error.source()?.downcast_ref::<Error>()?;
    if matches!(error, Error::Capacity(_)) {
        Some(Close::TOO_BIG)
    } else if matches!(error, Error::Utf8(_)) {
        Some(Close::NOT_UTF8)
    } else {
        matches!(error, Error::Protocol(why) if *why != ResetWithoutClosingHandshake)
            .then_some(Close::PROTOCOL)
    }
}

/// Ends with the close frame that is due, if one is.
async fn write(
    context: &Context,
    id: ConnectionId,
    mut queued: Mailbox<Frame>,
    sink: &mut SplitSink<WebSocket, Message>,
) -> Option<Close> {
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
            let _or_gone = context
                .driver
                .send(DriverMessage::Event(Event::Flushed(id, seq)))
                .await;
        }
    }
}
