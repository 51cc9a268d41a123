//! Transfers a session to the redundancy group that receives most of its traffic, to reduce the load on
//! the fabric (forwarding over the HA links).
//!
//! 1. The owner offers the session under its next ID and keeps forwarding.
//! 2. The other node accepts it and publishes that.
//! 3. The previous owner ends the old ID.
//!
//! Meanwhile each node forwards the packets that reach it. No ID ever has two owners.

use types::{Direction, Epoch, Giid, GroupId, SessionId, SessionRecord, TcpState, TrafficCounts};

use super::{SessionMatch, SessionTable};

/// A session is considered for transfer to the other node once per this many of its packets that cross the HA links.
/// Short sessions are not worth moving.
const PACKETS_BETWEEN_TRANSFER_CHECKS: u64 = 1024;
/// The fixed cost of a packet on the HA links, in bytes, added to its length.
const HA_LINK_PACKET_OVERHEAD_BYTES: u64 = 256;
/// A session is transferred only if its direction that crosses the HA links costs over this many times as much as its
/// other direction. A session with symmetric traffic therefore stays.
const MIN_TRAFFIC_ASYMMETRY_TO_TRANSFER: u64 = 2;

impl SessionTable {
    /// Offers to transfer the session to the redundancy group `group` if that would reduce the traffic on the HA links.
    /// Call this after counting `added` packets that the node of that group has relayed.
    ///
    /// `peer_can_send` returns whether that node can use an interface, and `offloaded` returns the fast path's traffic
    /// in a direction.
    pub fn offer_transfer_to_unload_ha_links(
        &mut self,
        hit: SessionMatch,
        added: u64,
        group: GroupId,
        peer_can_send: impl FnOnce(Giid) -> bool,
        offloaded: impl FnOnce(&super::Session, Direction) -> TrafficCounts,
    ) {
        let Some(session) = self.get(hit.slot) else {
            return;
        };
        let crossed = session.traffic_counts(hit.direction);
        let is_known = session.epoch_and_version().0 != Epoch::NONE && session.is_offloadable();
        if !(crossed.packets % PACKETS_BETWEEN_TRANSFER_CHECKS < added && is_known) {
            return;
        }
        // A session that moves back returns to a node that has forwarded it before.
        let goes_back = !session.id().group_move_count().is_multiple_of(2);
        if !(goes_back || peer_can_send(session.hop(hit.direction).interface)) {
            return;
        }
        let other = match hit.direction {
            Direction::Forward => Direction::Reverse,
            Direction::Reverse => Direction::Forward,
        };
        let mut direct = session.traffic_counts(other);
        direct.add(offloaded(session, other));
        let successor = session.id().moved_to_group(group);
        let is_cheaper = ha_link_cost_bytes(crossed) / MIN_TRAFFIC_ASYMMETRY_TO_TRANSFER
            > ha_link_cost_bytes(direct);
        if let Some(id) = successor.filter(|_| is_cheaper) {
            self.changes
                .queue_group_transfer_offer(into_transfer_offer(id, session.to_record()));
        }
    }
}

/// Builds a further transfer offer for the session `former`, which continues as `successor`, if its TCP connection has
/// started to close since the first offer. The successor's owner has not seen the close.
pub(super) fn repeat_transfer_offer_if_closing(
    former: &SessionRecord,
    successor: &SessionRecord,
) -> Option<SessionRecord> {
    let closes = matches!(
        former.tcp,
        Some(TcpState::FinWait(_) | TcpState::Closing | TcpState::TimeWait | TcpState::Reset)
    );
    let is_missed = closes
        && successor.tcp == Some(TcpState::Established)
        && former.id.is_same_flow(successor.id);
    let id = successor.id.moved_to_group(successor.id.group());
    let id = id.filter(|_| is_missed)?;
    Some(into_transfer_offer(id, former.clone()))
}

fn into_transfer_offer(id: SessionId, record: SessionRecord) -> SessionRecord {
    SessionRecord {
        id,
        epoch: Epoch::GROUP_TRANSFER_OFFER,
        version: 1,
        ..record
    }
}

const fn ha_link_cost_bytes(volume: TrafficCounts) -> u64 {
    let fixed = volume.packets.saturating_mul(HA_LINK_PACKET_OVERHEAD_BYTES);
    fixed.saturating_add(volume.bytes)
}
