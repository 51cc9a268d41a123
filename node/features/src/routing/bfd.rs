//! The BFD actor: runs the sessions with BGP and OSPF neighbours, and continues them after a takeover.
//!
//! ```text
//!  neighbours ◄──► data plane ◄──► SessionTable ──sessions that are Up──► peer node
//!                                       └──failures──► bgpd, bfdd (for OSPF), the routing actor (for stale routes)
//! ```
//!
//! A takeover needs only the role and the replicated sessions, so it waits for neither FRR nor the routing actor.

mod plan;
mod replication;
mod sessions;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ::bfd::{NeighborCheckpoint, SessionKey};
use ::plan::routes::ConfiguredRouting;
use ::routing::Neighbor;
use config::valid::RoutingPlacement;
use context::identity::NodeIdentity;
use context::roles::GroupRoles;
use context::running::RunningConfig;
use fib::Origin;
use forwarding::{PuntHandle, PuntService, PuntedFrame, Subscription};
use frr::BfddLink;
use futures::future::OptionFuture;
use runtime::actor::{Actor, Event};
use runtime::{Clock, MailboxSender, watch};
pub(super) use sessions::SessionStatus;
use sessions::{Output, SessionTable, WantedSession};
use tokio::task::JoinSet;
use types::bfd::ControlPacket;
use types::{DropReason, Instant, MacAddr};
use wire::bfd::{HopMode, MULTIHOP_PORT};
use wire::build::{BfdEndpoints, bfd_control_frame};

use self::plan::BfdPlan;
use super::{RoutingCommand, RoutingSnapshot};

/// The number of received packets that are handled before the timers run again.
const MAX_PACKETS_PER_POLL: usize = 1_024;

/// The state that the BFD actor shares with the API and the replication driver.
#[derive(Clone, Default)]
pub(super) struct BfdHandle {
    statuses: watch::Sender<Vec<SessionStatus>>,
    /// `None` on the standby, with `prefer both`, and without BFD.
    sessions_for_peer: watch::Sender<Option<Vec<NeighborCheckpoint>>>,
    /// The sessions that this node continues if it becomes active.
    sessions_to_resume: watch::Sender<Vec<NeighborCheckpoint>>,
}

impl BfdHandle {
    pub(crate) fn session_statuses(&self) -> Arc<Vec<SessionStatus>> {
        self.statuses.get()
    }
}

pub(super) struct BfdContext {
    pub site: NodeIdentity,
    pub clock: Clock,
    pub punt: PuntHandle,
    pub roles: GroupRoles,
    pub running: watch::Receiver<RunningConfig>,
    pub routing: watch::Receiver<RoutingSnapshot>,
    pub(crate) routing_commands: MailboxSender<RoutingCommand>,
    pub handle: BfdHandle,
}

pub(super) enum BfdMessage {
    Frame(PuntedFrame),
    ConfigChanged,
    /// A role, FRR's state or its list of OSPF neighbours has changed.
    EnvironmentChanged,
}

pub(super) struct BfdActor {
    ctx: BfdContext,
    plan: Arc<BfdPlan>,
    role_changes: watch::Receiver<()>,
    frames: Subscription,
    /// The sessions whose packets the data plane punts.
    punted_sessions: BTreeSet<SessionKey>,
    /// The sessions; `None` while routing is not placed on this node.
    table: Option<SessionTable>,
    /// Whether the sessions have been resumed, stopped or changed their state since the last reconciliation.
    must_reconcile: bool,
    /// The process ID of the running bfdd, and the connection to it.
    bfdd: Option<(u32, BfddLink)>,
    /// The tasks that tell bgpd and the routing actor of failures. Either may be busy for seconds.
    notifications: JoinSet<()>,
}

impl Actor for BfdActor {
    type Message = BfdMessage;

    async fn receive(&mut self) -> Option<BfdMessage> {
        let has_protocols = self.plan.placement.is_some();
        let follows_frr = self.table.is_some() && self.plan.has_bfd();
        let ospf_neighbors = OptionFuture::from(self.bfdd.as_mut().map(|(_, it)| it.changed()));
        // Cancel safe: a frame is taken only when its branch wins, and the other branches only wait.
        Some(tokio::select! {
            punted = self.frames.next() => BfdMessage::Frame(punted),
            Ok(()) = self.ctx.running.changed() => BfdMessage::ConfigChanged,
            Ok(()) = self.role_changes.changed(), if has_protocols => BfdMessage::EnvironmentChanged,
            Ok(()) = self.ctx.routing.changed(), if follows_frr => BfdMessage::EnvironmentChanged,
            Some(Ok(())) = ospf_neighbors => BfdMessage::EnvironmentChanged,
        })
    }

    fn deadline(&self) -> Option<Instant> {
        self.table.as_ref()?.next_deadline()
    }

