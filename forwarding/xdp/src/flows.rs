//! Batched updates of the flow maps by one worker.

use core::time::Duration;
use std::io;
use std::os::fd::{AsFd, OwnedFd};

use types::FlowKey;

use crate::control::monotonic;
use crate::device::DevicePlace;
use crate::flow::{Entry, Flow, Key, Usage};
use crate::layout::{Decision, Flow4, Flow6, Key4, Key6, Plain, RECALLS, Recall};
use crate::syscall::{delete, list, lookup, run_on, take, update};

/// Entries gathered before a system call is worth it by itself.
const GATHERED: usize = 64;

/// So many flows are worth a run of a program, which Linux before 5.16 makes dear; fewer are taken back one by one.
const MANY: usize = 16;

/// Entries of a map that are looked at together.
const LISTED: usize = 4096;

/// Why the program does not know a flow.
#[derive(Debug, thiserror::Error)]
#[error("cannot offload {lost} flows to the kernel")]
pub struct FlowsError {
    /// How many.
    pub lost: usize,
    /// What the kernel said.
    #[source]
    pub cause: io::Error,
}

/// A writer of flows. Changes take effect at [`Flows::flush`], in the order in which they were made.
#[derive(Debug)]
pub struct Flows {
    four: Family<Key4, Flow4>,
    six: Family<Key6, Flow6>,
    /// The program that takes many back.
    recall: OwnedFd,
}

impl Flows {
    pub(crate) const fn new(four: OwnedFd, six: OwnedFd, recall: OwnedFd) -> Self {
        Self {
            four: Family::new(four),
            six: Family::new(six),
            recall,
        }
    }

    /// Lets the program repeat a decision.
    pub fn put(&mut self, flow: &Flow) {
        match flow.entry() {
            Some(Entry::V4(key, value)) => self.four.put(key, value),
            Some(Entry::V6(key, value)) => self.six.put(key, value),
            None => {}
        }
    }

    /// Whether the maps have exactly this flow after the next [`Flows::flush`].
    pub fn contains(&self, flow: &Flow) -> bool {
        match flow.entry() {
            Some(Entry::V4(key, value)) => {
                self.four.latest(&key).map(Flow4::without_counters) == Some(value)
            }
            Some(Entry::V6(key, value)) => {
                self.six.latest(&key).map(Flow6::without_counters) == Some(value)
            }
            None => false,
        }
    }

    /// A flow's packets go to the session processor again.
    pub fn remove(&mut self, ingress: DevicePlace, key: &FlowKey) {
        match Key::new(ingress, key) {
            Some(Key::V4(key)) => self.four.remove(key),
            Some(Key::V6(key)) => self.six.remove(key),
            None => {}
        }
    }

    /// As [`Flows::remove`] for each of them, at once. Returns what the program has forwarded of each: nothing of one that it did
    /// not know, or that cannot be read.
    pub fn take(&mut self, flows: &[(DevicePlace, FlowKey)]) -> Vec<Usage> {
        let mut usages = Vec::with_capacity(flows.len());
        for some in flows.chunks(RECALLS) {
            let keys = some.iter().map(|(ingress, key)| Key::new(*ingress, key));
            let together = (some.len() >= MANY).then(|| self.take_many(keys.clone()));
            match together {
                Some(Ok(taken)) => usages.extend(taken),
                Some(Err(_)) | None => {
                    usages.extend(keys.map(|key| self.take_one(key).unwrap_or_default()));
                }
            }
        }
        usages
    }

    fn take_one(&mut self, key: Option<Key>) -> io::Result<Usage> {
        let decision = match key {
            Some(Key::V4(key)) => self.four.take(&key)?.map(|flow| flow.head),
            Some(Key::V6(key)) => self.six.take(&key)?.map(|flow| flow.head),
            None => None,
        };
        let it = decision.unwrap_or_default();
        Ok(usage((it.packets, it.bytes, it.seen), monotonic()?))
    }

    fn take_many(&mut self, keys: impl Iterator<Item = Option<Key>>) -> io::Result<Vec<Usage>> {
        let order = |key| match key {
            Some(Key::V4(key)) => Recall::from(key),
            Some(Key::V6(key)) => Recall::from(key),
            None => Recall::default(),
        };
        let mut orders: Vec<_> = keys.map(order).collect();
        // What was said before comes first.
        self.four.write();
        self.six.write();
        run_on(self.recall.as_fd(), &mut orders)?;
        let now = monotonic()?;
        let usage = |it: &Recall| usage((it.packets, it.bytes, it.seen), now);
        Ok(orders.iter().map(usage).collect())
    }

    /// What the program has forwarded of a flow; `None` if it does not know it.
    pub fn usage(&self, ingress: DevicePlace, key: &FlowKey) -> io::Result<Option<Usage>> {
        let decision = match Key::new(ingress, key) {
            Some(Key::V4(key)) => self.four.get(&key)?.map(|flow| flow.head),
            Some(Key::V6(key)) => self.six.get(&key)?.map(|flow| flow.head),
            None => None,
        };
        let now = monotonic()?;
        Ok(decision.map(|it| usage((it.packets, it.bytes, it.seen), now)))
    }

