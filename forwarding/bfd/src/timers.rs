//! Transmit interval and detection time (RFC 5880 §6.8.2 to §6.8.4, §6.8.7).

use core::time::Duration;

/// A session that is not Up does not send faster than this (RFC 5880 §6.8.3): nobody may be listening.
pub(crate) const IDLE: Duration = Duration::from_secs(1);

/// After a packet at one moment, how much later the next one goes: the interval less a quarter of it at most, so that
/// many sessions do not fall into step. With a multiplier of 1 at least a tenth is left out, or one late packet would be a
/// failure (RFC 5880 §6.8.7).
pub(crate) fn jittered(interval: Duration, detect_mult: u8, random: &mut u64) -> Duration {
    // Marsaglia's xorshift: its quality is more than jitter needs.
    *random ^= *random << 13;
    *random ^= *random >> 7;
    *random ^= *random << 17;
    let (least, most) = if detect_mult == 1 { (10, 25) } else { (0, 25) };
    // In hundredths of a percent, so that steps are small.
    let part = u32::try_from(*random % ((most - least) * 100 + 1)).unwrap_or(0);
    let left_out = u32::try_from(least * 100).unwrap_or(0) + part;
    interval * (10_000 - left_out) / 10_000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packets_leave_within_the_last_quarter_of_their_interval() {
        let interval = Duration::from_millis(100);
        for (mult, most) in [(3, 100), (1, 90)] {
            let mut random = 7;
            let sample: Vec<_> = (0..2_000)
                .map(|_| jittered(interval, mult, &mut random))
                .collect();
            let (first, last) = (sample.iter().min().unwrap(), sample.iter().max().unwrap());
            assert!(*first >= Duration::from_millis(75) && *first < Duration::from_millis(76));
            assert!(
                *last <= Duration::from_millis(most) && *last > Duration::from_millis(most - 1)
            );
        }
    }
}
