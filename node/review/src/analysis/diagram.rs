//! Functions of a flow, as reduced interval decision diagrams.
//!
//! A branch divides the values of one level into intervals, and the levels have a fixed order. Equal functions are the
//! same [`Node`], so comparison is free and operations can be cached. `fields.rs` maps the fields of a flow to levels.

use std::collections::BTreeSet;
use std::collections::hash_map::Entry;
use std::mem::take;
use std::ops::Range;
use std::sync::Arc;

use ahash::{HashMap, HashSet};
use session::policy::RangeSet;

use super::address_order::AddressOrder;

/// The time limit of an analysis. One step takes about as long as comparing two intervals.
const MAX_STEPS: usize = 200_000_000;
/// The limit on the memory of the diagrams, and of the results that are read from them.
const MAX_BYTES: usize = 256 << 20;
/// The size at which the cache of operations is emptied. It then takes 34 MiB.
const MAX_CACHED_OPERATIONS: usize = 1_800_000;
pub(super) const STEPS_PER_LOOKUP: usize = 6;
const BYTES_PER_BRANCH: usize = 56;

const LEAF_BIT: u32 = 1 << 31;

/// A position in the order in which a diagram tests a flow.
pub(super) type Level = u8;
const LEAF_LEVEL: Level = Level::MAX;

/// A node of a decision diagram, which maps each flow to a leaf. A node also represents a set of flows: those that it
/// does not map to [`Node::NO_FLOWS`].
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub(super) struct Node(u32);

/// An interval of a branch. It starts after the previous one, and the last one ends at `u128::MAX`.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[repr(C, packed(4))]
pub(super) struct Edge {
    pub(super) last: u128,
    pub(super) child: Node,
}

#[derive(Clone, Copy, Debug)]
struct Branch {
    /// The branch's key in [`DecisionDiagrams::branch_index`].
    key: u64,
    first_edge: u32,
    edge_count: u32,
    /// A bit for each level that this branch or one below it tests.
    levels: u32,
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
enum Operation {
    FirstMatch,
    Restrict,
    Without,
    Permitted,
    Overlaps,
    MergeChildren,
}

/// The unread edges of a node at one level. A node of a later level has one edge, to itself.
struct Cursor {
    edges: Range<usize>,
    node: Node,
}

#[derive(Debug, Default)]
pub(super) struct DecisionDiagrams {
    pub(super) addresses: AddressOrder,
    /// The diagram of each large set of ports, by its first level and its address. An entry keeps its set alive.
    pub(super) large_sets: HashMap<(Level, *const RangeSet), (Arc<RangeSet>, Node)>,
    branches: Vec<Branch>,
    edges: Vec<Edge>,
    /// The edges of the branches that are being built, the innermost last.
    pending: Vec<Edge>,
    /// The branches by their hash. A branch whose hash is taken has the next free key.
    branch_index: HashMap<u64, Node>,
    cache: HashMap<(Operation, Node, Node), Node>,
    steps: usize,
    result_bytes: usize,
}

/// The pairs of nodes that [`DecisionDiagrams::find_rules_within`] has visited, and the rules that it has found.
#[derive(Default)]
pub(super) struct RuleSearch {
    visited: HashSet<(Node, Node)>,
    pub(super) positions: BTreeSet<usize>,
}

impl Node {
    pub(super) const NO_FLOWS: Self = Self(LEAF_BIT);
    pub(super) const ALL: Self = Self(LEAF_BIT | 1);

    /// The leaf that stands for the rule at `position`, and for whether it allows flows.
    pub(super) fn rule_leaf(position: usize, allows: bool) -> Self {
        Self(LEAF_BIT | (u32::try_from(position).unwrap_or_default() + 1) << 1 | u32::from(allows))
    }

    pub(super) const fn all_if(condition: bool) -> Self {
        if condition { Self::ALL } else { Self::NO_FLOWS }
    }

    /// The position of the rule that this leaf stands for; `None` for any other node.
    pub(super) fn rule_position(self) -> Option<usize> {
        let position = ((self.0 & !LEAF_BIT) >> 1).checked_sub(1);
        position.filter(|_| self.is_leaf()).map(|it| it as usize)
    }

    pub(super) const fn is_empty(self) -> bool {
        self.0 == LEAF_BIT
    }

    const fn is_leaf(self) -> bool {
        self.0 & LEAF_BIT != 0
    }
}

impl Operation {
    /// Whether `left` alone decides the result, and whether `right` does.
    fn deciding_operands(self, left: Node, right: Node) -> [bool; 2] {
        match self {
            Self::FirstMatch => [left == Node::ALL, right == Node::ALL],
            Self::Restrict | Self::Overlaps | Self::MergeChildren => {
                [left.is_empty(), right.is_empty()]
            }
            Self::Without => [left.is_empty(), right.is_leaf() && !right.is_empty()],
            Self::Permitted => [left.is_leaf() && !left.is_empty(), false],
        }
    }

