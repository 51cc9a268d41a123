//! Finds the names of addresses that stand for hosts, leases and fetched lists.

use std::collections::BTreeSet;

use session::policy::{Range, RangeSet};

/// Names for sets of addresses. An address that is in several sets has only one of their names.
#[derive(Debug)]
pub(super) struct AddressNames {
    /// Ascending ranges that do not overlap, each with an index of `names`.
    ranges: Vec<(Range, usize)>,
    names: Vec<String>,
    sorted_names: BTreeSet<String>,
}

impl AddressNames {
    pub(super) fn new(sets: Vec<(RangeSet, String)>) -> Self {
        let (mut ranges, mut names) = (Vec::new(), Vec::new());
        for (set, name) in sets {
            ranges.extend(set.ranges().iter().map(|it| (*it, names.len())));
            names.push(name);
        }
        ranges.sort_unstable();
        ranges.dedup_by(|(next, _), (kept, _)| {
            next.0 = next.0.max(kept.1.saturating_add(1));
            next.1 <= kept.1
        });
        Self {
            ranges,
            sorted_names: names.iter().cloned().collect(),
            names,
        }
    }

    pub(super) fn is_name(&self, text: &str) -> bool {
        self.sorted_names.contains(text)
    }

    pub(super) fn of(&self, key: u128) -> Option<&String> {
        self.within((key, key)).next().map(|(_, (_, name))| name)
    }

    /// The named parts of a range, each with the position and the name of its set.
    pub(super) fn within(
        &self,
        (first, last): Range,
    ) -> impl Iterator<Item = (Range, (usize, &String))> {
        let at = self.ranges.partition_point(|((_, end), _)| *end < first);
        let rest = self.ranges.get(at..).unwrap_or_default().iter();
        rest.take_while(move |((start, _), _)| *start <= last)
            .filter_map(move |&((start, end), index)| {
                let part = (start.max(first), end.min(last));
                Some((part, (index, self.names.get(index)?)))
            })
    }
}
