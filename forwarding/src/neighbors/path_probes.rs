//! Schedules the ICMP echo probes of service paths, and counts their replies.

use std::collections::BTreeMap;
use std::net::IpAddr;

use types::Instant;

use crate::model::routing::{ProbeResult, ProbeTarget};

/// The identifier of all probes. Source NAT allocates none below 1024.
pub(crate) const ECHO_ID: u16 = 0x0274;

/// The state of each target that this node probes.
#[derive(Default)]
pub(crate) struct PathProbes(BTreeMap<ProbeTarget, Probe>);

#[derive(Default)]
struct Probe {
    result: ProbeResult,
    /// The sequence number and time of the unanswered request.
    pending: Option<(u16, Instant)>,
    /// Rounds since the last request.
    idle_rounds: u16,
}

impl PathProbes {
    /// Runs once a second. Forgets all but `targets`, and returns those that are due, each with a sequence number.
    ///
    /// A lost probe is repeated in the next round, whatever the target's interval.
    pub(crate) fn round(
        &mut self,
        targets: &[(ProbeTarget, u16)],
        now: Instant,
    ) -> Vec<(ProbeTarget, u16)> {
        let (mut known, mut due) = (std::mem::take(&mut self.0), Vec::new());
        // The number tells the next hops of one address apart, and is hard to guess for a third party.
        let mut sequence: u16 = rand::random();
        for &(target, interval_s) in targets {
            // A new target waits one round, in which its next hop is resolved.
            let Some(mut probe) = known.remove(&target) else {
                self.0.insert(
                    target,
                    Probe {
                        idle_rounds: u16::MAX,
                        ..Probe::default()
                    },
                );
                continue;
            };
            probe.idle_rounds = probe.idle_rounds.saturating_add(1);
            probe.result.misses = probe
                .result
                .misses
                .saturating_add(probe.pending.is_some().into());
            if probe.pending.is_some() || probe.idle_rounds >= interval_s {
                sequence = sequence.wrapping_add(1);
                (probe.pending, probe.idle_rounds) = (Some((sequence, now)), 0);
                due.push((target, sequence));
            }
            self.0.insert(target, probe);
        }
        due
    }

    /// Records an echo reply; `false` if no probe is waiting for it.
    pub(crate) fn answered(&mut self, from: IpAddr, sequence: u16, now: Instant) -> bool {
        for (_, probe) in self
            .0
            .iter_mut()
            .filter(|(target, _)| target.address == from)
        {
            if let Some((_, sent)) = probe.pending.take_if(|(pending, _)| *pending == sequence) {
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
        self.0
            .iter()
            .map(|(target, probe)| (*target, probe.result))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use types::{Giid, Hop};

    use super::*;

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
