//! The I/O driver of [`recovery::Hub`]: owns the channels to all WebSockets and exchanges messages with the
//! peer.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use recovery::{
    Action, ClockReading, ConnectionId, Event, Hub, HubStats, Principal, Role, SubscribedChannels,
};
use runtime::{Clock, Mailbox, MailboxSender, watch};
use tokio::sync::oneshot;
use types::Instant;
use types::access::{AuthenticatedClient, Capability};

use super::snapshots::SnapshotSource;
use crate::web::context::{HubDriverMessage, ServerContext, ServerStatus, WebSocketHandle};
use crate::web::link::Frame;
use crate::web::port::WebSettings;

/// Capacity of the driver's mailbox. When it is full, senders wait, which clients see as TCP backpressure.
const MAILBOX_CAPACITY: usize = 256;
/// Interval for polling the peer's liveness and the required channels while the hub has clients or sessions.
const NODE_STATE_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Interval for polling the node's state and running the hub's timers while the hub has no clients or sessions.
const POLL_INTERVAL_WITHOUT_CLIENTS: Duration = Duration::from_secs(1);
/// Interval for checking the clients' permissions and publishing the statistics.
const PERMISSION_RECHECK_INTERVAL: Duration = Duration::from_millis(500);
const SHUTDOWN_GRACE: Duration = Duration::from_millis(500);

pub(in crate::web) struct HubDriver {
    context: Arc<ServerContext>,
    status: watch::Sender<ServerStatus>,
    hub: Hub,
    settings: Arc<WebSettings>,
    sockets: BTreeMap<ConnectionId, WebSocketHandle>,
    /// Counter that numbers the connections and the peer's requests.
    last_id: u64,
    /// Peer requests and backfill queries in progress. Each yields its result as a hub event.
    pending_queries: FuturesUnordered<BoxFuture<'static, Event>>,
    peer_replies: BTreeMap<u64, oneshot::Sender<Vec<u8>>>,
    required_channels: watch::Sender<SubscribedChannels>,
    /// Whether the hub has no connection, session or replica.
    is_idle: bool,
    poll_at: Instant,
    access_check_at: Instant,
    /// The switchover time last reported to the hub.
    switched_over_at: Option<Instant>,
}

pub(in crate::web) fn driver_mailbox()
-> (MailboxSender<HubDriverMessage>, Mailbox<HubDriverMessage>) {
    runtime::mailbox::mailbox(MAILBOX_CAPACITY)
}

pub(in crate::web) fn random_secret() -> Option<[u8; 32]> {
    let random = ring::rand::generate(&ring::rand::SystemRandom::new());
    random.ok().map(ring::rand::Random::expose)
}

pub(in crate::web) fn to_principal(holder: AuthenticatedClient, clock: Clock) -> Principal {
    let role = if holder.caller.is_administrator() {
        Role::Admin
    } else if holder.caller.has_capability(Capability::ConfigRead) {
        Role::Operator
    } else {
        Role::Viewer
    };
    let ends_in = holder.expires_unix_s.map(|until| {
        Duration::from_secs(until).saturating_sub(Duration::from_millis(clock.unix_millis()))
    });
    Principal {
        id: holder.id,
        name: holder.caller.name,
        role,
        ends_in,
    }
}

const fn has_no_clients_or_sessions(stats: &HubStats) -> bool {
    stats.connections
        + stats.detached_sessions
        + stats.pending_recoveries
        + stats.peer_session_replicas
        == 0
}

fn read_clock(clock: Clock) -> ClockReading {
    ClockReading {
        at: clock.now(),
        unix_ms: clock.unix_millis(),
    }
}

impl HubDriver {
    pub(in crate::web) fn new(
        context: &Arc<ServerContext>,
        status: watch::Sender<ServerStatus>,
    ) -> Result<(Self, watch::Receiver<SubscribedChannels>), String> {
        let settings = context.settings();
        let (required_channels, receiver) = watch::channel(SubscribedChannels::default());
        let seed = random_secret().ok_or("the system random number generator failed")?;
        let driver = Self {
            context: Arc::clone(context),
            status,
            hub: Hub::new(settings.hub.clone(), &seed, read_clock(context.clock)),
            settings,
            sockets: BTreeMap::new(),
            last_id: 0,
            pending_queries: FuturesUnordered::new(),
            peer_replies: BTreeMap::new(),
            required_channels,
            is_idle: true,
            poll_at: Instant::START,
            access_check_at: Instant::START,
            switched_over_at: None,
        };
        Ok((driver, receiver))
    }

    /// Runs the event loop until the driver receives the shutdown message.
    pub(in crate::web) async fn run(mut self, mut messages: Mailbox<HubDriverMessage>) {
        let clock = self.context.clock;
        loop {
            let hub_deadline = self.hub.next_deadline().filter(|_| !self.is_idle);
            // Cancel safe: no branch consumes anything until it completes. Biased, so that a received acknowledgement
            // is handled before its deadline.
            tokio::select! {
                biased;
                Some(event) = self.pending_queries.next() => self.handle_event(event),
                () = clock.wait_until(hub_deadline) => self.handle_event(Event::Tick),
                () = clock.wait_until(Some(self.poll_at)) => self.run_periodic_hub_updates(),
                message = messages.next() => match message {
                    Some(HubDriverMessage::Event(event)) => self.handle_event(event),
                    Some(HubDriverMessage::Opened(address, socket, name)) => self.register_socket(address, socket, name),
                    Some(HubDriverMessage::PeerRequest(request, answer)) => self.handle_peer_request(&request, answer),
                    Some(HubDriverMessage::Shutdown) | None => break,
                },
            }
        }
        self.handle_event(Event::Shutdown);
        drop(messages);
        let closed = self.context.open_websocket_tracker.closed();
        let drained = futures::future::join(self.pending_queries.count(), closed);
        let _timed_out = tokio::time::timeout(SHUTDOWN_GRACE, drained).await;
    }