    /// The result of this operation on `left` and `right` if it needs no recursion, as is always so for two leaves.
    fn result_without_recursion(self, left: Node, right: Node) -> Option<Node> {
        let is_empty = left.is_empty() || right.is_empty();
        Some(match self {
            Self::FirstMatch | Self::Permitted if left.is_empty() => right,
            Self::FirstMatch if right.is_empty() || left == right || left == Node::ALL => left,
            Self::FirstMatch if right == Node::ALL => right,
            Self::FirstMatch if left.is_leaf() && right.is_leaf() => left.min(right),
            Self::Restrict | Self::Overlaps if is_empty => Node::NO_FLOWS,
            Self::Restrict if right.is_leaf() || left == right => left,
            Self::Overlaps if left.is_leaf() || right.is_leaf() || left == right => Node::ALL,
            Self::Without if is_empty => left,
            Self::Without if right.is_leaf() || left == right => Node::NO_FLOWS,
            Self::Permitted if left.is_leaf() => Node(LEAF_BIT | left.0 & 1),
            Self::FirstMatch
            | Self::Restrict
            | Self::Without
            | Self::Permitted
            | Self::Overlaps
            | Self::MergeChildren => return None,
        })
    }
}

impl DecisionDiagrams {
    pub(super) fn new(addresses: AddressOrder) -> Self {
        Self {
            addresses,
            ..Self::default()
        }
    }

    /// Whether the time or the memory is used up. Operations then return wrong results at once.
    pub(super) const fn is_work_limit_reached(&self) -> bool {
        self.steps > MAX_STEPS
    }

    pub(super) const fn steps_used(&self) -> usize {
        self.steps
    }

    /// Counts `steps` of work against the time limit. Returns whether the analysis may continue.
    pub(super) const fn try_spend(&mut self, steps: usize) -> bool {
        self.steps += steps;
        !self.is_work_limit_reached()
    }

    /// Counts `bytes` that the caller keeps against the memory limit.
    pub(super) const fn keep_bytes(&mut self, bytes: usize) {
        self.result_bytes += bytes;
        let stored = self.edges.len() * size_of::<Edge>() + self.branches.len() * BYTES_PER_BRANCH;
        if stored + self.result_bytes > MAX_BYTES {
            self.steps = MAX_STEPS + 1;
        }
    }

    /// Runs `work`, and then frees the nodes that it has created. Its result must hold none of them.
    pub(super) fn temporarily<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> T {
        let (branch_count, edge_count) = (self.branches.len(), self.edges.len());
        let caches = (take(&mut self.cache), take(&mut self.large_sets));
        let result = work(self);
        for branch in self.branches.drain(branch_count..) {
            self.branch_index.remove(&branch.key);
        }
        self.edges.truncate(edge_count);
        (self.cache, self.large_sets) = caches;
        result
    }

    /// The union of the sets `nodes`. Of several rules that match a flow, it keeps the first.
    pub(super) fn union(&mut self, nodes: &[Node]) -> Node {
        match nodes {
            [] => Node::NO_FLOWS,
            [only] => *only,
            _ => {
                let halves: [_; 2] = nodes.split_at(nodes.len() / 2).into();
                let [left, right] = halves.map(|it| self.union(it));
                self.apply(Operation::FirstMatch, left, right)
            }
        }
    }

    /// Restricts the diagram `function` to the flows in `set`; all others map to [`Node::NO_FLOWS`].
    pub(super) fn restrict(&mut self, function: Node, set: Node) -> Node {
        self.apply(Operation::Restrict, function, set)
    }

    /// Restricts the diagram `function` to the flows outside `set`.
    pub(super) fn without(&mut self, function: Node, set: Node) -> Node {
        self.apply(Operation::Without, function, set)
    }

    /// The flows that are in only one of two sets.
    pub(super) fn symmetric_difference(&mut self, one: Node, other: Node) -> Node {
        let parts = [self.without(one, other), self.without(other, one)];
        self.union(&parts)
    }

    /// The flows that `rules` maps to an allowing rule, and those in `default` that match no rule.
    pub(super) fn permitted(&mut self, rules: Node, default: Node) -> Node {
        self.apply(Operation::Permitted, rules, default)
    }

