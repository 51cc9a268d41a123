//! Finds the session of a packet, or dispatches the packet on a miss.

use session::SegmentKind;
use session::table::SessionMatch;
use types::{DropReason, FlowKey, Protocol};
use wire::{IpPacket, Payload};

use super::{Outcome, Packet, Pipeline, RevalidationResult};
use crate::model::plan::Interface;
use crate::state::outbox::Outbox;

impl<O: Outbox> Pipeline<'_, O> {
    /// Processes a packet of the flow `key` on the shard that owns the flow.
    pub(super) fn process_flow(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Result<Outcome, DropReason> {
        if !self.env.roles.is_any_forwarding() {
            return self.forward_flooded_frame_on_standby(interface, packet, key);
        }
        if self.env.topology.has_tunnels
            && let Some(done) = self.handle_tunnel_packet(interface, packet, key)
        {
            return done;
        }
        if let Payload::IcmpError(error) = packet.ip.payload {
            if let Some(done) = self.handle_path_icmp_error(interface, packet, key) {
                return done;
            }
            let known = self.state.table.lookup(key);
            if let Some(hit) = known {
                self.state
                    .table
                    .record_icmp_error(hit, packet.ip.src, self.env.now);
            }
            if let Some(hit) = known.filter(|it| self.is_local_service_session(*it)) {
                return self.handle_session_packet(interface, packet, hit, None);
            }
            return self.forward_icmp_error(interface, packet, &error, key);
        }
        let segment = classify_tcp_segment(&packet.ip)?;
        let known = self.lookup_revalidated_session(key);
        if let Some(done) = self.handle_peer_packet(interface, packet, key, known) {
            return done;
        }
        if let Some(hit) = known {
            return self.handle_session_packet(interface, packet, hit, segment);
        }
        if let Some(own) = self.env.topology.own_address(packet.ip.dst)
            && !self.is_hairpin_target(interface, key)
            && !self.env.decider().is_port_forwarded(interface, key)
        {
            let outcome = self.handle_packet_for_router(interface, packet, own);
            // With `NoService`, the sender has got a reset already.
            if outcome.is_err_and(|it| it != DropReason::NoService && !has_sent_reset(it)) {
                self.reset_if_connection_aborted(interface, (packet, key), segment);
            }
            return outcome;
        }
        if matches!(segment, None | Some(SegmentKind::Syn))
            && let Some(env) = &self.env.take_uplink_trial(interface, key)
        {
            let mut trial = Pipeline {
                env,
                state: &mut *self.state,
                out: &mut *self.out,
                shaping: self.shaping,
            };
            let outcome = trial.handle_first_packet(interface, packet, key, segment);
            self.start_trial_timer(key);
            return outcome;
        }
        self.handle_first_packet(interface, packet, key, segment)
    }

    /// Opens a session for a transit packet, on the node that will own it.
    fn handle_first_packet(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
        segment: Option<SegmentKind>,
    ) -> Result<Outcome, DropReason> {
        if self.would_be_owned_by_peer(interface, key) {
            return self.relay_to_owner_node(interface, packet);
        }
        match self.open_session(interface, packet, key, segment) {
            Ok(Some(hit)) => self.forward_or_deliver_packet(interface, packet, hit, segment),
            Ok(None) => Ok(Outcome::Waiting),
            Err(reason) => {
                self.record_session_setup_outcome(key.protocol, false);
                if reason == DropReason::FirewallRejected {
                    self.send_rejection(interface, packet);
                } else if reason == DropReason::StalePrefix {
                    self.send_stale_prefix_error(interface, packet);
                }
                if !has_sent_reset(reason) {
                    self.reset_if_connection_aborted(interface, (packet, key), segment);
                }
                Err(reason)
            }
        }
    }

    /// Processes a packet that matches an existing session, on the node that owns it.
    fn handle_session_packet(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
        segment: Option<SegmentKind>,
    ) -> Result<Outcome, DropReason> {
        self.check_arrival_interface(hit, interface)?;
        if self.is_owned_by_peer(hit) {
            return self.relay_to_owner_node(interface, packet);
        }
        self.forward_or_deliver_packet(interface, packet, hit, segment)
    }

    /// Forwards a packet to the other end of its session, which may be a local service.
    fn forward_or_deliver_packet(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
        segment: Option<SegmentKind>,
    ) -> Result<Outcome, DropReason> {
        if self.is_local_service_session(hit) {
            return self.deliver_to_local_service(interface, packet, hit, segment);
        }
        let came_via_fabric = self.was_relayed_by_peer_node(interface, packet);
        let outcome = self.forward(packet, hit, segment)?;
        if came_via_fabric && outcome == Outcome::Sent {
            self.offer_session_to_peer(interface, hit, packet.volume().packets);
        }
        Ok(outcome)
    }

    /// Looks up the session of `key`, after revalidating it if the plan has changed.
    pub(super) fn lookup_revalidated_session(&mut self, key: &FlowKey) -> Option<SessionMatch> {
        let hit = self.state.table.lookup(key)?;
        if !self.state.revalidation.needs_revalidation(hit.slot)
            || self.revalidate_session(hit.slot) == RevalidationResult::Unchanged
        {
            return Some(hit);
        }
        // Revalidation may have ended the session or changed its waypoints.
        self.state.table.lookup(key)
    }

    /// Whether an inside host addresses the NAT mapping of another inside host, which requires hairpinning (RFC 4787
    /// REQ-9).
    pub(super) fn is_hairpin_target(&self, interface: &Interface, key: &FlowKey) -> bool {
        !self.env.topology.has_source_nat(interface)
            && matches!(key.protocol, Protocol::TCP | Protocol::UDP)
            && self.env.shared.steering.is_destination_nat_mapped(key)
            && !self.env.topology.is_reserved_for_tunnel(key)
    }

    /// Refuses a session's packet that arrives on an unexpected interface, unless it passes the reverse path check
    /// there.
    pub(super) fn check_arrival_interface(
        &self,
        hit: SessionMatch,
        interface: &Interface,
    ) -> Result<(), DropReason> {
        let session = self.state.table.get(hit.slot);
        let session = session.ok_or(DropReason::MartianSource)?;
        if session.ingress_interface(hit.direction) == interface.plan.giid {
            return Ok(());
        }
        if session.svr_state().is_some() || self.is_tunnel_session(hit) {
            return Err(DropReason::MartianSource);
        }
        let key = session.key(hit.direction);
        self.env
            .decider()
            .relaxed_rpf_hop(interface, &key)
            .map(drop)
    }
}

/// Whether the stage that drops a TCP segment for `reason` also resets its sender, where that is allowed.
const fn has_sent_reset(reason: DropReason) -> bool {
    matches!(
        reason,
        DropReason::MidFlowTcp | DropReason::FirewallRejected
    )
}

/// Classifies a TCP packet by its flags; `None` for other protocols and non-first fragments.
pub(super) fn classify_tcp_segment(ip: &IpPacket) -> Result<Option<SegmentKind>, DropReason> {
    let Payload::Tcp { flags, .. } = ip.payload else {
        return Ok(None);
    };
    let segment = SegmentKind::from_flags(flags.0);
    segment.map(Some).ok_or(DropReason::InvalidTcp)
}
