//! Schedules the ICMP echo probes of service paths, and counts their replies.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use types::{Instant, Prober};

use crate::model::routing::{ProbeResult, ProbeTarget};

/// The ICMP identifier of all path probes. Source NAT allocates none below 1024, so it cannot collide.
pub(crate) const PROBE_ECHO_ID: u16 = 0x0274;

/// How early a probe may be sent: half the one-second polling interval, so that a slightly early poll does not skip it.
const MAX_TIME_TO_SEND_PROBE_EARLY: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(crate) struct PathProbes {
    targets: BTreeMap<ProbeTarget, Prober>,
    /// The last sequence number sent.
    sequence: Option<u16>,
}

impl PathProbes {
    /// Returns the `targets` that are due for a probe, each with a sequence number, and removes all other state. Call
    /// it once a second.
    ///
    /// An unanswered probe is repeated at the next call, whatever the target's interval.
    pub(crate) fn take_due_probes(
        &mut self,
        targets: &[(ProbeTarget, u16)],
        now: Instant,
    ) -> Vec<(ProbeTarget, u16)> {
        let (mut known, mut due) = (std::mem::take(&mut self.targets), Vec::new());
        // The number tells the next hops of one address apart, so it must not repeat while a request is pending.
        // Random steps make it hard to guess for a third party.
        let sequence = self.sequence.get_or_insert_with(rand::random);
        *sequence = sequence.wrapping_add(rand::random::<u8>().into());
        for &(target, interval_s) in targets {
            // A new target waits one round, in which its next hop is resolved.
            let Some(mut prober) = known.remove(&target) else {
                self.targets.insert(target, Prober::default());
                continue;
            };
            let interval = Duration::from_secs(interval_s.into());
            if prober.has_pending_probe()
                || prober.is_probe_due(interval, now + MAX_TIME_TO_SEND_PROBE_EARLY)
            {
                *sequence = sequence.wrapping_add(1);
                prober.on_sent(*sequence, now);
                due.push((target, *sequence));
            }
            self.targets.insert(target, prober);
        }
        due
    }

    /// Records an echo reply; `false` if no probe is waiting for it.
    pub(crate) fn record_reply(&mut self, from: IpAddr, sequence: u16, now: Instant) -> bool {
        let mut targets = self.targets.iter_mut();
        targets.any(|(target, prober)| target.address == from && prober.on_reply(sequence, now))
    }

    pub(crate) fn results(&self) -> BTreeMap<ProbeTarget, ProbeResult> {
        let result = |(target, prober): (&ProbeTarget, &Prober)| {
            let (misses, round_trip) =
                (prober.stats().consecutive_misses, prober.stats().round_trip);
            (*target, ProbeResult { misses, round_trip })
        };
        self.targets.iter().map(result).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use types::{Giid, Hop};

    use super::*;

    #[test]
    fn delayed_probe_replies_are_accepted_and_missing_ones_count_as_misses() {
        let address = IpAddr::from([198, 18, 0, 1]);
        let hop = Hop {
            interface: Giid(1),
            neighbor: address,
        };
        let target = ProbeTarget { address, hop };
        let (mut probes, mut sent) = (PathProbes::default(), VecDeque::new());
        let latency = Duration::from_millis(2_200);
        for second in 0..60 {
            let now = Instant::START + Duration::from_secs(second);
            if second < 30
                && let Some(&(sequence, at)) = sent.front()
                && at <= now
            {
                assert!(probes.record_reply(address, sequence, at));
                sent.pop_front();
            }
            sent.extend(
                probes
                    .take_due_probes(&[(target, 3)], now)
                    .iter()
                    .map(|it| (it.1, now + latency)),
            );
            assert_eq!(
                probes.results()[&target].misses < 3,
                second < 32,
                "{second}"
            );
        }
        assert_eq!(probes.results()[&target].round_trip, Some(latency));
        assert!(
            !probes.record_reply(address, sent[0].0, sent[0].1),
            "too old"
        );
    }

    #[test]
    fn a_reply_counts_only_for_its_own_next_hop_and_lost_probes_are_repeated() {
        let (address, now) = (IpAddr::from([198, 18, 0, 1]), Instant::START);
        let targets = [1, 2].map(|giid| {
            (
                ProbeTarget {
                    address,
                    hop: Hop {
                        interface: Giid(giid),
                        neighbor: address,
                    },
                },
                3,
            )
        });
        let mut probes = PathProbes::default();
        assert!(probes.take_due_probes(&targets, now).is_empty());
        let (_, sequence) = probes.take_due_probes(&targets, now)[0];
        assert!(!probes.record_reply([198, 18, 0, 2].into(), sequence, now));
        assert!(probes.record_reply(address, sequence, now));
        assert!(!probes.record_reply(address, sequence, now));
        assert_eq!(
            [1, 2, 3].map(|it| probes
                .take_due_probes(&targets, now + Duration::from_secs(it))
                .len()),
            [1, 1, 2]
        );
        assert!(probes.results().values().map(|it| it.misses).eq([0, 3]));
    }
}
