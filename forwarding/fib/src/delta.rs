//! Computes the difference between two tables from their node checksums. The encoding stores each path once.

use std::collections::BTreeMap;
use std::sync::Arc;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::node::{EMPTY_NODE, Node};
use crate::path::{NextHop, Path};
use crate::position::NodePath;
use crate::table::Fib;

/// A batch of route additions, replacements and removals. Applying it is idempotent.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct Delta {
    paths: Vec<Arc<Path>>,
    /// Each prefix with its 1-based index into `paths`. Any other index removes the route.
    routes: Vec<(IpNet, usize)>,
}

impl Delta {
    /// The number of changed routes.
    pub const fn len(&self) -> usize {
        self.routes.len()
    }

    /// Whether there are no changes.
    pub const fn is_empty(&self) -> bool {
        self.routes.is_empty()
    }

    /// The routes that are added or replaced.
    pub fn new_routes(&self) -> impl Iterator<Item = (IpNet, &Path)> {
        self.routes.iter().filter_map(|(prefix, number)| {
            Some((*prefix, self.paths.get(number.checked_sub(1)?)?.as_ref()))
        })
    }

    /// An upper bound on the encoded size in bytes.
    pub fn max_encoded_len(&self) -> usize {
        let hops = self.paths.iter().map(|path| path.target().hops().len() + 1);
        self.routes.len() * size_of::<(IpNet, usize)>() + hops.sum::<usize>() * size_of::<NextHop>()
    }
}

impl Fib {
    /// Computes the changes that turn this table into `wanted`, limited to about `limit` routes and next hops. Also
    /// returns whether that is all of them. `rotation` selects where the comparison starts, so that flapping routes
    /// cannot starve others.
    pub fn limited_delta_to(&self, wanted: &Self, limit: usize, rotation: u8) -> (Delta, bool) {
        let mut builder = DeltaBuilder {
            delta: Delta::default(),
            path_indexes: BTreeMap::new(),
            remaining_budget: limit,
            start_byte: rotation.into(),
        };
        let mut roots = [(&self.v4, &wanted.v4), (&self.v6, &wanted.v6)]
            .into_iter()
            .zip(NodePath::ROOTS)
            .cycle()
            .skip(usize::from(rotation % 2))
            .take(2);
        let is_complete = roots
            .all(|((known, wanted), node_path)| builder.diff_subtrees(node_path, known, wanted));
        (builder.delta, is_complete)
    }

    /// Applies the changes in `delta`.
    pub fn apply(&mut self, delta: &Delta) {
        for (prefix, number) in &delta.routes {
            let path = number.checked_sub(1).and_then(|at| delta.paths.get(at));
            self.set(*prefix, path.cloned());
        }
    }
}

impl From<Delta> for Fib {
    fn from(delta: Delta) -> Self {
        let mut fib = Self::default();
        fib.apply(&delta);
        fib
    }
}

impl From<Fib> for Delta {
    fn from(fib: Fib) -> Self {
        Fib::default().limited_delta_to(&fib, usize::MAX, 0).0
    }
}

struct DeltaBuilder<'a> {
    delta: Delta,
    path_indexes: BTreeMap<&'a Path, usize>,
    remaining_budget: usize,
    start_byte: usize,
}

impl<'a> DeltaBuilder<'a> {
    /// Appends the route changes that turn the subtree `known` into `wanted`. `false` at the delta's size limit.
    fn diff_subtrees(&mut self, node_path: NodePath, known: &Node, wanted: &'a Node) -> bool {
        if known.checksum == wanted.checksum {
            return true;
        }
        for slot in known.routes.union_positions(&wanted.routes) {
            let paths = [known, wanted].map(|node| node.routes.get(slot));
            let [was, is] = paths.map(|path| path.map(|path| path.fingerprint()));
            if was != is
                && !self.push_route_change(node_path.prefix_at_slot(slot), wanted.routes.get(slot))
            {
                return false;
            }
        }
        let bytes = known.children.union_positions(&wanted.children);
        let rotation = self.start_byte;
        let first = bytes.clone().filter(|byte| *byte >= rotation);
        let rest = bytes.filter(|byte| *byte < rotation);
        first.chain(rest).all(|byte| {
            let known = known.children.get(byte).map_or(&EMPTY_NODE, Arc::as_ref);
            let wanted = wanted.children.get(byte).map_or(&EMPTY_NODE, Arc::as_ref);
            self.diff_subtrees(node_path.child(byte), known, wanted)
        })
    }

    fn push_route_change(&mut self, prefix: IpNet, path: Option<&'a Arc<Path>>) -> bool {
        let Some(budget) = self.remaining_budget.checked_sub(1) else {
            return false;
        };
        self.remaining_budget = budget;
        let number = path.map_or(0, |path| {
            *self.path_indexes.entry(path).or_insert_with(|| {
                self.remaining_budget = budget.saturating_sub(path.target().hops().len());
                self.delta.paths.push(Arc::clone(path));
                self.delta.paths.len()
            })
        });
        self.delta.routes.push((prefix, number));
        true
    }
}
