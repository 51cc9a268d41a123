//! Turns probe results into the verdict on one service path, with a hold-down against flapping.

use std::collections::BTreeMap;

use config::valid::{FailOnAllOrAnyHost, ProbeProfile, ReachabilityDetection};
use forwarding::{ProbeResult, ProbeTarget};
use types::{Hop, Instant};

/// The state of a service path according to its reachability probes.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) enum ProbeVerdict {
    #[default]
    Passing,
    Failed,
    /// The path had failed and its probes have been passing since this time, but the hold-down has not ended.
    Recovering(Instant),
}

impl ProbeVerdict {
    /// Computes a path's next verdict from the probe `results`. Without results it is unchanged, so that a node which
    /// has just taken over keeps its peer's verdict.
    pub(super) fn after_probe_results(
        self,
        settings: &ReachabilityDetection,
        via: Hop,
        results: &BTreeMap<ProbeTarget, ProbeResult>,
        now: Instant,
    ) -> Self {
        let probes = settings.probes.iter();
        let outcomes: Vec<_> = probes.map(|it| probe_passes(it, via, results)).collect();
        let since = match self {
            _ if outcomes.contains(&Some(false)) => return Self::Failed,
            _ if outcomes.contains(&None) => return self,
            Self::Passing => return self,
            Self::Failed => now,
            Self::Recovering(since) => since,
        };
        if now - since >= settings.recovery_hold_down {
            Self::Passing
        } else {
            Self::Recovering(since)
        }
    }
}

/// The addresses that `probe` pings through the next hop `via`. A hop without a gateway has the unspecified address of
/// its family.
pub(super) fn probe_targets(probe: &ProbeProfile, via: Hop) -> impl Iterator<Item = ProbeTarget> {
    let addresses = probe.addresses.iter();
    let of_family = addresses.filter(move |it| it.is_ipv4() == via.neighbor.is_ipv4());
    of_family.map(move |&address| {
        let mut hop = via;
        if via.is_awaiting_route() {
            hop.neighbor = address;
        }
        ProbeTarget { address, hop }
    })
}

/// Whether `probe` passes through the next hop `via`; `None` while there are too few results.
fn probe_passes(
    probe: &ProbeProfile,
    via: Hop,
    results: &BTreeMap<ProbeTarget, ProbeResult>,
) -> Option<bool> {
    let is_reached = |target| {
        let result = results.get(&target)?;
        if result.misses >= probe.max_missed_probes {
            Some(false)
        } else {
            result.round_trip.map(|_| true)
        }
    };
    let hosts: Vec<_> = probe_targets(probe, via).map(is_reached).collect();
    // One reached host decides for `all`, and one lost host for `any`.
    let decisive = probe.fails_on_all_or_any == FailOnAllOrAnyHost::All;
    if hosts.contains(&Some(decisive)) {
        return Some(decisive);
    }
    (!hosts.contains(&None)).then_some(hosts.is_empty() || !decisive)
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;

    /// Returns a path's verdict after one probe round in which its two hosts have these counts of `misses`; `None`
    /// means no result.
    fn verdict_after_round(
        trigger: &str,
        from: ProbeVerdict,
        misses: [Option<u8>; 2],
        seconds: u64,
    ) -> ProbeVerdict {
        let site = include_str!("../../../../proto/config/examples/site.conf");
        let more = include_str!("../../../../proto/config/tests/leaves/service_path.conf");
        let line = "config authority router pair icmp-probe-profile far probe-failure-trigger";
        let valid = config::check(&format!("{site}{more}{line} {trigger}\n")).unwrap();
        let settings = valid.routers()[0]
            .service_routes
            .iter()
            .find_map(|it| it.options.reachability.as_ref())
            .unwrap();
        let via = Hop {
            interface: types::Giid(2),
            neighbor: [203, 0, 113, 9].into(),
        };
        let round_trip = Some(Duration::ZERO);
        let results = probe_targets(&settings.probes[0], via)
            .zip(misses)
            .filter_map(|(target, misses)| {
                Some((
                    target,
                    ProbeResult {
                        misses: misses?,
                        round_trip,
                    },
                ))
            });
        from.after_probe_results(
            settings,
            via,
            &results.collect(),
            Instant::START + Duration::from_secs(seconds),
        )
    }

    #[test]
    fn path_fails_when_all_or_any_probed_hosts_are_lost_as_the_trigger_specifies() {
        for (trigger, misses, expected) in [
            ("all", [3, 2], ProbeVerdict::Passing),
            ("all", [3, 3], ProbeVerdict::Failed),
            ("any", [2, 2], ProbeVerdict::Passing),
            ("any", [0, 3], ProbeVerdict::Failed),
        ] {
            assert_eq!(
                verdict_after_round(trigger, ProbeVerdict::Passing, misses.map(Some), 0),
                expected
            );
        }
    }

    #[test]
    fn failed_path_recovers_only_after_probes_pass_for_the_hold_down_time() {
        assert_eq!(
            verdict_after_round("all", ProbeVerdict::Failed, [None; 2], 60),
            ProbeVerdict::Failed
        );
        let recovering = verdict_after_round("all", ProbeVerdict::Failed, [Some(0); 2], 0);
        assert_eq!(
            verdict_after_round("all", recovering, [Some(0); 2], 4),
            ProbeVerdict::Recovering(Instant::START)
        );
        assert_eq!(
            verdict_after_round("all", recovering, [Some(3); 2], 5),
            ProbeVerdict::Failed
        );
        assert_eq!(
            verdict_after_round("all", recovering, [Some(0); 2], 5),
            ProbeVerdict::Passing
        );
    }
}
