//! Connects the `multicast` crate to the configuration, the data plane, pimd and the peer.

use std::sync::Arc;
use std::time::Duration;

use ::multicast::{Family, Output, PimState, Router, Snapshot};
use forwarding::model::plan::Topology;
use forwarding::{PuntService, Punted, Subscription};
use futures::FutureExt as _;
use futures::future::{BoxFuture, OptionFuture};
use runtime::actor::{Actor, Event};
use runtime::{Clock, Subsystem, watch};
use types::{DropReason, GroupId, Instant};
use wire::Frame;
use wire::membership::Message;

use crate::configuration::running::RunningConfig;
use crate::peer::replicator::{Outcome, Replicator, Stream};
use crate::peer::rpc::{PeerClient, Request};
use crate::plan;
use crate::roles::Roles;
use crate::routing::RoutingSnapshot;

/// The shortest time between two polls of the router. It limits the rate of frames and of new tables.
const POLL_PAUSE: Duration = Duration::from_millis(20);
const PIMD_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A snapshot also renews the timers of the standby's memberships.
const SNAPSHOT_INTERVAL: Duration = Duration::from_secs(1);
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Default)]
pub(crate) struct Multicast {
    router: watch::Sender<Router>,
    peer_snapshot: watch::Sender<Snapshot>,
}

impl Multicast {
    /// The state after the last poll.
    pub(crate) fn router(&self) -> Arc<Router> {
        self.router.get()
    }

    /// Passes the peer's snapshot to the actor. It replaces an earlier one that is still waiting.
    pub(crate) fn install(&self, snapshot: Snapshot) {
        self.peer_snapshot.send(snapshot);
    }

    pub(crate) fn start(&self, ctx: Context, replicator: &Replicator, subsystem: &mut Subsystem) {
        let (clock, (table_changes, changes)) = (ctx.clock, watch::channel(()));
        let stream = SnapshotStream {
            handle: self.clone(),
            changes,
            peer: ctx.peer.clone(),
            clock,
        };
        replicator.spawn(stream, subsystem);
        let actor = MulticastActor {
            router: Router::default(),
            published: self.router.clone(),
            table_changes,
            peer_snapshot: self.peer_snapshot.subscribe(),
            frames: ctx.data_plane.punt().subscribe(PuntService::Membership),
            topology_changes: ctx.data_plane.topology_changes(),
            role_changes: ctx.roles.changes(),
            topology: None,
            pimd_query: None,
            next_pimd_query: None,
            next_poll: None,
            pause_end: Instant::START,
            ctx,
        };
        subsystem.spawn_actor("multicast", clock, actor);
    }
}

pub(crate) struct Context {
    pub(crate) clock: Clock,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) roles: Roles,
    pub(crate) peer: PeerClient,
    pub(crate) running: watch::Receiver<RunningConfig>,
    pub(crate) routing: watch::Receiver<RoutingSnapshot>,
}

enum Input {
    Frame(Punted),
    Commit,
    /// The topology, a role or the routing stack has changed.
    Environment,
    PeerSnapshot,
    Pimd(PimdReply),
}

struct PimdReply {
    process: u32,
    asked_at: Instant,
    state: Option<PimState>,
}

struct MulticastActor {
    ctx: Context,
    router: Router,
    published: watch::Sender<Router>,
    table_changes: watch::Sender<()>,
    peer_snapshot: watch::Receiver<Snapshot>,
    frames: Subscription,
    topology_changes: watch::Receiver<()>,
    role_changes: watch::Receiver<()>,
    /// The topology that the plan was compiled for.
    topology: Option<Arc<Topology>>,
    pimd_query: Option<BoxFuture<'static, PimdReply>>,
    next_pimd_query: Option<Instant>,
    next_poll: Option<Instant>,
    pause_end: Instant,
}

impl Actor for MulticastActor {
    type Message = Input;

    async fn receive(&mut self) -> Option<Input> {
        let plan = self.router.plan();
        // Cancel safe: a frame is taken only when its branch wins, and the query stays in `self`.
        Some(tokio::select! {
            punted = self.frames.next() => Input::Frame(punted),
            Ok(()) = self.ctx.running.changed() => Input::Commit,
            Ok(()) = self.topology_changes.changed() => Input::Environment,
            Ok(()) = self.role_changes.changed(), if !plan.is_empty() => Input::Environment,
            Ok(()) = self.ctx.routing.changed(), if plan.pim.is_some() => Input::Environment,
            Ok(()) = self.peer_snapshot.changed() => Input::PeerSnapshot,
            Some(reply) = OptionFuture::from(self.pimd_query.as_mut()) => Input::Pimd(reply),
        })
    }

    fn deadline(&self) -> Option<Instant> {
        self.next_poll.into_iter().chain(self.next_pimd_query).min()
    }

