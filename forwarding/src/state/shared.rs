//! State that all shards of a node share.
//!
//! The NAT mappings are shared and locked, because endpoint-independent mapping (RFC 4787 REQ-1) must give an inside
//! endpoint the same outside one on every shard. The lock is taken when a session starts or ends, never for a packet of
//! a known session. Steering, routes and the neighbour map are replaced atomically and read without a lock.

use core::sync::atomic::{AtomicBool, AtomicU8, AtomicU16, AtomicU64, AtomicUsize, Ordering};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use ::nat::Nat;
use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::Mutex;
use runtime::MailboxSender;
use types::{Epoch, Giid, GroupId, Instant, PerGroup, SessionRecord, SessionSyncState};

use crate::diagnostics::echo::PendingEchoes;
use crate::diagnostics::tap::CaptureTap;
use crate::fabric::Fabric;
use crate::fast_path::{FastPath, FastPathState};
use crate::io::pool::BufferPool;
use crate::io::port::{Offload, Port};
use crate::model::routing::{Routing, UplinkTrial};
use crate::neighbors::conflicts::AddressConflicts;
use crate::neighbors::table::NeighborMap;
use crate::peers::{PeersWithReplicatedSessions, SvrPeersSnapshot};
use crate::state::multicast::MulticastState;
use crate::state::punt::PuntDispatcher;
use crate::state::steering::Steering;
use crate::stats::flow_records::EnabledFlowRecords;
use crate::stats::orphans::RecentConnections;

/// The data plane state that the workers, the control handle and the neighbour actor share.
pub struct SharedState {
    /// The source NAT mappings.
    pub nat: Mutex<Nat>,
    /// Notified when a new session finds that a NAT address needs more port blocks.
    pub nat_port_shortage: tokio::sync::Notify,
    /// Maps each flow to its shard.
    pub steering: Steering,
    /// TCP connections that ended because they could not keep their translation. Without its session, a forwarded
    /// connection's segments may reach another shard.
    pub(crate) aborted_connections: RecentConnections,
    /// The resolved neighbours, as last published by the neighbour actor.
    pub neighbors: ArcSwap<NeighborMap>,
    /// Routes and routing protocols, as the node last published them.
    pub routing: ArcSwap<Routing>,
    /// The multicast FIB.
    pub multicast: MulticastState,
    pub(crate) enabled_flow_records: ArcSwap<EnabledFlowRecords>,
    /// The SVR peer paths, as last published by shard 0.
    pub svr_peers: ArcSwap<SvrPeersSnapshot>,
    /// The keys that shard 0 has negotiated with SVR peers.
    pub svr_keys: crate::peers::PeerKeyStore,
    /// The carriers and replicated records that the SVR paths follow, and the records that they publish.
    pub svr_path_exchange: crate::peers::PathMonitorExchange,
    /// A random ID of this process run, by which SVR peers detect a restart.
    pub(crate) boot_id: u64,
    /// The largest offset so far of the wall clock ahead of the monotonic clock. It keeps SVR timestamps from following
    /// a backward clock step.
    pub(crate) max_wall_clock_offset_ms: AtomicU64,
    /// The SVR peers whose sessions this node held before it became active.
    pub(crate) svr_peers_with_replicated_state: PeersWithReplicatedSessions,
    /// Subscribers and rate limits of local services.
    pub punt_dispatcher: Arc<PuntDispatcher>,
    /// The hosts that have reached a limit of the data plane.
    pub hosts_at_limits: types::LimitHits,
    pub(crate) frr_punt_queues: ArcSwap<BTreeMap<Giid, PuntQueue>>,
    /// The interfaces on which the standby peer has a verified link, as set by
    /// [`crate::FabricHandle::set_interfaces_working_on_peer`].
    pub interfaces_verified_on_standby: Mutex<Vec<Giid>>,
    pub(crate) unresponsive_gateways: Mutex<std::collections::BTreeSet<types::Hop>>,
    pub(crate) gateway_round_trips:
        Mutex<std::collections::BTreeMap<types::Hop, std::time::Duration>>,
    /// Probed gateways that answered their last probe.
    pub(crate) responsive_gateways: Mutex<std::collections::BTreeSet<types::Hop>>,
    pub(crate) path_probes: Mutex<crate::neighbors::path_probes::PathProbes>,
    /// Samples of the sessions on uplinks, until the node takes them.
    pub uplink_samples: Mutex<std::collections::VecDeque<session::table::UplinkSample>>,
    pub(crate) uplink_trials: Mutex<Vec<UplinkTrial>>,
    pub(crate) has_uplink_trials: AtomicBool,
    pub(crate) unanswered_pings: Mutex<PendingEchoes>,
    pub(crate) capture_tap: ArcSwapOption<CaptureTap>,
    /// Reusable buffers for frames that are handed between workers.
    pub buffer_pool: BufferPool,
    pub(crate) address_conflicts: Mutex<AddressConflicts>,
    /// For each redundancy group, the highest epoch whose first forwarded packet has been reported.
    first_packet_epoch: PerGroup<AtomicU64>,
    /// Each group's [`SessionSyncState`], encoded by [`encode_sync_state`].
    sync_state: PerGroup<AtomicU8>,
    /// The XDP fast path, or the reason why it is unavailable. Set once at startup.
    fast_path: OnceLock<Result<FastPath, String>>,
    /// The state for forwarding packets to the other node over the HA links.
    pub(crate) fabric: Arc<Fabric>,
    /// Packet sockets and `AF_XDP` ports that are no longer used, and wait to be closed.
    pub(crate) ports_awaiting_close: Mutex<Vec<Box<dyn Port>>>,
    shards_created: AtomicU16,
    is_cluster_version_18: AtomicBool,
    /// Set while the number of workers changes. Replicated sessions are not installed meanwhile.
    is_resharding: AtomicBool,
    /// For each redundancy group, whether the standby node forwards frames that a switch has flooded to it.
    pub(crate) standby_forwards_flooded_frames: PerGroup<Arc<AtomicBool>>,
    /// The number of session batches in transit between shards.
    pub(crate) migrations_in_flight: AtomicUsize,
}

