//! Applies the MTU of a path to the unencrypted sessions on it.
//!
//! The fast path knows only the interface's MTU. TCP is safe there too, because of its MSS.

use session::table::SessionMatch;
use types::DropReason;
use wire::Payload;
use wire::icmp::ErrorCause;

use super::Peering;
use super::encrypt::clamp_mss;
use crate::pipeline::output::egress::{MtuCheckResult, check_mtu};
use crate::pipeline::packet::Packet;
use crate::state::outbox::Outbox;

/// Every path carries an IP packet of this length.
const MIN_PATH_MTU: usize = 576;

impl<O: Outbox> Peering<'_, '_, O> {
    /// If the path of an unencrypted session carries less than its interface, lowers the MSS of a SYN in either
    /// direction, and refuses a packet to the peer that is too big and may not be fragmented.
    pub(super) fn enforce_path_mtu(
        &mut self,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
    ) -> Result<(), DropReason> {
        let is_syn = matches!(packet.ip.payload, Payload::Tcp { flags, .. } if flags.syn());
        let session = self.sessions.table.get(hit.slot);
        let may_be_too_big = packet.ip.ip_len() > MIN_PATH_MTU
            && session.is_some_and(|it| it.goes_to_peer(hit.direction));
        let path = (is_syn || may_be_too_big).then(|| self.path_of_session(hit.slot));
        let mtu = path.flatten().and_then(|path| {
            let link_mtu = self.env.topology.by_giid(path.plan.interface)?.plan.mtu;
            Some(path.mtu.get(self.env.now)).filter(|it| *it < link_mtu)
        });
        let Some(mtu) = mtu else { return Ok(()) };
        if may_be_too_big && check_mtu(packet, mtu) == MtuCheckResult::TooBig {
            self.send_icmp_error(packet, ErrorCause::TooBig { mtu });
            return Err(DropReason::TooBig);
        }
        clamp_mss(packet, mtu);
        Ok(())
    }
}
