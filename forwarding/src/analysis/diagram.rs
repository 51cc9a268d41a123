//! Functions of a flow, as reduced interval decision diagrams.
//!
//! A branch divides one field into intervals, and the fields have a fixed order. Equal functions are the same [`Node`], so
//! comparison is free and operations can be cached.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use ahash::{HashMap, HashSet};
use session::policy::RangeSet;

/// The number of flow fields that a diagram tests: destination address, protocol and port, source address, and source
/// port.
pub(super) const FLOW_FIELD_COUNT: usize = 4;

/// The maximum number of work steps of an analysis. One step is one interval or cache entry, so this also bounds
/// memory, to about 500 MiB.
const MAX_ANALYSIS_WORK_STEPS: usize = 16_000_000;

const LEAF_BIT: u32 = 1 << 31;

/// A node of a decision diagram, which maps each flow to a leaf. A node also represents a set of flows: those that it
/// does not map to [`Node::NO_FLOWS`].
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub(super) struct Node(u32);

/// A set of flows, given as the Cartesian product of one range set per flow field.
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

/// An edge of a decision diagram: the last value of an interval, and the child node for that interval.
type Edge = (u128, Node);

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
struct Branch {
    field: usize,
    edges: Rc<[Edge]>,
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
enum DiagramOp {
    Or,
    Restrict,
    Without,
    Permitted,
}

#[derive(Debug, Default)]
pub(super) struct DecisionDiagrams {
    branches: Vec<Branch>,
    branch_index: HashMap<Branch, Node>,
    operation_cache: HashMap<(DiagramOp, Node, Node), Node>,
    steps_used: usize,
}

impl Node {
    pub(super) const NO_FLOWS: Self = Self(LEAF_BIT);
    pub(super) const ALL: Self = Self(LEAF_BIT | 1);

    /// The leaf node that stands for the firewall rule at `position`, and for whether it allows flows.
    pub(super) fn rule_leaf(position: usize, allows: bool) -> Self {
        Self(LEAF_BIT | (u32::try_from(position).unwrap_or_default() + 1) << 1 | u32::from(allows))
    }

    /// The position of the firewall rule that this leaf stands for; `None` for any other node.
    pub(super) fn firewall_rule_position(self) -> Option<usize> {
        let position = ((self.0 & !LEAF_BIT) >> 1).checked_sub(1);
        position.filter(|_| self.is_leaf()).map(|it| it as usize)
    }

    const fn is_leaf(self) -> bool {
        self.0 & LEAF_BIT != 0
    }
}

impl DiagramOp {
    /// The result of this operation on `left` and `right` if it needs no recursion, as is always so for two leaves.
    fn result_without_recursion(self, left: Node, right: Node) -> Option<Node> {
        match self {
            Self::Or | Self::Permitted if left == Node::NO_FLOWS => Some(right),
            Self::Or if left.is_leaf() || right == Node::NO_FLOWS || left == right => Some(left),
            Self::Restrict if left == Node::NO_FLOWS || right == Node::NO_FLOWS => {
                Some(Node::NO_FLOWS)
            }
            Self::Restrict if right.is_leaf() || left == right => Some(left),
            Self::Without if left == Node::NO_FLOWS || right == Node::NO_FLOWS => Some(left),
            Self::Without if right.is_leaf() || left == right => Some(Node::NO_FLOWS),
            Self::Permitted if left.is_leaf() => Some(Node(LEAF_BIT | left.0 & 1)),
            Self::Or | Self::Restrict | Self::Without | Self::Permitted => None,
        }
    }
}

impl DecisionDiagrams {
    pub(super) const fn is_work_limit_reached(&self) -> bool {
        self.steps_used > MAX_ANALYSIS_WORK_STEPS
    }

    /// Counts `steps` of work done outside the diagrams against the work limit. Returns whether the analysis may
    /// continue.
    pub(super) const fn try_spend_work_steps(&mut self, steps: usize) -> bool {
        self.steps_used += steps;
        !self.is_work_limit_reached()
    }