    async fn handle(&mut self, event: Event<Input>, now: Instant) {
        if matches!(event, Event::Message(Input::Commit)) {
            self.topology = None;
        }
        self.configure(now);
        match event {
            Event::Message(Input::Frame(punted)) => {
                if let Err(reason) = self.receive_frame(&punted, now) {
                    self.ctx.data_plane.punt().count_drop(reason);
                }
            }
            Event::Message(Input::PeerSnapshot) => {
                let snapshot = self.peer_snapshot.get_and_update();
                self.router.install(Snapshot::clone(&snapshot), now);
            }
            Event::Message(Input::Pimd(reply)) => self.receive_pimd(reply, now),
            Event::Message(Input::Commit | Input::Environment)
            | Event::Started
            | Event::Deadline => {}
        }
        self.query_pimd(now);
        self.next_poll = Some(self.pause_end);
        if now >= self.pause_end {
            self.poll(now);
        }
    }
}

impl MulticastActor {
    /// Compiles the plan after a commit or a change of the topology, which also follows devices and leases.
    fn configure(&mut self, now: Instant) {
        let topology = self.ctx.data_plane.punt().topology();
        if (self.topology.as_ref()).is_some_and(|it| Arc::ptr_eq(it, &topology)) {
            return;
        }
        let valid = Arc::clone(&self.ctx.running.get().valid);
        let router = valid.router(&self.ctx.peer.site.router);
        let plan = router.map(|it| plan::multicast::compile(valid.authority(), it, &topology));
        let plan = Arc::new(plan.unwrap_or_default());
        self.router.configure(Arc::clone(&plan), now);
        self.frames.set_filter(move |it| {
            let link = (it.interface.giid, Family::of(it.ip.src));
            plan.links.contains_key(&link).into()
        });
        self.topology = Some(topology);
    }

    fn receive_frame(&mut self, punted: &Punted, now: Instant) -> Result<(), DropReason> {
        let Frame::Ip(ip) = wire::packet::parse(&punted.frame)? else {
            return Err(DropReason::Malformed);
        };
        let message = Message::parse(&punted.frame, &ip)?;
        self.router.receive(punted.interface, ip.src, &message, now)
    }

    fn poll(&mut self, now: Instant) {
        let (punt, roles) = (self.ctx.data_plane.punt(), &self.ctx.roles);
        let runs_pim = roles.gates().of(GroupId::First).role().is_some();
        let is_active = |it| punt.is_active(it) && roles.is_active();
        self.router.set_roles(is_active, runs_pim, now);
        let outputs = self.router.poll(now);
        self.published.send(self.router.clone());
        for output in outputs {
            match output {
                Output::Send(interface, frame) => punt.send_frame(interface, &frame),
                Output::ToPimd(interface, frame) => punt.send_to_frr(interface, frame),
                Output::Install(table) => {
                    self.ctx.data_plane.routes().publish_multicast(table);
                    self.table_changes.send(());
                }
            }
        }
        self.pause_end = now + POLL_PAUSE;
        self.next_poll = self.router.next_deadline().map(|it| it.max(self.pause_end));
    }

    /// Starts a query if pimd runs and one is due. pimd announces no changes.
    fn query_pimd(&mut self, now: Instant) {
        let Some((process, home)) = self.pimd() else {
            self.next_pimd_query = None;
            return self.router.observe_pimd(None, now);
        };
        if self.pimd_query.is_none() && self.next_pimd_query.is_none_or(|it| now >= it) {
            let query = async move {
                PimdReply {
                    process,
                    asked_at: now,
                    state: frr::pim_state(&home).await,
                }
            };
            (self.pimd_query, self.next_pimd_query) = (Some(query.boxed()), None);
        }
    }

    fn receive_pimd(&mut self, reply: PimdReply, now: Instant) {
        // The empty table of a pimd that has restarted meanwhile is not a withdrawal of routes.
        let process = self.pimd().map(|it| it.0).filter(|it| *it == reply.process);
        self.router.observe_pimd(process.zip(reply.state), now);
        // A large table is read less often.
        let pause = ((now - reply.asked_at) * 4).clamp(PIMD_POLL_INTERVAL, PIMD_POLL_INTERVAL * 8);
        (self.pimd_query, self.next_pimd_query) = (None, Some(now + pause));
    }

    /// The process ID and directory of the running pimd.
    fn pimd(&self) -> Option<(u32, std::path::PathBuf)> {
        let routing = self.ctx.routing.get();
        let stack = routing.stack.as_ref()?;
        let (process, _) = stack.status.daemons.get(&frr::Daemon::Pim)?.running?;
        Some((process, stack.home.clone()))
    }
}

/// Sends the multicast state to the peer. Each snapshot is complete, and replaces the previous one.
struct SnapshotStream {
    handle: Multicast,
    changes: watch::Receiver<()>,
    peer: PeerClient,
    clock: Clock,
}

impl Stream for SnapshotStream {
    const ACTOR: &'static str = "multicast replication";
    const LABEL: &'static str = "multicast";

    fn refresh_interval(&self) -> Option<Duration> {
        (!self.handle.router().plan().is_empty()).then_some(SNAPSHOT_INTERVAL)
    }

    async fn changed(&mut self) -> Result<(), watch::Closed> {
        self.changes.changed().await
    }

    async fn exchange(&mut self) -> Outcome {
        let snapshot = self.handle.router().snapshot(self.clock.now());
        // A standby has nothing to send.
        if snapshot == Snapshot::default() {
            return Outcome::Complete;
        }
        let reply = self.peer.call(Request::Multicast(snapshot), PEER_TIMEOUT);
        reply.await.map_or(Outcome::Failed, |()| Outcome::Complete)
    }
}