    /// Whether two sets have a flow in common.
    pub(super) fn overlaps(&mut self, left: Node, right: Node) -> bool {
        let operation = Operation::Overlaps;
        if let Some(result) = self.known_result(operation, left, right) {
            return !result.is_empty();
        }
        let (left_level, right_level) = (self.level_of(left), self.level_of(right));
        let found = if left_level == right_level {
            let mut cursors = [left, right].map(|it| self.cursor(it, left_level));
            loop {
                let (last, one, other) = self.next_interval(operation, &mut cursors);
                let found = self.overlaps(one, other);
                if found || last == u128::MAX {
                    break found;
                }
            }
        } else {
            let (upper, lower) = if left_level < right_level {
                (left, right)
            } else {
                (right, left)
            };
            let merged = self.merge_children(upper);
            self.overlaps(merged, lower)
        };
        self.remember((operation, left, right), Node::all_if(found));
        found
    }

    /// Adds the rules to which `rules` maps some flow of the set `flows` to `search`.
    pub(super) fn find_rules_within(&mut self, rules: Node, flows: Node, search: &mut RuleSearch) {
        if rules.is_leaf() || flows.is_empty() {
            let position = rules.rule_position().filter(|_| !flows.is_empty());
            search.positions.extend(position);
            return;
        }
        if !self.try_spend(STEPS_PER_LOOKUP) || !search.visited.insert((rules, flows)) {
            return;
        }
        if search.visited.len() > MAX_CACHED_OPERATIONS {
            search.visited.clear();
        }
        let level = self.level_of(rules);
        if self.level_of(flows) < level {
            let merged = self.merge_children(flows);
            return self.find_rules_within(rules, merged, search);
        }
        let mut cursors = [rules, flows].map(|it| self.cursor(it, level));
        loop {
            let (last, one, other) = self.next_interval(Operation::Restrict, &mut cursors);
            self.find_rules_within(one, other, search);
            if last == u128::MAX {
                return;
            }
        }
    }

    /// The positions of the rules to which `rules` maps some flow of the set `flows`.
    pub(super) fn rules_within(&mut self, rules: Node, flows: Node) -> BTreeSet<usize> {
        let mut search = RuleSearch::default();
        self.find_rules_within(rules, flows, &mut search);
        search.positions
    }

    /// The set of flows that `rules` maps to a rule whose position `is_wanted`.
    pub(super) fn flows_of_rules(
        &mut self,
        rules: Node,
        is_wanted: &impl Fn(usize) -> bool,
    ) -> Node {
        let select = |_: &mut Self, node: Node| {
            let is_selected = node.rule_position().is_some_and(is_wanted);
            node.is_leaf().then_some(Node::all_if(is_selected))
        };
        self.rewrite(rules, &select, &mut HashMap::default())
    }

    /// Copies the diagram `node`, with the nodes that `replace` returns. It must replace every leaf.
    pub(super) fn rewrite(
        &mut self,
        node: Node,
        replace: &impl Fn(&mut Self, Node) -> Option<Node>,
        known: &mut HashMap<Node, Node>,
    ) -> Node {
        if let Some(result) = replace(self, node).or_else(|| known.get(&node).copied()) {
            return result;
        }
        let (level, start) = (self.level_of(node), self.pending.len());
        let edges = self.cursor(node, level).edges;
        if !self.try_spend(STEPS_PER_LOOKUP + edges.len()) {
            return Node::NO_FLOWS;
        }
        for index in edges {
            if let Some(&Edge { last, child }) = self.edges.get(index) {
                let child = self.rewrite(child, replace, known);
                self.push_edge(start, last, child);
            }
        }
        let result = self.finish_branch(level, start);
        known.insert(node, result);
        result
    }

    pub(super) fn level_of(&self, node: Node) -> Level {
        let levels = self.levels_of(node);
        let first = Level::try_from(levels.trailing_zeros()).ok();
        first.filter(|_| levels != 0).unwrap_or(LEAF_LEVEL)
    }

    /// A bit for each level that the diagram `node` tests.
    pub(super) fn levels_of(&self, node: Node) -> u32 {
        self.branches.get(node.0 as usize).map_or(0, |it| it.levels)
    }

    /// The edges of a branch; none for a leaf.
    pub(super) fn edges_of(&self, node: Node) -> &[Edge] {
        let edges = self.cursor(node, self.level_of(node)).edges;
        self.edges.get(edges).unwrap_or_default()
    }

    /// The position at which a new branch starts, for [`Self::push_edge`] and [`Self::finish_branch`].
    pub(super) const fn start_branch(&self) -> usize {
        self.pending.len()
    }

    pub(super) fn push_edge(&mut self, start: usize, last: u128, child: Node) {
        match self.pending.get_mut(start..).and_then(<[_]>::last_mut) {
            Some(previous) if previous.child == child => previous.last = last,
            Some(_) | None => self.pending.push(Edge { last, child }),
        }
    }

