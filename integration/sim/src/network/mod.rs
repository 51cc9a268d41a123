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

pub(crate) use flow::{Inflows, Part};
pub(crate) use message::{Body, Envelope, Question, digest};
pub(crate) use transport::{Outbox, SimTransport};

use crate::clock::Millis;
use crate::random::Random;
use crate::topology::Topology;

/// How long a connection waits before it sends again what was lost.
const AGAIN: Millis = Millis(200);
/// How often it does.
const TRIES: u64 = 6;

/// One direction between two members.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Link {
    /// Nothing gets through.
    pub cut: bool,
    /// Messages that are lost, in a thousand.
    pub loss: u64,
    /// Messages that come twice, in a thousand.
    pub duplicates: u64,
    /// How long a message takes, at least and at most.
    pub delay: (Millis, Millis),
}

/// All links.
#[derive(Debug)]
pub struct Network {
    links: BTreeMap<(NodeId, NodeId), Link>,
    healthy: BTreeMap<(NodeId, NodeId), Link>,
    members: Vec<(NodeId, MemberKind)>,
    rtt: Millis,
    random: Random,
}

impl Network {
    /// A healthy network: the nodes are beside each other, and the witness answers after `rtt` at most.
    pub fn new(topology: Topology, rtt: Millis, random: Random) -> Self {
        let mut network = Self {
            healthy: BTreeMap::new(),
            links: BTreeMap::new(),
            members: Vec::new(),
            rtt,
            random,
        };
        for (id, kind) in topology.members() {
            network.add(*id, *kind);
        }
        network
    }

    /// One more member, whose links are healthy.
    pub(crate) fn add(&mut self, id: NodeId, kind: MemberKind) {
        use MemberKind::{Node, Witness};
        let far = self.rtt.0 / 2;
        self.members.push((id, kind));
        for (other, other_kind) in &self.members {
            let delay = match (kind, other_kind) {
                (Node, Node) => (Millis(0), Millis(2)),
                (Witness, _) | (_, Witness) => (Millis(far / 2), Millis(far)),
            };
            let link = Link {
                cut: false,
                loss: 0,
                duplicates: 0,
                delay,
            };
            for way in [(id, *other), (*other, id)] {
                self.links.insert(way, link);
                self.healthy.insert(way, link);
            }
        }
    }

    /// Changes the links that `which` says, by direction.
    pub fn change(&mut self, which: impl Fn(NodeId, NodeId) -> bool, change: impl Fn(&mut Link)) {
        for ((from, to), link) in &mut self.links {
            if which(*from, *to) {
                change(link);
            }
        }
    }

    /// Makes everything healthy again.
    pub fn heal(&mut self) {
        self.links.clone_from(&self.healthy);
    }

    /// Whether a message that is under way arrives.
    pub fn is_open(&self, from: NodeId, to: NodeId) -> bool {
        self.links.get(&(from, to)).is_some_and(|link| !link.cut)
    }

    /// When a message that is sent now arrives: never, once or twice.
    pub(crate) fn fate(&mut self, letter: &Envelope, now: Millis) -> Vec<Millis> {
        let (from, to) = (letter.from, letter.to);
        let Some(link) = self.links.get(&(from, to)).copied() else {
            return Vec::new();
        };
        let tries = if letter.is_repeated() { TRIES } else { 1 };
        let mut lost = 0;
        while lost < tries && (link.cut || self.random.happens(link.loss)) {
            lost += 1;
        }
        if lost == tries {
            return Vec::new();
        }
        let now = now + Millis(AGAIN.0 * lost);
        let twice = self.random.happens(link.duplicates) && letter.may_come_twice();
        let copies = if twice { 2 } else { 1 };
        let (least, most) = link.delay;
        let mut arrival = || now + Millis(self.random.between(least.0, most.0));
        (0..copies).map(|_| arrival()).collect()
    }
}
