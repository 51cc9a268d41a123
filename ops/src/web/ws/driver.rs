//! The I/O driver of [`recovery::Hub`]: owns the channels to all WebSockets and exchanges messages with the
//! peer.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use recovery::{Action, ConnectionId, Event, Hub, Moment, Principal, Role, Wanted};
use runtime::{Clock, Mailbox, Outlet};
use tokio::sync::{oneshot, watch};
use tokio::time::MissedTickBehavior;
use types::Instant;
use types::access::{Capability, Holder};

use super::snapshots::SnapshotSource;
use crate::web::context::{Context, DriverMessage, Frame, SocketHandle, Status};
use crate::web::port::Settings;

/// Posts that wait for the driver. Who has one more waits: for a client, that is TCP's back pressure.
const MAILBOX_CAPACITY: usize = 256;
/// Between two looks at the other node and at what is wanted, and at who may still do what.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const POLLS_PER_ACCESS_CHECK: u32 = 10;
/// For the other node to hear the farewell, and for clients to be told.
const SHUTDOWN_GRACE: Duration = Duration::from_millis(500);

pub(in crate::web) struct Driver {
    context: Arc<Context>,
    status: watch::Sender<Status>,
    hub: Hub,
    settings: Arc<Settings>,
    lines: BTreeMap<ConnectionId, SocketHandle>,
    /// Connections and letters that have come.
    count: u64,
    /// Letters and questions for the past, each until what has come of it.
    errands: FuturesUnordered<BoxFuture<'static, Event>>,
    answers: BTreeMap<u64, oneshot::Sender<Vec<u8>>>,
    wanted: watch::Sender<Wanted>,
    glances: u32,
    /// What the hub has last heard of that.
    given_way: Option<Instant>,
}

pub(in crate::web) fn mailbox() -> (Outlet<DriverMessage>, Mailbox<DriverMessage>) {
    runtime::mailbox::mailbox(MAILBOX_CAPACITY)
}

pub(in crate::web) fn random() -> Option<[u8; 32]> {
    ring::rand::generate(&ring::rand::SystemRandom::new())
        .ok()
        .map(ring::rand::Random::expose)
}

pub(in crate::web) fn principal(holder: Holder, clock: Clock) -> Principal {
    let role = if holder.caller.is_administrator() {
        Role::Admin
    } else if holder.caller.may(Capability::ConfigRead) {
        Role::Operator
    } else {
        Role::Viewer
    };
    let ends_in = holder.until_unix_s.map(|until| {
        Duration::from_secs(until).saturating_sub(Duration::from_millis(clock.unix_millis()))
    });
    Principal {
        id: holder.id,
        name: holder.caller.name,
        role,
        ends_in,
    }
}

fn moment(clock: Clock) -> Moment {
    Moment {
        at: clock.now(),
        unix_ms: clock.unix_millis(),
    }
}

impl Driver {
    pub(in crate::web) fn new(
        context: &Arc<Context>,
        status: watch::Sender<Status>,
    ) -> Result<(Self, watch::Receiver<Wanted>), String> {
        let (settings, (wanted, receiver)) =
            (context.settings(), watch::channel(Wanted::default()));
        let driver = Self {
            context: Arc::clone(context),
            status,
            hub: Hub::new(
                settings.site.clone(),
                &random().ok_or("the system random number generator failed")?,
                moment(context.clock),
            ),
            settings,
            lines: BTreeMap::new(),
            count: 0,
            errands: FuturesUnordered::new(),
            answers: BTreeMap::new(),
            wanted,
            glances: 0,
            given_way: None,
        };
        Ok((driver, receiver))
    }

