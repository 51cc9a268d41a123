//! Replicated routes, which a node uses after failover until its routing protocols converge.
//!
//! The node that runs the protocols proposes the difference between its table and the committed one
//! until they match. This corrects lost, duplicate and late updates without sequence numbers.

use fib::{Delta, Fib};
use serde::{Deserialize, Serialize};

/// A step towards the table of the node that runs the routing stack.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct RouteChanges {
    /// What is set and taken away.
    pub delta: Delta,
    /// The [checksum](Fib::checksum) of that table.
    pub goal: u64,
}

/// The agreed table. A clone is cheap and stays as it is.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct AgreedRoutes {
    /// The routes.
    pub fib: Fib,
    /// It has been some node's whole table. A new generation of the group begins without routes, which does not mean that
    /// there are none.
    pub was_whole: bool,
}

impl AgreedRoutes {
    pub(super) fn apply(&mut self, changes: &RouteChanges) {
        self.fib.apply(&changes.delta);
        self.was_whole |= self.fib.checksum() == changes.goal;
    }

    /// The next step towards `wanted`, of some `most` routes; `None` if that is what is agreed on. `turn` is another one each time.
    pub fn step_to(&self, wanted: &Fib, most: usize, turn: u8) -> Option<RouteChanges> {
        let goal = wanted.checksum();
        (!self.was_whole || self.fib.checksum() != goal).then(|| RouteChanges {
            delta: self.fib.delta_to(wanted, most, turn).0,
            goal,
        })
    }
}

#[cfg(test)]
mod tests {
    use fib::{Origin, Path, Target};

    use super::*;
    use crate::{ClusterState, StateCommand, Versioned};

    fn table(hosts: core::ops::Range<u8>) -> Fib {
        let mut fib = Fib::default();
        for host in hosts {
            let prefix = std::net::IpAddr::from([198, 51, 100, host]).into();
            fib.offer(prefix, Path::new(Origin::Bgp, 20, Target::Blackhole));
        }
        fib
    }

    #[test]
    fn a_table_is_whole_when_its_last_part_has_come_and_not_when_one_was_lost() {
        let (mut agreed, wanted) = (AgreedRoutes::default(), table(0..30));
        let first = agreed.step_to(&wanted, 20, 0).unwrap();
        agreed.apply(&first);
        let last = agreed.step_to(&wanted, 20, 1).unwrap();
        assert!(!agreed.was_whole);
        let mut next_generation = AgreedRoutes::default();
        next_generation.apply(&last);
        assert!(!next_generation.was_whole);
        agreed.apply(&last);
        assert!(agreed.was_whole && agreed.fib == wanted);
        assert_eq!(agreed.step_to(&wanted, 20, 2), None);
    }

    #[test]
    fn routes_count_in_the_checksum_and_outlive_a_snapshot() {
        let mut state = ClusterState::default();
        let changes = state.routes().step_to(&table(0..30), 100, 0).unwrap();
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
