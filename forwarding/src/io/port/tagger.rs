//! Inserts VLAN tags into outgoing frames.

use types::VlanId;

use super::{Offload, Port};

/// Holds the buffer in which a frame is tagged.
#[derive(Default)]
pub(crate) struct Tagger(Vec<u8>);

impl Tagger {
    /// Queues an untagged `frame` for `vlan` of `port`.
    pub(crate) fn queue(
        &mut self,
        port: &mut dyn Port,
        vlan: VlanId,
        frame: &[u8],
        offload: Offload,
    ) {
        if !vlan.is_tagged() {
            return port.queue(frame, offload);
        }
        self.0.clear();
        wire::vlan::push(&mut self.0, frame, vlan);
        let offload = match offload {
            Offload::Segments(segments) => Offload::Segments(segments.tagged()),
            Offload::None | Offload::ChecksumMissing => offload,
        };
        port.queue(&self.0, offload);
    }
}
