//! A gateway on a bench: one or more shards without threads, interfaces without devices.
//!
//! LAN 192.0.2.0/24 (shared, no NAT) — gateway — WAN 203.0.113.0/24 (shared, source NAT), and a DMZ
//! 198.51.100.0/24 of this node alone whose link carries 1000 bytes.

pub(crate) mod frames;
mod out;
pub(crate) mod plan;
pub(crate) mod rules;

use std::sync::Arc;
use std::time::Duration;

use forwarding::io::port::Offload;
use forwarding::model::plan::{PortIndex, Topology};
use forwarding::shard::{BatchContext, Shard};
use forwarding::state::outbox::{InputFrame, Stage};
use forwarding::state::shared::Shared;
use forwarding::state::steering::ShardIndex;
use forwarding::stats::counters::WorkerCounters;
use forwarding::{FlowEntry, NeighborMap, Outcome, Plan};
use frames::Build;
use nat::{Block, Nat};
use types::{
    DropReason, Epoch, Giid, Instant, MacAddr, NeighborRecord, NodeId, Part, PerGroup,
    SessionChange,
};

pub(crate) use out::{FakeOut, Handed};
pub(crate) use plan::plan;

pub(crate) const LAN: PortIndex = PortIndex(0);
pub(crate) const WAN: PortIndex = PortIndex(1);
pub(crate) const DMZ: PortIndex = PortIndex(2);

pub(crate) const CLIENT_MAC: MacAddr = MacAddr([2, 0, 0, 0, 1, 9]);
pub(crate) const SERVER_MAC: MacAddr = MacAddr([2, 0, 0, 0, 2, 9]);
pub(crate) const DMZ_MAC: MacAddr = MacAddr([2, 0, 0, 0, 3, 9]);
pub(crate) const LAN_DEVICE: MacAddr = MacAddr([2, 0, 0, 0, 1, 1]);
pub(crate) const WAN_DEVICE: MacAddr = MacAddr([2, 0, 0, 0, 2, 1]);
pub(crate) const DMZ_DEVICE: MacAddr = MacAddr([2, 0, 0, 0, 3, 1]);
pub(crate) const LAN_VIRTUAL: MacAddr = MacAddr([0, 0, 0x5e, 0, 1, 10]);
pub(crate) const WAN_VIRTUAL: MacAddr = MacAddr([0, 0, 0x5e, 0, 1, 20]);
pub(crate) const LAN_VIRTUAL_V6: MacAddr = MacAddr([0, 0, 0x5e, 0, 2, 10]);
pub(crate) const WAN_VIRTUAL_V6: MacAddr = MacAddr([0, 0, 0x5e, 0, 2, 20]);

pub(crate) const CLIENT: &str = "192.0.2.9";
pub(crate) const GATEWAY: &str = "192.0.2.1";
pub(crate) const UTILITY: &str = "192.0.2.2";
pub(crate) const SERVER: &str = "203.0.113.9";
pub(crate) const EXTERNAL: &str = "203.0.113.1";
pub(crate) const DMZ_HOST: &str = "198.51.100.9";
pub(crate) const CLIENT_V6: &str = "2001:db8:1::9";
pub(crate) const GATEWAY_V6: &str = "2001:db8:1::1";
pub(crate) const DMZ_HOST_V6: &str = "2001:db8:3::9";

pub(crate) const EPOCH: Epoch = Epoch(0x101);

/// A node's shards and the world around them.
pub(crate) struct Bench {
    pub shards: Vec<Shard>,
    pub shared: Arc<Shared>,
    pub topology: Arc<Topology>,
    pub counters: Vec<Arc<WorkerCounters>>,
    pub out: FakeOut,
    pub now: Instant,
    /// Unix time at the start of its clock.
    pub origin_ms: u64,
    pub parts: PerGroup<Part>,
    /// The configuration of the fast path.
    pub generation: u16,
}

impl Bench {
    /// An active node with one shard that knows its neighbours.
    pub(crate) fn active() -> Self {
        let mut bench = Self::standby();
        bench.open(EPOCH);
        bench
    }

    /// The same before its gate opens.
    pub(crate) fn standby() -> Self {
        Self::with(plan(NodeId(1), 1))
    }

