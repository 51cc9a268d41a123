//! The flows whose packets a worker dropped most recently.

use std::collections::BTreeMap;

use ahash::HashMap;
use types::{DropReason, Endpoint, FlowKey, Giid, Name};

/// Each reason keeps two generations of this many flows, so that a port scan does not displace drops of other reasons.
const GENERATION: usize = 128;

/// Dropped packets that differ only in their source port.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct RecentDrop {
    /// The time of the last one.
    pub unix_ms: u64,
    /// How many there were.
    pub packets: u64,
    /// Why they were dropped.
    pub reason: DropReason,
    /// Where they arrived.
    pub ingress: Giid,
    /// The key of the last one.
    pub key: FlowKey,
    /// `None` is the global tenant.
    pub tenant: Option<Name>,
    /// The service of the destination.
    pub service: Option<Name>,
    /// The access rule that matched.
    pub rule: Option<Name>,
}

type Identity = (DropReason, Giid, FlowKey);

impl RecentDrop {
    pub(crate) const fn identity(&self) -> Identity {
        let src = Endpoint::new(self.key.src.ip, 0);
        (self.reason, self.ingress, FlowKey { src, ..self.key })
    }
}

#[derive(Debug, Default)]
pub(crate) struct RecentDrops(BTreeMap<DropReason, [HashMap<Identity, RecentDrop>; 2]>);

impl RecentDrops {
    pub(crate) fn add(&mut self, mut drop: RecentDrop) {
        let [young, old] = self.0.entry(drop.reason).or_default();
        let identity = drop.identity();
        let known = young.remove(&identity).or_else(|| old.remove(&identity));
        drop.packets += known.map_or(0, |it| it.packets);
        if young.len() >= GENERATION {
            std::mem::swap(young, old);
            young.clear();
        }
        young.insert(identity, drop);
    }

    pub(crate) fn list(&self) -> Vec<RecentDrop> {
        self.0
            .values()
            .flatten()
            .flat_map(HashMap::values)
            .cloned()
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scan_is_bounded_and_displaces_no_other_reason() {
        let end = |port| Endpoint::new([192, 0, 2, 1].into(), port);
        let packet = |reason, from, to| RecentDrop {
            unix_ms: 0,
            packets: 1,
            reason,
            ingress: Giid(1),
            key: FlowKey {
                src: end(from),
                dst: end(to),
                protocol: types::Protocol::UDP,
            },
            tenant: None,
            service: None,
            rule: None,
        };
        let mut drops = RecentDrops::default();
        drops.add(packet(DropReason::NoRoute, 1, 53));
        for port in 0..10_000 {
            drops.add(packet(DropReason::NoService, 1, port));
        }
        drops.add(packet(DropReason::NoRoute, 2, 53));
        let list = drops.list();
        assert!(list.len() <= 2 * GENERATION + 1);
        assert!(list.contains(&packet(DropReason::NoService, 1, 9_999)));
        assert!(list.contains(&RecentDrop {
            packets: 2,
            ..packet(DropReason::NoRoute, 2, 53)
        }));
    }
}
