//! The published view of the neighbour table: read by workers for each packet, replaced as a whole by
//! the neighbour actor.

use core::sync::atomic::{AtomicBool, Ordering};
use std::net::IpAddr;
use std::sync::Arc;

use ahash::HashMap;
use types::{Giid, Hop, MacAddr, NeighborRecord};

use crate::model::plan::InterfacePlan;

/// A neighbour's MAC address, and whether packets were sent to it recently.
#[derive(Debug)]
pub struct Neighbor {
    mac: MacAddr,
    used: AtomicBool,
}

impl Neighbor {
    fn new(mac: MacAddr) -> Self {
        Self {
            mac,
            used: AtomicBool::new(false),
        }
    }

    /// Returns the MAC address, and marks the neighbour as used.
    pub fn mac_and_mark_used(&self) -> MacAddr {
        // Load before storing, so that the cache line stays shared among workers until the actor clears the mark.
        if !self.used.load(Ordering::Relaxed) {
            self.used.store(true, Ordering::Relaxed);
        }
        self.mac
    }

    /// Returns the MAC address without marking the neighbour as used.
    pub const fn mac(&self) -> MacAddr {
        self.mac
    }

    /// Whether packets were sent to the neighbour since the last call.
    pub fn take_used_flag(&self) -> bool {
        self.used.load(Ordering::Relaxed) && self.used.swap(false, Ordering::Relaxed)
    }
}

/// All neighbours whose MAC address is known.
#[derive(Debug, Default)]
pub struct NeighborMap {
    resolved: HashMap<NeighborKey, Arc<Neighbor>>,
    /// The other end of each PPPoE line and tunnel link, which is the neighbour for every address there.
    remote_ends: HashMap<Giid, Neighbor>,
}

impl NeighborMap {
    /// Builds the map from `records`. An entry whose MAC address is the same as in `old` keeps its used mark.
    pub fn new(records: impl Iterator<Item = NeighborRecord>, old: &Self) -> Self {
        let entries = records.map(|record| {
            let key = NeighborKey::of(&record);
            let kept = old
                .resolved
                .get(&key)
                .filter(|entry| entry.mac == record.mac);
            let new = || Arc::new(Neighbor::new(record.mac));
            (key, kept.cloned().unwrap_or_else(new))
        });
        Self {
            resolved: entries.collect(),
            remote_ends: HashMap::default(),
        }
    }

    /// Resolves all addresses on the PPPoE lines and tunnel links among `interfaces`. Without a PPPoE session the MAC
    /// address is zero, and the port drops the packets.
    #[must_use]
    pub fn with_remote_ends(mut self, interfaces: &[InterfacePlan]) -> Self {
        for plan in interfaces
            .iter()
            .filter(|it| !it.encapsulation.is_ethernet())
        {
            let mac = plan.encapsulation.remote_mac().unwrap_or(MacAddr::ZERO);
            self.remote_ends.insert(plan.giid, Neighbor::new(mac));
            self.resolved.retain(|key, _| key.interface != plan.giid);
        }
        self
    }

    /// Looks up a resolved neighbour.
    pub fn get(&self, key: &NeighborKey) -> Option<&Neighbor> {
        let resolved = self.resolved.get(key).map(Arc::as_ref);
        resolved.or_else(|| self.remote_ends.get(&key.interface))
    }

    /// The MAC address of `hop`, if it is resolved.
    pub fn mac_of(&self, hop: Hop) -> Option<MacAddr> {
        self.get(&hop.into()).map(Neighbor::mac)
    }

    /// Iterates over all neighbours.
    pub fn iter(&self) -> impl Iterator<Item = (NeighborKey, &Neighbor)> {
        self.resolved
            .iter()
            .map(|(key, entry)| (*key, entry.as_ref()))
    }

    /// All neighbours as records, in arbitrary order.
    pub fn records(&self) -> impl Iterator<Item = NeighborRecord> + '_ {
        self.resolved.iter().map(|(key, entry)| NeighborRecord {
            interface: key.interface,
            ip: key.ip,
            mac: entry.mac,
        })
    }
}

/// The lookup key of a neighbour.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct NeighborKey {
    /// The interface on which the neighbour is reached.
    pub interface: Giid,
    /// The neighbour's IP address.
    pub ip: IpAddr,
}

impl NeighborKey {
    pub(crate) const fn of(record: &NeighborRecord) -> Self {
        let (interface, ip) = (record.interface, record.ip);
        Self { interface, ip }
    }
}

impl From<Hop> for NeighborKey {
    fn from(hop: Hop) -> Self {
        Self {
            interface: hop.interface,
            ip: hop.neighbor,
        }
    }
}

#[cfg(test)]
mod tests {
    use types::Giid;

    use super::*;

    #[test]
    fn used_mark_survives_a_map_rebuild_and_is_cleared_when_read() {
        let record = |mac| NeighborRecord {
            interface: Giid(1),
            ip: [192, 0, 2, 9].into(),
            mac: MacAddr([2, 0, 0, 0, 0, mac]),
        };
        let key = NeighborKey {
            interface: Giid(1),
            ip: [192, 0, 2, 9].into(),
        };
        let first = NeighborMap::new([record(1)].into_iter(), &NeighborMap::default());
        assert_eq!(first.get(&key).unwrap().mac_and_mark_used(), record(1).mac);

        let same = NeighborMap::new([record(1)].into_iter(), &first);
        assert!(same.get(&key).unwrap().take_used_flag());
        assert!(!same.get(&key).unwrap().take_used_flag());

        let moved = NeighborMap::new([record(2)].into_iter(), &same);
        assert_eq!(moved.get(&key).unwrap().mac_and_mark_used(), record(2).mac);
    }
}
