//! Transmit interval and detection time (RFC 5880 §6.8.2 to §6.8.4, §6.8.7).

use core::time::Duration;

/// The minimum transmit interval of a session that is not Up (RFC 5880 §6.8.3).
pub(crate) const MIN_TX_INTERVAL_WHILE_NOT_UP: Duration = Duration::from_secs(1);

/// The shortest detection time until a resumed session receives its first packet. A remote system that has already
/// taken the session down sends only one packet per second, and that is not a failure of the path.
pub(crate) const MIN_DETECTION_TIME_AFTER_RESUMPTION: Duration = Duration::from_millis(1_100);

/// Reduces `interval` by a random 0 to 25%, so that sessions do not synchronize. With a multiplier of 1 the reduction
/// is at least 10%, or one late packet would cause a failure (RFC 5880 §6.8.7).
pub(crate) fn apply_jitter(interval: Duration, detect_mult: u8, random: &mut u64) -> Duration {
    // Marsaglia's xorshift: its quality is more than jitter needs.
    *random ^= *random << 13;
    *random ^= *random >> 7;
    *random ^= *random << 17;
    let (least, most) = if detect_mult == 1 { (10, 25) } else { (0, 25) };
    // In hundredths of a percent, so that steps are small.
    let part = u32::try_from(*random % ((most - least) * 100 + 1)).unwrap_or(0);
    let reduction = u32::try_from(least * 100).unwrap_or(0) + part;
    interval * (10_000 - reduction) / 10_000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jitter_reduces_the_interval_by_at_most_a_quarter() {
        let interval = Duration::from_millis(100);
        for (mult, most) in [(3, 100), (1, 90)] {
            let mut random = 7;
            let sample: Vec<_> = (0..2_000)
                .map(|_| apply_jitter(interval, mult, &mut random))
                .collect();
            let (first, last) = (sample.iter().min().unwrap(), sample.iter().max().unwrap());
            assert!(*first >= Duration::from_millis(75) && *first < Duration::from_millis(76));
            assert!(
                *last <= Duration::from_millis(most) && *last > Duration::from_millis(most - 1)
            );
        }
    }
}
