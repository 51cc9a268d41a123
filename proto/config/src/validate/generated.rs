//! Generates adjacencies from neighborhoods.
//!
//! They are recomputed at each commit and never stored. A configured adjacency with the same keys overrides a
//! generated one.

use super::view::{self, Interface, Router};
use super::{expand, peer};
use crate::candidate::{Block, Candidate};
use crate::edit::{Path, Step};
use crate::findings::Findings;
use crate::schema::Item;
use crate::schema::authority::AUTHORITY;
use crate::schema::node::MIRROR;
use crate::schema::peer::{ADJACENCY, ADJACENCY_ADDRESS, PEER_NAME, WAYPORTS};

/// One adjacency of a neighborhood.
struct Generated {
    /// Where it would be typed; and where on the other node, if the interface is shared.
    places: Vec<Path>,
    neighborhood: Block,
    /// The peer's entry of it.
    far: Block,
    /// Something is typed there, and counts instead.
    typed: Option<Block>,
}

impl Candidate {
    /// A tree of only what is generated at or below `scope`, and not overridden.
    #[must_use]
    pub fn generated(&self, scope: &Path) -> Self {
        let mut tree = Self::default();
        for it in self
            .adjacencies(scope)
            .iter()
            .filter(|it| it.typed.is_none())
        {
            if let Some(place) = it.places.first() {
                fill(tree.make(place.steps()), &it.neighborhood, &it.far);
            }
        }
        tree
    }

    /// Types what is generated at or below `scope`, so that it can be changed and follows its neighborhood no more; returns where.
    /// The two halves of a shared interface have to be the same, so both get it. To enter an adjacency types it: so one that
    /// is `scope` itself, and has nothing in it, gets what would be generated.
    pub fn override_generated(&mut self, scope: &Path) -> Vec<Path> {
        let mut overridden = Vec::new();
        for it in self.adjacencies(scope) {
            let is_entered = |typed: &Block| {
                typed.is_empty() && core::ptr::eq(scope.branch(), &raw const ADJACENCY)
            };
            if !it.typed.as_ref().is_none_or(is_entered) {
                continue;
            }
            for place in it.places {
                let is_done = overridden
                    .iter()
                    .any(|done: &Path| done.words().eq(place.words()));
                let block = self.make(place.steps());
                if block.is_empty() && !is_done {
                    fill(block, &it.neighborhood, &it.far);
                    overridden.push(place);
                }
            }
        }
        overridden
    }

    fn adjacencies(&self, scope: &Path) -> Vec<Generated> {
        let config = expand::expanded(&self.config, &mut Findings::default());
        let Some(authority) = config.block(&AUTHORITY) else {
            return Vec::new();
        };
        let (routers, mut all) = (view::routers(authority), Vec::new());
        for router in &routers {
            for interface in router.interfaces() {
                for path in peer::generated(&routers, router, interface) {
                    let is_it = |it: &&Block| {
                        it.peek(&ADJACENCY_ADDRESS) == Some(path.remote)
                            && it.words(&PEER_NAME).any(|it| it.text == path.peer)
                    };
                    let typed = interface.block.blocks(&ADJACENCY).find(is_it);
                    let step = typed.map_or_else(
                        || Step {
                            branch: &ADJACENCY,
                            suffix: None,
                            keys: vec![path.remote.to_string(), path.peer.to_owned()],
                        },
                        Step::of,
                    );
                    let halves = [interface]
                        .into_iter()
                        .chain(router.other_half_of(interface));
                    let is_mirror = |it: &Interface<'_>| {
                        router
                            .node(it.node)
                            .is_some_and(|node| node.block.has(&MIRROR))
                    };
                    // A mirror inherits the override.
                    let places: Vec<_> = halves
                        .filter(|it| !(it.shared && is_mirror(it)))
                        .filter_map(|it| Some(place(authority, router, it)?.then(step.clone())))
                        .collect();
                    if places.first().is_some_and(|it| it.is_within(scope)) {
                        all.push(Generated {
                            places,
                            neighborhood: path.block.clone(),
                            far: path.far.clone(),
                            typed: typed.cloned(),
                        });
                    }
                }
            }
        }
        all
    }
}

fn place(authority: &Block, router: &Router<'_>, interface: &Interface<'_>) -> Option<Path> {
    let node = router.node(interface.node)?;
    let has_it = |device: &&view::Device<'_>| {
        device
            .interfaces
            .iter()
            .any(|it| core::ptr::eq(it.block, interface.block))
    };
    let device = node.devices.iter().find(has_it)?;
    let blocks = [
        authority,
        router.block,
        node.block,
        device.block,
        interface.block,
    ];
    Some(
        blocks
            .into_iter()
            .fold(Path::default(), |path, block| path.below(block)),
    )
}

/// Gives `block` all that its branch has in common with that of `model`, but the ports of `far`.
fn fill(block: &mut Block, model: &Block, far: &Block) {
    for item in block.branch.items {
        match *item {
            Item::Leaf(leaf) => {
                for word in model.words(leaf) {
                    block.put(leaf, word.clone());
                }
            }
            Item::Branch(branch) => {
                let is_far = core::ptr::eq(branch, &raw const WAYPORTS);
                let model = if is_far { far } else { model };
                for inner in model.blocks(branch) {
                    fill(block.enter(branch, &inner.keys, None), inner, far);
                }
            }
        }
    }
}
