//! The MTU of a peer path, as probes have found it and ICMP errors have reported it (RFC 1191, RFC 8201).

use core::sync::atomic::{AtomicU16, AtomicU64, Ordering};

use types::Instant;

/// How long a reported path MTU is valid. Then the interface's MTU is tried again (RFC 1191 §6.3).
const MTU_LIFETIME_S: u64 = 600;

/// The MTU of a peer path. A probe does not cancel a report, because sessions may take another route than probes.
#[derive(Debug, Default)]
pub(crate) struct PathMtu {
    /// The MTU that ICMP errors have reported in the low 16 bits, and its expiry in seconds above them.
    reported: AtomicU64,
    /// The result of the probes; 0 if there is none.
    probed: AtomicU16,
}

impl PathMtu {
    /// The smaller of the probed and the reported MTU; `u16::MAX` if there is neither.
    pub(crate) fn get(&self, now: Instant) -> u16 {
        let probed = Some(self.probed.load(Ordering::Relaxed)).filter(|it| *it > 0);
        self.reported(now).min(probed.unwrap_or(u16::MAX))
    }

    pub(super) fn set_probed(&self, mtu: Option<u16>) {
        self.probed
            .store(mtu.unwrap_or_default(), Ordering::Relaxed);
    }

    fn reported(&self, now: Instant) -> u16 {
        let word = self.reported.load(Ordering::Relaxed);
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
            self.reported.store(word, Ordering::Relaxed);
        }
    }
}

fn seconds_since_start(now: Instant) -> u64 {
    now.saturating_since(Instant::START).as_secs()
}
