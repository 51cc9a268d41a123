//! Functions of a flow, as reduced interval decision diagrams.
//!
//! A branch divides one field into intervals, and the fields have a fixed order. Equal functions are the same [`Node`], so
//! comparison is free and operations can be cached.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use ahash::{HashMap, HashSet};
use session::policy::RangeSet;

/// Destination address, transport key, source address and source port.
pub(super) const FIELDS: usize = 4;

/// The limit on work. One step is one interval or cache entry, so this also bounds memory, to about 500 MiB.
const MAX_STEPS: usize = 16_000_000;

const LEAF: u32 = 1 << 31;

/// A function from flows to leaves. As a set, it holds the flows whose leaf is not [`Node::NONE`].
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub(super) struct Node(u32);

/// The flows whose fields are all in these sets.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct FlowBox {
    /// Address keys, before translation.
    pub destinations: RangeSet,
    /// Transport keys, before translation.
    pub transports: RangeSet,
    /// Address keys.
    pub sources: RangeSet,
    /// Port numbers.
    pub source_ports: RangeSet,
}

/// The last value of an interval, and the function within it.
type Edge = (u128, Node);

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
struct Branch {
    field: usize,
    edges: Rc<[Edge]>,
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
enum Operation {
    Or,
    Restrict,
    Without,
    Permit,
}

#[derive(Debug, Default)]
pub(super) struct Diagrams {
    branches: Vec<Branch>,
    unique: HashMap<Branch, Node>,
    results: HashMap<(Operation, Node, Node), Node>,
    steps: usize,
}

impl Node {
    pub(super) const NONE: Self = Self(LEAF);
    pub(super) const ALL: Self = Self(LEAF | 1);

    /// The leaf of the firewall rule at `position`.
    pub(super) fn rule(position: usize, allows: bool) -> Self {
        Self(LEAF | (u32::try_from(position).unwrap_or_default() + 1) << 1 | u32::from(allows))
    }

    /// The inverse of [`Node::rule`].
    pub(super) fn rule_position(self) -> Option<usize> {
        let position = ((self.0 & !LEAF) >> 1).checked_sub(1);
        position.filter(|_| self.is_leaf()).map(|it| it as usize)
    }

    const fn is_leaf(self) -> bool {
        self.0 & LEAF != 0
    }
}

impl Operation {
    /// The result, if it needs no recursion. Two leaves always have one.
    fn shortcut(self, left: Node, right: Node) -> Option<Node> {
        match self {
            Self::Or | Self::Permit if left == Node::NONE => Some(right),
            Self::Or if left.is_leaf() || right == Node::NONE || left == right => Some(left),
            Self::Restrict if left == Node::NONE || right == Node::NONE => Some(Node::NONE),
            Self::Restrict if right.is_leaf() || left == right => Some(left),
            Self::Without if left == Node::NONE || right == Node::NONE => Some(left),
            Self::Without if right.is_leaf() || left == right => Some(Node::NONE),
            Self::Permit if left.is_leaf() => Some(Node(LEAF | left.0 & 1)),
            Self::Or | Self::Restrict | Self::Without | Self::Permit => None,
        }
    }
}

impl Diagrams {
    pub(super) const fn is_exhausted(&self) -> bool {
        self.steps > MAX_STEPS
    }

    /// Accounts for work outside the diagrams. Returns whether more is allowed.
    pub(super) const fn spend(&mut self, steps: usize) -> bool {
        self.steps += steps;
        !self.is_exhausted()
    }

    /// `leaf` for the flows whose fields are in `sets`. `None` does not restrict a field.
    pub(super) fn product(&mut self, sets: [Option<&RangeSet>; FIELDS], leaf: Node) -> Node {
        let mut node = leaf;
        for (field, set) in sets.into_iter().enumerate().rev() {
            let Some(set) = set else {
                continue;
            };
            let mut edges = Vec::with_capacity(2 * set.ranges().len() + 1);
            for &(first, last) in set.ranges() {
                edges.extend(first.checked_sub(1).map(|it| (it, Node::NONE)));
                edges.push((last, node));
            }
            if edges.last().is_none_or(|(last, _)| *last < u128::MAX) {
                edges.push((u128::MAX, Node::NONE));
            }
            node = self.branch(field, edges);
        }
        node
    }

    /// The flows from `sources`.
    pub(super) fn sent_by(&mut self, sources: &RangeSet) -> Node {
        self.product([None, None, Some(sources), None], Node::ALL)
    }

    /// The flows to `destinations`.
    pub(super) fn sent_to(&mut self, destinations: &RangeSet) -> Node {
        self.product([Some(destinations), None, None, None], Node::ALL)
    }

    /// For each flow, the first leaf that is not [`Node::NONE`]. For sets, this is their union.
    pub(super) fn first_of(&mut self, nodes: &[Node]) -> Node {
        match nodes {
            [] => Node::NONE,
            [only] => *only,
            _ => {
                let halves: [_; 2] = nodes.split_at(nodes.len() / 2).into();
                let [left, right] = halves.map(|it| self.first_of(it));
                self.apply(Operation::Or, left, right)
            }
        }
    }

