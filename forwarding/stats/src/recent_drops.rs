//! The flows whose packets a worker dropped most recently.

use std::collections::BTreeMap;

use ahash::HashMap;
use types::{DropReason, Endpoint, FlowKey, Giid, Name};

/// The capacity of each of the two tables of dropped flows, a newer and an older one, that are kept per drop reason.
/// Each reason has its own tables, so that a port scan does not displace other drops.
const RECENT_FLOWS_PER_REASON: usize = 128;

/// A summary of dropped packets that differ only in their source port.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct RecentDrop {
    /// When the last packet was dropped.
    pub unix_ms: u64,
    /// The number of dropped packets.
    pub packets: u64,
    /// The drop reason.
    pub reason: DropReason,
    /// The ingress interface.
    pub ingress: Giid,
    /// The flow key of the last packet.
    pub key: FlowKey,
    /// The flow's tenant; `None` is the global tenant.
    pub tenant: Option<Name>,
    /// The configured service that the flow's destination matched.
    pub service: Option<Name>,
    /// The access rule that matched.
    pub rule: Option<Name>,
}

type DropKey = (DropReason, Giid, FlowKey);

impl RecentDrop {
    /// The fields by which equal drops are combined.
    pub const fn drop_key(&self) -> DropKey {
        let src = Endpoint::new(self.key.src.ip, 0);
        (self.reason, self.ingress, FlowKey { src, ..self.key })
    }
}

/// The latest dropped flows, in two generations for each drop reason.
#[derive(Debug, Default)]
pub struct RecentDrops(BTreeMap<DropReason, [HashMap<DropKey, RecentDrop>; 2]>);

impl RecentDrops {
    /// Records `drop`, combined with earlier ones of its flow.
    pub fn add(&mut self, mut drop: RecentDrop) {
        let [young, old] = self.0.entry(drop.reason).or_default();
        let identity = drop.drop_key();
        let known = young.remove(&identity).or_else(|| old.remove(&identity));
        drop.packets += known.map_or(0, |it| it.packets);
        if young.len() >= RECENT_FLOWS_PER_REASON {
            std::mem::swap(young, old);
            young.clear();
        }
        young.insert(identity, drop);
    }

    /// The drops of both generations.
    pub fn list(&self) -> Vec<RecentDrop> {
        let generations = self.0.values().flatten();
        generations.flat_map(HashMap::values).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_scan_is_bounded_and_does_not_evict_other_drop_reasons() {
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
        assert!(list.len() <= 2 * RECENT_FLOWS_PER_REASON + 1);
        assert!(list.contains(&packet(DropReason::NoService, 1, 9_999)));
        assert!(list.contains(&RecentDrop {
            packets: 2,
            ..packet(DropReason::NoRoute, 2, 53)
        }));
    }
}
