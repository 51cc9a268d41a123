//! A bounded per-shard queue for fragments that arrive before the first fragment of their datagram.

use ahash::HashMap;
use session::FragmentKey;

use crate::state::unresolved::UnresolvedFrame;

/// The maximum number of held fragments per datagram. A 64 KiB datagram has 45 fragments at an MTU of 1500.
const MAX_HELD_PER_DATAGRAM: usize = 48;
const MAX_HELD_PER_SHARD: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct HeldFragments {
    datagrams: HashMap<FragmentKey, Vec<UnresolvedFrame>>,
    count: usize,
}

impl HeldFragments {
    /// Stores a fragment until its datagram's first fragment arrives. Returns `false` if a limit is reached.
    pub(crate) fn hold(&mut self, datagram: FragmentKey, fragment: UnresolvedFrame) -> bool {
        if self.count >= MAX_HELD_PER_SHARD {
            return false;
        }
        let waiting = self.datagrams.entry(datagram).or_default();
        if waiting.len() >= MAX_HELD_PER_DATAGRAM {
            return false;
        }
        waiting.push(fragment);
        self.count += 1;
        true
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut UnresolvedFrame> {
        self.datagrams.values_mut().flatten()
    }

    /// Removes and returns the fragments of a datagram, in arrival order.
    pub(crate) fn take(&mut self, datagram: &FragmentKey) -> Vec<UnresolvedFrame> {
        let taken = self.datagrams.remove(datagram).unwrap_or_default();
        self.count -= taken.len();
        taken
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
        let fragment = |mark| UnresolvedFrame {
            ingress: PortIndex(0),
            frame: vec![mark],
            offload: Offload::None,
            stage: PipelineStage::Fragment,
        };
        let mut held = HeldFragments::default();
        let kept = (0..100).filter(|mark| held.hold(datagram(1), fragment(*mark)));
        assert_eq!(kept.count(), MAX_HELD_PER_DATAGRAM);
        assert!(held.hold(datagram(2), fragment(7)));

        let marks: Vec<_> = held.take(&datagram(1)).iter().map(|f| f.frame[0]).collect();
        assert_eq!(marks, (0..48).collect::<Vec<_>>());
        assert!(held.take(&datagram(1)).is_empty());
        assert_eq!(held.count, 1);
    }
}
