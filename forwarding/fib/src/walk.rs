//! All routes of a tree in the order of their prefixes.

use core::cmp::Reverse;
use std::sync::Arc;

use crate::node::Node;
use crate::path::Path;
use crate::position::{NodePath, span};
use crate::table::Route;

/// What is still to be visited, the next one last.
pub(crate) struct Walk<'a>(Vec<Stop<'a>>);

enum Stop<'a> {
    Route(NodePath, usize, &'a Arc<Path>),
    Node(NodePath, &'a Node),
}

impl<'a> Walk<'a> {
    pub(crate) fn new(trail: NodePath, root: &'a Node) -> Self {
        Self(vec![Stop::Node(trail, root)])
    }

    fn enter(&mut self, trail: NodePath, node: &'a Node) {
        let routes = node.routes.iter();
        let routes = routes.map(|(slot, path)| (span(slot), Stop::Route(trail, slot, path)));
        // What lies below a byte is longer than every route that ends in it.
        let below = node.below.iter();
        let below = below.map(|(byte, below)| ((byte, u8::MAX), Stop::Node(trail.by(byte), below)));
        let mut stops: Vec<_> = routes.chain(below).collect();
        stops.sort_by_key(|(order, _)| Reverse(*order));
        self.0.extend(stops.into_iter().map(|(_, stop)| stop));
    }
}

impl<'a> Iterator for Walk<'a> {
    type Item = Route<'a>;

    fn next(&mut self) -> Option<Route<'a>> {
        loop {
            match self.0.pop()? {
                Stop::Route(trail, slot, path) => {
                    let prefix = trail.prefix(slot);
                    return Some(Route { prefix, path });
                }
                Stop::Node(trail, node) => self.enter(trail, node),
            }
        }
    }
}
