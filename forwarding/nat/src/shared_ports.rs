//! Mappings that are unique only together with their remote endpoint: shared ports (RFC 7857 §3) and portless protocols.

#![expect(
    clippy::disallowed_types,
    reason = "steering reads a map that changes with every session, too often to publish copies"
)]

use std::collections::HashMap;
use std::sync::RwLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use ahash::RandomState;
use types::{Endpoint, FlowKey, Protocol};

/// The number of partitions of the shared-port maps. Each grows separately, and in `SharedPortFlows` has its own lock, so
/// that a rehash delays packets only briefly.
const SHARD_COUNT: usize = 64;

/// The flows of one external address that share a NAT port, indexed by the key of their replies. Readers take no lock
/// while it is empty.
#[derive(Debug)]
pub(crate) struct SharedPortFlows {
    len: AtomicUsize,
    stripes: Box<[RwLock<SharedPortFlowShard>]>,
}

#[derive(Debug)]
struct SharedPortFlowShard {
    /// The inside endpoint of each reply key, with a reference count: a session that replaces another is mapped before
    /// the old one is released.
    flows: HashMap<FlowKey, (Endpoint, u32), RandomState>,
    flows_per_port: HashMap<(Protocol, u16), u32, RandomState>,
}

impl SharedPortFlows {
    pub(crate) fn new(hasher: &RandomState) -> Self {
        let stripe = |_| {
            RwLock::new(SharedPortFlowShard {
                flows: HashMap::with_hasher(hasher.clone()),
                flows_per_port: HashMap::with_hasher(hasher.clone()),
            })
        };
        Self {
            len: AtomicUsize::new(0),
            stripes: (0..SHARD_COUNT).map(stripe).collect(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len.load(Ordering::Acquire) == 0
    }

    pub(crate) fn inside_endpoint(&self, reply: &FlowKey) -> Option<Endpoint> {
        let stripe = self.stripe(reply.dst.port).filter(|_| !self.is_empty())?;
        Some(stripe.read().ok()?.flows.get(reply)?.0)
    }

    pub(crate) fn uses_port(&self, protocol: Protocol, port: u16) -> bool {
        self.stripe(port)
            .filter(|_| !self.is_empty())
            .and_then(|it| it.read().ok())
            .is_some_and(|it| it.flows_per_port.contains_key(&(protocol, port)))
    }

    /// Maps the key `reply` to `inside`, or adds a reference to that mapping. No other endpoint may have `reply`.
    pub(crate) fn insert(&self, reply: FlowKey, inside: Endpoint) {
        if let Some(mut stripe) = self.stripe(reply.dst.port).and_then(|it| it.write().ok()) {
            stripe.flows.entry(reply).or_insert((inside, 0)).1 += 1;
            let port = (reply.protocol, reply.dst.port);
            *stripe.flows_per_port.entry(port).or_default() += 1;
            self.len.fetch_add(1, Ordering::Release);
        }
    }

    /// Decrements the reference count of the mapping from `reply` to `inside`, and removes it at zero. `None` if there
    /// is no such mapping.
    pub(crate) fn remove(&self, reply: &FlowKey, inside: Endpoint) -> Option<()> {
        let stripe = self.stripe(reply.dst.port).filter(|_| !self.is_empty())?;
        let mut stripe = stripe.write().ok()?;
        let (_, references) = stripe.flows.get_mut(reply).filter(|it| it.0 == inside)?;
        *references -= 1;
        if *references == 0 {
            stripe.flows.remove(reply);
        }
        let port = (reply.protocol, reply.dst.port);
        let flows = stripe.flows_per_port.get_mut(&port)?;
        *flows -= 1;
        if *flows == 0 {
            stripe.flows_per_port.remove(&port);
        }
        self.len.fetch_sub(1, Ordering::Release);
        Some(())
    }

    fn stripe(&self, port: u16) -> Option<&RwLock<SharedPortFlowShard>> {
        self.stripes.get(usize::from(port) % SHARD_COUNT)
    }
}

/// The shared port of each inside endpoint, so that its next session gets the same one (RFC 4787 REQ-1).
#[derive(Debug)]
pub(crate) struct SharedPortByInsideEndpoint(Box<[SharedPortMapShard]>);

/// One partition of the map from inside endpoint to its shared NAT port and that port's number of sessions.
type SharedPortMapShard = HashMap<(Protocol, Endpoint), (u16, u32), RandomState>;

impl SharedPortByInsideEndpoint {
    pub(crate) fn new(hasher: &RandomState) -> Self {
        Self(vec![HashMap::with_hasher(hasher.clone()); SHARD_COUNT].into())
    }

    pub(crate) fn get(&self, key: &FlowKey) -> Option<u16> {
        let stripe = self.0.get(usize::from(key.src.port) % SHARD_COUNT)?;
        stripe.get(&(key.protocol, key.src)).map(|(port, _)| *port)
    }

    /// Records that the source endpoint of `key` has one more session on the shared `port`. Does nothing if another
    /// port is already recorded for that endpoint.
    pub(crate) fn insert(&mut self, key: &FlowKey, port: u16) {
        if let Some(stripe) = self.0.get_mut(usize::from(key.src.port) % SHARD_COUNT) {
            let (known, sessions) = stripe.entry((key.protocol, key.src)).or_insert((port, 0));
            *sessions += u32::from(*known == port);
        }
    }

    pub(crate) fn remove(&mut self, key: &FlowKey, port: u16) {
        if let Some(stripe) = self.0.get_mut(usize::from(key.src.port) % SHARD_COUNT)
            && let Some((known, sessions)) = stripe.get_mut(&(key.protocol, key.src))
        {
            *sessions -= u32::from(*known == port);
            if *sessions == 0 {
                stripe.remove(&(key.protocol, key.src));
            }
        }
    }
}
