//! Inserts VLAN tags into outgoing frames.

use types::VlanId;

use super::{Offload, Port};

/// Inserts VLAN tags into outgoing frames, using a reusable buffer.
#[derive(Default)]
pub struct VlanTagger(Vec<u8>);

impl VlanTagger {
    /// Queues the untagged `frame` on `port`, after inserting the tag of `vlan` if it has one.
    #[inline]
    pub fn queue(&mut self, port: &mut dyn Port, vlan: VlanId, frame: &[u8], offload: Offload) {
        if !vlan.is_tagged() {
            return port.queue(frame, offload);
        }
        self.0.clear();
        wire::vlan::push(&mut self.0, frame, vlan);
        let offload = match offload {
            Offload::Segments(segments) => Offload::Segments(segments.with_vlan_tag()),
            Offload::None | Offload::ChecksumMissing => offload,
        };
        port.queue(&self.0, offload);
    }
}
