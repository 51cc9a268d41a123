//! A simulated gateway for pipeline tests: one or more shards without threads, and interfaces without devices.
//!
//! The LAN 192.0.2.0/24 (no NAT) and the WAN 203.0.113.0/24 (source NAT) are shared between the nodes. The DMZ
//! 198.51.100.0/24 belongs to this node alone, and has an MTU of 1000.

pub(crate) mod frames;
pub(crate) mod ordered_nat;
mod out;
pub(crate) mod plan;
pub(crate) mod rules;

use std::sync::Arc;
use std::time::Duration;

use forwarding::io::port::Offload;
use forwarding::model::plan::{PortIndex, Topology};
use forwarding::shard::{BatchContext, Shard};
use forwarding::state::outbox::{InputFrame, PipelineStage};
use forwarding::state::shared::SharedState;
use forwarding::state::steering::ShardIndex;
use forwarding::stats::counters::WorkerCounters;
use forwarding::{FlowEntry, NeighborMap, Outcome, Plan};
use frames::FrameBuilder;
use nat::{Nat, PortBlock};
use types::{
    DropReason, Epoch, ForwardingState, Giid, Instant, MacAddr, NeighborRecord, NodeId, PerGroup,
    SessionChange,
};

pub(crate) use out::{FakeOutbox, HandOver};
pub(crate) use plan::plan;

pub(crate) const LAN: PortIndex = PortIndex(0);
pub(crate) const WAN: PortIndex = PortIndex(1);
pub(crate) const DMZ: PortIndex = PortIndex(2);

pub(crate) const CLIENT_MAC: MacAddr = MacAddr([2, 0, 0, 0, 1, 9]);
pub(crate) const SERVER_MAC: MacAddr = MacAddr([2, 0, 0, 0, 2, 9]);
pub(crate) const DMZ_MAC: MacAddr = MacAddr([2, 0, 0, 0, 3, 9]);
pub(crate) const LAN_DEVICE_MAC: MacAddr = MacAddr([2, 0, 0, 0, 1, 1]);
pub(crate) const WAN_DEVICE_MAC: MacAddr = MacAddr([2, 0, 0, 0, 2, 1]);
pub(crate) const DMZ_DEVICE_MAC: MacAddr = MacAddr([2, 0, 0, 0, 3, 1]);
pub(crate) const LAN_VIRTUAL_MAC: MacAddr = MacAddr([0, 0, 0x5e, 0, 1, 10]);
pub(crate) const WAN_VIRTUAL_MAC: MacAddr = MacAddr([0, 0, 0x5e, 0, 1, 20]);
pub(crate) const LAN_VIRTUAL_MAC_V6: MacAddr = MacAddr([0, 0, 0x5e, 0, 2, 10]);
pub(crate) const WAN_VIRTUAL_MAC_V6: MacAddr = MacAddr([0, 0, 0x5e, 0, 2, 20]);

pub(crate) const CLIENT: &str = "192.0.2.9";
pub(crate) const LAN_GATEWAY_IP: &str = "192.0.2.1";
pub(crate) const PER_NODE_LAN_IP: &str = "192.0.2.2";
pub(crate) const SERVER: &str = "203.0.113.9";
pub(crate) const SOURCE_NAT_IP: &str = "203.0.113.1";
pub(crate) const DMZ_HOST: &str = "198.51.100.9";
pub(crate) const CLIENT_V6: &str = "2001:db8:1::9";
pub(crate) const LAN_GATEWAY_IPV6: &str = "2001:db8:1::1";
pub(crate) const DMZ_HOST_V6: &str = "2001:db8:3::9";

pub(crate) const EPOCH: Epoch = Epoch(0x101);

/// Indexes `plan`. Its interfaces after the DMZ are the links of tunnels.
fn topology_of(plan: Plan) -> Topology {
    let mut macs = vec![LAN_DEVICE_MAC, WAN_DEVICE_MAC, DMZ_DEVICE_MAC];
    macs.resize(plan.interfaces.len(), MacAddr::PUNT_INTERFACE);
    Topology::new(plan, &macs)
}

