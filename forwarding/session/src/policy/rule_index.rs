//! Finds the rules that may match a flow, without a scan of the whole list.
//!
//! For each indexed field, a binary search gives a bit vector of the rules that accept the value. The candidates are the
//! intersection of these vectors. Exclusions and large sets are not indexed, so the caller checks each candidate.

use super::flow_match::{FieldCondition, Flow, FlowMatch, interface_key};
use super::ranges::{RangeSet, address_key, transport_key};

const INDEXED_FIELD_COUNT: usize = 4;
const WORD_BITS: usize = u64::BITS as usize;

/// The maximum number of ranges in an indexed firewall condition. One with more is indexed as matching everything.
const MAX_INDEXED_RANGES_PER_CONDITION: usize = 64;

/// The size of one field's bit vectors (8 MiB) at which the rule index starts a new block, because that size grows with
/// the square of the rules.
const MAX_BITMAP_WORDS_PER_FIELD: usize = 1 << 20;

#[derive(Clone, Debug, Default)]
pub(super) struct RuleIndex {
    blocks: Vec<RuleBitmapBlock>,
}

/// The bit-vector index of a run of consecutive firewall rules.
#[derive(Clone, Debug)]
struct RuleBitmapBlock {
    first_rule: usize,
    /// The length of each bit vector, in 64-bit words.
    words: usize,
    fields: [FieldIndex; INDEXED_FIELD_COUNT],
}

#[derive(Clone, Debug)]
struct FieldIndex {
    /// The first value of each interval into which the rules divide this field, in ascending order from 0.
    starts: Vec<u128>,
    /// For each interval of field values, a bit vector of the rules that accept it.
    vectors: Vec<u64>,
}

impl RuleIndex {
    pub(super) fn new<'a>(rules: impl Iterator<Item = &'a FlowMatch>) -> Self {
        let (mut blocks, mut pending) = (Vec::new(), Vec::new());
        let (mut first_rule, mut ranges) = (0, 0);
        for rule in rules {
            let any = FieldCondition::default();
            let fixed = (&rule.source, &rule.destination);
            let (source, destination) = rule.dynamic.as_ref().map_or(fixed, |_| (&any, &any));
            let sets = [&rule.ingress, source, destination, &rule.transport]
                .map(superset_of_matching_values);
            ranges += sets.iter().map(|it| it.ranges().len()).max().unwrap_or(0);
            pending.push(sets);
            if 2 * ranges * pending.len().div_ceil(WORD_BITS) >= MAX_BITMAP_WORDS_PER_FIELD {
                blocks.push(RuleBitmapBlock::new(first_rule, &pending));
                first_rule += pending.len();
                (pending, ranges) = (Vec::new(), 0);
            }
        }
        if !pending.is_empty() {
            blocks.push(RuleBitmapBlock::new(first_rule, &pending));
        }
        Self { blocks }
    }

    /// Calls `check` with the position of each rule that may match `flow`, in order, until it returns a value.
    pub(super) fn find<T>(&self, flow: &Flow<'_>, check: impl Fn(usize) -> Option<T>) -> Option<T> {
        self.blocks.iter().find_map(|it| it.find(flow, &check))
    }
}

/// A superset of the values that meet `condition`.
fn superset_of_matching_values(condition: &FieldCondition) -> RangeSet {
    let ranges = || condition.include.iter().flat_map(|it| it.ranges());
    if condition.include.is_empty() || ranges().nth(MAX_INDEXED_RANGES_PER_CONDITION).is_some() {
        RangeSet::all()
    } else {
        ranges().copied().collect()
    }
}

impl RuleBitmapBlock {
    fn new(first_rule: usize, rules: &[[RangeSet; INDEXED_FIELD_COUNT]]) -> Self {
        let words = rules.len().div_ceil(WORD_BITS);
        let field = |index| FieldIndex::new(rules.iter().filter_map(|it| it.get(index)), words);
        Self {
            first_rule,
            words,
            fields: std::array::from_fn(field),
        }
    }

    fn find<T>(&self, flow: &Flow<'_>, check: &impl Fn(usize) -> Option<T>) -> Option<T> {
        let ([ingress, source, destination, transport], key) = (&self.fields, &flow.key);
        let vectors = ingress
            .matching_rule_bitmap(interface_key(Some(flow.ingress)), self.words)
            .zip(source.matching_rule_bitmap(address_key(key.src.ip), self.words))
            .zip(destination.matching_rule_bitmap(address_key(key.dst.ip), self.words))
            .zip(
                transport
                    .matching_rule_bitmap(transport_key(key.protocol, key.dst.port), self.words),
            );
        for (word, (((ingress, source), destination), transport)) in vectors.enumerate() {
            let mut bits = ingress & source & destination & transport;
            while bits != 0 {
                let position = self.first_rule + word * WORD_BITS + bits.trailing_zeros() as usize;
                if let Some(found) = check(position) {
                    return Some(found);
                }
                bits &= bits - 1;
            }
        }
        None
    }
}

impl FieldIndex {
    fn new<'a>(sets: impl Iterator<Item = &'a RangeSet>, words: usize) -> Self {
        // The values at which a rule starts or stops matching.
        let mut changes = Vec::new();
        for (rule, set) in sets.enumerate() {
            for (first, last) in set.ranges() {
                changes.push((*first, rule));
                changes.extend(last.checked_add(1).map(|it| (it, rule)));
            }
        }
        changes.sort_unstable();
        let (mut starts, mut vectors) = (vec![0], vec![0; words]);
        for (value, rule) in changes {
            if starts.last() != Some(&value) {
                starts.push(value);
                vectors.extend_from_within(vectors.len() - words..);
            }
            let index = vectors.len() - words + rule / WORD_BITS;
            if let Some(word) = vectors.get_mut(index) {
                *word ^= 1 << (rule % WORD_BITS);
            }
        }
        vectors.shrink_to_fit();
        Self { starts, vectors }
    }

    fn matching_rule_bitmap(&self, value: u128, words: usize) -> std::slice::Iter<'_, u64> {
        let end = self.starts.partition_point(|it| *it <= value) * words;
        let vector = self.vectors.get(end - words..end);
        vector.unwrap_or_default().iter()
    }
}
