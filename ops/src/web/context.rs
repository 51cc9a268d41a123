//! State shared by the HTTPS server's tasks, and the messages between them.

use std::net::IpAddr;
use std::sync::Arc;

use recovery::{Census, Close, ConnectionId, Event};
use runtime::{Clock, Outlet};
use tokio::sync::{oneshot, watch};

use super::port::{Settings, WebPort};
use crate::backend::slot::NodeSlot;

/// Each REST call subscribes while it is answered.
pub(super) type Calls = watch::Sender<()>;

#[derive(Debug, Default)]
pub(super) struct Status {
    pub(super) driver: Option<Outlet<DriverMessage>>,
    pub(super) census: Census,
    pub(super) calls: Calls,
    pub(super) trouble: Option<String>,
}

/// State shared by all tasks of the HTTPS server.
pub(super) struct Context {
    pub(super) port: Arc<dyn WebPort>,
    pub(super) place: NodeSlot,
    pub(super) clock: Clock,
    pub(super) settings: watch::Receiver<Arc<Settings>>,
    pub(super) driver: Outlet<DriverMessage>,
    /// Each WebSocket subscribes, so that the end of the last one can be waited for.
    pub(super) sockets: watch::Sender<()>,
    pub(super) calls: Calls,
}

impl Context {
    pub(super) fn settings(&self) -> Arc<Settings> {
        Arc::clone(&self.settings.borrow())
    }
}

#[derive(Debug)]
pub(super) enum DriverMessage {
    /// A client has upgraded, and is told its number.
    Opened(IpAddr, SocketHandle, oneshot::Sender<ConnectionId>),
    Event(Event),
    /// Of the other node, with the way back.
    Letter(Vec<u8>, oneshot::Sender<Vec<u8>>),
    Leave,
}

/// The driver's handle to one WebSocket.
#[derive(Debug)]
pub(super) struct SocketHandle {
    pub(super) frames: Outlet<Frame>,
    /// Dropped, it reaches a socket that is stuck in a write too.
    pub(super) _open: oneshot::Sender<()>,
}

/// An outgoing WebSocket frame.
#[derive(Debug)]
pub(super) enum Frame {
    Text(Option<u64>, Arc<str>),
    Ping(u64),
    Close(Close),
}
