//! The requests that wait for the DHCP servers, in one queue per interface.

use std::collections::{BTreeMap, VecDeque};

use types::Giid;

/// The maximum number of new requests queued on one interface. It exceeds the burst that the punt path admits.
const MAX_QUEUED_PER_INTERFACE: usize = 1_024;

/// One request queue per interface. The queues are served round-robin, so a flood on one interface delays a request on
/// another by only one request.
pub(super) struct Backlog<T> {
    /// The queues that are not empty.
    queues: BTreeMap<Giid, VecDeque<T>>,
    last_served: Option<Giid>,
}

impl<T> Default for Backlog<T> {
    fn default() -> Self {
        Self {
            queues: BTreeMap::new(),
            last_served: None,
        }
    }
}

impl<T> Backlog<T> {
    pub(super) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    /// Appends a new request. Returns false if the interface's queue is full.
    pub(super) fn push(&mut self, interface: Giid, request: T) -> bool {
        let queue = self.queues.entry(interface).or_default();
        let has_room = queue.len() < MAX_QUEUED_PER_INTERFACE;
        if has_room {
            queue.push_back(request);
        }
        has_room
    }

    /// Puts a request that was already taken from its interface's queue back at the front, so that it is processed
    /// again.
    pub(super) fn push_front(&mut self, interface: Giid, request: T) {
        let queue = self.queues.entry(interface).or_default();
        queue.push_front(request);
    }

    /// Takes the first request of the next interface.
    pub(super) fn pop(&mut self) -> Option<T> {
        let interfaces = || self.queues.keys().copied();
        let next = interfaces().find(|it| Some(*it) > self.last_served);
        let interface = next.or_else(|| interfaces().next())?;
        self.last_served = Some(interface);
        let queue = self.queues.get_mut(&interface)?;
        let request = queue.pop_front();
        if queue.is_empty() {
            self.queues.remove(&interface);
        }
        request
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_queue_of_one_interface_neither_refuses_nor_delays_another() {
        let mut backlog = Backlog::default();
        let accepted = (0..2_000).filter(|it| backlog.push(Giid(1), *it)).count();
        assert_eq!(accepted, MAX_QUEUED_PER_INTERFACE);
        assert!(backlog.push(Giid(2), 2_001));
        backlog.push_front(Giid(2), 2_000);
        let served: Vec<_> = std::iter::from_fn(|| backlog.pop()).collect();
        assert_eq!(served[..6], [0, 2_000, 1, 2_001, 2, 3]);
        assert!(served.len() == accepted + 2 && backlog.is_empty());
    }
}
