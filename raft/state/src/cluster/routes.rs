//! Replicated routes, which a node uses after failover until its routing protocols converge.
//!
//! The node that runs the protocols proposes the difference between its table and the committed one
//! until they match. This corrects lost, duplicate and late updates without sequence numbers.

use fib::{Delta, Fib};
use serde::{Deserialize, Serialize};

/// A route update that moves the replicated table towards that of the node running the routing protocols.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct RouteChanges {
    /// The routes to set and to remove.
    pub delta: Delta,
    /// The [checksum](Fib::checksum) of the proposer's complete table.
    pub target_checksum: u64,
}

/// The replicated route table that Raft has committed. A clone is a cheap, immutable snapshot.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct CommittedRoutes {
    /// The committed routes, as a forwarding table.
    pub fib: Fib,
    /// Whether the table has ever matched a node's complete table. A new state generation starts empty, which does not
    /// mean that no routes exist.
    pub was_complete: bool,
}

impl CommittedRoutes {
    pub(super) fn apply(&mut self, changes: &RouteChanges) {
        self.fib.apply(&changes.delta);
        self.was_complete |= self.fib.checksum() == changes.target_checksum;
    }

    /// Returns the next route update that moves the committed table towards `wanted`, with about `max_routes` routes;
    /// `None` if they are equal. `iteration` must differ between calls.
    pub fn next_changes_towards(
        &self,
        wanted: &Fib,
        max_routes: usize,
        iteration: u8,
    ) -> Option<RouteChanges> {
        let target_checksum = wanted.checksum();
        (!self.was_complete || self.fib.checksum() != target_checksum).then(|| RouteChanges {
            delta: self.fib.limited_delta_to(wanted, max_routes, iteration).0,
            target_checksum,
        })
    }
}

#[cfg(test)]
mod tests {
    use fib::{Origin, Path, Target};

    use super::*;
    use crate::{ClusterState, StateCommand, VersionedEncoding};

    fn fib_with_hosts(hosts: core::ops::Range<u8>) -> Fib {
        let mut fib = Fib::default();
        for host in hosts {
            let prefix = std::net::IpAddr::from([198, 51, 100, host]).into();
            fib.insert_if_better(prefix, Path::new(Origin::Bgp, 20, Target::Blackhole));
        }
        fib
    }

    #[test]
    fn route_table_is_complete_only_after_all_updates_are_applied() {
        let (mut committed, wanted) = (CommittedRoutes::default(), fib_with_hosts(0..30));
        let first = committed.next_changes_towards(&wanted, 20, 0).unwrap();
        committed.apply(&first);
        let last = committed.next_changes_towards(&wanted, 20, 1).unwrap();
        assert!(!committed.was_complete);
        let mut next_generation = CommittedRoutes::default();
        next_generation.apply(&last);
        assert!(!next_generation.was_complete);
        committed.apply(&last);
        assert!(committed.was_complete && committed.fib == wanted);
        assert_eq!(committed.next_changes_towards(&wanted, 20, 2), None);
    }

    #[test]
    fn routes_are_included_in_the_checksum_and_in_snapshots() {
        let mut state = ClusterState::default();
        let changes = state
            .routes()
            .next_changes_towards(&fib_with_hosts(0..30), 100, 0)
            .unwrap();
        let written = StateCommand::Routes(changes.into()).encode().unwrap();
        state.apply(&StateCommand::decode(&written).unwrap());
        assert_ne!(state.checksum(), ClusterState::default().checksum());
        let read = ClusterState::decode(&state.encode().unwrap()).unwrap();
        assert_eq!(
            (read.checksum(), read.routes().fib.len()),
            (state.checksum(), 30)
        );
        assert_eq!(read, state);
    }
}
