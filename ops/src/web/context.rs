//! State shared by the HTTPS server's tasks, and the messages between them.

use std::net::IpAddr;
use std::sync::Arc;

use recovery::{ConnectionId, Event, HubStats};
use runtime::{Clock, MailboxSender, watch};
use tokio::sync::oneshot;

use super::link::Frame;
use super::port::{WebBackend, WebSettings};
use crate::backend::slot::BackendSlot;

/// Counts the REST calls in progress: each call holds a receiver of this channel.
pub(super) type InProgressCallCounter = watch::Sender<()>;

#[derive(Clone, Debug, Default)]
pub(super) struct ServerStatus {
    pub(super) websocket_hub_mailbox: Option<MailboxSender<HubDriverMessage>>,
    pub(super) websocket_stats: HubStats,
    pub(super) calls_in_progress: InProgressCallCounter,
    pub(super) listen_error: Option<String>,
    /// Why the web process has ended, until its successor answers.
    pub(super) process_failure: Option<String>,
}

/// State shared by all tasks of the HTTPS server.
pub(super) struct ServerContext {
    pub(super) node_services: Arc<dyn WebBackend>,
    pub(super) backend_slot: BackendSlot,
    pub(super) clock: Clock,
    pub(super) certificates: super::CertificateChannels,
    pub(super) settings: watch::Receiver<WebSettings>,
    pub(super) websocket_hub_mailbox: MailboxSender<HubDriverMessage>,
    /// Each open WebSocket holds a receiver of this channel, so that shutdown can wait for the last one to close.
    pub(super) open_websocket_tracker: watch::Sender<()>,
    pub(super) calls_in_progress: InProgressCallCounter,
}

impl ServerContext {
    pub(super) fn settings(&self) -> Arc<WebSettings> {
        self.settings.get()
    }

    /// Passes `event` to the hub. Returns `None` if the driver has stopped.
    pub(super) async fn send_event_to_hub(&self, event: Event) -> Option<()> {
        self.websocket_hub_mailbox
            .send(HubDriverMessage::Event(event))
            .await
            .ok()
    }
}

#[derive(Debug)]
pub(super) enum HubDriverMessage {
    /// A client has completed the WebSocket upgrade. The driver replies with its connection ID.
    Opened(IpAddr, WebSocketHandle, oneshot::Sender<ConnectionId>),
    Event(Event),
    /// An encoded request from the peer's hub, with the channel for the reply.
    PeerRequest(Vec<u8>, oneshot::Sender<Vec<u8>>),
    Shutdown,
}

/// The driver's handle to one WebSocket.
#[derive(Debug)]
pub(super) struct WebSocketHandle {
    pub(super) frames: MailboxSender<Frame>,
    /// Dropping this closes the socket, even if it is blocked in a write.
    pub(super) _close_on_drop: oneshot::Sender<()>,
}
