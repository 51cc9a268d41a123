//! Converts between decision diagrams and the values of a flow's fields.
//!
//! Addresses are stored by their position in the [`AddressOrder`](super::address_order::AddressOrder). Transports and
//! ingress interfaces are tested as three digits, so that diagrams which differ in one port or interface share the rest.

use std::collections::BTreeMap;
use std::sync::Arc;

use ahash::{HashMap, HashSet};
use session::policy::{Range, RangeSet, transport_key};
use types::Protocol;

use super::address_order::is_large;
use super::diagram::{DecisionDiagrams, Edge, Level, Node};

const DIGITS: Level = 3;
const ALL_VALUES: Range = (0, u128::MAX);

/// A field of a flow, in the order in which diagrams test them.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Field {
    Destination,
    Transport,
    /// Only conditions test the egress interface. A set of flows on one path does not.
    Egress,
    Ingress,
    Source,
    SourcePort,
}

/// A set of flows on one interface, given as the Cartesian product of one range set per field.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct FlowRanges {
    /// The destination addresses, as numeric keys, before NAT.
    pub destinations: RangeSet,
    /// The protocols and destination ports, as transport keys, before NAT.
    pub transports: RangeSet,
    /// The source addresses, as numeric keys.
    pub sources: RangeSet,
    /// The source port numbers.
    pub source_ports: RangeSet,
}

/// One flow, as the key of each field.
#[derive(Clone, Copy, Debug)]
pub(super) struct SampleFlow {
    pub(super) destination: u128,
    pub(super) transport: u128,
    pub(super) ingress: u128,
    pub(super) source: u128,
    pub(super) source_port: u128,
}

impl Field {
    const fn is_address(self) -> bool {
        matches!(self, Self::Destination | Self::Source)
    }

    /// The width of each of the two lower digits; 0 for a field that is tested as a whole.
    const fn digit_bits(self) -> u8 {
        match self {
            Self::Transport => 5,
            Self::Ingress => 4,
            Self::Destination | Self::Egress | Self::Source | Self::SourcePort => 0,
        }
    }

    const fn first_level(self) -> Level {
        self as Level * DIGITS
    }

    const fn has_level(self, level: Level) -> bool {
        level / DIGITS == self as Level
    }

    /// The number of the field's bits below the digit at `level`.
    const fn shift(self, level: Level) -> u8 {
        (DIGITS - 1 - level % DIGITS) * self.digit_bits()
    }
}

pub(super) fn lowest_value(set: &RangeSet) -> Option<u128> {
    set.ranges().first().map(|(first, _)| *first)
}

impl DecisionDiagrams {
    /// The diagram that is `child` where `field` is in `values`, and empty elsewhere. `child` tests only later fields.
    pub(super) fn select(&mut self, field: Field, values: &RangeSet, child: Node) -> Node {
        if field.is_address() {
            let positions = self.addresses.positions(values);
            self.try_spend(4 * values.ranges().len());
            return self.select_stored(field, &positions, child);
        }
        self.select_stored(field, values, child)
    }

    /// Like [`Self::select`], with addresses given by their positions.
    pub(super) fn select_stored(&mut self, field: Field, values: &RangeSet, child: Node) -> Node {
        if !self.try_spend(4 + 4 * values.ranges().len()) {
            return Node::NO_FLOWS;
        }
        let mut intervals = Vec::with_capacity(2 * values.ranges().len() + 1);
        for &(first, last) in values.ranges() {
            intervals.extend(first.checked_sub(1).map(|it| (it, Node::NO_FLOWS)));
            intervals.push((last, child));
        }
        if intervals.last().is_none_or(|it| it.0 < u128::MAX) {
            intervals.push((u128::MAX, Node::NO_FLOWS));
        }
        self.build_digit((field, field.first_level()), ALL_VALUES, &intervals)
    }

    /// The flows whose `field` is in `values`.
    pub(super) fn flows_with(&mut self, field: Field, values: &RangeSet) -> Node {
        self.select(field, values, Node::ALL)
    }