    async fn handle(&mut self, event: Event<BfdMessage>, now: Instant) {
        let is_new_config = matches!(
            event,
            Event::Started | Event::Message(BfdMessage::ConfigChanged)
        );
        if is_new_config {
            self.configure();
        }
        self.follow_placement(now);
        if let Event::Message(BfdMessage::Frame(punted)) = &event {
            self.receive_frame(punted, now);
        }
        for _ in 0..MAX_PACKETS_PER_POLL {
            let Some(punted) = self.frames.try_next() else {
                break;
            };
            self.receive_frame(&punted, now);
        }
        let is_routine = matches!(
            event,
            Event::Deadline | Event::Message(BfdMessage::Frame(_))
        );
        if std::mem::take(&mut self.must_reconcile) || !is_routine {
            self.connect_to_bfdd();
            let wanted = self.wanted_sessions();
            if let Some(table) = &mut self.table {
                table.reconcile(Arc::clone(&self.plan), &wanted, now);
            }
            self.update_punt_filter(is_new_config);
        }
        let outputs = self.table.as_mut().map(|table| table.poll(now));
        for (key, output) in outputs.unwrap_or_default() {
            self.must_reconcile |= !matches!(output, Output::Send(..));
            self.perform(key, output);
        }
        while self.notifications.try_join_next().is_some() {}
        self.publish();
    }
}

impl BfdActor {
    pub(super) fn new(ctx: BfdContext) -> Self {
        Self {
            plan: Arc::default(),
            role_changes: ctx.roles.subscribe_to_changes(),
            frames: ctx.punt.subscribe_to_local_packets(PuntService::Bfd),
            punted_sessions: BTreeSet::new(),
            table: None,
            must_reconcile: false,
            bfdd: None,
            notifications: JoinSet::new(),
            ctx,
        }
    }

    fn configure(&mut self) {
        let running = self.ctx.running.get_and_mark_seen();
        if let Ok((router, node)) = self.ctx.site.find_router_and_node(&running.valid) {
            let protocols = router.protocols.as_ref();
            let plan = protocols.map(|_| BfdPlan::of(ConfiguredRouting::of(router, node)));
            self.plan = Arc::new(plan.unwrap_or_default());
        }
    }

    fn follows_active_role(&self) -> bool {
        self.plan.placement == Some(RoutingPlacement::Active) && self.ctx.roles.first().is_some()
    }

    /// Resumes the sessions when this node gains the role. When it loses the role it stops them without a packet,
    /// because the peer continues them.
    fn follow_placement(&mut self, now: Instant) {
        let to_resume = &self.ctx.handle.sessions_to_resume;
        if self.follows_active_role() && !self.ctx.roles.is_active_for_first_group() {
            if let Some(table) = self.table.take() {
                to_resume.send(table.replicas());
                self.must_reconcile = true;
            }
        } else if self.table.is_none() {
            let replicas = to_resume.replace(Vec::new());
            if !replicas.is_empty() {
                tracing::info!(sessions = replicas.len(), "resuming BFD sessions");
            }
            self.table = Some(SessionTable::resume(&replicas, Arc::clone(&self.plan), now));
            self.must_reconcile = true;
        }
    }

    fn receive_frame(&mut self, punted: &PuntedFrame, now: Instant) {
        let Ok(packet) = wire::bfd::parse(&punted.frame) else {
            return self.ctx.punt.count_drop(DropReason::Malformed);
        };
        let key = SessionKey {
            neighbor: packet.src,
            interface: (packet.hop_mode == HopMode::SingleHop).then_some(punted.interface),
        };
        if let Some(table) = &mut self.table {
            table.receive(key, packet.dst, packet.control, now);
        }
    }

    fn connect_to_bfdd(&mut self) {
        let routing = self.ctx.routing.get();
        let stack = routing.frr_stack.as_ref();
        let stack = stack.filter(|_| self.table.is_some() && self.plan.has_bfd());
        let running = stack.and_then(|stack| {
            let (process_id, _) = stack.status.daemons.get(&frr::Daemon::Bfd)?.running?;
            Some((process_id, &stack.socket_directory))
        });
        if running.map(|it| it.0) != self.bfdd.as_ref().map(|it| it.0) {
            let connect = |directory| BfddLink::start(directory, self.ctx.clock);
            self.bfdd = running.map(|(id, directory)| (id, connect(directory.clone())));
        }
    }