impl SharedState {
    /// Creates the shared state, without routes, neighbours or peers.
    pub fn new(nat: Nat, seed: u64, shards: usize) -> Self {
        let steering = Steering::new(seed, shards, nat.outside_to_inside_map());
        Self {
            nat: Mutex::new(nat),
            nat_port_shortage: tokio::sync::Notify::new(),
            steering,
            aborted_connections: RecentConnections::new(ahash::RandomState::with_seeds(
                seed, 4, !seed, 0x5eed,
            )),
            neighbors: ArcSwap::default(),
            routing: ArcSwap::default(),
            multicast: MulticastState::default(),
            enabled_flow_records: ArcSwap::default(),
            svr_peers: ArcSwap::default(),
            svr_keys: crate::peers::PeerKeyStore::default(),
            svr_path_exchange: crate::peers::PathMonitorExchange::default(),
            boot_id: rand::random(),
            max_wall_clock_offset_ms: AtomicU64::new(0),
            svr_peers_with_replicated_state: PeersWithReplicatedSessions::default(),
            punt_dispatcher: Arc::default(),
            hosts_at_limits: types::LimitHits::default(),
            frr_punt_queues: ArcSwap::default(),
            interfaces_verified_on_standby: Mutex::default(),
            buffer_pool: BufferPool::default(),
            address_conflicts: Mutex::default(),
            unresponsive_gateways: Mutex::default(),
            gateway_round_trips: Mutex::default(),
            responsive_gateways: Mutex::default(),
            path_probes: Mutex::default(),
            uplink_samples: Mutex::default(),
            uplink_trials: Mutex::default(),
            has_uplink_trials: AtomicBool::new(false),
            unanswered_pings: Mutex::default(),
            capture_tap: ArcSwapOption::empty(),
            first_packet_epoch: PerGroup::default(),
            sync_state: PerGroup::from_fn(|_| {
                AtomicU8::new(encode_sync_state(SessionSyncState::default()))
            }),
            fast_path: OnceLock::new(),
            fabric: Arc::default(),
            ports_awaiting_close: Mutex::default(),
            shards_created: AtomicU16::new(0),
            is_cluster_version_18: AtomicBool::new(true),
            is_resharding: AtomicBool::new(false),
            standby_forwards_flooded_frames: PerGroup::default(),
            migrations_in_flight: AtomicUsize::new(0),
        }
    }

