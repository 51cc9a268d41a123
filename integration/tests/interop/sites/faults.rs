//! The faults of the multi-site test, and their order for a seed.

use std::time::Duration;

use anyhow::Result;

use super::layout::{FIRST_BRANCH, SECOND_BRANCH, Site};
use crate::site::Random;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Fault {
    /// The nodes of the target get the signal, and start again this long after they have exited.
    Restart(RestartTarget, StopSignal, Duration),
    /// A switchover of the hub's pair, or the maintenance of its active router.
    PlannedTakeover,
    /// The hub's active node loses power, and returns once the flows have recovered.
    UnplannedTakeover,
    /// The NAT on the line with this number forgets all mappings.
    NatFlush(u8),
    /// The NAT on the line with this number gets another public address.
    NewPublicAddress(u8),
    /// The branch on the line with this number gets a lease for another address.
    NewLeasedAddress(u8),
    /// The line with this number stops forwarding for the rest of the run.
    LineFailure(u8),
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum RestartTarget {
    ActiveHubNode,
    /// All nodes or routers of the hub at once.
    WholeHub,
    Branch(Site),
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum StopSignal {
    Kill,
    Terminate,
}

/// Each kind of fault once, for a hub with two branches. `seed` selects the order, the branches and the times.
pub(super) fn every_kind_in_random_order(seed: u64) -> Result<Vec<Fault>> {
    const BRANCHES: [Site; 2] = [FIRST_BRANCH, SECOND_BRANCH];
    /// The first is shorter than a BFD interval, and the last is longer than the detection time.
    const DOWN_TIMES_MS: [u64; 3] = [0, 1_500, 4_000];
    let mut random = Random::new(seed);
    let mut faults = vec![
        Fault::PlannedTakeover,
        Fault::UnplannedTakeover,
        Fault::NatFlush(FIRST_BRANCH.0),
        Fault::NatFlush(SECOND_BRANCH.0),
        Fault::NewPublicAddress(random.pick(&BRANCHES)?.0),
        Fault::NewLeasedAddress(FIRST_BRANCH.0),
    ];
    for signal in [StopSignal::Kill, StopSignal::Terminate] {
        let branch = RestartTarget::Branch(random.pick(&BRANCHES)?);
        for target in [
            RestartTarget::ActiveHubNode,
            RestartTarget::WholeHub,
            branch,
        ] {
            let down_time = Duration::from_millis(random.pick(&DOWN_TIMES_MS)?);
            faults.push(Fault::Restart(target, signal, down_time));
        }
    }
    faults.sort_by_cached_key(|_| random.next_u64());
    Ok(faults)
}
