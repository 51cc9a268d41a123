//! The MTU that ICMP errors have reported for a peer path (RFC 1191, RFC 8201).

use core::sync::atomic::{AtomicU64, Ordering};

use types::Instant;

/// How long a reported path MTU is valid. Then the interface's MTU is tried again (RFC 1191 §6.3).
const MTU_LIFETIME_S: u64 = 600;

/// The MTU that ICMP errors have reported for a peer path: the MTU in the low 16 bits, and its expiry in seconds above
/// them.
#[derive(Debug, Default)]
pub(crate) struct PathMtu(AtomicU64);

impl PathMtu {
    /// The reported path MTU; `u16::MAX` if there is none or it has expired.
    pub(crate) fn get(&self, now: Instant) -> u16 {
        let word = self.0.load(Ordering::Relaxed);
        let [.., high, low] = word.to_be_bytes();
        if seconds_since_start(now) < word >> 16 {
            u16::from_be_bytes([high, low])
        } else {
            u16::MAX
        }
    }

    pub(crate) fn lower_to(&self, mtu: u16, now: Instant) {
        if mtu < self.get(now) {
            let word = ((seconds_since_start(now) + MTU_LIFETIME_S) << 16) | u64::from(mtu);
            self.0.store(word, Ordering::Relaxed);
        }
    }
}

fn seconds_since_start(now: Instant) -> u64 {
    now.saturating_since(Instant::START).as_secs()
}
