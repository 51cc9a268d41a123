//! Computes the difference between two tables from their node checksums. The encoding stores each
//! path once.

use std::collections::BTreeMap;
use std::sync::Arc;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::node::{NOTHING, Node};
use crate::path::{NextHop, Path};
use crate::position::NodePath;
use crate::table::Fib;

/// Routes that are set or taken away. Applying it twice changes nothing more.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct Delta {
    paths: Vec<Arc<Path>>,
    /// Each with the number of its path, from 1. Any other number means none.
    routes: Vec<(IpNet, usize)>,
}

impl Delta {
    /// How many routes it is about.
    pub const fn len(&self) -> usize {
        self.routes.len()
    }

    /// Whether it changes nothing.
    pub const fn is_empty(&self) -> bool {
        self.routes.is_empty()
    }

    /// How many bytes it takes at most when it is written.
    pub fn written_len(&self) -> usize {
        let hops = self.paths.iter().map(|path| path.target().hops().len() + 1);
        self.routes.len() * size_of::<(IpNet, usize)>() + hops.sum::<usize>() * size_of::<NextHop>()
    }
}

impl Fib {
    /// Changes towards `wanted`, and whether those are all: they end after some `most` routes and next hops. Each `turn` begins
    /// elsewhere, so that routes that never come to rest keep no others waiting.
    pub fn delta_to(&self, wanted: &Self, most: usize, turn: u8) -> (Delta, bool) {
        let mut writer = Writer::new(most, turn);
        let mut roots = [(&self.v4, &wanted.v4), (&self.v6, &wanted.v6)]
            .into_iter()
            .zip(NodePath::ROOTS)
            .cycle()
            .skip(usize::from(turn % 2))
            .take(2);
        let is_all = roots.all(|((known, wanted), trail)| writer.compare(trail, known, wanted));
        (writer.delta, is_all)
    }

    /// Makes these changes.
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
        Fib::default().delta_to(&fib, usize::MAX, 0).0
    }
}

struct Writer<'a> {
    delta: Delta,
    numbers: BTreeMap<&'a Path, usize>,
    room: usize,
    turn: usize,
}

impl<'a> Writer<'a> {
    fn new(room: usize, turn: u8) -> Self {
        Self {
            delta: Delta::default(),
            numbers: BTreeMap::new(),
            room,
            turn: turn.into(),
        }
    }

    /// Whether there was room for all that differs.
    fn compare(&mut self, trail: NodePath, known: &Node, wanted: &'a Node) -> bool {
        if known.sum == wanted.sum {
            return true;
        }
        for slot in known.routes.places_with(&wanted.routes) {
            let paths = [known, wanted].map(|node| node.routes.get(slot));
            let [was, is] = paths.map(|path| path.map(|path| path.fingerprint()));
            if was != is && !self.write(trail.prefix(slot), wanted.routes.get(slot)) {
                return false;
            }
        }
        let (bytes, turn) = (known.below.places_with(&wanted.below), self.turn);
        let first = bytes.clone().filter(|byte| *byte >= turn);
        first.chain(bytes.filter(|byte| *byte < turn)).all(|byte| {
            let known = known.below.get(byte).map_or(&NOTHING, Arc::as_ref);
            let wanted = wanted.below.get(byte).map_or(&NOTHING, Arc::as_ref);
            self.compare(trail.by(byte), known, wanted)
        })
    }

    fn write(&mut self, prefix: IpNet, path: Option<&'a Arc<Path>>) -> bool {
        let Some(room) = self.room.checked_sub(1) else {
            return false;
        };
        self.room = room;
        let number = path.map_or(0, |path| {
            *self.numbers.entry(path).or_insert_with(|| {
                self.room = room.saturating_sub(path.target().hops().len());
                self.delta.paths.push(Arc::clone(path));
                self.delta.paths.len()
            })
        });
        self.delta.routes.push((prefix, number));
        true
    }
}
