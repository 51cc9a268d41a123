//! The kernel's flow table of one address family, which can be replaced by a larger one while it is in use.
//!
//! A BPF hash map allocates 16 bytes per entry of its capacity when it is created, and cannot grow. The programs
//! therefore find the map in an array, and also search its predecessor while the flows are moved.

use std::io;
use std::marker::PhantomData;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use parking_lot::{RwLock, RwLockWriteGuard};

use crate::layout::PlainData;
use crate::syscall::{
    create_hash_map, map_delete_batch, map_insert, map_lookup, map_lookup_batch, map_take,
    map_update_batch, set_inner_map,
};

/// The index of the current hash map in the array of maps, as in `maps.h`.
const CURRENT_MAP_INDEX: u32 = 0;
const PREVIOUS_MAP_INDEX: u32 = 1;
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
    current: OwnedFd,
    previous: Option<OwnedFd>,
    capacity: u32,
}

impl InnerMaps {
    fn map_fds_newest_first(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        let maps = [&self.current].into_iter().chain(&self.previous);
        maps.map(AsFd::as_fd)
    }
}

impl<K: PlainData, V: PlainData> FlowTable<K, V> {
    /// Creates the table in the array of maps `outer_map`. The kernel checks the sizes of `K` and `V`.
    pub(crate) fn new(name: &'static str, outer_map: OwnedFd, capacity: u32) -> io::Result<Self> {
        let current = create_hash_map::<K, V>(name, capacity)?;
        set_inner_map(outer_map.as_fd(), CURRENT_MAP_INDEX, Some(current.as_fd()))?;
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
        let mut maps = maps.map_fds_newest_first();
        maps.find_map(|it| map_lookup(it, key).transpose())
            .transpose()
    }

    pub(crate) fn take(&self, key: &K) -> io::Result<Option<V>> {
        let maps = self.maps.read();
        let mut maps = maps.map_fds_newest_first();
        maps.try_fold(None, |newer, map| Ok(newer.or(map_take(map, key)?)))
    }

    /// Inserts or overwrites flows. Returns the number written, which is less than all on an error.
    pub(crate) fn update(&self, keys: &[K], values: &[V]) -> (usize, io::Result<()>) {
        map_update_batch(self.maps.read().current.as_fd(), keys, values)
    }

    pub(crate) fn delete(&self, keys: &[K]) {
        for map in self.maps.read().map_fds_newest_first() {
            let mut rest = keys;
            while !rest.is_empty() {
                let (done, result) = map_delete_batch(map, rest);
                // A missing key stops the batch; skip it and continue with the rest.
                let stopped = usize::from(result.is_err());
                rest = rest.get(done + stopped..).unwrap_or_default();
            }
        }
    }

    /// Runs `work` while all flows are in the current map; `None` if they are being moved.
    pub(crate) fn run_unless_resizing<T>(&self, work: impl FnOnce() -> T) -> Option<T> {
        let maps = self.maps.read();
        maps.previous.is_none().then(work)
    }

    /// Removes the flows that `keeps` rejects, and returns their number.
    pub(crate) fn retain(&self, keeps: impl Fn(&K, &V) -> bool) -> io::Result<usize> {
        let (map, mut swept) = (self.maps.read().current.try_clone()?, 0);
        Self::scan(map.as_fd(), |keys, values| {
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
        let old = self.maps.read().current.try_clone()?;
        let new = create_hash_map::<K, V>(self.name, capacity)?;
        self.maps.write().previous = Some(old.try_clone()?);
        let outer = self.outer_map.as_fd();
        set_inner_map(outer, PREVIOUS_MAP_INDEX, Some(old.as_fd()))?;
        set_inner_map(outer, CURRENT_MAP_INDEX, Some(new.as_fd()))?;
        {
            let mut maps = self.maps.write();
            (maps.current, maps.capacity) = (new, capacity);
        }
        // A flow that is lost here is offloaded again by its next packet.
        let moved = Self::scan(old.as_fd(), |keys, _| {
            for keys in keys.chunks(FLOWS_MOVED_PER_RESIZE_STEP) {
                let maps = self.maps.write();
                for key in keys {
                    if let Ok(Some(value)) = map_take::<K, V>(old.as_fd(), key) {
                        let _has_newer = map_insert(maps.current.as_fd(), key, &value);
                    }
                }
                RwLockWriteGuard::unlock_fair(maps);
            }
        });
        set_inner_map(outer, PREVIOUS_MAP_INDEX, None)?;
        self.maps.write().previous = None;
        moved
    }

    /// Passes the entries of `map` to `each` in batches.
    fn scan(map: BorrowedFd<'_>, mut each: impl FnMut(&[K], &[V])) -> io::Result<()> {
        let mut keys = vec![K::default(); SCAN_BATCH_SIZE];
        let mut values = vec![V::default(); SCAN_BATCH_SIZE];
        let mut from = None;
        loop {
            let (count, next) = map_lookup_batch(map, from, &mut keys, &mut values)?;
            each(keys.get(..count).unwrap_or_default(), &values);
            if next.is_none() {
                return Ok(());
            }
            from = next;
        }
    }
}
