//! Delivers simulated messages and performs a node's actions.

use types::ConflictProbe;
use vrrp_machine::{Action, Advert, Event, HeartbeatState, MemberId, StateName, fast_detection};

use super::{LINK_LATENCY, MEMBER_COUNT, Simulation, group_plan};

pub(super) enum Message {
    Advert(MemberId, Advert),
    Probe(MemberId, ConflictProbe),
    Heartbeat(HeartbeatState),
    LivenessProbe(MemberId),
    LivenessReply,
    PingReply,
}

impl Simulation {
    pub(super) fn deliver_due_messages(&mut self) {
        let now = self.now;
        let (due, later) = std::mem::take(&mut self.in_flight)
            .into_iter()
            .partition(|(at, to, _)| *at <= now && self.nodes[*to].stalled_until.is_none());
        self.in_flight = later;
        for (_, to, message) in due {
            if !self.nodes[to].alive {
                continue;
            }
            match message {
                Message::Advert(member, advert) => {
                    if self.nodes[to].has_carrier[usize::from(member.0)] {
                        self.dispatch_to_fast_detector(to, fast_detection::Event::Advertisement);
                        self.dispatch(to, Event::Heard { member, advert });
                    }
                }
                Message::Probe(member, probe) => self.dispatch(to, Event::Probed { member, probe }),
                Message::LivenessProbe(member) => {
                    if self.nodes[to].group.state_name() == StateName::Active
                        && self.frame_reaches_peer(to, member)
                    {
                        self.in_flight
                            .push((now + LINK_LATENCY, 1 - to, Message::LivenessReply));
                    }
                }
                Message::LivenessReply => {
                    self.dispatch_to_fast_detector(to, fast_detection::Event::ProbeReply);
                }
                Message::PingReply => {
                    self.dispatch_to_fast_detector(to, fast_detection::Event::PingReply);
                }
                Message::Heartbeat(claim) => {
                    self.dispatch_to_fast_detector(to, fast_detection::Event::Heartbeat);
                    self.nodes[to].peer_last_seen_at = Some(now);
                    let sources = group_plan(claim.node.0, 100).members;
                    let sources = sources.iter().map(|member| member.source).collect();
                    self.dispatch(to, Event::PeerSources(sources));
                    self.dispatch(to, Event::PeerHeartbeat(claim));
                }
            }
        }
    }

    pub(super) fn send_heartbeat(&mut self, node: usize) {
        if self.nodes[node].group.is_simulating_failure() || !self.is_pair {
            return;
        }
        let receives_peer = self.nodes[node].peer_last_seen_at.is_some();
        let claim = self.nodes[node]
            .group
            .state_for_heartbeat(receives_peer, self.now);
        if !self.are_ha_links_down && !self.ha_rx_blocked[1 - node] && !self.roll_packet_loss() {
            let at = self.now + LINK_LATENCY;
            self.in_flight
                .push((at, 1 - node, Message::Heartbeat(claim)));
        }
    }

    /// Sends the probes on the LANs, and a ping on the HA link. The kernel of a stalled node answers the ping.
    pub(super) fn send_liveness_probes(&mut self, node: usize) {
        if self.nodes[1 - node].alive
            && !self.are_ha_links_down
            && !self.drops_pings
            && !self.roll_packet_loss()
        {
            self.in_flight
                .push((self.now + LINK_LATENCY * 2, node, Message::PingReply));
        }
        for member in (0..MEMBER_COUNT).map(MemberId) {
            if self.frame_reaches_peer(node, member) {
                self.in_flight.push((
                    self.now + LINK_LATENCY,
                    1 - node,
                    Message::LivenessProbe(member),
                ));
            }
        }
    }

    /// Whether a frame that `node` sends on `member`'s LAN reaches the other node.
    fn frame_reaches_peer(&mut self, node: usize, member: MemberId) -> bool {
        let index = usize::from(member.0);
        let is_cut = self.is_lan_partitioned[index] || self.lan_rx_blocked[index][1 - node];
        !is_cut && self.nodes[node].has_carrier[index] && !self.roll_packet_loss()
    }

    /// Decides at random whether the next message is lost.
    fn roll_packet_loss(&mut self) -> bool {
        self.rng_state ^= self.rng_state << 13;
        self.rng_state ^= self.rng_state >> 7;
        self.rng_state ^= self.rng_state << 17;
        self.rng_state % 100 < self.loss_percent
    }

    pub(super) fn perform_action(&mut self, node: usize, action: &Action) {
        match action {
            Action::OpenGate(epoch) => {
                self.nodes[node].forwarding_epoch = Some(*epoch);
                self.nodes[node].is_draining = false;
            }
            Action::Drain => self.nodes[node].is_draining = true,
            Action::CloseGate => {
                self.nodes[node].forwarding_epoch = None;
                self.nodes[node].is_draining = false;
            }
            Action::Heartbeat => self.send_heartbeat(node),
            Action::Advertise { member, priority } => {
                let index = usize::from(member.0);
                let id = u8::try_from(node + 1).unwrap();
                if !self.drops_adverts && self.frame_reaches_peer(node, *member) {
                    let advert = Advert {
                        priority: *priority,
                        interval: self.advert_interval,
                        source: group_plan(id, 100).members[index].source,
                    };
                    let at = self.now + LINK_LATENCY;
                    let message = Message::Advert(*member, advert);
                    self.in_flight.push((at, 1 - node, message));
                }
            }
            Action::Probe(probe) => {
                for member in (0..MEMBER_COUNT).map(MemberId) {
                    if !self.drops_conflict_probes && self.frame_reaches_peer(node, member) {
                        let message = Message::Probe(member, *probe);
                        self.in_flight
                            .push((self.now + LINK_LATENCY, 1 - node, message));
                    }
                }
            }
            Action::Announce { .. } | Action::Report(_) => {}
        }
    }
}