/// A test node: its shards, with a simulated clock and recorded output.
pub(crate) struct TestBench {
    pub shards: Vec<Shard>,
    pub shared: Arc<SharedState>,
    pub topology: Arc<Topology>,
    pub counters: Vec<Arc<WorkerCounters>>,
    pub outbox: FakeOutbox,
    pub now: Instant,
    /// The Unix time in milliseconds at `Instant::START`.
    pub start_unix_ms: u64,
    pub roles: PerGroup<ForwardingState>,
    /// The generation number of the fast path's configuration.
    pub fast_path_generation: u16,
}

impl TestBench {
    /// An active node with one shard and resolved neighbours.
    pub(crate) fn active() -> Self {
        let mut bench = Self::standby();
        bench.become_active(EPOCH);
        bench
    }

    /// A standby node with one shard and resolved neighbours.
    pub(crate) fn standby() -> Self {
        Self::with_plan(plan(NodeId(1), 1))
    }

    pub(crate) fn with_plan(plan: Plan) -> Self {
        let topology = Arc::new(topology_of(plan));
        let plan = &topology.plan;
        let addresses: Vec<_> = topology.source_nat_addresses().collect();
        let mut nat = Nat::new(nat::Settings::with_seed(plan.seed), &addresses);
        // Each node gets a different NAT port block, so that two test nodes can form a pair.
        nat.grant_block(
            SOURCE_NAT_IP.parse().unwrap(),
            PortBlock::new(u16::from(plan.node.0)).unwrap(),
        );
        let shared = Arc::new(SharedState::new(nat, plan.seed, plan.workers));
        let counters: Vec<Arc<WorkerCounters>> =
            (0..plan.workers).map(|_| Arc::default()).collect();
        let shards = counters.iter().enumerate().map(|(index, counters)| {
            Shard::new(
                ShardIndex(index),
                Arc::clone(&shared),
                Arc::clone(&topology),
                Arc::clone(counters),
            )
        });
        let mut bench = Self {
            shards: shards.collect(),
            shared: Arc::clone(&shared),
            topology: Arc::clone(&topology),
            counters,
            outbox: FakeOutbox::default(),
            now: Instant::START + Duration::from_secs(1),
            start_unix_ms: 1_699_999_999_000,
            roles: PerGroup::default(),
            fast_path_generation: 1,
        };
        bench.set_neighbors(&[
            (1, CLIENT, CLIENT_MAC),
            (1, CLIENT_V6, CLIENT_MAC),
            (2, SERVER, SERVER_MAC),
            (3, DMZ_HOST, DMZ_MAC),
            (3, DMZ_HOST_V6, DMZ_MAC),
        ]);
        bench.start_batch();
        bench
    }

    /// Replaces the neighbour table with the given (interface, address, MAC address) entries.
    pub(crate) fn set_neighbors(&mut self, known: &[(u16, &str, MacAddr)]) {
        let records = known.iter().map(|(giid, ip, mac)| NeighborRecord {
            interface: Giid(*giid),
            ip: ip.parse().unwrap(),
            mac: *mac,
        });
        let map = NeighborMap::new(records, &NeighborMap::default());
        self.shared.neighbors.store(Arc::new(map));
    }

    pub(crate) fn become_active(&mut self, epoch: Epoch) {
        self.roles = PerGroup::filled_with(ForwardingState::Active(epoch));
        self.start_batch();
    }

    /// Starts draining, as when the peer node takes over in a planned switchover.
    pub(crate) fn start_draining(&mut self) {
        let leaving = |part: ForwardingState| part.epoch().map_or(part, ForwardingState::Draining);
        self.roles = PerGroup(self.roles.0.map(leaving));
        self.start_batch();
    }

    pub(crate) fn become_standby(&mut self) {
        self.roles = PerGroup::default();
        self.start_batch();
    }

    pub(crate) fn advance(&mut self, time: Duration) {
        self.now += time;
        self.start_batch();
    }

