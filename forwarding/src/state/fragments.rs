//! A bounded per-shard queue for fragments that arrive before the first fragment of their datagram.

use ahash::HashMap;
use session::FragmentKey;
use types::{Host, PacketSender, SenderSlotQuotas};

use crate::state::unresolved::DeferredFrame;

/// The maximum number of held fragments per datagram. A 64 KiB datagram has 45 fragments at an MTU of 1500.
const MAX_HELD_PER_DATAGRAM: usize = 48;
const MAX_HELD_PER_SHARD: usize = 1024;

#[derive(Debug)]
pub(crate) struct HeldFragments {
    datagrams: HashMap<FragmentKey, Vec<(PacketSender, DeferredFrame)>>,
    shares: SenderSlotQuotas,
}

impl Default for HeldFragments {
    fn default() -> Self {
        Self {
            datagrams: HashMap::default(),
            shares: SenderSlotQuotas::new(MAX_HELD_PER_SHARD),
        }
    }
}

impl HeldFragments {
    /// Checks whether `sender` has space for another fragment. The error names the host that holds too many.
    pub(crate) fn check_sender_quota(&self, sender: PacketSender) -> Result<(), Host> {
        self.shares.check_quota(sender)
    }

    /// Stores a fragment until its datagram's first fragment arrives. The error names the host that holds too many, or
    /// none if the datagram has too many.
    pub(crate) fn hold(
        &mut self,
        datagram: FragmentKey,
        fragment: DeferredFrame,
        sender: PacketSender,
    ) -> Result<(), Option<Host>> {
        if self.datagrams.get(&datagram).map_or(0, Vec::len) >= MAX_HELD_PER_DATAGRAM {
            return Err(None);
        }
        self.shares.acquire(sender)?;
        self.datagrams
            .entry(datagram)
            .or_default()
            .push((sender, fragment));
        Ok(())
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut DeferredFrame> {
        self.datagrams.values_mut().flatten().map(|it| &mut it.1)
    }

    /// Removes and returns the fragments of a datagram, in arrival order.
    pub(crate) fn take(&mut self, datagram: &FragmentKey) -> Vec<DeferredFrame> {
        let taken = self.datagrams.remove(datagram).unwrap_or_default();
        let release = |(sender, fragment)| {
            self.shares.release(sender);
            fragment
        };
        taken.into_iter().map(release).collect()
    }
}

#[cfg(test)]
mod tests {
    use types::Protocol;

    use super::*;
    use crate::io::port::Offload;
    use crate::model::plan::PortIndex;
    use crate::state::outbox::PipelineStage;

    #[test]
    fn held_fragments_are_bounded_and_released_in_arrival_order() {
        let datagram = |id| FragmentKey {
            src: [192, 0, 2, 9].into(),
            dst: [198, 51, 100, 9].into(),
            id,
            protocol: Protocol::UDP,
        };
        let fragment = |mark| DeferredFrame {
            ingress: PortIndex(0),
            frame: vec![mark],
            offload: Offload::None,
            stage: PipelineStage::Fragment,
        };
        let sender = PacketSender {
            interface: types::Giid(1),
            mac: types::MacAddr([2, 0, 0, 0, 0, 9]),
            ip: datagram(1).src,
        };
        let mut held = HeldFragments::default();
        let kept = (0..100).filter(|mark| held.hold(datagram(1), fragment(*mark), sender).is_ok());
        assert_eq!(kept.count(), MAX_HELD_PER_DATAGRAM);
        assert_eq!(held.hold(datagram(2), fragment(7), sender), Ok(()));

        let marks: Vec<_> = held.take(&datagram(1)).iter().map(|f| f.frame[0]).collect();
        assert_eq!(marks, (0..48).collect::<Vec<_>>());
        assert!(held.take(&datagram(1)).is_empty());
        assert_eq!(held.shares.used_slots(), 1);
    }
}
