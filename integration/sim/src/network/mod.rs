//! The simulated network. Delay, loss and duplication are decided when a message is sent.
//!
//! Each direction is a separate link, so a partition can be one-way. Random delays reorder
//! messages.

mod flow;
mod message;
mod transport;

use std::collections::BTreeMap;

use raft::MemberKind;
use types::NodeId;

pub(crate) use flow::{ServerStreams, StreamFrame};
pub(crate) use message::{EncodedRequest, Envelope, MessageBody, payload_hash};
pub(crate) use transport::{Outbox, SimTransport};

use crate::clock::Millis;
use crate::random::Random;
use crate::topology::Topology;

/// The delay before a connection retransmits a lost message.
const RETRANSMIT_DELAY: Millis = Millis(200);
/// Maximum number of transmissions of a stream message.
const MAX_STREAM_SEND_ATTEMPTS: u64 = 6;

/// The properties of the link from one member to another.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Link {
    /// Whether the link drops all messages.
    pub is_cut: bool,
    /// Lost messages per thousand.
    pub loss_permille: u64,
    /// Duplicated messages per thousand.
    pub duplicate_permille: u64,
    /// The minimum and maximum message delay.
    pub delay_range: (Millis, Millis),
}

/// The simulated links between all members.
#[derive(Debug)]
pub struct Network {
    links: BTreeMap<(NodeId, NodeId), Link>,
    healthy_links: BTreeMap<(NodeId, NodeId), Link>,
    members: Vec<(NodeId, MemberKind)>,
    witness_rtt: Millis,
    random: Random,
}

impl Network {
    /// Creates a healthy network with low delay between the nodes, and a round-trip time of at most `rtt` to the
    /// witness.
    pub fn new(topology: Topology, witness_rtt: Millis, random: Random) -> Self {
        let mut network = Self {
            healthy_links: BTreeMap::new(),
            links: BTreeMap::new(),
            members: Vec::new(),
            witness_rtt,
            random,
        };
        for (id, kind) in topology.members() {
            network.add_member(*id, *kind);
        }
        network
    }

    /// Adds a member with healthy links to all others.
    pub(crate) fn add_member(&mut self, id: NodeId, kind: MemberKind) {
        use MemberKind::{Node, Witness};
        let one_way = self.witness_rtt.0 / 2;
        self.members.push((id, kind));
        for (other, other_kind) in &self.members {
            let delay_range = match (kind, other_kind) {
                (Node, Node) => (Millis(0), Millis(2)),
                (Witness, _) | (_, Witness) => (Millis(one_way / 2), Millis(one_way)),
            };
            let link = Link {
                is_cut: false,
                loss_permille: 0,
                duplicate_permille: 0,
                delay_range,
            };
            for direction in [(id, *other), (*other, id)] {
                self.links.insert(direction, link);
                self.healthy_links.insert(direction, link);
            }
        }
    }

    /// Applies `change` to each directed link that `which` selects.
    pub fn modify_links(
        &mut self,
        which: impl Fn(NodeId, NodeId) -> bool,
        change: impl Fn(&mut Link),
    ) {
        for ((from, to), link) in &mut self.links {
            if which(*from, *to) {
                change(link);
            }
        }
    }

    /// Restores all links to their healthy state.
    pub fn restore_all_links(&mut self) {
        self.links.clone_from(&self.healthy_links);
    }

    /// Whether the link from `from` to `to` currently delivers messages.
    pub fn is_link_up(&self, from: NodeId, to: NodeId) -> bool {
        self.links.get(&(from, to)).is_some_and(|link| !link.is_cut)
    }

    /// The arrival times of a message sent at `now`: none if it is lost, two if it is duplicated.
    pub(crate) fn arrival_times(&mut self, envelope: &Envelope, now: Millis) -> Vec<Millis> {
        let (from, to) = (envelope.from, envelope.to);
        let Some(link) = self.links.get(&(from, to)).copied() else {
            return Vec::new();
        };
        let tries = if envelope.is_retransmitted_on_loss() {
            MAX_STREAM_SEND_ATTEMPTS
        } else {
            1
        };
        let mut lost = 0;
        while lost < tries && (link.is_cut || self.random.chance_permille(link.loss_permille)) {
            lost += 1;
        }
        if lost == tries {
            return Vec::new();
        }
        let now = now + Millis(RETRANSMIT_DELAY.0 * lost);
        let twice =
            self.random.chance_permille(link.duplicate_permille) && envelope.may_be_duplicated();
        let copies = if twice { 2 } else { 1 };
        let (least, most) = link.delay_range;
        let mut arrival = || now + Millis(self.random.between(least.0, most.0));
        (0..copies).map(|_| arrival()).collect()
    }
}