    /// Until it is told to leave.
    pub(in crate::web) async fn run(mut self, mut posts: Mailbox<DriverMessage>) {
        let (clock, mut glance) = (self.context.clock, tokio::time::interval(POLL_INTERVAL));
        glance.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            // Cancel safe: nothing is taken until one of them wins. A receipt that is here counts before its deadline does.
            tokio::select! {
                biased;
                Some(event) = self.errands.next() => self.handle(event),
                () = clock.wait_until(self.hub.next_deadline()) => self.handle(Event::Tick),
                _ = glance.tick() => self.poll_node(),
                post = posts.next() => match post {
                    Some(DriverMessage::Event(event)) => self.handle(event),
                    Some(DriverMessage::Opened(address, line, name)) => self.open(address, line, name),
                    Some(DriverMessage::Letter(letter, answer)) => self.read(&letter, answer),
                    Some(DriverMessage::Leave) | None => break,
                },
            }
        }
        self.handle(Event::Leave);
        drop(posts);
        let heard = futures::future::join(self.errands.count(), self.context.sockets.closed());
        let _or_late = tokio::time::timeout(SHUTDOWN_GRACE, heard).await;
    }

    fn open(&mut self, address: IpAddr, line: SocketHandle, name: oneshot::Sender<ConnectionId>) {
        self.count += 1;
        let id = ConnectionId(self.count);
        if name.send(id).is_ok() {
            self.lines.insert(id, line);
            self.handle(Event::Opened(id, address));
        }
    }

    fn read(&mut self, letter: &[u8], answer: oneshot::Sender<Vec<u8>>) {
        if let Ok(letter) = serde_json::from_slice(letter) {
            self.count += 1;
            self.answers.insert(self.count, answer);
            self.handle(Event::Asked(self.count, letter));
        }
    }

    fn poll_node(&mut self) {
        self.handle(Event::Peer(self.context.port.peer()));
        let given_way = self.context.port.given_way();
        if std::mem::replace(&mut self.given_way, given_way) != given_way {
            self.handle(Event::GivenWay(given_way));
        }
        let wanted = self.hub.wanted();
        self.wanted
            .send_if_modified(|before| std::mem::replace(before, wanted) != *before);
        self.glances = self.glances.wrapping_add(1);
        if !self.glances.is_multiple_of(POLLS_PER_ACCESS_CHECK) {
            return;
        }
        for id in self.hub.principals() {
            let now = self
                .context
                .port
                .holder(&id)
                .map(|holder| principal(holder, self.context.clock));
            self.handle(Event::Rights(id, now));
        }
        let settings = self.context.settings();
        if std::mem::replace(&mut self.settings, Arc::clone(&settings)) != settings {
            self.handle(Event::Configured(settings.site.clone()));
        }
        self.status
            .send_modify(|status| status.census = self.hub.census());
    }

    fn handle(&mut self, event: Event) {
        let mut events = vec![event];
        while let Some(event) = events.pop() {
            if let Event::Closed(id, _) = &event {
                self.lines.remove(id);
            }
            for action in self.hub.handle(event, moment(self.context.clock)) {
                events.extend(
                    self.perform(action)
                        .map(|cut_off| Event::Closed(cut_off, None)),
                );
            }
        }
    }

    /// Gives the connection that had no room for its frame. It gets none behind that one: a hole is worse than an end.
    fn perform(&mut self, action: Action) -> Option<ConnectionId> {
        let (id, frame) = match action {
            Action::Send(id, seq, text) => (id, Frame::Text(seq, text)),
            Action::Ping(id, number) => (id, Frame::Ping(number)),
            Action::Close(id, close) => {
                let _or_cut_off = self.lines.remove(&id)?.frames.offer(Frame::Close(close));
                return None;
            }
            Action::Ask(number, letter) => {
                let port = Arc::clone(&self.context.port);
                let asked = async move {
                    serde_json::from_slice(
                        &port.post(serde_json::to_vec(&letter).ok()?).await.ok()?,
                    )
                    .ok()
                };
                self.errands.push(Box::pin(
                    async move { Event::Answered(number, asked.await) },
                ));
                return None;
            }
            Action::Recall(recall) => {
                let context = Arc::clone(&self.context);
                self.errands.push(Box::pin(async move {
                    Event::Recalled(SnapshotSource(&context).past(&recall).await)
                }));
                return None;
            }
            Action::Answer(number, answer) => {
                let _or_gone = self
                    .answers
                    .remove(&number)?
                    .send(serde_json::to_vec(&answer).ok()?);
                return None;
            }
            Action::Record(attempt) => {
                self.context.port.recovered(&attempt);
                return None;
            }
        };
        self.lines.get(&id)?.frames.offer(frame).err()?;
        self.lines.remove(&id).map(|_| id)
    }
}
