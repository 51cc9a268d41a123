//! The table: a tree for each family, and a checksum that both nodes can compare.

use core::cmp::Ordering;
use core::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::delta::Delta;
use crate::node::{Match, Node};
use crate::path::{Origin, Path, hash, then};
use crate::position::{NodePath, network};
use crate::walk::Walk;

/// Longest-prefix match over IPv4 and IPv6. A clone is cheap, and stays as it is.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(from = "Delta", into = "Delta")]
pub struct Fib {
    pub(crate) v4: Arc<Node>,
    pub(crate) v6: Arc<Node>,
    /// Routes by their origin.
    counts: [usize; Origin::ALL.len()],
}

/// One entry.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Route<'a> {
    /// The destinations; host bits are zero.
    pub prefix: IpNet,
    /// Where their packets go.
    pub path: &'a Arc<Path>,
}

impl<'a> Route<'a> {
    fn of(destination: IpAddr, (length, path): Match<'a>) -> Self {
        let prefix = network(destination, length);
        Self { prefix, path }
    }
}

impl Fib {
    /// The most specific route of a destination. Allocates nothing.
    pub fn lookup(&self, destination: IpAddr) -> Option<Route<'_>> {
        Some(Route::of(destination, self.longest(&destination)?))
    }

    /// The same in this table and `other` as if they were one.
    pub fn lookup_with<'a>(&'a self, other: &'a Self, destination: IpAddr) -> Option<Route<'a>> {
        Some(Route::of(
            destination,
            self.longest_with(other, &destination)?,
        ))
    }

    /// Its path alone, which is all that packets need.
    #[inline]
    pub fn path_with<'a>(&'a self, other: &'a Self, destination: IpAddr) -> Option<&'a Path> {
        Some(self.longest_with(other, &destination)?.1)
    }

    #[inline]
    fn longest(&self, destination: &IpAddr) -> Option<Match<'_>> {
        match destination {
            IpAddr::V4(ip) => self.v4.longest(ip.octets()),
            IpAddr::V6(ip) => self.v6.longest(ip.octets()),
        }
    }

    #[inline]
    fn longest_with<'a>(&'a self, other: &'a Self, destination: &IpAddr) -> Option<Match<'a>> {
        match (self.longest(destination), other.longest(destination)) {
            (Some(one), Some(other)) => {
                let order = other
                    .0
                    .cmp(&one.0)
                    .then_with(|| one.1.rank().cmp(&other.1.rank()));
                Some(if order.is_le() { one } else { other })
            }
            (one, other) => other.or(one),
        }
    }

    /// The path of exactly this prefix.
    pub fn get(&self, prefix: IpNet) -> Option<&Arc<Path>> {
        let (trail, slot) = NodePath::to(prefix);
        let root = match prefix {
            IpNet::V4(_) => &self.v4,
            IpNet::V6(_) => &self.v6,
        };
        root.get(trail.steps(), slot)
    }

    /// From now on `prefix` has this path, or none. Gives the one before.
    pub fn set(&mut self, prefix: IpNet, path: Option<Arc<Path>>) -> Option<Arc<Path>> {
        let before = self.get(prefix).cloned();
        if before.is_none() && path.is_none() {
            return None;
        }
        let mut change = 0_u64;
        if let Some(before) = &before {
            change = change.wrapping_sub(fingerprint(prefix, before));
            self.count(before.origin(), -1);
        }
        if let Some(path) = &path {
            change = change.wrapping_add(fingerprint(prefix, path));
            self.count(path.origin(), 1);
        }
        let (trail, slot) = NodePath::to(prefix);
        let root = match prefix {
            IpNet::V4(_) => &mut self.v4,
            IpNet::V6(_) => &mut self.v6,
        };
        Arc::make_mut(root).set(trail.steps(), slot, path, change);
        before
    }

    /// Takes `path` unless `prefix` has a better one: by distance, then by origin, then by target.
    pub fn offer(&mut self, prefix: IpNet, path: Path) {
        let known = self.get(prefix);
        if known.is_none_or(|known| path.rank() < known.rank()) {
            self.set(prefix, Some(Arc::new(path)));
        }
    }

    fn count(&mut self, origin: Origin, change: isize) {
        if let Some(count) = self.counts.get_mut(origin as usize) {
            *count = count.wrapping_add_signed(change);
        }
    }

    /// All routes, IPv4 first, each family in the order of its prefixes.
    pub fn iter(&self) -> impl Iterator<Item = Route<'_>> {
        let [v4, v6] = NodePath::ROOTS;
        Walk::new(v4, &self.v4).chain(Walk::new(v6, &self.v6))
    }

    /// The same of this table and `other` as if they were one.
    pub fn iter_with<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = Route<'a>> {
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
                    both.min_by_key(|route| route.path.rank())
                }
            }
        })
    }

    /// How many routes there are.
    pub fn len(&self) -> usize {
        self.counts.iter().sum()
    }

    /// How many of them are of `origin`.
    pub fn len_of(&self, origin: Origin) -> usize {
        self.counts.get(origin as usize).map_or(0, |count| *count)
    }

    /// Whether there is no route at all.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Equal on two nodes when their routes are equal, whenever and in whatever order they were learnt; 0 without routes.
    pub fn checksum(&self) -> u64 {
        self.v4.sum.wrapping_add(self.v6.sum)
    }
}

fn fingerprint(prefix: IpNet, path: &Path) -> u64 {
    let prefix = then(hash(prefix.network()), u64::from(prefix.prefix_len()));
    then(prefix, path.fingerprint())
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