    pub(crate) fn start_batch(&mut self) {
        let moment = BatchContext {
            now: self.now,
            unix_ms: self.start_unix_ms + self.now.as_nanos() / 1_000_000,
            roles: self.roles,
            fast_path_generation: Some(self.fast_path_generation),
        };
        self.outbox.now = self.now;
        for shard in &mut self.shards {
            shard.start_batch(moment, &mut self.outbox);
        }
    }

    /// Delivers a frame to the first shard, and returns the final outcome after any hand-overs.
    pub(crate) fn receive(
        &mut self,
        port: PortIndex,
        frame: Vec<u8>,
    ) -> Result<Outcome, DropReason> {
        self.receive_on_shard(0, port, frame, Offload::None)
    }

    /// Delivers a frame to shard `at`, then delivers hand-overs until none is left.
    pub(crate) fn receive_on_shard(
        &mut self,
        at: usize,
        port: PortIndex,
        mut frame: Vec<u8>,
        offload: Offload,
    ) -> Result<Outcome, DropReason> {
        let input = InputFrame {
            ingress: port,
            frame: &mut frame,
            offload,
            stage: PipelineStage::Arrived,
        };
        let result = self.shards[at].process(input, &mut self.outbox);
        self.deliver_hand_overs().unwrap_or(result)
    }

    /// Delivers all frames and sessions handed over between shards, and returns the outcome of the last frame.
    pub(crate) fn deliver_hand_overs(&mut self) -> Option<Result<Outcome, DropReason>> {
        let mut last = None;
        while let Some((ShardIndex(to), handed)) = self.outbox.hand_overs.pop_front() {
            let shard = &mut self.shards[to];
            match handed {
                HandOver::Frame(mut input) => {
                    last =
                        Some(shard.process_frame_from_other_shard(&mut input, 0, &mut self.outbox));
                }
                HandOver::Sessions(sessions) => shard.accept_migrated(sessions, &mut self.outbox),
            }
        }
        last
    }

    /// Starts resharding to `shards` shards. Surplus shards are kept, but own no flows.
    pub(crate) fn begin_resharding(&mut self, shards: usize) {
        for index in self.shards.len()..shards {
            let counters = Arc::<WorkerCounters>::default();
            self.counters.push(Arc::clone(&counters));
            let (shared, topology) = (Arc::clone(&self.shared), Arc::clone(&self.topology));
            let added = Shard::new(ShardIndex(index), shared, topology, counters);
            self.shards.push(added);
        }
        self.shared.steering.start_resharding(shards);
        self.start_batch();
    }

    /// Applies a new configuration `plan` to all shards, keeping the same devices.
    pub(crate) fn reconfigure(&mut self, plan: Plan) {
        let node = u16::from(plan.node.0);
        self.topology = Arc::new(topology_of(plan));
        let addresses: Vec<_> = self.topology.source_nat_addresses().collect();
        let mut nat = self.shared.nat.lock();
        nat.set_addresses(&addresses);
        for address in addresses {
            nat.grant_block(address, PortBlock::new(node).unwrap());
        }
        self.shared
            .steering
            .set_nat_directory(nat.outside_to_inside_map());
        drop(nat);
        for shard in &mut self.shards {
            shard.reconfigure(Arc::clone(&self.topology));
        }
    }

    /// Takes the frames sent since the last call.
    pub(crate) fn take_sent_frames(&mut self) -> Vec<(PortIndex, Vec<u8>)> {
        std::mem::take(&mut self.outbox.sent_frames)
    }

    /// Takes the frame sent since the last call, and asserts that there is exactly one.
    pub(crate) fn take_single_sent_frame(&mut self) -> (PortIndex, Vec<u8>) {
        let mut sent = self.take_sent_frames();
        assert_eq!(sent.len(), 1, "{sent:02x?}");
        sent.remove(0)
    }

    pub(crate) fn drop_count(&self, reason: DropReason) -> u64 {
        let counters = self.counters.iter();
        counters.map(|counters| counters.drops.get(reason)).sum()
    }

    pub(crate) fn session_count(&self) -> usize {
        self.shards.iter().map(|shard| shard.table().len()).sum()
    }

