//! The kernel's flow table of one address family, which can be replaced by a larger one while it is in use.
//!
//! A BPF hash map allocates 16 bytes per entry of its capacity when it is created, and cannot grow. The programs
//! therefore find the map in an array, and also search its predecessor while the flows are moved.
//!
//! The kernel does not yield the CPU while it clears a new map, which takes 100 ms for a million sessions on some virtual
//! machines. A large table therefore consists of several maps, each for a part of the keys.

use std::io;
use std::marker::PhantomData;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;

use parking_lot::{RwLock, RwLockWriteGuard};

use crate::layout::PlainData;
use crate::syscall::{
    create_hash_map, map_delete_batch, map_insert, map_lookup, map_lookup_batch, map_take,
    map_update_batch, set_inner_map,
};

/// The array of maps has an entry for each part of the keys, and then one for its predecessor, as in `maps.h`.
const PART_BITS: u32 = 4;
const PART_COUNT: u32 = 1 << PART_BITS;
const CURRENT_MAP_INDEX: u32 = 0;
const PREVIOUS_MAP_INDEX: u32 = PART_COUNT;
/// The largest table that is a single map.
const MAX_SINGLE_MAP_CAPACITY: u32 = 1 << 17;
/// The number of entries that a scan reads per system call.
const SCAN_BATCH_SIZE: usize = 4096;
/// The number of flows that are moved under one lock. Each takes two system calls.
const FLOWS_MOVED_PER_RESIZE_STEP: usize = 32;

/// A flow table, shared by the session processors.
#[derive(Debug)]
pub(crate) struct FlowTable<K, V> {
    name: &'static str,
    outer_map: OwnedFd,
    /// The current and previous hash maps. Locked for writing while flows are moved, so that a flow cannot reappear
    /// after its removal.
    maps: RwLock<InnerMaps>,
    entry: PhantomData<(K, V)>,
}

#[derive(Debug)]
struct InnerMaps {
    current: Parts,
    previous: Option<Parts>,
    capacity: u32,
}

/// One hash map for all keys, or one for each part of them.
#[derive(Clone, Debug)]
struct Parts(Arc<[OwnedFd]>);

/// The part of an encoded key, by its ports and its first 8 address bytes. Mirrors `part_of` in `maps.h`.
fn part_of(key: &impl PlainData) -> usize {
    let words = key.bytes().as_chunks().0.iter().skip(2).take(3);
    let folded = words.fold(0, |all, it| all ^ u32::from_ne_bytes(*it));
    (folded.wrapping_mul(0x9e37_79b1) >> (u32::BITS - PART_BITS)) as usize
}

impl Parts {
    fn new<K: PlainData, V: PlainData>(name: &str, capacity: u32) -> io::Result<Self> {
        let count = if capacity > MAX_SINGLE_MAP_CAPACITY {
            PART_COUNT
        } else {
            1
        };
        let maps = (0..count).map(|_| create_hash_map::<K, V>(name, capacity.div_ceil(count)));
        maps.collect::<io::Result<_>>().map(Self)
    }

    fn map_of_part(&self, part: usize) -> Option<BorrowedFd<'_>> {
        self.0.get(part % self.0.len()).map(AsFd::as_fd)
    }

    /// Calls `each` for every map that has some of `keys`, with these keys and their `values`.
    fn for_each_batch<K: PlainData, V: Copy>(
        &self,
        (keys, values): (&[K], &[V]),
        mut each: impl FnMut(BorrowedFd<'_>, &[K], &[V]),
    ) {
        if let [only] = &*self.0 {
            return each(only.as_fd(), keys, values);
        }
        let mut entries: Vec<_> = keys
            .iter()
            .zip(values)
            .map(|it| (part_of(it.0), it))
            .collect();
        entries.sort_by_key(|it| it.0);
        let mut batch = (
            Vec::with_capacity(keys.len()),
            Vec::with_capacity(keys.len()),
        );
        for entries in entries.chunk_by(|one, other| one.0 == other.0) {
            batch.extend(entries.iter().map(|(_, it)| (*it.0, *it.1)));
            if let Some(map) = entries.first().and_then(|it| self.map_of_part(it.0)) {
                each(map, &batch.0, &batch.1);
            }
            batch.0.clear();
            batch.1.clear();
        }
    }
}

/// Sets or clears the entries of all parts from `first_index` on. Each change waits for an RCU grace period, so they
/// run concurrently.
fn set_parts(outer: BorrowedFd<'_>, first_index: u32, parts: Option<&Parts>) -> io::Result<()> {
    std::thread::scope(|scope| {
        let set = |part| {
            let map = parts.and_then(|it| it.map_of_part(part as usize));
            let thread = std::thread::Builder::new().name("flow-maps".to_owned());
            thread.spawn_scoped(scope, move || set_inner_map(outer, first_index + part, map))
        };
        let threads = (0..PART_COUNT).map(set).collect::<io::Result<Vec<_>>>()?;
        let mut results = threads.into_iter().map(std::thread::ScopedJoinHandle::join);
        results.try_for_each(|it| it.unwrap_or_else(|_| Err(io::ErrorKind::Other.into())))
    })
}

impl InnerMaps {
    fn newest_first(&self) -> impl Iterator<Item = &Parts> {
        [&self.current].into_iter().chain(&self.previous)
    }