    /// `function` for the flows of `set`.
    pub(super) fn restrict(&mut self, function: Node, set: Node) -> Node {
        self.apply(Operation::Restrict, function, set)
    }

    /// `function` for the flows outside `set`.
    pub(super) fn without(&mut self, function: Node, set: Node) -> Node {
        self.apply(Operation::Without, function, set)
    }

    /// The flows whose rule allows, and those of `default` that have no rule.
    pub(super) fn permitted(&mut self, rules: Node, default: Node) -> Node {
        self.apply(Operation::Permit, rules, default)
    }

    /// The leaf of one flow.
    pub(super) fn leaf(&self, mut node: Node, flow: [u128; FIELDS]) -> Node {
        while let Some(Branch { field, edges }) = self.get(node) {
            let value = flow.get(*field).copied().unwrap_or_default();
            let edge = edges.get(edges.partition_point(|(last, _)| *last < value));
            node = edge.map_or(Node::NONE, |(_, child)| *child);
        }
        node
    }

    /// The positions of the rules that are leaves of any of `nodes`.
    pub(super) fn rule_positions(&self, mut nodes: Vec<Node>) -> BTreeSet<usize> {
        let (mut seen, mut positions) = (HashSet::default(), BTreeSet::new());
        while let Some(node) = nodes.pop() {
            positions.extend(node.rule_position());
            let edges = self.get(node).into_iter().flat_map(|it| it.edges.iter());
            nodes.extend(edges.map(|(_, child)| *child).filter(|it| seen.insert(*it)));
        }
        positions
    }

    /// Divides `set` into disjoint boxes, and returns the first `limit` of them.
    pub(super) fn boxes(&self, set: Node, limit: usize) -> Vec<FlowBox> {
        let mut all = Vec::new();
        for (destinations, node) in self.groups(set, 0) {
            for (transports, node) in self.groups(node, 1) {
                for (sources, node) in self.groups(node, 2) {
                    for (source_ports, _) in self.groups(node, 3) {
                        if all.len() == limit {
                            return all;
                        }
                        all.push(FlowBox {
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

    /// The values of `field` that lead to each child other than [`Node::NONE`], in ascending order.
    fn groups(&self, node: Node, field: usize) -> Vec<(RangeSet, Node)> {
        let (mut by_child, mut first) = (BTreeMap::<_, Vec<_>>::new(), 0);
        for &(last, child) in self.edges(node, field).iter() {
            if child != Node::NONE {
                by_child.entry(child).or_default().push((first, last));
            }
            first = last.saturating_add(1);
        }
        let groups = by_child.into_iter();
        let mut groups: Vec<_> = groups
            .map(|(child, it)| (RangeSet::from_iter(it), child))
            .collect();
        groups.sort_unstable();
        groups
    }

    fn apply(&mut self, operation: Operation, left: Node, right: Node) -> Node {
        if let Some(result) = operation.shortcut(left, right) {
            return result;
        }
        if let Some(result) = self.results.get(&(operation, left, right)) {
            return *result;
        }
        if !self.spend(2) {
            return Node::NONE;
        }
        let field_of = |node| self.get(node).map_or(FIELDS, |it| it.field);
        let field = field_of(left).min(field_of(right));
        let (lefts, rights) = (self.edges(left, field), self.edges(right, field));
        let (mut at_left, mut at_right) = (0, 0);
        let mut edges = Vec::with_capacity(lefts.len().max(rights.len()));
        while let (Some(one), Some(other)) = (lefts.get(at_left), rights.get(at_right)) {
            let last = one.0.min(other.0);
            edges.push((last, self.apply(operation, one.1, other.1)));
            at_left += usize::from(one.0 == last);
            at_right += usize::from(other.0 == last);
        }
        let result = self.branch(field, edges);
        self.results.insert((operation, left, right), result);
        result
    }

    fn get(&self, node: Node) -> Option<&Branch> {
        self.branches.get(node.0 as usize)
    }

    /// How `node` divides `field`, which is not later than its own.
    fn edges(&self, node: Node, field: usize) -> Rc<[Edge]> {
        match self.get(node) {
            Some(branch) if branch.field == field => Rc::clone(&branch.edges),
            Some(_) | None => Rc::new([(u128::MAX, node)]),
        }
    }

    fn branch(&mut self, field: usize, mut edges: Vec<Edge>) -> Node {
        // Intervals that are only compared cost much less than stored ones.
        self.steps += edges.len() / 8;
        edges.dedup_by(|next, kept| {
            let is_same = next.1 == kept.1;
            if is_same {
                kept.0 = next.0;
            }
            is_same
        });
        if let [(_, only)] = edges[..] {
            return only;
        }
        let edges = edges.into();
        let next = Node(u32::try_from(self.branches.len()).unwrap_or(LEAF));
        let entry = self.unique.entry(Branch { field, edges });
        *entry.or_insert_with_key(|branch| {
            self.steps += branch.edges.len() + 2;
            self.branches.push(branch.clone());
            next
        })
    }
}
