//! Delivers simulated messages and performs a node's actions.

use types::Probe;
use vrrp_machine::{Action, Advert, AdvertInterval, Event, MemberId, PeerClaim};

use super::{LATENCY, MEMBER_COUNT, Simulation, plan};

pub(super) enum Message {
    Advert(MemberId, Advert),
    Probe(MemberId, Probe),
    Heartbeat(PeerClaim),
}

impl Simulation {
    pub(super) fn deliver(&mut self) {
        let now = self.now;
        let (due, later) = std::mem::take(&mut self.wire)
            .into_iter()
            .partition(|(at, to, _)| *at <= now && self.nodes[*to].asleep_until.is_none());
        self.wire = later;
        for (_, to, message) in due {
            if !self.nodes[to].alive {
                continue;
            }
            match message {
                Message::Advert(member, advert) => {
                    if self.nodes[to].links[usize::from(member.0)] {
                        self.dispatch(to, Event::Heard { member, advert });
                    }
                }
                Message::Probe(member, probe) => self.dispatch(to, Event::Probed { member, probe }),
                Message::Heartbeat(claim) => {
                    self.nodes[to].peer_last_seen_at = Some(now);
                    let sources = plan(claim.node.0, 100).members;
                    let sources = sources.iter().map(|member| member.source).collect();
                    self.dispatch(to, Event::PeerSources(sources));
                    self.dispatch(to, Event::PeerHeartbeat(claim));
                }
            }
        }
    }

    pub(super) fn heartbeat(&mut self, node: usize) {
        if self.nodes[node].group.is_simulating_failure() {
            return;
        }
        let receives_peer = self.nodes[node].peer_last_seen_at.is_some();
        let claim = self.nodes[node].group.claim(receives_peer, self.now);
        if !self.ha_cut && !self.ha_rx_blocked[1 - node] && !self.is_lost() {
            let at = self.now + LATENCY;
            self.wire.push((at, 1 - node, Message::Heartbeat(claim)));
        }
    }

    /// Whether a frame that `node` sends on `member`'s LAN reaches the other node.
    fn passes(&mut self, node: usize, member: MemberId) -> bool {
        let index = usize::from(member.0);
        let is_cut = self.lan_cut[index] || self.lan_rx_blocked[index][1 - node];
        !is_cut && self.nodes[node].links[index] && !self.is_lost()
    }

    /// Decides at random whether the next message is lost.
    fn is_lost(&mut self) -> bool {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random % 100 < self.loss_percent
    }

    pub(super) fn act(&mut self, node: usize, action: &Action) {
        match action {
            Action::OpenGate(epoch) => {
                self.nodes[node].gate = Some(*epoch);
                self.nodes[node].is_draining = false;
            }
            Action::Drain => self.nodes[node].is_draining = true,
            Action::CloseGate => {
                self.nodes[node].gate = None;
                self.nodes[node].is_draining = false;
            }
            Action::Heartbeat => self.heartbeat(node),
            Action::Advertise { member, priority } => {
                let index = usize::from(member.0);
                let id = u8::try_from(node + 1).unwrap();
                if !self.drops_adverts && self.passes(node, *member) {
                    let advert = Advert {
                        priority: *priority,
                        interval: AdvertInterval::from_centiseconds(1).unwrap(),
                        source: plan(id, 100).members[index].source,
                    };
                    let at = self.now + LATENCY;
                    let message = Message::Advert(*member, advert);
                    self.wire.push((at, 1 - node, message));
                }
            }
            Action::Probe(probe) => {
                for member in (0..MEMBER_COUNT).map(MemberId) {
                    if !self.drops_probes && self.passes(node, member) {
                        let message = Message::Probe(member, *probe);
                        self.wire.push((self.now + LATENCY, 1 - node, message));
                    }
                }
            }
            Action::Announce { .. } | Action::Report(_) => {}
        }
    }
}