    /// The flows whose `field`, a port or a transport, is in one of `sets`. Each large set is read once.
    pub(super) fn flows_with_any(&mut self, field: Field, sets: &[Arc<RangeSet>]) -> Node {
        let mut all = Node::NO_FLOWS;
        for set in sets {
            let key = (field.first_level(), Arc::as_ptr(set));
            let known = self.large_sets.get(&key).map(|it| it.1);
            let flows = known.unwrap_or_else(|| self.flows_with(field, set));
            if known.is_none() && is_large(set) {
                self.large_sets.insert(key, (Arc::clone(set), flows));
            }
            all = self.union(&[all, flows]);
        }
        all
    }

    /// Builds the branch at `level` for the values from `base` to `end`. The first of `intervals` contains `base`.
    fn build_digit(
        &mut self,
        (field, level): (Field, Level),
        (base, end): Range,
        mut intervals: &[(u128, Node)],
    ) -> Node {
        let (shift, start, mut first) = (field.shift(level), self.start_branch(), base);
        let mask = (1 << shift) - 1;
        while let Some(&(last, child)) = intervals.first() {
            let (last, child) = if last < first | mask {
                let block = (first, first | mask);
                (
                    block.1,
                    self.build_digit((field, level + 1), block, intervals),
                )
            } else if last & mask == mask {
                (last, child)
            } else {
                ((last & !mask) - 1, child)
            };
            if last >= end {
                self.push_edge(start, u128::MAX, child);
                break;
            }
            self.push_edge(start, (last - base) >> shift, child);
            first = last + 1;
            while let [(done, _), rest @ ..] = intervals
                && *done < first
            {
                intervals = rest;
            }
        }
        self.finish_branch(level, start)
    }

    fn tests(&self, node: Node, field: Field) -> bool {
        self.levels_of(node) >> field.first_level() & ((1 << DIGITS) - 1) != 0
    }

    /// Follows the edges of `node` for the value of `field`. `node` must not test an earlier field.
    fn descend(&self, mut node: Node, field: Field, value: u128) -> Node {
        let stored = if field.is_address() {
            self.addresses.position_of(value)
        } else {
            value
        };
        while field.has_level(self.level_of(node)) {
            let (level, edges) = (self.level_of(node), self.edges_of(node));
            let mut digit = stored >> field.shift(level);
            if level != field.first_level() {
                digit &= (1 << field.digit_bits()) - 1;
            }
            let edge = edges.get(edges.partition_point(|it| it.last < digit));
            node = edge.map_or(Node::NO_FLOWS, |it| it.child);
        }
        node
    }

    /// The diagram that gives each flow the leaf which `node` gives it when its `field` is `value`.
    pub(super) fn assume(&mut self, node: Node, field: Field, value: u128) -> Node {
        let replace = |this: &mut Self, node| {
            let is_decided = !this.tests(node, field) || field.has_level(this.level_of(node));
            is_decided.then(|| this.descend(node, field, value))
        };
        self.rewrite(node, &replace, &mut HashMap::default())
    }

    /// The flows that have the destination and the transport of some flow of `set`.
    pub(super) fn with_any_sender(&mut self, set: Node) -> Node {
        let replace = |this: &mut Self, node: Node| {
            let is_sender = this.level_of(node) >= Field::Egress.first_level();
            is_sender.then_some(Node::all_if(!node.is_empty()))
        };
        self.rewrite(set, &replace, &mut HashMap::default())
    }

    /// The flows that are in `set` for some egress interface.
    pub(super) fn with_any_egress(&mut self, set: Node) -> Node {
        let replace = |this: &mut Self, node| {
            if Field::Egress.has_level(this.level_of(node)) {
                return Some(this.merge_children(node));
            }
            (!this.tests(node, Field::Egress)).then_some(node)
        };
        self.rewrite(set, &replace, &mut HashMap::default())
    }

