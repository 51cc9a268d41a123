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

use session::table::{Hit, Session};
use types::{DropReason, FlowKey, GroupId};

use super::{Outcome, Packet, Pipeline};
use crate::model::plan::Interface;
use crate::state::outbox::Outbox;

impl<O: Outbox> Pipeline<'_, O> {
    /// Whether it is for the other node to handle packets of this session.
    pub(super) fn is_foreign(&self, hit: Hit) -> bool {
        let session = self.state.table.get(hit.slot);
        session.is_some_and(|session| !self.env.parts[session.id().group()].forwards())
    }

    /// Whether it is for the other node to open a session for `key`.
    pub(super) fn begins_elsewhere(&self, interface: &Interface, key: &FlowKey) -> bool {
        let parts = &self.env.parts;
        let is_elsewhere = |group: GroupId| !parts[group].forwards();
        parts.stands_by()
            && self
                .env
                .decider()
                .decide(interface, key)
                .is_ok_and(|it| it.group.is_some_and(is_elsewhere))
    }

    /// Whether the other node has got this packet first.
    pub(super) fn has_crossed(&self, interface: &Interface, packet: &Packet<'_>) -> bool {
        !self.env.part(interface).forwards() && packet.ip.dst_mac != interface.mac
    }

    /// The session of such a packet may be better off there.
    pub(super) fn offer_if_it_pays(&mut self, interface: &Interface, hit: Hit) {
        let out = &mut *self.out;
        let repeated = |session: &Session, way| {
            out.repeated(session.arrives_at(way), &session.key(way))
                .volume
        };
        let has_way = |egress| self.env.shared.reached_from_there.lock().contains(&egress);
        let table = &mut self.state.table;
        table.offer_if_it_pays(hit, interface.plan.group, has_way, repeated);
    }

    /// Gives the other node a packet as it came. One that has crossed does not go back: nobody has its group just now.
    pub(super) fn cross(
        &mut self,
        interface: &Interface,
        packet: &Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        if self.has_crossed(interface, packet) {
            return Err(DropReason::Standby);
        }
        if !self
            .out
            .cross(interface.plan.giid, packet.frame, packet.offload)
        {
            return Err(DropReason::FabricDown);
        }
        self.env.counters.crossed.add(1);
        self.note_first(interface.port);
        Ok(Outcome::Crossed)
    }
}