    pub(crate) fn with(plan: Plan) -> Self {
        let topology = Arc::new(Topology::new(plan, &[LAN_DEVICE, WAN_DEVICE, DMZ_DEVICE]));
        let plan = &topology.plan;
        let addresses: Vec<_> = topology.translated_addresses().collect();
        let mut nat = Nat::new(nat::Settings::with_seed(plan.seed), &addresses);
        // A block of each node, so that two benches act as two nodes.
        nat.grant(
            EXTERNAL.parse().unwrap(),
            Block::new(u16::from(plan.node.0)).unwrap(),
        );
        let shared = Arc::new(Shared::new(nat, plan.seed, plan.workers));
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
            out: FakeOut::default(),
            now: Instant::START + Duration::from_secs(1),
            origin_ms: 1_699_999_999_000,
            parts: PerGroup::default(),
            generation: 1,
        };
        bench.know(&[
            (1, CLIENT, CLIENT_MAC),
            (1, CLIENT_V6, CLIENT_MAC),
            (2, SERVER, SERVER_MAC),
            (3, DMZ_HOST, DMZ_MAC),
            (3, DMZ_HOST_V6, DMZ_MAC),
        ]);
        bench.begin();
        bench
    }

    /// Publishes these neighbours, and no others.
    pub(crate) fn know(&mut self, known: &[(u16, &str, MacAddr)]) {
        let records = known.iter().map(|(giid, ip, mac)| NeighborRecord {
            interface: Giid(*giid),
            ip: ip.parse().unwrap(),
            mac: *mac,
        });
        let map = NeighborMap::new(records, &NeighborMap::default());
        self.shared.neighbors.store(Arc::new(map));
    }

    pub(crate) fn open(&mut self, epoch: Epoch) {
        self.parts = PerGroup::all(Part::Active(epoch));
        self.begin();
    }

    /// Another node takes over.
    pub(crate) fn linger(&mut self) {
        let leaving = |part: Part| part.epoch().map_or(part, Part::Leaving);
        self.parts = PerGroup(self.parts.0.map(leaving));
        self.begin();
    }

    pub(crate) fn close(&mut self) {
        self.parts = PerGroup::default();
        self.begin();
    }

    pub(crate) fn advance(&mut self, time: Duration) {
        self.now += time;
        self.begin();
    }

    pub(crate) fn begin(&mut self) {
        let moment = BatchContext {
            now: self.now,
            unix_ms: self.origin_ms + self.now.as_nanos() / 1_000_000,
            parts: self.parts,
            generation: Some(self.generation),
        };
        self.out.now = self.now;
        for shard in &mut self.shards {
            shard.begin(moment, &mut self.out);
        }
    }

    /// A frame arrives at the first shard; what came of it, wherever it was decided.
    pub(crate) fn receive(
        &mut self,
        port: PortIndex,
        frame: Vec<u8>,
    ) -> Result<Outcome, DropReason> {
        self.receive_at(0, port, frame, Offload::None)
    }

    /// A frame arrives at shard number `at`; hand-overs are delivered until none is left.
    pub(crate) fn receive_at(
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
            stage: Stage::Arrived,
        };
        let result = self.shards[at].process(input, &mut self.out);
        self.deliver().unwrap_or(result)
    }

    /// Delivers everything that was handed over; what became of the last frame.
    pub(crate) fn deliver(&mut self) -> Option<Result<Outcome, DropReason>> {
        let mut last = None;
        while let Some((ShardIndex(to), handed)) = self.out.handed.pop_front() {
            let shard = &mut self.shards[to];
            match handed {
                Handed::Frame(mut input) => {
                    last = Some(shard.process_handed_over(&mut input, 0, &mut self.out));
                }
                Handed::Sessions(sessions) => shard.take_over(sessions, &mut self.out),
            }
        }
        last
    }

    /// From now on there are `shards`. Those that are too many stay, with nothing of their own.
    pub(crate) fn begin_resharding(&mut self, shards: usize) {
        for index in self.shards.len()..shards {
            let counters = Arc::<WorkerCounters>::default();
            self.counters.push(Arc::clone(&counters));
            let (shared, topology) = (Arc::clone(&self.shared), Arc::clone(&self.topology));
            let added = Shard::new(ShardIndex(index), shared, topology, counters);
            self.shards.push(added);
        }
        self.shared.steering.begin_resharding(shards);
        self.begin();
    }

    /// From now on another plan is in force, for a gateway with the same devices.
    pub(crate) fn reconfigure(&mut self, plan: Plan) {
        let node = u16::from(plan.node.0);
        let macs = [LAN_DEVICE, WAN_DEVICE, DMZ_DEVICE];
        self.topology = Arc::new(Topology::new(plan, &macs));
        let addresses: Vec<_> = self.topology.translated_addresses().collect();
        let mut nat = self.shared.nat.lock();
        nat.set_addresses(&addresses);
        for address in addresses {
            nat.grant(address, Block::new(node).unwrap());
        }
        self.shared.steering.set_directory(nat.directory());
        drop(nat);
        for shard in &mut self.shards {
            shard.reconfigure(Arc::clone(&self.topology));
        }
    }

    /// What was sent since the last call.
    pub(crate) fn sent(&mut self) -> Vec<(PortIndex, Vec<u8>)> {
        std::mem::take(&mut self.out.sent)
    }

    /// The one frame that was sent since the last call.
    pub(crate) fn only_sent(&mut self) -> (PortIndex, Vec<u8>) {
        let mut sent = self.sent();
        assert_eq!(sent.len(), 1, "{sent:02x?}");
        sent.remove(0)
    }

    pub(crate) fn drops(&self, reason: DropReason) -> u64 {
        let counters = self.counters.iter();
        counters.map(|counters| counters.drops.get(reason)).sum()
    }

    pub(crate) fn sessions(&self) -> usize {
        self.shards.iter().map(|shard| shard.table().len()).sum()
    }

    /// Everything the shards would tell the cluster now.
    pub(crate) fn changes(&mut self) -> Vec<SessionChange> {
        let mut all = Vec::new();
        for shard in &mut self.shards {
            while shard.is_dirty() {
                shard.replicate(|changes| {
                    all.extend(changes);
                    Ok(())
                });
            }
        }
        all
    }
}