    /// The BGP neighbours with `bfd`, and the neighbours that the OSPF daemons have on interfaces with `bfd`.
    fn wanted_sessions(&self) -> BTreeMap<SessionKey, WantedSession> {
        let routing = self.ctx.routing.get();
        let stack = routing.frr_stack.iter();
        let bgp_sessions = stack.flat_map(|it| &it.status.protocol_snapshot.sessions);
        let bgp_sources: BTreeMap<_, _> = bgp_sessions
            .filter_map(|it| Some((it.neighbor, it.local_address?)))
            .collect();
        let ospf = self.bfdd.iter().flat_map(|(_, it)| it.ospf_neighbors());
        let ospf = ospf.map(|(interface, neighbor)| SessionKey {
            neighbor,
            interface: Some(interface),
        });
        let ospf = ospf.filter(|key| self.plan.ospf_timers(*key).is_some());
        let bgp = self.plan.bgp_neighbors_with_bfd().map(|key| (key, false));
        let wanted = |(key, is_ospf_neighbor): (SessionKey, bool)| {
            // A neighbour may have connected to another of this node's addresses.
            let in_use = bgp_sources.get(&key.neighbor).copied();
            let in_use = in_use.filter(|it| self.plan.local_addresses.contains(it));
            let usual = || self.plan.source_address(key, &routing.routing.fib);
            let session = WantedSession {
                local_address: in_use.or_else(usual)?,
                is_ospf_neighbor,
            };
            Some((key, session))
        };
        let all = bgp.chain(ospf.map(|key| (key, true)));
        all.filter_map(wanted).collect()
    }

    fn update_punt_filter(&mut self, is_new_plan: bool) {
        let keys: BTreeSet<_> = self.table.iter().flat_map(SessionTable::keys).collect();
        if keys == self.punted_sessions && (keys.is_empty() || !is_new_plan) {
            return;
        }
        self.punted_sessions.clone_from(&keys);
        let plan = Arc::clone(&self.plan);
        self.frames.set_filter(move |it| {
            let is_multihop = it.ports.is_some_and(|(_, port)| port == MULTIHOP_PORT);
            let key = SessionKey {
                neighbor: it.ip.src,
                interface: (!is_multihop).then_some(it.interface.giid),
            };
            (keys.contains(&key) && plan.local_addresses.contains(&it.ip.dst)).into()
        });
    }

    fn perform(&mut self, key: SessionKey, output: Output) {
        let (neighbor, interface) = (key.neighbor, key.interface);
        match output {
            Output::Send(source, packet) => self.send(key, source, &packet),
            Output::Log(change) => {
                let (state, diagnostic) = (change.to, change.diagnostic);
                tracing::info!(%neighbor, ?diagnostic, "the BFD session is {state}");
            }
            Output::EndAdjacency(Origin::Ospf) => {
                if let Some(((_, bfdd), interface)) = self.bfdd.as_ref().zip(interface) {
                    bfdd.report_failure(interface, neighbor);
                }
            }
            Output::EndAdjacency(_) => self.close_bgp_session(neighbor),
            Output::DropStaleRoutes(origin) => {
                let command = RoutingCommand::DropStaleRoutesOf(Neighbor {
                    origin,
                    address: neighbor,
                    interface,
                });
                let commands = self.ctx.routing_commands.clone();
                self.notifications.spawn(async move {
                    let _node_is_stopping = commands.send(command).await;
                });
            }
        }
    }

    fn close_bgp_session(&mut self, neighbor: IpAddr) {
        let routing = self.ctx.routing.get();
        let Some(stack) = &routing.frr_stack else {
            return;
        };
        let directory = stack.socket_directory.clone();
        self.notifications.spawn(async move {
            if let Err(error) = frr::close_open_bgp_session(&directory, neighbor).await {
                tracing::warn!(%error, "bgpd was not told of a BFD failure");
            }
        });
    }

    fn send(&self, key: SessionKey, source: IpAddr, packet: &ControlPacket) {
        // The data plane sets the MAC addresses.
        let endpoints = BfdEndpoints {
            src: (MacAddr::PUNT_INTERFACE, source),
            dst: (MacAddr::PUNT_INTERFACE, key.neighbor),
            src_port: wire::bfd::source_port(packet.my_discriminator),
            hop_mode: match key.interface {
                Some(_) => HopMode::SingleHop,
                None => HopMode::Multihop,
            },
        };
        let mut frame = Vec::new();
        if bfd_control_frame(&mut frame, &endpoints, packet) {
            self.ctx.punt.send_bfd_packet(key.interface, &frame);
        }
    }

    fn publish(&self) {
        let (handle, table) = (&self.ctx.handle, self.table.as_ref());
        let statuses = table.map_or_default(SessionTable::statuses);
        handle.statuses.send_if_changed(statuses);
        let is_in_use = self.plan.has_bfd() || !self.punted_sessions.is_empty();
        let shared = table.filter(|_| is_in_use && self.follows_active_role());
        let replicas = shared.map(SessionTable::replicas);
        handle.sessions_for_peer.send_if_changed(replicas);
    }
}
