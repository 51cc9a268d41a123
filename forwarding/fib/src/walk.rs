//! All routes of a tree in the order of their prefixes.

use core::cmp::Reverse;
use std::sync::Arc;

use crate::node::Node;
use crate::path::Path;
use crate::position::{NodePath, slot_to_byte_and_prefix_len};
use crate::table::Route;

/// An iterator over the routes of a trie in prefix order. It holds a stack of the routes and nodes still to be visited.
pub(crate) struct RouteIter<'a>(Vec<StackEntry<'a>>);

enum StackEntry<'a> {
    Route(NodePath, usize, &'a Arc<Path>),
    Node(NodePath, &'a Node),
}

impl<'a> RouteIter<'a> {
    pub(crate) fn new(node_path: NodePath, root: &'a Node) -> Self {
        Self(vec![StackEntry::Node(node_path, root)])
    }

    fn push_node_entries(&mut self, node_path: NodePath, node: &'a Node) {
        let route = |(slot, path)| {
            (
                slot_to_byte_and_prefix_len(slot),
                StackEntry::Route(node_path, slot, path),
            )
        };
        let routes = node.routes.iter().map(route);
        // A child's prefixes are longer than every route that ends in its byte, so it sorts after them.
        let below = node.children.iter();
        let below =
            below.map(|(byte, it)| ((byte, u8::MAX), StackEntry::Node(node_path.child(byte), it)));
        let mut entries: Vec<_> = routes.chain(below).collect();
        entries.sort_by_key(|(order, _)| Reverse(*order));
        self.0.extend(entries.into_iter().map(|(_, entry)| entry));
    }
}

impl<'a> Iterator for RouteIter<'a> {
    type Item = Route<'a>;

    fn next(&mut self) -> Option<Route<'a>> {
        loop {
            match self.0.pop()? {
                StackEntry::Route(node_path, slot, path) => {
                    let prefix = node_path.prefix_at_slot(slot);
                    return Some(Route { prefix, path });
                }
                StackEntry::Node(node_path, node) => self.push_node_entries(node_path, node),
            }
        }
    }
}