    pub(super) fn finish_branch(&mut self, level: Level, start: usize) -> Node {
        let node = match self.pending.get(start..).unwrap_or_default() {
            [only] => only.child,
            _ if self.is_work_limit_reached() => Node::NO_FLOWS,
            _ => self.intern(level, start),
        };
        self.pending.truncate(start);
        node
    }

    fn intern(&mut self, level: Level, start: usize) -> Node {
        let edges = self.pending.get(start..).unwrap_or_default();
        self.steps += STEPS_PER_LOOKUP + edges.len();
        let below = edges.iter().map(|it| self.levels_of(it.child));
        let levels = below.fold(1 << level, |all, it| all | it);
        let mut key = self.branch_index.hasher().hash_one((levels, edges));
        let index = |length| u32::try_from(length).unwrap_or(LEAF_BIT);
        let node = Node(index(self.branches.len()));
        loop {
            let known = match self.branch_index.entry(key) {
                Entry::Occupied(known) => *known.get(),
                Entry::Vacant(free) => {
                    free.insert(node);
                    break;
                }
            };
            if self.levels_of(known) == levels && self.edges_of(known) == edges {
                return known;
            }
            key = key.wrapping_add(1);
        }
        self.branches.push(Branch {
            key,
            first_edge: index(self.edges.len()),
            edge_count: index(edges.len()),
            levels,
        });
        self.edges.extend_from_slice(edges);
        self.keep_bytes(0);
        node
    }

    fn apply(&mut self, operation: Operation, left: Node, right: Node) -> Node {
        if let Some(result) = self.known_result(operation, left, right) {
            return result;
        }
        let (level, start) = (
            self.level_of(left).min(self.level_of(right)),
            self.pending.len(),
        );
        let mut cursors = [left, right].map(|it| self.cursor(it, level));
        loop {
            let (last, one, other) = self.next_interval(operation, &mut cursors);
            let child = operation.result_without_recursion(one, other);
            let child = child.unwrap_or_else(|| self.apply(operation, one, other));
            self.push_edge(start, last, child);
            if last == u128::MAX {
                break;
            }
        }
        let result = self.finish_branch(level, start);
        self.remember((operation, left, right), result);
        result
    }

    /// The flows that the set `node` has for some value of its level.
    pub(super) fn merge_children(&mut self, node: Node) -> Node {
        let operation = Operation::MergeChildren;
        self.known_result(operation, node, node).unwrap_or_else(|| {
            let mut children: Vec<_> = self.edges_of(node).iter().map(|it| it.child).collect();
            self.steps += children.len();
            children.sort_unstable();
            children.dedup();
            let merged = self.union(&children);
            self.remember((operation, node, node), merged);
            merged
        })
    }

    fn known_result(&mut self, operation: Operation, left: Node, right: Node) -> Option<Node> {
        operation.result_without_recursion(left, right).or_else(|| {
            if !self.try_spend(STEPS_PER_LOOKUP) {
                return Some(Node::NO_FLOWS);
            }
            self.cache.get(&(operation, left, right)).copied()
        })
    }

    fn remember(&mut self, key: (Operation, Node, Node), result: Node) {
        if self.cache.len() >= MAX_CACHED_OPERATIONS {
            self.cache.clear();
        }
        self.cache.insert(key, result);
    }

    fn cursor(&self, node: Node, level: Level) -> Cursor {
        let branch = self.branches.get(node.0 as usize);
        let branch = branch.filter(|it| it.levels.trailing_zeros() == u32::from(level));
        let edges = branch.map_or(0..0, |it| {
            it.first_edge as usize..(it.first_edge + it.edge_count) as usize
        });
        Cursor { edges, node }
    }

    /// Reads the next interval in which `operation` has one result, and returns its end and the operands.
    #[inline]
    fn next_interval(
        &mut self,
        operation: Operation,
        cursors: &mut [Cursor; 2],
    ) -> (u128, Node, Node) {
        self.steps += 1;
        let unread = |it: &Cursor| self.edges.get(it.edges.clone()).unwrap_or_default();
        let current = |it: &Cursor| {
            let first = unread(it).first();
            first.map_or((u128::MAX, it.node), |it| (it.last, it.child))
        };
        let [(left_end, left), (right_end, right)] = [current(&cursors[0]), current(&cursors[1])];
        let last = match operation.deciding_operands(left, right) {
            [true, true] => left_end.max(right_end),
            [true, false] => left_end,
            [false, true] => right_end,
            [false, false] => left_end.min(right_end),
        };
        for (cursor, end) in cursors.iter_mut().zip([left_end, right_end]) {
            cursor.edges.start += if end < last {
                unread(cursor).partition_point(|it| it.last <= last)
            } else {
                usize::from(end == last)
            };
        }
        (last, left, right)
    }
}
