//! Transfers a session to the redundancy group that receives most of its traffic, to reduce fabric
//! load.
//!
//! 1. The owner offers the session under its next ID and keeps forwarding.
//! 2. The other node accepts it and publishes that.
//! 3. The previous owner ends the old ID.
//!
//! Meanwhile each node forwards the packets that reach it. No ID ever has two owners.

use types::{Direction, Epoch, Giid, GroupId, SessionId, SessionRecord, TcpState, Volume};

use super::{Hit, Table};

/// Packets that cross between two looks at a session: short ones are not worth a move.
const BETWEEN_LOOKS: u64 = 1024;
/// What a packet costs that crosses, beside its bytes and in such.
const PACKET: u64 = 256;
/// How much dearer one direction has to be than the other: a conversation among equals stays where it is.
const DEARER: u64 = 2;

impl Table {
    /// A packet has crossed from the node that has `group`, and is counted. Offers the session to that group if it pays.
    /// `has_way` says whether that node can send by an interface, `repeated` what the fast path has forwarded of the other direction.
    pub fn offer_if_it_pays(
        &mut self,
        hit: Hit,
        group: GroupId,
        has_way: impl FnOnce(Giid) -> bool,
        repeated: impl FnOnce(&super::Session, Direction) -> Volume,
    ) {
        let Some(session) = self.get(hit.slot) else {
            return;
        };
        let crossed = session.volume(hit.direction);
        let is_known = session.rank().0 != Epoch::NONE && session.is_settled();
        if !(crossed.packets.is_multiple_of(BETWEEN_LOOKS) && is_known) {
            return;
        }
        // The way back leads to where it has worked before.
        let goes_back = !session.id().moves().is_multiple_of(2);
        if !(goes_back || has_way(session.hop(hit.direction).interface)) {
            return;
        }
        let other = match hit.direction {
            Direction::Forward => Direction::Reverse,
            Direction::Reverse => Direction::Forward,
        };
        let mut direct = session.volume(other);
        direct.add(repeated(session, other));
        let heir = session.id().moved_to(group);
        if let Some(id) = heir.filter(|_| cost(crossed) / DEARER > cost(direct)) {
            self.changes.offer(offer(id, session.record()));
        }
    }
}

/// The offer that `former` needs, a session of ours that goes on as `heir`, if its connection has begun to close since the last
/// one: the heir's owner has not seen that.
pub(super) fn correction(former: &SessionRecord, heir: &SessionRecord) -> Option<SessionRecord> {
    let closes = matches!(
        former.tcp,
        Some(TcpState::FinWait(_) | TcpState::Closing | TcpState::TimeWait | TcpState::Reset)
    );
    let is_news =
        closes && heir.tcp == Some(TcpState::Established) && former.id.is_akin_to(heir.id);
    let id = heir.id.moved_to(heir.id.group()).filter(|_| is_news)?;
    Some(offer(id, former.clone()))
}

fn offer(id: SessionId, record: SessionRecord) -> SessionRecord {
    SessionRecord {
        id,
        epoch: Epoch::OFFER,
        version: 1,
        ..record
    }
}

const fn cost(volume: Volume) -> u64 {
    volume
        .packets
        .saturating_mul(PACKET)
        .saturating_add(volume.bytes)
}
