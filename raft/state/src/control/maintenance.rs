//! Maintenance records of nodes: duration, operator and reason.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::NodeId;

/// Work on a node. It ends by itself: what was forgotten must not weaken the pair for ever.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Maintenance {
    /// When it began, in milliseconds of Unix time.
    pub begun_unix_ms: u64,
    /// When it ends at the latest; each node judges that by its own clock.
    pub until_unix_ms: u64,
    /// Who works there.
    pub by: String,
    /// What for; may be empty.
    pub why: String,
}

impl Maintenance {
    fn goes_on_at(&self, now_unix_ms: u64) -> bool {
        let left = self.until_unix_ms.saturating_sub(now_unix_ms);
        (1..=Maintenances::LONGEST_MS).contains(&left)
    }
}

/// The work on each node that was announced last, over or not.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct Maintenances {
    nodes: BTreeMap<NodeId, Maintenance>,
}

impl Maintenances {
    /// Most bytes of each text; the rest is cut off.
    pub const MAX_TEXT: usize = 200;
    /// The longest work, in milliseconds: a week. What seems to go on for longer is over, and the clock is wrong.
    pub const LONGEST_MS: u64 = 7 * 86_400_000;

    /// What is going on at `now`, in milliseconds of Unix time.
    pub fn at(&self, now_unix_ms: u64) -> impl Iterator<Item = (NodeId, &Maintenance)> {
        self.nodes
            .iter()
            .filter(move |(_, work)| work.goes_on_at(now_unix_ms))
            .map(|(node, work)| (*node, work))
    }

    /// The work on `node` at `now`, in milliseconds of Unix time.
    pub fn of(&self, node: NodeId, now_unix_ms: u64) -> Option<&Maintenance> {
        let work = self.nodes.get(&node)?;
        work.goes_on_at(now_unix_ms).then_some(work)
    }

    /// Begins or ends it. What was over when the new one began is forgotten.
    pub(super) fn set(&mut self, node: NodeId, work: Option<&Maintenance>) {
        self.nodes.remove(&node);
        let Some(work) = work else { return };
        self.nodes
            .retain(|_, other| other.until_unix_ms > work.begun_unix_ms);
        let short = |text: &str| {
            let end = text.floor_char_boundary(Self::MAX_TEXT);
            text.get(..end).unwrap_or_default().to_owned()
        };
        let work = Maintenance {
            by: short(&work.by),
            why: short(&work.why),
            ..*work
        };
        self.nodes.insert(node, work);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn work(begun: u64, until: u64) -> Maintenance {
        Maintenance {
            begun_unix_ms: begun,
            until_unix_ms: until,
            by: "root".to_owned(),
            why: "new fan".to_owned(),
        }
    }

    #[test]
    fn work_ends_by_itself_or_earlier() {
        let (a, b) = (NodeId(1), NodeId(2));
        let mut works = Maintenances::default();
        works.set(a, Some(&work(10, 20)));
        works.set(b, Some(&work(11, 40)));
        assert_eq!(works.of(a, 19), Some(&work(10, 20)));
        assert_eq!(works.of(a, 20), None);
        assert_eq!(works.at(19).count(), 2);
        assert_eq!(works.at(20).map(|(node, _)| node).collect::<Vec<_>>(), [b]);
        works.set(b, None);
        assert_eq!(works.at(20).count(), 0);
    }

    #[test]
    fn a_clock_of_the_last_century_does_not_bring_old_work_back() {
        let mut works = Maintenances::default();
        works.set(NodeId(1), Some(&work(1_790_000_000_000, 1_790_000_060_000)));
        assert_eq!(works.at(946_684_800_000).count(), 0);
        assert_eq!(works.at(1_790_000_000_000).count(), 1);
    }

    #[test]
    fn what_is_over_is_forgotten_and_long_texts_are_cut_between_letters() {
        let mut works = Maintenances::default();
        works.set(NodeId(1), Some(&work(10, 20)));
        let long = Maintenance {
            why: "ü".repeat(150),
            ..work(20, 30)
        };
        works.set(NodeId(2), Some(&long));
        assert_eq!(works.nodes.len(), 1);
        let kept = works.of(NodeId(2), 20).unwrap();
        assert_eq!(kept.why, "ü".repeat(100));
    }
}
