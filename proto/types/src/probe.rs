//! The conflict probe that an Active node sends on shared links while heartbeats fail.

use serde::{Deserialize, Serialize};

use crate::{Epoch, NodeId};

/// A conflict probe, which an active node sends on the shared links while heartbeats fail. It has the heartbeat fields
/// that are needed to decide which node yields if both are active.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct ConflictProbe {
    /// The sender's active epoch, truncated by [`ConflictProbe::truncate_epoch`]. The epoch's owner is the sender.
    pub epoch: Epoch,
    /// The number of the sender's virtual routers whose link is down.
    pub links_down: u8,
    /// Whether the sender has recently received a conflict probe from the receiver of this one.
    pub hears_us: bool,
}

/// The modulus at which the epoch count in a probe wraps around.
const TAKEOVER_COUNT_MODULUS: u64 = 1 << 24;

impl ConflictProbe {
    /// Truncates `epoch` to what a probe can carry: the node ID and the low 24 bits of the count.
    pub const fn truncate_epoch(epoch: Epoch) -> Epoch {
        Epoch(epoch.0 % (TAKEOVER_COUNT_MODULUS << 8))
    }

    /// The node that sent the probe.
    pub fn sender(&self) -> Option<NodeId> {
        self.epoch.owner()
    }

    /// How many epochs the probe is ahead of `known`, in serial number arithmetic (RFC 1982); `None` if it is behind.
    /// Two epoch counts that differ by exactly half the range are treated as equal.
    pub fn epochs_ahead_of(&self, known: Epoch) -> Option<u64> {
        let lead = self
            .epoch
            .takeover_count()
            .wrapping_sub(known.takeover_count())
            % TAKEOVER_COUNT_MODULUS;
        (lead <= TAKEOVER_COUNT_MODULUS / 2).then_some(lead % (TAKEOVER_COUNT_MODULUS / 2))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probe_epoch_comparison_handles_wraparound_and_is_antisymmetric() {
        let lead = |theirs: u64, ours: u64| {
            let probe = ConflictProbe {
                epoch: ConflictProbe::truncate_epoch(Epoch(theirs << 8)),
                links_down: 0,
                hears_us: true,
            };
            probe.epochs_ahead_of(Epoch(ours << 8))
        };
        for (low, high) in [
            (3, 5),
            (TAKEOVER_COUNT_MODULUS - 1, TAKEOVER_COUNT_MODULUS + 1),
        ] {
            assert_eq!((lead(high, low), lead(low, high)), (Some(2), None));
        }
        assert_eq!(
            (
                lead(0, TAKEOVER_COUNT_MODULUS / 2),
                lead(TAKEOVER_COUNT_MODULUS / 2, 0)
            ),
            (Some(0), Some(0))
        );
    }
}
