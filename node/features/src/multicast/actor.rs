//! Runs the multicast router, and polls pimd.

use std::sync::Arc;
use std::time::Duration;

use ::multicast::{Family, Output, PimState, Router, Snapshot};
use context::NodeContext;
use forwarding::model::plan::Topology;
use forwarding::{PuntService, PuntedFrame, Subscription};
use futures::FutureExt as _;
use futures::future::{BoxFuture, OptionFuture};
use runtime::actor::{Actor, Event};
use runtime::watch;
use types::{DropReason, Instant};
use wire::Frame;
use wire::membership::Message;

use super::Multicast;
use crate::routing::RoutingSnapshot;

/// The minimum time between two polls of the multicast router state machine, which limits the rate of sent frames and
/// of table updates.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(20);
const PIMD_POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(super) enum MulticastInput {
    Frame(PuntedFrame),
    ConfigChanged,
    /// The topology, a role or the routing stack has changed.
    EnvironmentChanged,
    PeerSnapshot,
    PimdReplied(PimdReply),
}

pub(super) struct PimdReply {
    process_id: u32,
    queried_at: Instant,
    state: Option<PimState>,
}

pub(super) struct MulticastActor {
    ctx: NodeContext,
    routing: watch::Receiver<RoutingSnapshot>,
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
            Ok(()) = self.ctx.running_config.changed() => MulticastInput::ConfigChanged,
            Ok(()) = self.topology_changes.changed() => MulticastInput::EnvironmentChanged,
            Ok(()) = self.role_changes.changed(), if !plan.is_empty() => MulticastInput::EnvironmentChanged,
            Ok(()) = self.routing.changed(), if plan.pim.is_some() => MulticastInput::EnvironmentChanged,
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
    pub(super) fn new(published: &Multicast, routing: watch::Receiver<RoutingSnapshot>) -> Self {
        let ctx = published.node.clone();
        Self {
            router: Router::default(),
            published_router: published.router.clone(),
            table_changes: published.table_changes.clone(),
            peer_snapshot: published.peer_snapshot.subscribe(),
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
            routing,
            ctx,
        }
    }

    /// Recompiles the multicast plan after a commit or a change of the topology, which also changes with devices and
    /// DHCP leases.
    fn configure(&mut self, now: Instant) {
        let topology = self.ctx.data_plane.punt().topology();
        if (self.topology.as_ref()).is_some_and(|it| Arc::ptr_eq(it, &topology)) {
            return;
        }
        let valid = Arc::clone(&self.ctx.running_config.get().valid);
        let router = valid.router(&self.ctx.identity.router);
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
        let routing = self.routing.get();
        let stack = routing.frr_stack.as_ref()?;
        let (process, _) = stack.status.daemons.get(&frr::Daemon::Pim)?.running?;
        Some((process, stack.socket_directory.clone()))
    }
}