    /// Builds a diagram that maps the flows whose fields are all in `sets` to `leaf`. A set of `None` matches any value
    /// of its field.
    pub(super) fn diagram_for_field_sets(
        &mut self,
        sets: [Option<&RangeSet>; FLOW_FIELD_COUNT],
        leaf: Node,
    ) -> Node {
        let mut node = leaf;
        for (field, set) in sets.into_iter().enumerate().rev() {
            let Some(set) = set else {
                continue;
            };
            let mut edges = Vec::with_capacity(2 * set.ranges().len() + 1);
            for &(first, last) in set.ranges() {
                edges.extend(first.checked_sub(1).map(|it| (it, Node::NO_FLOWS)));
                edges.push((last, node));
            }
            if edges.last().is_none_or(|(last, _)| *last < u128::MAX) {
                edges.push((u128::MAX, Node::NO_FLOWS));
            }
            node = self.intern_branch(field, edges);
        }
        node
    }

    pub(super) fn flows_from(&mut self, sources: &RangeSet) -> Node {
        self.diagram_for_field_sets([None, None, Some(sources), None], Node::ALL)
    }

    pub(super) fn flows_to(&mut self, destinations: &RangeSet) -> Node {
        self.diagram_for_field_sets([Some(destinations), None, None, None], Node::ALL)
    }

    /// Combines `nodes` into a diagram that maps each flow to its first leaf other than [`Node::NO_FLOWS`]. For sets, this
    /// is their union.
    pub(super) fn combine_by_first_match(&mut self, nodes: &[Node]) -> Node {
        match nodes {
            [] => Node::NO_FLOWS,
            [only] => *only,
            _ => {
                let halves: [_; 2] = nodes.split_at(nodes.len() / 2).into();
                let [left, right] = halves.map(|it| self.combine_by_first_match(it));
                self.apply(DiagramOp::Or, left, right)
            }
        }
    }

    /// Restricts the diagram `function` to the flows in `set`; all others map to [`Node::NO_FLOWS`].
    pub(super) fn restrict(&mut self, function: Node, set: Node) -> Node {
        self.apply(DiagramOp::Restrict, function, set)
    }

    /// Restricts the diagram `function` to the flows outside `set`; all others map to [`Node::NO_FLOWS`].
    pub(super) fn restrict_to_complement(&mut self, function: Node, set: Node) -> Node {
        self.apply(DiagramOp::Without, function, set)
    }

    /// Builds the set of allowed flows: those that `rules` maps to an allowing rule, and those in `default` that match
    /// no rule.
    pub(super) fn allowed_flows(&mut self, rules: Node, default: Node) -> Node {
        self.apply(DiagramOp::Permitted, rules, default)
    }

    /// Builds the set of flows that `rules` maps to a rule whose position `is_wanted`.
    pub(super) fn flows_of_rules(
        &mut self,
        rules: Node,
        is_wanted: &impl Fn(usize) -> bool,
    ) -> Node {
        self.select_leaves(rules, is_wanted, &mut HashMap::default())
    }

    fn select_leaves(
        &mut self,
        node: Node,
        is_wanted: &impl Fn(usize) -> bool,
        known: &mut HashMap<Node, Node>,
    ) -> Node {
        let Some(Branch { field, edges }) = self.branch_of(node).cloned() else {
            return Node(
                LEAF_BIT | u32::from(node.firewall_rule_position().is_some_and(is_wanted)),
            );
        };
        if !known.contains_key(&node) && self.try_spend_work_steps(1) {
            let select =
                |&(last, child): &Edge| (last, self.select_leaves(child, is_wanted, known));
            let edges = edges.iter().map(select).collect();
            known.insert(node, self.intern_branch(field, edges));
        }
        known.get(&node).copied().unwrap_or(Node::NO_FLOWS)
    }

