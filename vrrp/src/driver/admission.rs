//! Passes to the state machine only the advertisements and conflict probes of the peer and of configured routers.
//!
//! While heartbeats pass both ways, they confirm the peer's advertisements. Otherwise each node sends a signed copy
//! before every advertisement, and only the copy counts.

use std::net::IpAddr;
use std::sync::atomic::Ordering;

use types::Instant;
use vrrp_machine::admission::Sender;
use vrrp_machine::{Advert, Event as MachineEvent, MemberId, Standing, fast_detection};

use super::{Driver, MAX_READS_PER_SOCKET};
use crate::line_probe;
use crate::member::{AdvertReadResult, Member};

impl Driver {
    /// Whether the pair signs its messages on the shared links.
    pub(super) fn uses_signatures(&self) -> bool {
        self.plan.settings.has_two_nodes
            && (self.requests.signs_vrrp.load(Ordering::Acquire) || self.signer.has_peer_signed)
    }

    /// Whether advertisements need a signed copy: the peer may lack this node's heartbeats, or its new interval.
    pub(super) fn sends_signed_copies(&self, now: Instant) -> bool {
        let is_in_contact = self.peer.is_some_and(|it| it.hears_us)
            && self.peer_overdue_at.is_some_and(|at| now < at);
        self.uses_signatures() && (!is_in_contact || now < self.interval_settles_at)
    }

    /// Whether the peer's address alone proves nothing. Nodes with different keys must rely on it, or both would be active.
    fn requires_signatures(&self, now: Instant) -> bool {
        self.uses_signatures() && !self.links.has_key_mismatch(now)
    }

    fn sender_of(&self, member: &Member, source: IpAddr, now: Instant) -> Sender {
        let others = member.plan.other_routers.as_ref();
        let is_peer = self.group.is_peer_advert_source(source);
        if source == member.source() {
            Sender::Own
        } else if is_peer && self.requires_signatures(now) {
            Sender::Peer(self.peer)
        } else if is_peer || others.is_none_or(|it| it.contains(&source)) {
            Sender::Trusted
        } else {
            Sender::Foreign
        }
    }

    pub(super) fn read_adverts(&mut self, now: Instant) {
        for index in 0..self.members.len() {
            for _ in 0..MAX_READS_PER_SOCKET {
                let Some(member) = self.members.get_mut(index) else {
                    break;
                };
                match member.next_advert(&mut self.buffer, &mut self.signer, now) {
                    AdvertReadResult::Signed(advert) => {
                        member.filter.on_signed(advert, now);
                        self.dispatch(MachineEvent::PeerSources(vec![advert.source]), now);
                        self.on_admitted_advert(index, advert, now);
                    }
                    AdvertReadResult::Unsigned(advert) => {
                        self.on_unsigned_advert(index, advert, now);
                    }
                    AdvertReadResult::Invalid => {}
                    AdvertReadResult::Empty => break,
                }
            }
        }
    }

    fn on_unsigned_advert(&mut self, index: usize, advert: Advert, now: Instant) {
        let (member, interval) = (self.members.get(index), self.group.advert_interval());
        let sender = member.map(|it| self.sender_of(it, advert.source, now));
        let Some((member, sender)) = self.members.get_mut(index).zip(sender) else {
            return;
        };
        match member.filter.on_unsigned(advert, sender, interval, now) {
            Some(advert) => self.on_admitted_advert(index, advert, now),
            None => member.record_ignored(now),
        }
    }

    /// Delivers the advertisements that arrived just before the heartbeat that confirms them.
    pub(super) fn admit_confirmed_adverts(&mut self, now: Instant) {
        let interval = self.group.advert_interval();
        for index in 0..self.members.len() {
            let filter = self
                .members
                .get_mut(index)
                .map(|it| std::mem::take(&mut it.filter));
            let Some((mut filter, member)) = filter.zip(self.members.get(index)) else {
                break;
            };
            let advert = filter.take_confirmed(|it| self.sender_of(member, it, now), interval, now);
            if let Some(member) = self.members.get_mut(index) {
                member.filter = filter;
            }
            if let Some(advert) = advert {
                self.on_admitted_advert(index, advert, now);
            }
        }
    }

    fn on_admitted_advert(&mut self, index: usize, advert: Advert, now: Instant) {
        let Some(member) = self.members.get_mut(index) else {
            return;
        };
        member.record_admitted(advert, now);
        let member = member.id;
        if self.peer.is_none() {
            self.reset_peer_overdue_deadline(advert.interval.duration(), now);
        }
        self.dispatch_to_fast_detector(fast_detection::Event::Advertisement, now);
        self.dispatch(MachineEvent::Heard { member, advert }, now);
    }

    /// Handles the frame that a [`line_probe`] encloses. It only keeps a starting node from the role, because such a link
    /// cannot show which of two established nodes reaches the hosts.
    pub(super) fn on_line_probe(&mut self, member: MemberId, frame: &[u8], now: Instant) {
        if let Some((probe, is_signed)) = self.signer.parse_probe(frame, line_probe::ADDRESS, now)
            && (is_signed || !self.requires_signatures(now))
            && (self.group.is_newcomer()
                || Standing::decode(probe.links_down.into()).0 < Standing::Established)
        {
            self.dispatch(MachineEvent::Probed { member, probe }, now);
        }
    }

    pub(super) fn read_conflict_probes(&mut self, now: Instant) {
        let (mut received, accepts_unsigned) = (Vec::new(), !self.requires_signatures(now));
        for member in &self.members {
            let socket = member.conflict_probe_socket.as_ref();
            let Some((socket, address)) = socket.zip(member.plan.probe_address()) else {
                continue;
            };
            socket.for_each_frame(&mut self.buffer, |frame| {
                if let Some((probe, is_signed)) = self.signer.parse_probe(frame, address, now)
                    && (is_signed || accepts_unsigned)
                {
                    received.push((member.id, probe));
                }
            });
        }
        for (member, probe) in received {
            self.dispatch(MachineEvent::Probed { member, probe }, now);
        }
    }
}
