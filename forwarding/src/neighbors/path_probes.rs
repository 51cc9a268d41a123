//! Schedules the ICMP echo probes of service paths, and counts their replies.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;

use types::Instant;

use crate::model::routing::{ProbeResult, ProbeTarget};

/// The identifier of all probes. Source NAT allocates none below 1024.
pub(crate) const ECHO_ID: u16 = 0x0274;

/// The number of unanswered requests per target whose replies still count; the maximum of `number-of-attempts`.
const MAX_PENDING: usize = 20;

/// The state of each target that this node probes.
#[derive(Default)]
pub(crate) struct PathProbes {
    targets: BTreeMap<ProbeTarget, Probe>,
    /// The last sequence number sent.
    sequence: Option<u16>,
}

#[derive(Default)]
struct Probe {
    result: ProbeResult,
    /// The sequence numbers and times of the requests after the last answered one.
    pending: VecDeque<(u16, Instant)>,
    /// Whether a reply has arrived in this round.
    has_reply: bool,
    /// Rounds since the last request.
    idle_rounds: u16,
}

impl PathProbes {
    /// Runs once a second. Forgets all but `targets`, and returns those that are due, each with a sequence number.
    ///
    /// An unanswered probe is repeated in the next round, whatever the target's interval.
    pub(crate) fn round(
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
            let Some(mut probe) = known.remove(&target) else {
                self.targets.insert(
                    target,
                    Probe {
                        idle_rounds: u16::MAX,
                        ..Probe::default()
                    },
                );
                continue;
            };
            probe.idle_rounds = probe.idle_rounds.saturating_add(1);
            let is_waiting = !probe.pending.is_empty();
            if !std::mem::take(&mut probe.has_reply) && is_waiting {
                probe.result.misses = probe.result.misses.saturating_add(1);
            }
            if is_waiting || probe.idle_rounds >= interval_s {
                *sequence = sequence.wrapping_add(1);
                if probe.pending.len() == MAX_PENDING {
                    probe.pending.pop_front();
                }
                probe.pending.push_back((*sequence, now));
                probe.idle_rounds = 0;
                due.push((target, *sequence));
            }
            self.targets.insert(target, probe);
        }
        due
    }

    /// Records an echo reply; `false` if no probe is waiting for it.
    pub(crate) fn answered(&mut self, from: IpAddr, sequence: u16, now: Instant) -> bool {
        for (_, probe) in self
            .targets
            .iter_mut()
            .filter(|(target, _)| target.address == from)
        {
            if let Some(index) = probe.pending.iter().position(|it| it.0 == sequence)
                && let Some((_, sent)) = probe.pending.drain(..=index).next_back()
            {
                probe.has_reply = true;
                probe.result = ProbeResult {
                    misses: 0,
                    round_trip: Some(now.saturating_since(sent)),
                };
                return true;
            }
        }
        false
    }

    pub(crate) fn results(&self) -> BTreeMap<ProbeTarget, ProbeResult> {
        self.targets
            .iter()
            .map(|(target, probe)| (*target, probe.result))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use types::{Giid, Hop};

    use super::*;

    #[test]
    fn late_replies_count_and_silence_is_still_detected() {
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
                assert!(probes.answered(address, sequence, at));
                sent.pop_front();
            }
            sent.extend(
                probes
                    .round(&[(target, 3)], now)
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
        assert!(!probes.answered(address, sent[0].0, sent[0].1), "too old");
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
        assert!(probes.round(&targets, now).is_empty());
        let (_, sequence) = probes.round(&targets, now)[0];
        assert!(!probes.answered([198, 18, 0, 2].into(), sequence, now));
        assert!(probes.answered(address, sequence, now));
        assert!(!probes.answered(address, sequence, now));
        assert_eq!(
            [(); 3].map(|()| probes.round(&targets, now).len()),
            [1, 1, 2]
        );
        assert!(probes.results().values().map(|it| it.misses).eq([0, 3]));
    }
}