    /// Evaluates the diagram `node` for `flow`, and returns the leaf that it reaches.
    pub(super) fn evaluate(&self, mut node: Node, flow: [u128; FLOW_FIELD_COUNT]) -> Node {
        while let Some(Branch { field, edges }) = self.branch_of(node) {
            let value = flow.get(*field).copied().unwrap_or_default();
            let edge = edges.get(edges.partition_point(|(last, _)| *last < value));
            node = edge.map_or(Node::NO_FLOWS, |(_, child)| *child);
        }
        node
    }

    pub(super) fn rule_positions_in_leaves(&self, mut nodes: Vec<Node>) -> BTreeSet<usize> {
        let (mut seen, mut positions) = (HashSet::default(), BTreeSet::new());
        while let Some(node) = nodes.pop() {
            positions.extend(node.firewall_rule_position());
            let branch = self.branch_of(node).into_iter();
            let edges = branch.flat_map(|it| it.edges.iter());
            nodes.extend(edges.map(|(_, child)| *child).filter(|it| seen.insert(*it)));
        }
        positions
    }

    /// Splits the flow set `set` into disjoint Cartesian products, and returns the first `limit` of them.
    pub(super) fn split_into_flow_ranges(&self, set: Node, limit: usize) -> Vec<FlowRanges> {
        let mut all = Vec::new();
        for (destinations, node) in self.field_values_by_child_node(set, 0) {
            for (transports, node) in self.field_values_by_child_node(node, 1) {
                for (sources, node) in self.field_values_by_child_node(node, 2) {
                    for (source_ports, _) in self.field_values_by_child_node(node, 3) {
                        if all.len() == limit {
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

    /// Groups the values of `field` by the child of `node` to which they lead, in ascending order and without
    /// [`Node::NO_FLOWS`].
    fn field_values_by_child_node(&self, node: Node, field: usize) -> Vec<(RangeSet, Node)> {
        let (mut by_child, mut first) = (BTreeMap::<_, Vec<_>>::new(), 0);
        for &(last, child) in self.edges(node, field).iter() {
            if child != Node::NO_FLOWS {
                by_child.entry(child).or_default().push((first, last));
            }
            first = last.saturating_add(1);
        }
        let group = |(child, ranges)| (RangeSet::from_iter(ranges), child);
        let mut groups: Vec<_> = by_child.into_iter().map(group).collect();
        groups.sort_unstable();
        groups
    }

    fn apply(&mut self, operation: DiagramOp, left: Node, right: Node) -> Node {
        if let Some(result) = operation.result_without_recursion(left, right) {
            return result;
        }
        let key = (operation, left, right);
        if let Some(result) = self.operation_cache.get(&key) {
            return *result;
        }
        if !self.try_spend_work_steps(2) {
            return Node::NO_FLOWS;
        }
        let field_of = |node| self.branch_of(node).map_or(FLOW_FIELD_COUNT, |it| it.field);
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
        let result = self.intern_branch(field, edges);
        self.operation_cache.insert(key, result);
        result
    }

    fn branch_of(&self, node: Node) -> Option<&Branch> {
        self.branches.get(node.0 as usize)
    }

    /// The edges of `node` for `field`, or one edge to `node` itself if it tests only later fields. `node` must not
    /// test an earlier field.
    fn edges(&self, node: Node, field: usize) -> Rc<[Edge]> {
        match self.branch_of(node) {
            Some(branch) if branch.field == field => Rc::clone(&branch.edges),
            Some(_) | None => Rc::new([(u128::MAX, node)]),
        }
    }

    fn intern_branch(&mut self, field: usize, mut edges: Vec<Edge>) -> Node {
        // Intervals that are only compared cost much less than stored ones.
        self.steps_used += edges.len() / 8;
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
        let next = Node(u32::try_from(self.branches.len()).unwrap_or(LEAF_BIT));
        let entry = self.branch_index.entry(Branch { field, edges });
        *entry.or_insert_with_key(|branch| {
            self.steps_used += branch.edges.len() + 2;
            self.branches.push(branch.clone());
            next
        })
    }
}
