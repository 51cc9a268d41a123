//! Finds the session of a packet, or dispatches the packet on a miss.

use session::Segment;
use session::table::Hit;
use types::{DropReason, FlowKey, Protocol};
use wire::{IpPacket, Payload};

use super::{Outcome, Packet, Pipeline, Revalidated};
use crate::model::plan::Interface;
use crate::state::outbox::Outbox;

impl<O: Outbox> Pipeline<'_, O> {
    /// A packet of the flow `key`, at the shard that owns it.
    pub(super) fn flow(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Result<Outcome, DropReason> {
        if !self.env.parts.forwards() {
            return self.forward_flooded(interface, packet, key);
        }
        if let Payload::IcmpError(error) = packet.ip.payload {
            return self.pass_icmp_error(interface, packet, &error, key);
        }
        let segment = segment(&packet.ip)?;
        let known = self.known(key);
        if let Some(done) = self.of_a_peer(interface, packet, key, known) {
            return done;
        }
        let hit = match known {
            Some(hit) => {
                self.check_side(hit, interface)?;
                if self.is_foreign(hit) {
                    return self.cross(interface, packet);
                }
                hit
            }
            None => match self.env.topology.own(packet.ip.dst) {
                Some(own)
                    if !self.has_inside(interface, key)
                        && !self.env.topology.plan.policy.is_forwarded(key) =>
                {
                    return self.local(interface, packet, own);
                }
                Some(_) | None if self.begins_elsewhere(interface, key) => {
                    return self.cross(interface, packet);
                }
                Some(_) | None => match self.open(interface, packet, key, segment) {
                    Ok(Some(hit)) => hit,
                    Ok(None) => return Ok(Outcome::Waiting),
                    Err(reason) => {
                        self.note_setup(key.protocol, false);
                        if reason == DropReason::FirewallRejected {
                            self.reject(interface, packet);
                        }
                        return Err(reason);
                    }
                },
            },
        };
        let has_crossed = self.has_crossed(interface, packet);
        let outcome = self.forward(packet, hit, segment)?;
        if has_crossed && outcome == Outcome::Sent {
            self.offer_if_it_pays(interface, hit);
        }
        Ok(outcome)
    }

    /// The session of `key`, as the present plan has it.
    pub(super) fn known(&mut self, key: &FlowKey) -> Option<Hit> {
        let hit = self.state.table.lookup(key)?;
        if !self.state.revalidation.is_pending(hit.slot)
            || self.modify(hit.slot) == Revalidated::Stays
        {
            return Some(hit);
        }
        // It may have ended, or have other waypoints.
        self.state.table.lookup(key)
    }

    /// Whether an inside asks for the outside endpoint of another inside (RFC 4787 REQ-9).
    pub(super) fn has_inside(&self, interface: &Interface, key: &FlowKey) -> bool {
        !self.env.topology.translates(interface)
            && matches!(key.protocol, Protocol::TCP | Protocol::UDP)
            && self.env.shared.steering.is_mapped(key)
    }

    /// Refuses a packet of a session on another interface than expected, unless it passes the reverse path check there.
    pub(super) fn check_side(&self, hit: Hit, interface: &Interface) -> Result<(), DropReason> {
        let session = self
            .state
            .table
            .get(hit.slot)
            .ok_or(DropReason::MartianSource)?;
        if session.arrives_at(hit.direction) == interface.plan.giid {
            return Ok(());
        }
        if session.peered().is_some() {
            return Err(DropReason::MartianSource);
        }
        self.env
            .decider()
            .return_hop(interface, &session.key(hit.direction))
            .map(drop)
    }
}

/// What the flags of a TCP packet say; `None` for other protocols and later fragments.
pub(super) fn segment(ip: &IpPacket) -> Result<Option<Segment>, DropReason> {
    match ip.payload {
        Payload::Tcp { flags, .. } => Segment::from_flags(flags.0)
            .map(Some)
            .ok_or(DropReason::InvalidTcp),
        Payload::Udp { .. }
        | Payload::Echo { .. }
        | Payload::IcmpError(_)
        | Payload::Ndp(_)
        | Payload::OtherIcmp
        | Payload::Vrrp
        | Payload::LaterFragment
        | Payload::Other => Ok(None),
    }
}