    /// The leaf to which `node` maps `flow`.
    pub(super) fn evaluate(&self, node: Node, flow: SampleFlow) -> Node {
        let values = [
            (Field::Destination, flow.destination),
            (Field::Transport, flow.transport),
            (Field::Ingress, flow.ingress),
            (Field::Source, flow.source),
            (Field::SourcePort, flow.source_port),
        ];
        let step = |node, (field, value)| self.descend(node, field, value);
        values.into_iter().fold(node, step)
    }

    /// The values that `field`, which is no address, has in the flows of `set`.
    pub(super) fn values_of(&mut self, set: Node, field: Field) -> RangeSet {
        let (mut open, mut seen, mut intervals) = (vec![set], HashSet::default(), Vec::new());
        while let Some(node) = open.pop() {
            if self.level_of(node) < field.first_level() {
                let children = self.edges_of(node).iter().map(|it| it.child);
                open.extend(children.filter(|it| seen.insert(*it)));
                self.try_spend(2 * self.edges_of(node).len());
            } else if !self.is_work_limit_reached() {
                let before = intervals.len();
                self.read_digit(
                    node,
                    (field, field.first_level()),
                    ALL_VALUES,
                    &mut intervals,
                );
                self.try_spend(16 * (intervals.len() - before));
            }
        }
        intervals.into_iter().map(|(range, _)| range).collect()
    }

    /// Groups the values of `field` by the child of `node` to which they lead, in ascending order and without
    /// [`Node::NO_FLOWS`]. `node` must not test an earlier field.
    pub(super) fn values_by_child(&mut self, node: Node, field: Field) -> Vec<(RangeSet, Node)> {
        let (mut intervals, mut by_child) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        self.read_digit(
            node,
            (field, field.first_level()),
            ALL_VALUES,
            &mut intervals,
        );
        for (range, child) in intervals {
            let ranges = by_child.entry(child).or_default();
            if field.is_address() {
                ranges.extend(self.addresses.addresses(range));
            } else {
                ranges.push(range);
            }
        }
        self.try_spend(by_child.values().map(|it| 8 + 2 * it.len()).sum());
        let group = |(child, ranges)| (RangeSet::from_iter(ranges), child);
        let mut groups: Vec<_> = by_child.into_iter().map(group).collect();
        groups.sort_unstable();
        groups
    }

    /// Appends the intervals from `base` to `end` in which `node` is not empty, with its child for each.
    fn read_digit(
        &self,
        node: Node,
        (field, level): (Field, Level),
        (base, end): Range,
        intervals: &mut Vec<(Range, Node)>,
    ) {
        if !field.has_level(self.level_of(node)) {
            return intervals.extend((!node.is_empty()).then_some(((base, end), node)));
        }
        let whole = [Edge {
            last: u128::MAX,
            child: node,
        }];
        let is_tested = self.level_of(node) == level;
        let edges = if is_tested {
            self.edges_of(node)
        } else {
            &whole
        };
        let (shift, mut first) = (field.shift(level), base);
        let mask = (1 << shift) - 1;
        for &Edge { last, child } in edges {
            let last = match last {
                u128::MAX => end,
                digit => base + (digit << shift | mask),
            };
            if field.has_level(self.level_of(child)) {
                for block in (first..=last).step_by(1 << shift) {
                    self.read_digit(child, (field, level + 1), (block, block | mask), intervals);
                }
            } else if !child.is_empty() {
                intervals.push(((first, last), child));
            }
            first = last.wrapping_add(1);
        }
    }

    /// Splits `set`, which tests no interface, into disjoint Cartesian products. Returns the first `limit` of them.
    pub(super) fn split_into_flow_ranges(&mut self, set: Node, limit: usize) -> Vec<FlowRanges> {
        let mut all = Vec::new();
        for (destinations, node) in self.values_by_child(set, Field::Destination) {
            for (transports, node) in self.values_by_child(node, Field::Transport) {
                for (sources, node) in self.values_by_child(node, Field::Source) {
                    for (source_ports, _) in self.values_by_child(node, Field::SourcePort) {
                        if all.len() == limit || !self.try_spend(destinations.ranges().len()) {
                            return all;
                        }
                        all.push(FlowRanges {
                            destinations: destinations.clone(),
                            transports: transports.clone(),
                            sources: sources.clone(),
                            source_ports,
                        });
                    }
                }
            }
        }
        all
    }