    /// Removes what was taught under another `generation` than this one, which the program repeats no more. A flow that had
    /// packets and comes in by one of `devices` is left to its session processor, which will take it back with its counters.
    /// Returns how many were removed.
    pub fn sweep(&mut self, generation: u16, devices: &[u32]) -> io::Result<usize> {
        let keeps = |decision: &Decision, ifindex: u32| {
            let is_counted = decision.packets > 0 && devices.contains(&ifindex);
            decision.generation == generation || is_counted
        };
        let four = self
            .four
            .sweep(|key, flow| keeps(&flow.head, key.ifindex))?;
        let six = self.six.sweep(|key, flow| keeps(&flow.head, key.ifindex))?;
        Ok(four + six)
    }

    /// Whether something waits for [`Flows::flush`].
    pub const fn is_dirty(&self) -> bool {
        self.four.is_dirty() || self.six.is_dirty()
    }

    /// Makes the changes. Those that the kernel did not take are lost: their packets stay with the session
    /// processor.
    pub fn flush(&mut self) -> Result<(), FlowsError> {
        let (four, six) = (self.four.flush(), self.six.flush());
        four.and(six)
    }
}

/// Of a flow's counters, `now` monotonic nanoseconds.
fn usage((packets, bytes, seen): (u64, u64, u32), now: u64) -> Usage {
    // Both are cut to the same width, so that their difference is right across the end of it.
    let now = u32::try_from(now >> 20 & u64::from(u32::MAX)).unwrap_or_default();
    let age = match now.wrapping_sub(seen) {
        // The program's clock is a tick ahead of ours at most.
        ahead if ahead > u32::MAX / 2 => 0,
        age => age,
    };
    Usage {
        packets,
        bytes,
        idle: (packets > 0).then(|| Duration::from_nanos(u64::from(age) << 20)),
    }
}

/// The flows of one family, with changes that wait.
#[derive(Debug)]
struct Family<K, V> {
    map: OwnedFd,
    /// In order: only one of the two lists has something at a time.
    put: (Vec<K>, Vec<V>),
    removed: Vec<K>,
    lost: Option<FlowsError>,
}

impl<K: Plain + PartialEq, V: Plain> Family<K, V> {
    const fn new(map: OwnedFd) -> Self {
        Self {
            map,
            put: (Vec::new(), Vec::new()),
            removed: Vec::new(),
            lost: None,
        }
    }

    const fn is_dirty(&self) -> bool {
        !self.put.0.is_empty() || !self.removed.is_empty() || self.lost.is_some()
    }

    fn get(&self, key: &K) -> io::Result<Option<V>> {
        lookup(self.map.as_fd(), key)
    }

    /// The value of `key`, including pending changes.
    fn latest(&self, key: &K) -> Option<V> {
        match self.put.0.iter().rposition(|it| it == key) {
            Some(position) => self.put.1.get(position).copied(),
            None if self.removed.contains(key) => None,
            None => self.get(key).ok().flatten(),
        }
    }

    fn take(&mut self, key: &K) -> io::Result<Option<V>> {
        // What was said before of this one comes first.
        if self.put.0.contains(key) || self.removed.contains(key) {
            self.write();
        }
        take(self.map.as_fd(), key)
    }

    fn put(&mut self, key: K, value: V) {
        if !self.removed.is_empty() {
            self.write();
        }
        self.put.0.push(key);
        self.put.1.push(value);
        if self.put.0.len() >= GATHERED {
            self.write();
        }
    }

    fn remove(&mut self, key: K) {
        if !self.put.0.is_empty() {
            self.write();
        }
        self.removed.push(key);
        if self.removed.len() >= GATHERED {
            self.write();
        }
    }

    fn sweep(&mut self, keeps: impl Fn(&K, &V) -> bool) -> io::Result<usize> {
        let (mut keys, mut values) = (vec![K::default(); LISTED], vec![V::default(); LISTED]);
        let (mut swept, mut from) = (0, None);
        loop {
            let (count, next) = list(self.map.as_fd(), from, &mut keys, &mut values)?;
            for (key, _) in keys
                .iter()
                .zip(&values)
                .take(count)
                .filter(|(key, value)| !keeps(key, value))
            {
                self.remove(*key);
                swept += 1;
            }
            // Before the next piece: its place is by what is in the map.
            self.write();
            match next {
                Some(_) => from = next,
                None => return Ok(swept),
            }
        }
    }

    fn flush(&mut self) -> Result<(), FlowsError> {
        self.write();
        self.lost.take().map_or(Ok(()), Err)
    }

    fn write(&mut self) {
        let (keys, values) = &self.put;
        if !keys.is_empty() {
            let (done, result) = update(self.map.as_fd(), keys, values);
            if let Err(cause) = result {
                let lost = keys.len() - done.min(keys.len());
                let before = self.lost.take().map_or(0, |error| error.lost);
                self.lost = Some(FlowsError {
                    lost: before + lost,
                    cause,
                });
            }
        }
        let mut rest = self.removed.as_slice();
        while !rest.is_empty() {
            let (done, result) = delete(self.map.as_fd(), rest);
            // One that is not there ends the call; those behind it are still to be removed.
            let stopped = usize::from(result.is_err());
            rest = rest.get(done + stopped..).unwrap_or_default();
        }
        self.put.0.clear();
        self.put.1.clear();
        self.removed.clear();
    }
}
