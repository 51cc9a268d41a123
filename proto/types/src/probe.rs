//! The conflict probe that an Active node sends on shared links while heartbeats fail.

use serde::{Deserialize, Serialize};

use crate::{Epoch, NodeId};

/// The content of a conflict probe: as much of a heartbeat as decides between two Active nodes.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Probe {
    /// Under which the sender is Active, as far as [`Probe::told`] can say it. Its owner is the sender.
    pub epoch: Epoch,
    /// How many of its virtual routers have no link.
    pub links_down: u8,
    /// It has just had a probe of the other node.
    pub hears_us: bool,
}

/// Counts of epochs go round in a probe after so many.
const COUNTS: u64 = 1 << 24;

impl Probe {
    /// What a probe has room for of `epoch`: the node, and the end of the count.
    pub const fn told(epoch: Epoch) -> Epoch {
        Epoch(epoch.0 % (COUNTS << 8))
    }

    /// Who has sent it.
    pub fn sender(&self) -> Option<NodeId> {
        self.epoch.owner()
    }

    /// By how many takeovers it is ahead of `known`, in serial number arithmetic (RFC 1982); `None` if it is behind. Two that
    /// are half a round apart count as level.
    pub fn lead_over(&self, known: Epoch) -> Option<u64> {
        let lead = self.epoch.count().wrapping_sub(known.count()) % COUNTS;
        (lead <= COUNTS / 2).then_some(lead % (COUNTS / 2))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_that_has_gone_round_is_ahead_and_never_both_are() {
        let lead = |theirs: u64, ours: u64| {
            let probe = Probe {
                epoch: Probe::told(Epoch(theirs << 8)),
                links_down: 0,
                hears_us: true,
            };
            probe.lead_over(Epoch(ours << 8))
        };
        for (low, high) in [(3, 5), (COUNTS - 1, COUNTS + 1)] {
            assert_eq!((lead(high, low), lead(low, high)), (Some(2), None));
        }
        assert_eq!(
            (lead(0, COUNTS / 2), lead(COUNTS / 2, 0)),
            (Some(0), Some(0))
        );
    }
}
