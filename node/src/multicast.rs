//! Connects the `multicast` crate to the configuration, the data plane, pimd and the peer.

mod mdns;

use std::sync::Arc;
use std::time::Duration;

use ::multicast::{Family, Output, PimState, Router, Snapshot};
use forwarding::model::plan::Topology;
use forwarding::{PuntService, PuntedFrame, Subscription};
use futures::FutureExt as _;
use futures::future::{BoxFuture, OptionFuture};
use runtime::actor::{Actor, Event};
use runtime::{Clock, Subsystem, watch};
use types::{DropReason, Instant};
use wire::Frame;
use wire::membership::Message;

use crate::configuration::running::RunningConfig;
use crate::peer::replicator::{ExchangeOutcome, ReplicationStream, Replicator};
use crate::peer::rpc::{PeerClient, Request};
use crate::plan;
use crate::roles::GroupRoles;
use crate::routing::RoutingSnapshot;

/// The minimum time between two polls of the multicast router state machine, which limits the rate of sent frames and
/// of table updates.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(20);
const PIMD_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The interval at which multicast state is sent to the peer. Each snapshot also renews the standby's membership
/// timers.
const SNAPSHOT_TO_PEER_INTERVAL: Duration = Duration::from_secs(1);
const PEER_RPC_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Default)]
pub(crate) struct MulticastHandle {
    router_state: watch::Sender<Router>,
    peer_snapshot: watch::Sender<Snapshot>,
    pub(crate) mdns_counters: Arc<mdns::MdnsCounters>,
}

impl MulticastHandle {
    /// The multicast router's state after its last poll.
    pub(crate) fn router_state(&self) -> Arc<Router> {
        self.router_state.get()
    }

    /// Passes the peer's multicast snapshot to the multicast actor, replacing an earlier one that is still waiting.
    pub(crate) fn install_peer_snapshot(&self, snapshot: Snapshot) {
        self.peer_snapshot.send(snapshot);
    }

    pub(crate) fn start(
        &self,
        ctx: MulticastContext,
        replicator: &Replicator,
        subsystem: &mut Subsystem,
    ) {
        mdns::start(&ctx, Arc::clone(&self.mdns_counters), subsystem);
        let (clock, (table_changes, changes)) = (ctx.clock, watch::channel(()));
        let stream = MulticastReplication {
            handle: self.clone(),
            changes,
            peer: ctx.peer.clone(),
            clock,
        };
        replicator.spawn_stream(stream, subsystem);
        let actor = MulticastActor {
            router: Router::default(),
            published_router: self.router_state.clone(),
            table_changes,
            peer_snapshot: self.peer_snapshot.subscribe(),
            frames: ctx
                .data_plane
                .punt()
                .subscribe_to_local_packets(PuntService::Membership),
            topology_changes: ctx.data_plane.topology_changes(),
            role_changes: ctx.roles.subscribe_to_changes(),
            topology: None,
            pimd_query: None,
            next_pimd_query: None,
            next_poll: None,
            earliest_poll_at: Instant::START,
            ctx,
        };
        subsystem.spawn_actor("multicast", clock, actor);
    }
}

pub(crate) struct MulticastContext {
    pub(crate) clock: Clock,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) roles: GroupRoles,
    pub(crate) peer: PeerClient,
    pub(crate) running: watch::Receiver<RunningConfig>,
    pub(crate) routing: watch::Receiver<RoutingSnapshot>,
}

enum MulticastInput {
    Frame(PuntedFrame),
    ConfigChanged,
    /// The topology, a role or the routing stack has changed.
    EnvironmentChanged,
    PeerSnapshot,
    PimdReplied(PimdReply),
}

struct PimdReply {
    process_id: u32,
    queried_at: Instant,
    state: Option<PimState>,
}

struct MulticastActor {
    ctx: MulticastContext,
    router: Router,
    published_router: watch::Sender<Router>,
    table_changes: watch::Sender<()>,
    peer_snapshot: watch::Receiver<Snapshot>,
    frames: Subscription,
    topology_changes: watch::Receiver<()>,
    role_changes: watch::Receiver<()>,
    /// The data plane topology for which the current multicast plan was compiled.
    topology: Option<Arc<Topology>>,
    pimd_query: Option<BoxFuture<'static, PimdReply>>,
    next_pimd_query: Option<Instant>,
    next_poll: Option<Instant>,
    earliest_poll_at: Instant,
}

impl Actor for MulticastActor {
    type Message = MulticastInput;

    async fn receive(&mut self) -> Option<MulticastInput> {
        let plan = self.router.plan();
        // Cancel safe: a frame is taken only when its branch wins, and the query stays in `self`.
        Some(tokio::select! {
            punted = self.frames.next() => MulticastInput::Frame(punted),
            Ok(()) = self.ctx.running.changed() => MulticastInput::ConfigChanged,
            Ok(()) = self.topology_changes.changed() => MulticastInput::EnvironmentChanged,
            Ok(()) = self.role_changes.changed(), if !plan.is_empty() => MulticastInput::EnvironmentChanged,
            Ok(()) = self.ctx.routing.changed(), if plan.pim.is_some() => MulticastInput::EnvironmentChanged,
            Ok(()) = self.peer_snapshot.changed() => MulticastInput::PeerSnapshot,
            Some(reply) = OptionFuture::from(self.pimd_query.as_mut()) => MulticastInput::PimdReplied(reply),
        })
    }

    fn deadline(&self) -> Option<Instant> {
        self.next_poll.into_iter().chain(self.next_pimd_query).min()
    }