    pub(crate) fn has_cluster_version_18(&self) -> bool {
        self.is_cluster_version_18.load(Ordering::Relaxed)
    }

    /// Records the committed cluster version, which decides whether peers must tunnel their sessions.
    pub fn set_cluster_version(&self, version: types::ClusterVersion) {
        let is_18 = version >= types::ClusterVersion::V18;
        self.is_cluster_version_18.store(is_18, Ordering::Relaxed);
    }

    /// Replaces the trials that wait for a session.
    pub fn set_uplink_trials(&self, trials: Vec<UplinkTrial>) {
        let mut waiting = self.uplink_trials.lock();
        self.has_uplink_trials
            .store(!trials.is_empty(), Ordering::Relaxed);
        *waiting = trials;
    }

    pub(crate) fn allocate_unique_shard_id(&self) -> u16 {
        self.shards_created.fetch_add(1, Ordering::Relaxed)
    }

    /// Stores the fast path, or why there is none. Only the first call takes effect.
    pub(crate) fn set_fast_path(&self, fast_path: Result<FastPath, String>) {
        let _once = self.fast_path.set(fast_path);
    }

    pub(crate) fn fast_path(&self) -> Option<&FastPath> {
        self.fast_path.get()?.as_ref().ok()
    }

    /// Queues `ports` to be closed off the session processor threads, because closing an `AF_XDP` socket blocks until
    /// all CPUs have synchronized.
    pub(crate) fn close_ports_later(&self, ports: impl Iterator<Item = Box<dyn Port>>) {
        // Without a fast path there is no thread to close them and no `AF_XDP` socket, so they are dropped here.
        if let Some(fast_path) = self.fast_path() {
            self.ports_awaiting_close.lock().extend(ports);
            fast_path.monitor_waker.wake();
        }
    }

    pub(crate) fn fast_path_state(&self, interface: Giid) -> FastPathState {
        match self.fast_path.get() {
            Some(Ok(fast_path)) => fast_path.interface_state(interface),
            Some(Err(why)) => FastPathState::Slow(why.clone()),
            None => FastPathState::Slow("the data plane is starting".to_owned()),
        }
    }

    /// Returns `true` only for the first caller with this `group` and `epoch`, which must then report the epoch's first
    /// forwarded packet.
    pub fn should_report_epoch_first_packet(&self, group: GroupId, epoch: Epoch) -> bool {
        self.first_packet_epoch[group].fetch_max(epoch.0, Ordering::Relaxed) < epoch.0
    }

    /// Sets how completely the session tables hold the replicated sessions of `group`.
    pub fn set_sync_state(&self, group: GroupId, sync_state: SessionSyncState) {
        self.sync_state[group].store(encode_sync_state(sync_state), Ordering::Relaxed);
    }

    pub(crate) fn is_resharding(&self) -> bool {
        self.is_resharding.load(Ordering::Relaxed)
    }

    pub(crate) fn set_resharding(&self, is_resharding: bool) {
        self.is_resharding.store(is_resharding, Ordering::Relaxed);
    }

    /// How completely the session tables hold the replicated sessions of `group`.
    pub fn sync_state(&self, group: GroupId) -> SessionSyncState {
        match self.sync_state[group].load(Ordering::Relaxed) {
            0 if self.is_resharding() => SessionSyncState::CatchingUp,
            0 => SessionSyncState::Complete,
            1 => SessionSyncState::CatchingUp,
            _ => SessionSyncState::Severed,
        }
    }

    /// Releases the NAT ports and steering aliases of the ended sessions in `gone`, and empties that list.
    pub fn release_nat_state(&self, gone: &mut Vec<SessionRecord>, now: Instant) {
        super::nat_batch::NatUpdateBatch::new(self, now).release_all(gone);
    }
}

const fn encode_sync_state(sync_state: SessionSyncState) -> u8 {
    match sync_state {
        SessionSyncState::Complete => 0,
        SessionSyncState::CatchingUp => 1,
        SessionSyncState::Severed => 2,
    }
}

/// The sender of the queue that carries frames to one of FRR's punt interfaces.
pub(crate) type PuntQueue = MailboxSender<(Vec<u8>, Offload)>;
