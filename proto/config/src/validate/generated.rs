//! Generates adjacencies from neighborhoods.
//!
//! They are recomputed at each commit and never stored. A configured adjacency with the same keys overrides a
//! generated one.

use super::view::{self, Interface, Router};
use super::{expand, peer};
use crate::candidate::{Block, Candidate};
use crate::edit::{Path, PathStep};
use crate::findings::Findings;
use crate::schema::Item;
use crate::schema::authority::AUTHORITY;
use crate::schema::peer::{ADJACENCY, ADJACENCY_ADDRESS, PEER_NAME, PEER_PATH_PORT_RANGE};

/// An adjacency derived from a neighborhood.
struct GeneratedAdjacency {
    /// The configuration paths of the adjacency: one, or one per node if the interface is shared.
    config_paths: Vec<Path>,
    neighborhood: Block,
    /// The peer's `neighborhood` block.
    remote_block: Block,
    /// The explicitly configured adjacency that overrides this one, if any.
    configured: Option<Block>,
}

impl Candidate {
    /// Returns a tree with only the generated adjacencies at or below `scope` that are not overridden.
    #[must_use]
    pub fn generated_adjacency_config(&self, scope: &Path) -> Self {
        let mut tree = Self::default();
        let adjacencies = self.generated_adjacencies(scope);
        for it in adjacencies.iter().filter(|it| it.configured.is_none()) {
            if let Some(place) = it.config_paths.first() {
                let block = tree.find_or_create(place.steps());
                copy_settings_into_adjacency(block, &it.neighborhood, &it.remote_block);
            }
        }
        tree
    }

    /// Makes the generated adjacencies at or below `scope` explicit, so that they can be edited and no longer follow
    /// their neighborhood. Returns their paths.
    ///
    /// A shared interface gets them on both nodes. If `scope` is itself an empty adjacency, as after entering it in the
    /// shell, it is filled with the generated values.
    pub fn make_adjacencies_explicit(&mut self, scope: &Path) -> Vec<Path> {
        let mut overridden = Vec::new();
        for it in self.generated_adjacencies(scope) {
            let is_entered = |configured: &Block| {
                configured.is_empty() && core::ptr::eq(scope.branch(), &raw const ADJACENCY)
            };
            if !it.configured.as_ref().is_none_or(is_entered) {
                continue;
            }
            for place in it.config_paths {
                let is_done = overridden
                    .iter()
                    .any(|done: &Path| done.words().eq(place.words()));
                let block = self.find_or_create(place.steps());
                if block.is_empty() && !is_done {
                    copy_settings_into_adjacency(block, &it.neighborhood, &it.remote_block);
                    overridden.push(place);
                }
            }
        }
        overridden
    }

    fn generated_adjacencies(&self, scope: &Path) -> Vec<GeneratedAdjacency> {
        let config = expand::with_derived_settings(&self.config, &mut Findings::default());
        let Some(authority) = config.block(&AUTHORITY) else {
            return Vec::new();
        };
        let (routers, mut all) = (view::router_views(authority), Vec::new());
        for router in &routers {
            for interface in router.interfaces() {
                for path in peer::paths_from_neighborhoods(&routers, router, interface) {
                    let is_it = |it: &&Block| {
                        it.get_if_valid(&ADJACENCY_ADDRESS) == Some(path.remote)
                            && it.leaf_values(&PEER_NAME).any(|it| it.text == path.peer)
                    };
                    let configured = interface.block.blocks(&ADJACENCY).find(is_it);
                    let step = configured.map_or_else(
                        || PathStep {
                            branch: &ADJACENCY,
                            key_suffix: None,
                            keys: vec![path.remote.to_string(), path.peer.to_owned()],
                        },
                        PathStep::for_block,
                    );
                    let halves = [interface]
                        .into_iter()
                        .chain(router.counterpart_interface(interface));
                    // A mirror inherits the override.
                    let config_paths: Vec<_> = halves
                        .filter(|it| {
                            !(it.is_shared_by_vrrp && router.node_copies_peer_settings(it.node))
                        })
                        .filter_map(|it| {
                            Some(interface_path(authority, router, it)?.with_step(step.clone()))
                        })
                        .collect();
                    if config_paths.first().is_some_and(|it| it.is_within(scope)) {
                        all.push(GeneratedAdjacency {
                            config_paths,
                            neighborhood: path.defining_block.clone(),
                            remote_block: path.peer_port_range_block.clone(),
                            configured: configured.cloned(),
                        });
                    }
                }
            }
        }
        all
    }
}

fn interface_path(
    authority: &Block,
    router: &Router<'_>,
    interface: &Interface<'_>,
) -> Option<Path> {
    let node = router.node(interface.node)?;
    let device = router.device_of(interface)?;
    let blocks = [
        authority,
        router.block,
        node.block,
        device.block,
        interface.block,
    ];
    let descend = |path: Path, block: &Block| path.child(block);
    Some(blocks.into_iter().fold(Path::default(), descend))
}

/// Copies into `block` the settings that its branch shares with `model`, except the port range, which comes from the
/// peer's `remote_block`.
fn copy_settings_into_adjacency(block: &mut Block, model: &Block, remote_block: &Block) {
    for item in block.branch.items {
        match *item {
            Item::Leaf(leaf) => {
                for word in model.leaf_values(leaf) {
                    block.add_value(leaf, word.clone());
                }
            }
            Item::Branch(branch) => {
                let is_far = core::ptr::eq(branch, &raw const PEER_PATH_PORT_RANGE);
                let model = if is_far { remote_block } else { model };
                for inner in model.blocks(branch) {
                    let copy = block.child_or_insert(branch, &inner.key_values, None);
                    copy_settings_into_adjacency(copy, inner, remote_block);
                }
            }
        }
    }
}