    fn maps_of(&self, key: &impl PlainData) -> impl Iterator<Item = BorrowedFd<'_>> {
        let part = part_of(key);
        self.newest_first()
            .filter_map(move |it| it.map_of_part(part))
    }
}

impl<K: PlainData, V: PlainData> FlowTable<K, V> {
    /// Creates the table in the array of maps `outer_map`. The kernel checks the sizes of `K` and `V`.
    pub(crate) fn new(name: &'static str, outer_map: OwnedFd, capacity: u32) -> io::Result<Self> {
        let current = Parts::new::<K, V>(name, capacity)?;
        set_parts(outer_map.as_fd(), CURRENT_MAP_INDEX, Some(&current))?;
        let maps = RwLock::new(InnerMaps {
            current,
            previous: None,
            capacity,
        });
        Ok(Self {
            name,
            outer_map,
            maps,
            entry: PhantomData,
        })
    }

    pub(crate) fn get(&self, key: &K) -> io::Result<Option<V>> {
        let maps = self.maps.read();
        let mut maps = maps.maps_of(key);
        maps.find_map(|it| map_lookup(it, key).transpose())
            .transpose()
    }

    pub(crate) fn take(&self, key: &K) -> io::Result<Option<V>> {
        let maps = self.maps.read();
        let mut maps = maps.maps_of(key);
        maps.try_fold(None, |newer, map| Ok(newer.or(map_take(map, key)?)))
    }

    /// Inserts or overwrites flows. Returns the number written, which is less than all on an error.
    pub(crate) fn update(&self, keys: &[K], values: &[V]) -> (usize, io::Result<()>) {
        let (mut written, mut error) = (0, None);
        self.maps
            .read()
            .current
            .for_each_batch((keys, values), |map, keys, values| {
                let (done, result) = map_update_batch(map, keys, values);
                written += done;
                error = result.err().or(error.take());
            });
        (written, error.map_or(Ok(()), Err))
    }

    pub(crate) fn delete(&self, keys: &[K]) {
        for parts in self.maps.read().newest_first() {
            parts.for_each_batch((keys, keys), |map, mut rest, _| {
                while !rest.is_empty() {
                    let (done, result) = map_delete_batch(map, rest);
                    // A missing key stops the batch; skip it and continue with the rest.
                    let stopped = usize::from(result.is_err());
                    rest = rest.get(done + stopped..).unwrap_or_default();
                }
            });
        }
    }

    /// Runs `work` while all flows are in the current map; `None` if they are being moved.
    pub(crate) fn run_unless_resizing<T>(&self, work: impl FnOnce() -> T) -> Option<T> {
        let maps = self.maps.read();
        maps.previous.is_none().then(work)
    }

    /// Removes the flows that `keeps` rejects, and returns their number.
    pub(crate) fn retain(&self, keeps: impl Fn(&K, &V) -> bool) -> io::Result<usize> {
        let (parts, mut swept) = (self.maps.read().current.clone(), 0);
        Self::scan(&parts, |_, keys, values| {
            let entries = keys.iter().zip(values);
            let stale = entries.filter(|(key, value)| !keeps(key, value));
            let stale: Vec<_> = stale.map(|(key, _)| *key).collect();
            self.delete(&stale);
            swept += stale.len();
        })?;
        Ok(swept)
    }

    /// Moves the flows, with their counters, to a map for `capacity` flows, unless the current one is as large. Only one
    /// thread may call this.
    pub(crate) fn grow(&self, capacity: u32) -> io::Result<()> {
        if self.maps.read().capacity >= capacity {
            return Ok(());
        }
        let old = self.maps.read().current.clone();
        let new = Parts::new::<K, V>(self.name, capacity)?;
        self.maps.write().previous = Some(old.clone());
        let outer = self.outer_map.as_fd();
        set_parts(outer, PREVIOUS_MAP_INDEX, Some(&old))?;
        set_parts(outer, CURRENT_MAP_INDEX, Some(&new))?;
        {
            let mut maps = self.maps.write();
            (maps.current, maps.capacity) = (new, capacity);
        }
        // A flow that is lost here is offloaded again by its next packet.
        let moved = Self::scan(&old, |old, keys, _| {
            for keys in keys.chunks(FLOWS_MOVED_PER_RESIZE_STEP) {
                let maps = self.maps.write();
                for key in keys {
                    if let Ok(Some(value)) = map_take::<K, V>(old, key)
                        && let Some(new) = maps.current.map_of_part(part_of(key))
                    {
                        let _has_newer = map_insert(new, key, &value);
                    }
                }
                RwLockWriteGuard::unlock_fair(maps);
            }
        });
        set_parts(outer, PREVIOUS_MAP_INDEX, None)?;
        self.maps.write().previous = None;
        moved
    }

    /// Passes the entries of `parts` to `each` in batches, with their map.
    fn scan(parts: &Parts, mut each: impl FnMut(BorrowedFd<'_>, &[K], &[V])) -> io::Result<()> {
        let mut keys = vec![K::default(); SCAN_BATCH_SIZE];
        let mut values = vec![V::default(); SCAN_BATCH_SIZE];
        for map in parts.0.iter().map(AsFd::as_fd) {
            let mut from = None;
            loop {
                let (count, next) = map_lookup_batch(map, from, &mut keys, &mut values)?;
                each(map, keys.get(..count).unwrap_or_default(), &values);
                if next.is_none() {
                    break;
                }
                from = next;
            }
        }
        Ok(())
    }
}
