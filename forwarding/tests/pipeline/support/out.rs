//! An outbox that records the effects of shards.

use std::collections::VecDeque;

use forwarding::io::port::Offload;
use forwarding::model::plan::PortIndex;
use forwarding::state::outbox::{Full, InputFrame, Outbox, QueuedFrame};
use forwarding::state::steering::ShardIndex;
use forwarding::{AddressConflict, FlowEntry};
use session::table::{EvictedFlow, Moving, OffloadUsage};
use types::{Epoch, FlowKey, Giid, GroupId, Instant};

/// What a shard gives another one.
pub(crate) enum Handed {
    Frame(QueuedFrame),
    Sessions(Vec<Moving>),
}

/// What a shard did.
#[derive(Default)]
pub(crate) struct FakeOut {
    pub sent: Vec<(PortIndex, Vec<u8>)>,
    pub told: Vec<neighbor::Event>,
    pub claimed: Vec<AddressConflict>,
    /// In order, as every shard gets them.
    pub handed: VecDeque<(ShardIndex, Handed)>,
    /// What was given to the other node.
    pub crossed: Vec<(Giid, Vec<u8>)>,
    /// What was given to the routing stack.
    pub punted: Vec<(Giid, Vec<u8>)>,
    pub first: Vec<Epoch>,
    pub offloads: Vec<Offload>,
    pub full: bool,
    pub now: Instant,
    /// What the fast path would repeat.
    pub offloaded: Vec<FlowEntry>,
    pub evicted_flows: Vec<FlowKey>,
    pub diverted: Vec<(Giid, std::net::IpAddr)>,
    /// What it has repeated of every flow.
    pub repeated: OffloadUsage,
}

impl Outbox for FakeOut {
    fn transmit(&mut self, egress: PortIndex, frame: &[u8], offload: Offload) {
        self.sent.push((egress, frame.to_vec()));
        self.offloads.push(offload);
    }

    fn hand_over(&mut self, to: ShardIndex, input: &InputFrame<'_>) -> Result<(), Full> {
        if self.full {
            return Err(Full);
        }
        let owned = QueuedFrame {
            ingress: input.ingress,
            frame: input.frame.to_vec(),
            offload: input.offload,
            stage: input.stage,
            queued_at: self.now,
        };
        self.handed.push_back((to, Handed::Frame(owned)));
        Ok(())
    }

    fn cross(&mut self, ingress: Giid, frame: &[u8], _offload: Offload) -> bool {
        if !self.full {
            self.crossed.push((ingress, frame.to_vec()));
        }
        !self.full
    }

    fn punt(&mut self, ingress: Giid, frame: &[u8], _offload: Offload) -> Result<(), Full> {
        if self.full {
            return Err(Full);
        }
        self.punted.push((ingress, frame.to_vec()));
        Ok(())
    }

    fn hand_sessions(&mut self, to: ShardIndex, sessions: Vec<Moving>) -> Result<(), Vec<Moving>> {
        if self.full {
            return Err(sessions);
        }
        self.handed.push_back((to, Handed::Sessions(sessions)));
        Ok(())
    }

    fn notify_neighbors(&mut self, event: neighbor::Event) {
        self.told.push(event);
    }

    fn membership_queried(&mut self, _interface: Giid) {}

    fn wake_all(&mut self) {}

    fn claimed(&mut self, claim: AddressConflict) {
        self.claimed.push(claim);
    }

    fn first_packet(&mut self, _group: GroupId, epoch: Epoch) {
        self.first.push(epoch);
    }

    fn offload_flow(&mut self, entry: &FlowEntry) {
        self.offloaded.push(*entry);
    }

    fn is_offloaded(&self, entry: &FlowEntry) -> bool {
        self.offloaded.contains(entry)
    }

    fn evict_offloaded(&mut self, _ingress: Giid, key: &FlowKey) {
        self.evicted_flows.push(*key);
    }

    fn divert(&mut self, paths: &[(Giid, std::net::IpAddr)]) {
        self.diverted = paths.into();
    }

    fn evict_flows(
        &mut self,
        flows: &[EvictedFlow],
        mut credit: impl FnMut(&EvictedFlow, OffloadUsage),
    ) {
        let repeated = core::mem::take(&mut self.repeated);
        for flow in flows {
            self.evicted_flows.push(flow.key);
            credit(flow, repeated);
        }
    }

    fn repeated(&self, _ingress: Giid, _key: &FlowKey) -> OffloadUsage {
        self.repeated
    }
}
