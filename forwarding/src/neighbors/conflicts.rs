//! Records other hosts that use an address of this node (RFC 5227 §2.4, RFC 4862 §5.4).

use std::net::IpAddr;
use std::time::Duration;

use runtime::watch;
use types::{Giid, Instant, MacAddr};

/// The maximum number of recorded conflicts. The least recently seen is evicted first.
const MAX_CONFLICTS: usize = 16;
/// The minimum pause since the last conflicting packet for a new one to notify subscribers, so that a flood does not
/// keep waking them.
const CONFLICT_NOTIFICATION_DEBOUNCE: Duration = Duration::from_secs(1);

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
}

impl AddressConflicts {
    pub(crate) fn subscribe(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    pub(crate) fn record(&mut self, conflict: AddressConflict) {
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
