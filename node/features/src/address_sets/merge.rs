//! Merges the downloaded list and the resolved host names of each address-set.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::fetched::copy::checksum;
use session::policy::RangeSet;
use types::Name;

use super::state::{FetchedAddressList, FetchedListsBySource, SourcesBySet};

#[derive(Clone)]
pub(super) struct MergedSet {
    /// The checksum of each list or host name that was merged into this set.
    source_checksums: Vec<u64>,
    pub(super) checksum: u64,
    pub(super) ranges: Arc<RangeSet>,
}

/// The merged addresses of each address-set for which anything has been fetched.
#[derive(Clone, Default)]
pub(super) struct MergedSets(pub(super) BTreeMap<Name, MergedSet>);

impl MergedSets {
    /// Returns the merged addresses of all `sets`, recomputing only those whose `copies` have changed.
    pub(super) fn with_changed_sets_merged(
        &self,
        sets: &SourcesBySet,
        copies: &FetchedListsBySource,
    ) -> Self {
        let merged = sets.iter().filter_map(|(name, keys)| {
            let own: Vec<_> = keys.iter().filter_map(|it| copies.get(it)).collect();
            let parts: Vec<_> = own.iter().map(|it| it.checksum).collect();
            let known = self.0.get(name).filter(|it| it.source_checksums == parts);
            let set = known
                .cloned()
                .or_else(|| merge_address_lists(&own, parts))?;
            Some((name.clone(), set))
        });
        Self(merged.collect())
    }
}

fn merge_address_lists(
    copies: &[&FetchedAddressList],
    source_checksums: Vec<u64>,
) -> Option<MergedSet> {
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
        source_checksums,
        checksum,
        ranges,
    })
}
