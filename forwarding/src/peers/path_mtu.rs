//! The MTU that ICMP errors have reported for a peer path (RFC 1191, RFC 8201).

use core::sync::atomic::{AtomicU64, Ordering};

use types::Instant;

/// After this time the interface's MTU is tried again (RFC 1191 §6.3).
const LIFETIME_S: u64 = 600;

/// The second of expiry, and the MTU in the low 16 bits.
#[derive(Debug, Default)]
pub(crate) struct PathMtu(AtomicU64);

impl PathMtu {
    /// Returns `u16::MAX` if no report is valid.
    pub(crate) fn get(&self, now: Instant) -> u16 {
        let word = self.0.load(Ordering::Relaxed);
        let [.., high, low] = word.to_be_bytes();
        if seconds(now) < word >> 16 {
            u16::from_be_bytes([high, low])
        } else {
            u16::MAX
        }
    }

    pub(crate) fn lower(&self, mtu: u16, now: Instant) {
        if mtu < self.get(now) {
            let word = ((seconds(now) + LIFETIME_S) << 16) | u64::from(mtu);
            self.0.store(word, Ordering::Relaxed);
        }
    }
}

fn seconds(now: Instant) -> u64 {
    now.saturating_since(Instant::START).as_secs()
}
