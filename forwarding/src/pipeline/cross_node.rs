//! Sends a packet to the node that owns its session, when redundancy groups are active on different
//! nodes.
//!
//! A session starts in the group of its egress interface. Replies arrive there, so even the
//! earliest reply finds the session. The other node derives the owner from policy and FIB, without
//! waiting for replication.
//!
//! ```text
//!  LAN ─► node a (first group) ── HA link ──► node b (second group): session, NAT ─► WAN
//!  LAN ◄──────────── by its own link, under its own MAC address ─┘◄───────────────── WAN
//! ```

use session::table::{Session, SessionMatch};
use types::{DropReason, FlowKey, GroupId};

use super::Outcome;
use super::output::Output;
use super::packet::Packet;
use super::sessions::Sessions;
use super::sessions::offload::fast_path_traffic;
use crate::model::plan::Interface;
use crate::state::env::BatchEnv;
use crate::state::outbox::Outbox;

impl Sessions {
    /// Whether the session belongs to a redundancy group that this node does not forward for.
    #[inline]
    pub(super) fn is_owned_by_peer(&self, env: &BatchEnv, hit: SessionMatch) -> bool {
        let session = self.table.get(hit.slot);
        session.is_some_and(|session| !env.roles[session.id().group()].is_forwarding())
    }

    /// Offers the session of a relayed packet to the other node, if moving it there would reduce fabric traffic.
    pub(super) fn offer_session_to_peer(
        &mut self,
        output: &Output<'_, impl Outbox>,
        interface: &Interface,
        hit: SessionMatch,
        packets: u64,
    ) {
        let (out, verified) = (
            &*output.out,
            &output.env.shared.interfaces_verified_on_standby,
        );
        let volume =
            |session: &Session, direction| fast_path_traffic(out, session, direction).volume;
        let is_reachable = |egress| verified.lock().contains(&egress);
        let table = &mut self.table;
        table.offer_transfer_to_unload_ha_links(
            hit,
            packets,
            interface.plan.group,
            is_reachable,
            volume,
        );
    }
}

impl BatchEnv {
    /// Whether a new session for `key` would belong to a redundancy group that this node does not forward for.
    #[inline]
    pub(super) fn would_be_owned_by_peer(&self, interface: &Interface, key: &FlowKey) -> bool {
        let roles = &self.roles;
        let is_elsewhere = |group: GroupId| !roles[group].is_forwarding();
        let decide = || self.decider().decide(interface, key);
        roles.is_any_standby() && decide().is_ok_and(|it| it.group.is_some_and(is_elsewhere))
    }

    /// Whether the packet was received by the other node and relayed over the fabric.
    #[inline]
    pub(super) fn was_relayed_by_peer_node(
        &self,
        interface: &Interface,
        packet: &Packet<'_>,
    ) -> bool {
        !self.role_on(interface).is_forwarding() && packet.ip.dst_mac != interface.mac
    }
}

impl<O: Outbox> Output<'_, O> {
    /// Sends a packet unchanged to the other node. A packet that came over the fabric is dropped instead, because
    /// neither node forwards for its group.
    pub(super) fn relay_to_owner_node(
        &mut self,
        interface: &Interface,
        packet: &Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        if self.env.was_relayed_by_peer_node(interface, packet) {
            return Err(DropReason::Standby);
        }
        let giid = interface.plan.giid;
        if !self.out.relay_to_peer(giid, packet.frame, packet.offload) {
            return Err(DropReason::FabricDown);
        }
        self.env.counters.packets_sent_to_peer_node.add(1);
        self.report_first_packet_of_epoch(interface.port);
        Ok(Outcome::SentToPeer)
    }
}
