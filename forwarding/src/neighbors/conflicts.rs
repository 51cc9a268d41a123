//! Records other hosts that use an address of this node (RFC 5227 §2.4, RFC 4862 §5.4).

use std::net::IpAddr;
use std::time::Duration;

use ahash::HashMap;
use runtime::watch;
use types::{Giid, Instant, MacAddr};

/// The maximum number of recorded conflicts. The least recently seen is evicted first.
const MAX_CONFLICTS: usize = 16;
/// The minimum pause since the last conflicting packet for a new one to notify subscribers, so that a flood does not
/// keep waking them.
const CONFLICT_NOTIFICATION_DEBOUNCE: Duration = Duration::from_secs(1);
/// How long this node's own frames may still arrive after an interface last used the peer's link.
const OWN_FRAMES_IN_FLIGHT: Duration = Duration::from_secs(1);

/// A report that another host uses an address of this node.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct AddressConflict {
    /// The interface on which the conflict was seen.
    pub interface: Giid,
    /// The conflicting IP address.
    pub ip: IpAddr,
    /// The other host's MAC address.
    pub mac: MacAddr,
    /// Whether the other host also uses the same MAC address as this node for `ip`.
    pub is_our_mac: bool,
    /// When the conflict was last seen.
    pub last_seen_at: Instant,
}

/// The most recent address conflicts.
#[derive(Clone, Debug, Default)]
pub(crate) struct AddressConflicts {
    recent: Vec<AddressConflict>,
    changes: watch::Sender<()>,
    /// When each interface last used the peer's link.
    used_peer_link_at: HashMap<Giid, Instant>,
}

impl AddressConflicts {
    pub(crate) fn subscribe(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// Notes that `interface` uses the peer's link. Both nodes' ports then carry frames with the virtual MAC address,
    /// so a repaired port receives this node's own announcements.
    pub(crate) fn note_peer_link_use(&mut self, interface: Giid, now: Instant) {
        self.used_peer_link_at.insert(interface, now);
    }

    /// Records `conflict`, unless the frame may be this node's own.
    pub(crate) fn record(&mut self, conflict: AddressConflict) {
        let used_at = self.used_peer_link_at.get(&conflict.interface);
        if conflict.is_our_mac
            && used_at.is_some_and(|at| conflict.last_seen_at < *at + OWN_FRAMES_IN_FLIGHT)
        {
            return;
        }
        let last_at = self.recent.last().map(|last| last.last_seen_at);
        if last_at.is_none_or(|at| conflict.last_seen_at >= at + CONFLICT_NOTIFICATION_DEBOUNCE) {
            self.changes.send(());
        }
        let key = |conflict: &AddressConflict| (conflict.interface, conflict.ip, conflict.mac);
        self.recent.retain(|known| key(known) != key(&conflict));
        if self.recent.len() == MAX_CONFLICTS {
            self.recent.remove(0);
        }
        self.recent.push(conflict);
    }

    pub(crate) fn all(&self) -> Vec<AddressConflict> {
        self.recent.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_mac_is_no_conflict_until_a_second_after_the_use_of_the_peers_link() {
        let is_recorded = |interface, is_our_mac, millis| {
            let mut claims = AddressConflicts::default();
            claims.note_peer_link_use(Giid(1), Instant::START);
            claims.record(AddressConflict {
                interface: Giid(interface),
                ip: IpAddr::from([192, 0, 2, 1]),
                mac: MacAddr([0, 0, 0x5e, 0, 1, 10]),
                is_our_mac,
                last_seen_at: Instant::START + Duration::from_millis(millis),
            });
            !claims.all().is_empty()
        };
        assert!(!is_recorded(1, true, 999));
        assert!(is_recorded(1, true, 1_000));
        assert!(is_recorded(1, false, 0), "another host's MAC address");
        assert!(is_recorded(2, true, 0), "another interface");
    }

    #[test]
    fn conflicts_are_deduplicated_and_the_least_recently_seen_is_evicted() {
        let conflict = |host: u8, second| AddressConflict {
            interface: Giid(1),
            ip: IpAddr::from([192, 0, 2, 1]),
            mac: MacAddr([2, 0, 0, 0, 0, host]),
            is_our_mac: false,
            last_seen_at: Instant::from_nanos(second),
        };
        let mut claims = AddressConflicts::default();
        let mut signal = claims.subscribe();
        for host in 0..16 {
            claims.record(conflict(host, 1));
        }
        assert_eq!(signal.has_changed(), Ok(true));
        signal.mark_unchanged();
        claims.record(conflict(0, 2));
        claims.record(conflict(99, 3));
        assert_eq!(signal.has_changed(), Ok(false));
        let all = claims.all();
        assert_eq!(all.len(), MAX_CONFLICTS);
        assert!(!all.contains(&conflict(1, 1)) && !all.contains(&conflict(0, 1)));
        assert_eq!(all.last_chunk(), Some(&[conflict(0, 2), conflict(99, 3)]));
    }
}