    /// Takes all session changes that the shards have not published yet.
    pub(crate) fn take_session_changes(&mut self) -> Vec<SessionChange> {
        let mut all = Vec::new();
        for shard in &mut self.shards {
            while shard.has_unpublished_changes() {
                shard.publish_session_changes(|changes| {
                    all.extend(changes.unpack());
                    Ok(())
                });
            }
        }
        all
    }
}

/// Access to the fake fast path's flow entries.
impl TestBench {
    pub(crate) fn take_offloaded_flows(&mut self) -> Vec<FlowEntry> {
        std::mem::take(&mut self.outbox.offloaded_flows)
    }
}

/// A builder for packets from the client to `dst`, through the gateway.
pub(crate) fn frame_from_client(dst: &str) -> FrameBuilder {
    FrameBuilder::new(CLIENT_MAC, LAN_VIRTUAL_MAC, CLIENT, dst)
}

/// A builder for packets from the server to the gateway's NAT address.
pub(crate) fn frame_from_server() -> FrameBuilder {
    FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, SERVER, SOURCE_NAT_IP)
}

/// The source port of a UDP or TCP frame over IPv4.
pub(crate) fn source_port(frame: &[u8]) -> u16 {
    u16::from_be_bytes([frame[34], frame[35]])
}

impl TestBench {
    /// Creates an active node with `workers` shards and the default test plan, as modified by `edit`.
    pub(crate) fn with_edited_plan(workers: usize, edit: impl FnOnce(&mut Plan)) -> Self {
        let mut plan = plan(NodeId(1), workers);
        edit(&mut plan);
        let mut bench = Self::with_plan(plan);
        bench.become_active(EPOCH);
        bench
            .shared
            .set_sync_state(types::GroupId::First, types::SessionSyncState::Complete);
        bench
    }

    /// Creates the peer node as after a takeover, with this node's sessions and neighbours. Call it only once per node.
    pub(crate) fn peer_after_takeover(&mut self) -> Self {
        let mut next = Self::with_plan(Plan {
            node: NodeId(2),
            ..self.topology.plan.clone()
        });
        next.shared
            .neighbors
            .store(self.shared.neighbors.load_full());
        for change in self.take_session_changes() {
            if let SessionChange::Put(record) = &change {
                let owner = next.shared.steering.owner_shard(
                    &session::Translation::of(record).real_endpoints_key,
                    forwarding::state::steering::SteeringMode::Inside,
                );
                next.shards[owner.0].install_replicated_changes(&[change], &mut next.outbox);
            }
        }
        next.become_active(Epoch(0x202));
        next
    }

    /// Asserts that `frame` is forwarded, and returns the frame that was sent.
    #[track_caller]
    pub(crate) fn assert_forwarded(&mut self, port: PortIndex, frame: Vec<u8>) -> Vec<u8> {
        assert_eq!(self.receive(port, frame), Ok(Outcome::Sent));
        self.take_single_sent_frame().1
    }

    /// Opens a TCP connection from the client to port 443 of the server; returns the translated port.
    pub(crate) fn open_tcp_connection(&mut self, port: u16) -> u16 {
        let outside = source_port(&self.assert_forwarded(
            LAN,
            frame_from_client(SERVER).tcp((port, 443), 0x02, 1, 0, b""),
        ));
        self.assert_forwarded(
            WAN,
            frame_from_server().tcp((443, outside), 0x12, 9, 2, b""),
        );
        self.assert_forwarded(
            LAN,
            frame_from_client(SERVER).tcp((port, 443), 0x10, 2, 10, b""),
        );
        outside
    }

    /// Advances the clock by `seconds`, expires idle sessions, and returns how many are left.
    pub(crate) fn session_count_after_seconds(&mut self, seconds: u64) -> usize {
        self.advance(Duration::from_secs(seconds));
        for shard in &mut self.shards {
            while shard.expire_sessions_and_frames(&mut self.outbox) {}
        }
        self.session_count()
    }
}

/// A builder for packets from a second LAN host to the server.
pub(crate) fn frame_from_other_client() -> FrameBuilder {
    FrameBuilder::new(CLIENT_MAC, LAN_VIRTUAL_MAC, "192.0.2.10", SERVER)
}