/// What waits to be taught since the last call.
impl Bench {
    pub(crate) fn offloaded(&mut self) -> Vec<FlowEntry> {
        std::mem::take(&mut self.out.offloaded)
    }
}

/// A packet of the client to the gateway.
pub(crate) fn from_client(dst: &str) -> Build {
    Build::new(CLIENT_MAC, LAN_VIRTUAL, CLIENT, dst)
}

/// A packet of the server to the translated address.
pub(crate) fn from_server() -> Build {
    Build::new(SERVER_MAC, WAN_VIRTUAL, SERVER, EXTERNAL)
}

/// The source port of a UDP or TCP frame over IPv4.
pub(crate) fn source_port(frame: &[u8]) -> u16 {
    u16::from_be_bytes([frame[34], frame[35]])
}

impl Bench {
    /// An active node with the usual plan, changed by `edit`.
    pub(crate) fn edited(workers: usize, edit: impl FnOnce(&mut Plan)) -> Self {
        let mut plan = plan(NodeId(1), workers);
        edit(&mut plan);
        let mut bench = Self::with(plan);
        bench.open(EPOCH);
        bench
            .shared
            .cover(types::GroupId::First, types::Coverage::Complete);
        bench
    }

    /// The other node, active with this one's sessions and neighbours. Call it once.
    pub(crate) fn fail_over(&mut self) -> Self {
        let mut next = Self::with(Plan {
            node: NodeId(2),
            ..self.topology.plan.clone()
        });
        next.shared
            .neighbors
            .store(self.shared.neighbors.load_full());
        for change in self.changes() {
            if let SessionChange::Put(record) = &change {
                let owner = next.shared.steering.shard(
                    &session::Translation::of(record).inside,
                    forwarding::state::steering::Arrival::Inside,
                );
                next.shards[owner.0].install(&[change], &mut next.out);
            }
        }
        next.open(Epoch(0x202));
        next
    }

    /// Asserts that `frame` is forwarded, and returns it as it left.
    #[track_caller]
    pub(crate) fn pass(&mut self, port: PortIndex, frame: Vec<u8>) -> Vec<u8> {
        assert_eq!(self.receive(port, frame), Ok(Outcome::Sent));
        self.only_sent().1
    }

    /// Opens a TCP connection from the client to port 443 of the server; returns the translated port.
    pub(crate) fn handshake(&mut self, port: u16) -> u16 {
        let outside =
            source_port(&self.pass(LAN, from_client(SERVER).tcp((port, 443), 0x02, 1, 0, b"")));
        self.pass(WAN, from_server().tcp((443, outside), 0x12, 9, 2, b""));
        self.pass(LAN, from_client(SERVER).tcp((port, 443), 0x10, 2, 10, b""));
        outside
    }

    /// Lets `seconds` pass, and returns the number of sessions that are left.
    pub(crate) fn sessions_after(&mut self, seconds: u64) -> usize {
        self.advance(Duration::from_secs(seconds));
        for shard in &mut self.shards {
            while shard.expire(&mut self.out) {}
        }
        self.sessions()
    }
}

/// A packet of a second LAN host to the server.
pub(crate) fn from_other_client() -> Build {
    Build::new(CLIENT_MAC, LAN_VIRTUAL, "192.0.2.10", SERVER)
}
