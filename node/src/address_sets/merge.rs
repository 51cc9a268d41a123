//! Combines the copies of each set.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::fetched::copy::checksum;
use session::policy::RangeSet;
use types::Name;

use super::state::{Copies, SetCopy, Sets};
use crate::plan::firewall::Fetched;

#[derive(Clone)]
pub(super) struct MergedSet {
    /// The checksums of the copies.
    parts: Vec<u64>,
    pub(super) checksum: u64,
    pub(super) ranges: Arc<RangeSet>,
}

/// The sets that have a copy.
#[derive(Clone, Default)]
pub(super) struct Merged(pub(super) BTreeMap<Name, MergedSet>);

impl Merged {
    /// Merges only the sets whose copies have changed.
    pub(super) fn updated(&self, sets: &Sets, copies: &Copies) -> Self {
        let merged = sets.iter().filter_map(|(name, keys)| {
            let own: Vec<_> = keys.iter().filter_map(|it| copies.get(it)).collect();
            let parts: Vec<_> = own.iter().map(|it| it.checksum).collect();
            let known = self.0.get(name).filter(|it| it.parts == parts).cloned();
            Some((name.clone(), known.or_else(|| merge(&own, parts))?))
        });
        Self(merged.collect())
    }

    pub(super) fn has_same_addresses(&self, other: &Self) -> bool {
        let [own, other] =
            [self, other].map(|it| it.0.iter().map(|(name, it)| (name, it.checksum)));
        own.eq(other)
    }

    pub(super) fn fetched(&self) -> Fetched {
        let sets = self.0.iter();
        sets.map(|(name, it)| (name.clone(), Arc::clone(&it.ranges)))
            .collect()
    }
}

fn merge(copies: &[&SetCopy], parts: Vec<u64>) -> Option<MergedSet> {
    let (checksum, ranges) = match copies {
        [] => return None,
        [only] => (only.checksum, Arc::clone(&only.ranges)),
        several => {
            let all: Vec<_> = several.iter().map(|it| it.ranges.ranges()).collect();
            let union = RangeSet::from_iter(all.concat());
            (checksum(union.ranges()), Arc::new(union))
        }
    };
    Some(MergedSet {
        parts,
        checksum,
        ranges,
    })
}
