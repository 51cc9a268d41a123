//! The table: a tree for each family, and a checksum that both nodes can compare.

use core::cmp::Ordering;
use core::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::delta::Delta;
use crate::node::{Node, PrefixMatch};
use crate::path::{Origin, Path, hash_address, hash_combine};
use crate::position::{NodePath, containing_prefix};
use crate::walk::RouteIter;

/// A longest-prefix match table for IPv4 and IPv6. Clones are cheap, independent snapshots.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(from = "Delta", into = "Delta")]
pub struct Fib {
    pub(crate) v4: Arc<Node>,
    pub(crate) v6: Arc<Node>,
    counts: [usize; Origin::ALL.len()],
}

/// A route in the FIB.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Route<'a> {
    /// The destination prefix, with zero host bits.
    pub prefix: IpNet,
    /// The route's next hops and attributes.
    pub path: &'a Arc<Path>,
}

impl<'a> Route<'a> {
    fn from_match(destination: IpAddr, (length, path): PrefixMatch<'a>) -> Self {
        let prefix = containing_prefix(destination, length);
        Self { prefix, path }
    }
}

impl Fib {
    /// The most specific route for `destination`. Does not allocate.
    pub fn lookup(&self, destination: IpAddr) -> Option<Route<'_>> {
        Some(Route::from_match(
            destination,
            self.longest_match(&destination)?,
        ))
    }

    /// The most specific route for `destination` in the union of this table and `other`.
    pub fn lookup_in_union<'a>(
        &'a self,
        other: &'a Self,
        destination: IpAddr,
    ) -> Option<Route<'a>> {
        let longest = self.longest_match_in_union(other, &destination)?;
        Some(Route::from_match(destination, longest))
    }

    /// The path of the most specific route for `destination` in the union of this table and `other`.
    #[inline]
    pub fn lookup_path_in_union<'a>(
        &'a self,
        other: &'a Self,
        destination: IpAddr,
    ) -> Option<&'a Path> {
        Some(self.longest_match_in_union(other, &destination)?.1)
    }

    #[inline]
    fn longest_match(&self, destination: &IpAddr) -> Option<PrefixMatch<'_>> {
        match destination {
            IpAddr::V4(ip) => self.v4.longest_match(ip.octets()),
            IpAddr::V6(ip) => self.v6.longest_match(ip.octets()),
        }
    }

    #[inline]
    fn longest_match_in_union<'a>(
        &'a self,
        other: &'a Self,
        destination: &IpAddr,
    ) -> Option<PrefixMatch<'a>> {
        let ours = self.longest_match(destination);
        match (ours, other.longest_match(destination)) {
            (Some(one), Some(other)) => {
                let by_length = other.0.cmp(&one.0);
                let order =
                    by_length.then_with(|| one.1.preference_key().cmp(&other.1.preference_key()));
                Some(if order.is_le() { one } else { other })
            }
            (one, other) => other.or(one),
        }
    }

    /// The path of the route for exactly `prefix`, without longest-prefix matching.
    pub fn get(&self, prefix: IpNet) -> Option<&Arc<Path>> {
        let (node_path, slot) = NodePath::node_and_slot_of(prefix);
        let root = match prefix {
            IpNet::V4(_) => &self.v4,
            IpNet::V6(_) => &self.v6,
        };
        root.get_route(node_path.bytes_from_root(), slot)
    }

    /// Sets or removes the route of `prefix`, and returns its previous path.
    pub fn set(&mut self, prefix: IpNet, path: Option<Arc<Path>>) -> Option<Arc<Path>> {
        let before = self.get(prefix).cloned();
        if before.is_none() && path.is_none() {
            return None;
        }
        let mut change = 0_u64;
        if let Some(before) = &before {
            change = change.wrapping_sub(route_fingerprint(prefix, before));
            self.adjust_route_count(before.origin(), -1);
        }
        if let Some(path) = &path {
            change = change.wrapping_add(route_fingerprint(prefix, path));
            self.adjust_route_count(path.origin(), 1);
        }
        let (node_path, slot) = NodePath::node_and_slot_of(prefix);
        let root = match prefix {
            IpNet::V4(_) => &mut self.v4,
            IpNet::V6(_) => &mut self.v6,
        };
        Arc::make_mut(root).set(node_path.bytes_from_root(), slot, path, change);
        before
    }

    /// Installs `path` unless `prefix` has a better one: by distance, then by origin, then by target.
    pub fn insert_if_better(&mut self, prefix: IpNet, path: Path) {
        let known = self.get(prefix);
        if known.is_none_or(|known| path.preference_key() < known.preference_key()) {
            self.set(prefix, Some(Arc::new(path)));
        }
    }

    fn adjust_route_count(&mut self, origin: Origin, change: isize) {
        if let Some(count) = self.counts.get_mut(origin as usize) {
            *count = count.wrapping_add_signed(change);
        }
    }

    /// All routes, IPv4 first, each family in the order of its prefixes.
    pub fn iter(&self) -> impl Iterator<Item = Route<'_>> {
        let [v4, v6] = NodePath::ROOTS;
        RouteIter::new(v4, &self.v4).chain(RouteIter::new(v6, &self.v6))
    }

    /// Iterates over the union of this table and `other`, with the better path of each prefix.
    pub fn iter_union<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = Route<'a>> {
        let (mut ours, mut others) = (self.iter().peekable(), other.iter().peekable());
        core::iter::from_fn(move || {
            let order = match (ours.peek(), others.peek()) {
                (Some(one), Some(other)) => one.prefix.cmp(&other.prefix),
                (Some(_), None) => Ordering::Less,
                (None, _) => Ordering::Greater,
            };
            match order {
                Ordering::Less => ours.next(),
                Ordering::Greater => others.next(),
                Ordering::Equal => {
                    let both = ours.next().into_iter().chain(others.next());
                    both.min_by_key(|route| route.path.preference_key())
                }
            }
        })
    }

    /// The number of routes.
    pub fn len(&self) -> usize {
        self.counts.iter().sum()
    }

    /// The number of routes from `origin`.
    pub fn count_by_origin(&self, origin: Origin) -> usize {
        self.counts.get(origin as usize).map_or(0, |count| *count)
    }

    /// Whether there is no route at all.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// A checksum of all routes, independent of when and in what order they were learned; 0 for an empty table.
    pub fn checksum(&self) -> u64 {
        self.v4.checksum.wrapping_add(self.v6.checksum)
    }
}

fn route_fingerprint(prefix: IpNet, path: &Path) -> u64 {
    let network = hash_address(prefix.network());
    let hash = hash_combine(network, prefix.prefix_len().into());
    hash_combine(hash, path.fingerprint())
}

impl PartialEq for Fib {
    fn eq(&self, other: &Self) -> bool {
        self.checksum() == other.checksum() && self.iter().eq(other.iter())
    }
}

impl Eq for Fib {}

impl fmt::Debug for Fib {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Fib({} routes, {:016x})", self.len(), self.checksum())
    }
}