    /// Picks one flow of `set` as an example, preferring host addresses and common ports; `None` if `set` is empty.
    pub(super) fn example_flow(&mut self, mut set: Node) -> Option<SampleFlow> {
        let mut pick = |field: Field, preferred: &[u128]| {
            let (values, child) = self.values_by_child(set, field).into_iter().next()?;
            set = child;
            // The lowest address is often that of a network.
            let mut ranges = values.ranges().iter().filter(|_| field.is_address());
            let host = ranges.find(|it| it.1 - it.0 > 10).map(|it| it.0 + 10);
            let common = preferred.iter().copied().find(|it| values.contains(*it));
            host.or(common).or(lowest_value(&values))
        };
        let ports = [443, 22, 80].map(|it| transport_key(Protocol::TCP, it));
        Some(SampleFlow {
            destination: pick(Field::Destination, &[])?,
            transport: pick(Field::Transport, &ports)?,
            ingress: pick(Field::Ingress, &[])?,
            source: pick(Field::Source, &[])?,
            source_port: pick(Field::SourcePort, &[49_152])?,
        })
    }
}

#[cfg(test)]
mod tests {
    use types::digest::splitmix64;

    use super::*;

    /// Ranges that often start or end at the bound of a digit.
    fn random_set(seed: u64) -> RangeSet {
        let bound = |index| {
            let random = splitmix64(seed * 100 + index);
            let step = 1 << (random % 11);
            u128::from((random >> 8) % 5_000 / step * step + (random >> 40) % 2)
        };
        let ranges = (0..seed % 7).map(|it| (bound(2 * it), bound(2 * it + 1).wrapping_sub(1)));
        ranges.collect()
    }

    #[test]
    fn operations_on_digits_agree_with_those_on_range_sets() {
        let mut diagrams = DecisionDiagrams::default();
        for seed in 0..2_000 {
            let sets = [2 * seed, 2 * seed + 1].map(random_set);
            let [one, other] = &sets;
            for field in [Field::Transport, Field::Ingress, Field::SourcePort] {
                let [left, right] = sets.each_ref().map(|it| diagrams.flows_with(field, it));
                assert_eq!(diagrams.overlaps(left, right), one.intersects(other));
                for (node, set) in [
                    (diagrams.union(&[left, right]), one.union(other)),
                    (diagrams.restrict(left, right), one.intersection(other)),
                    (diagrams.without(left, right), one.difference(other)),
                ] {
                    assert_eq!(node, diagrams.flows_with(field, &set), "seed {seed}");
                    assert_eq!(diagrams.values_of(node, field), set, "seed {seed}");
                    let value = u128::from(splitmix64(seed) % 5_000);
                    let leaf = diagrams.assume(node, field, value);
                    assert_eq!(leaf, Node::all_if(set.contains(value)));
                }
            }
        }
    }

    #[test]
    fn temporary_nodes_leave_the_others_unchanged() {
        let mut diagrams = DecisionDiagrams::default();
        let [kept, other] = [6, 13].map(random_set);
        let node = diagrams.flows_with(Field::Transport, &kept);
        diagrams.temporarily(|it| {
            let more = it.flows_with(Field::Transport, &other);
            it.union(&[node, more]);
        });
        let more = diagrams.flows_with(Field::Transport, &other.complement());
        let union = diagrams.union(&[node, more]);
        let expected = kept.union(&other.complement());
        assert_eq!(diagrams.values_of(union, Field::Transport), expected);
        assert_eq!(diagrams.flows_with(Field::Transport, &kept), node);
    }
}