    fn register_socket(
        &mut self,
        address: IpAddr,
        socket: WebSocketHandle,
        name: oneshot::Sender<ConnectionId>,
    ) {
        self.last_id += 1;
        let id = ConnectionId(self.last_id);
        if name.send(id).is_ok() {
            self.sync_node_state_if_idle();
            self.sockets.insert(id, socket);
            self.handle_event(Event::Opened(id, address));
            self.leave_idle_mode_if_hub_in_use();
        }
    }

    fn handle_peer_request(&mut self, request: &[u8], answer: oneshot::Sender<Vec<u8>>) {
        if let Ok(request) = serde_json::from_slice(request) {
            self.sync_node_state_if_idle();
            self.last_id += 1;
            self.peer_replies.insert(self.last_id, answer);
            self.handle_event(Event::PeerRequestReceived(self.last_id, request));
            self.leave_idle_mode_if_hub_in_use();
        }
    }

    /// Updates an idle hub with the peer's liveness and the settings, because its copy of them can be a second old.
    fn sync_node_state_if_idle(&mut self) {
        if self.is_idle {
            self.sync_node_state_to_hub();
        }
    }

    fn leave_idle_mode_if_hub_in_use(&mut self) {
        if self.is_idle && !has_no_clients_or_sessions(&self.hub.stats()) {
            (self.is_idle, self.poll_at) = (false, Instant::START);
        }
    }

    fn run_periodic_hub_updates(&mut self) {
        let clock = self.context.clock;
        self.sync_node_state_to_hub();
        if self.is_idle {
            self.handle_event(Event::Tick);
        }
        if clock.now() >= self.access_check_at {
            self.access_check_at = clock.now() + PERMISSION_RECHECK_INTERVAL;
            for id in self.hub.principal_ids() {
                let holder = self.context.node_services.client_by_credential_id(&id);
                let updated = holder.map(|it| to_principal(it, clock));
                self.handle_event(Event::PrincipalUpdated(id, updated));
            }
            let stats = self.hub.stats();
            self.is_idle = has_no_clients_or_sessions(&stats);
            self.status
                .send_modify(|status| status.websocket_stats = stats);
        }
        self.required_channels
            .send_if_changed(self.hub.subscribed_channels());
        self.poll_at = if self.is_idle {
            clock.next_tick(POLL_INTERVAL_WITHOUT_CLIENTS)
        } else {
            clock.now() + NODE_STATE_POLL_INTERVAL
        };
    }

    fn sync_node_state_to_hub(&mut self) {
        self.handle_event(Event::Peer(self.context.node_services.peer_liveness()));
        let switched_over_at = self.context.node_services.last_switchover_at();
        if std::mem::replace(&mut self.switched_over_at, switched_over_at) != switched_over_at {
            self.handle_event(Event::SwitchedOver(switched_over_at));
        }
        let settings = self.context.settings();
        if std::mem::replace(&mut self.settings, Arc::clone(&settings)) != settings {
            self.handle_event(Event::Configured(settings.hub.clone()));
        }
    }

    fn handle_event(&mut self, event: Event) {
        let mut events = vec![event];
        while let Some(event) = events.pop() {
            if let Event::Closed(id, _) = &event {
                self.sockets.remove(id);
            }
            for action in self.hub.handle(event, read_clock(self.context.clock)) {
                let overflowed = self.perform_action(action);
                events.extend(overflowed.map(|id| Event::Closed(id, None)));
            }
        }
    }

    /// Performs `action`. Returns the ID of a connection whose frame queue is full. That connection is dropped, because
    /// skipping a frame would leave a gap.
    fn perform_action(&mut self, action: Action) -> Option<ConnectionId> {
        let (id, frame) = match action {
            Action::Send(id, seq, text) => (id, Frame::Text(seq, text)),
            Action::Ping(id, number) => (id, Frame::Ping(number)),
            Action::Close(id, close) => {
                let _queue_full = self
                    .sockets
                    .remove(&id)?
                    .frames
                    .try_send(Frame::Close(close.code, close.reason.to_owned()));
                return None;
            }
            Action::SendPeerRequest(number, request) => {
                let port = Arc::clone(&self.context.node_services);
                let asked = async move {
                    let request = serde_json::to_vec(&request).ok()?;
                    serde_json::from_slice(&port.send_to_peer(request).await.ok()?).ok()
                };
                self.pending_queries.push(Box::pin(async move {
                    Event::PeerReplyReceived(number, asked.await)
                }));
                return None;
            }
            Action::QueryBackfill(query) => {
                let context = Arc::clone(&self.context);
                self.pending_queries.push(Box::pin(async move {
                    Event::BackfillResult(SnapshotSource(&context).read_backfill(&query).await)
                }));
                return None;
            }
            Action::SendPeerReply(number, answer) => {
                let sender = self.peer_replies.remove(&number)?;
                let _receiver_gone = sender.send(serde_json::to_vec(&answer).ok()?);
                return None;
            }
            Action::AuditRecovery(attempt) => {
                self.context
                    .node_services
                    .record_websocket_recovery(&attempt);
                return None;
            }
        };
        self.sockets.get(&id)?.frames.try_send(frame).err()?;
        self.sockets.remove(&id).map(|_| id)
    }
}