    async fn handle(&mut self, event: Event<MulticastInput>, now: Instant) {
        if matches!(event, Event::Message(MulticastInput::ConfigChanged)) {
            self.topology = None;
        }
        self.configure(now);
        match event {
            Event::Message(MulticastInput::Frame(punted)) => {
                if let Err(reason) = self.receive_frame(&punted, now) {
                    self.ctx.data_plane.punt().count_drop(reason);
                }
            }
            Event::Message(MulticastInput::PeerSnapshot) => {
                let snapshot = self.peer_snapshot.get_and_mark_seen();
                self.router
                    .install_snapshot(Snapshot::clone(&snapshot), now);
            }
            Event::Message(MulticastInput::PimdReplied(reply)) => {
                self.handle_pimd_reply(reply, now);
            }
            Event::Message(MulticastInput::ConfigChanged | MulticastInput::EnvironmentChanged)
            | Event::Started
            | Event::Deadline => {}
        }
        self.query_pimd(now);
        self.next_poll = Some(self.earliest_poll_at);
        if now >= self.earliest_poll_at {
            self.poll_router(now);
        }
    }
}

impl MulticastActor {
    /// Recompiles the multicast plan after a commit or a change of the topology, which also changes with devices and
    /// DHCP leases.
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

    fn receive_frame(&mut self, punted: &PuntedFrame, now: Instant) -> Result<(), DropReason> {
        let Frame::Ip(ip) = wire::packet::parse(&punted.frame)? else {
            return Err(DropReason::Malformed);
        };
        let message = Message::parse(&punted.frame, &ip)?;
        let result = self.router.receive(punted.interface, ip.src, &message, now);
        if result == Err(DropReason::MulticastLimit) {
            let hits = self.ctx.data_plane.status().hosts_at_resource_limits();
            hits.record(types::Resource::Memberships, ip.src, now);
        }
        result
    }

    fn poll_router(&mut self, now: Instant) {
        let (punt, roles) = (self.ctx.data_plane.punt(), &self.ctx.roles);
        let runs_pim = roles.is_active_for_first_group();
        let is_active = |it| punt.is_active(it) && roles.is_active();
        self.router.set_roles(is_active, runs_pim, now);
        let outputs = self.router.poll(now);
        self.published_router.send(self.router.clone());
        for output in outputs {
            match output {
                Output::Send(interface, frame) => punt.send_frame(interface, &frame),
                Output::ToPimd(interface, frame) => punt.send_to_frr(interface, frame),
                Output::InstallTable(table) => {
                    self.ctx.data_plane.routes().publish_multicast(table);
                    self.table_changes.send(());
                }
            }
        }
        self.earliest_poll_at = now + MIN_POLL_INTERVAL;
        let deadline = self.router.next_deadline();
        self.next_poll = deadline.map(|it| it.max(self.earliest_poll_at));
    }

    /// Starts a query of pimd's state if pimd runs and one is due. It is polled because it sends no notifications.
    fn query_pimd(&mut self, now: Instant) {
        let Some((process_id, home)) = self.pimd_pid_and_socket_directory() else {
            self.next_pimd_query = None;
            return self.router.on_pimd_poll_result(None, now);
        };
        if self.pimd_query.is_none() && self.next_pimd_query.is_none_or(|it| now >= it) {
            let query = async move {
                PimdReply {
                    process_id,
                    queried_at: now,
                    state: frr::pim_state(&home).await,
                }
            };
            (self.pimd_query, self.next_pimd_query) = (Some(query.boxed()), None);
        }
    }

    fn handle_pimd_reply(&mut self, reply: PimdReply, now: Instant) {
        // The empty table of a pimd that has restarted meanwhile is not a withdrawal of routes.
        let process = self.pimd_pid_and_socket_directory().map(|it| it.0);
        let process = process.filter(|it| *it == reply.process_id);
        self.router
            .on_pimd_poll_result(process.zip(reply.state), now);
        // A large table is read less often.
        let pause =
            ((now - reply.queried_at) * 4).clamp(PIMD_POLL_INTERVAL, PIMD_POLL_INTERVAL * 8);
        (self.pimd_query, self.next_pimd_query) = (None, Some(now + pause));
    }

    /// The process ID and directory of the running pimd.
    fn pimd_pid_and_socket_directory(&self) -> Option<(u32, std::path::PathBuf)> {
        let routing = self.ctx.routing.get();
        let stack = routing.frr_stack.as_ref()?;
        let (process, _) = stack.status.daemons.get(&frr::Daemon::Pim)?.running?;
        Some((process, stack.socket_directory.clone()))
    }
}

/// Sends the multicast state to the peer. Each snapshot is complete, and replaces the previous one.
struct MulticastReplication {
    handle: MulticastHandle,
    changes: watch::Receiver<()>,
    peer: PeerClient,
    clock: Clock,
}

impl ReplicationStream for MulticastReplication {
    const ACTOR_NAME: &'static str = "multicast replication";
    const METRIC_LABEL: &'static str = "multicast";

    fn refresh_interval(&self) -> Option<Duration> {
        (!self.handle.router_state().plan().is_empty()).then_some(SNAPSHOT_TO_PEER_INTERVAL)
    }

    async fn changed(&mut self) -> Result<(), watch::Closed> {
        self.changes.changed().await
    }

    async fn exchange(&mut self) -> ExchangeOutcome {
        let snapshot = self.handle.router_state().snapshot(self.clock.now());
        // A standby has nothing to send.
        if snapshot == Snapshot::default() {
            return ExchangeOutcome::Complete;
        }
        let request = Request::Multicast(snapshot);
        let reply = self.peer.call(request, PEER_RPC_TIMEOUT).await;
        reply.map_or(ExchangeOutcome::Failed, |()| ExchangeOutcome::Complete)
    }
}
