//! Turns probe results into the verdict on one service path, with a hold-down against flapping.

use std::collections::BTreeMap;

use config::valid::{FailureTrigger, ProbeProfile, Reachability};
use forwarding::{ProbeResult, ProbeTarget};
use types::{Hop, Instant};

/// What the probes say about a path.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) enum Verdict {
    #[default]
    Passing,
    Failed,
    /// It has failed, and has been passing since this time.
    Recovering(Instant),
}

impl Verdict {
    /// Without results the verdict stays, so that a node which has just taken over keeps that of its peer.
    pub(super) fn next(
        self,
        settings: &Reachability,
        via: Hop,
        results: &BTreeMap<ProbeTarget, ProbeResult>,
        now: Instant,
    ) -> Self {
        let probes = settings.probes.iter();
        let outcomes: Vec<_> = probes.map(|it| passes(it, via, results)).collect();
        let since = match self {
            _ if outcomes.contains(&Some(false)) => return Self::Failed,
            _ if outcomes.contains(&None) => return self,
            Self::Passing => return self,
            Self::Failed => now,
            Self::Recovering(since) => since,
        };
        if now - since >= settings.hold_down {
            Self::Passing
        } else {
            Self::Recovering(since)
        }
    }
}

/// What `probe` pings through `via`. A hop without a gateway has the unspecified address of its family.
pub(super) fn targets(probe: &ProbeProfile, via: Hop) -> impl Iterator<Item = ProbeTarget> {
    let addresses = probe.addresses.iter();
    let of_family = addresses.filter(move |it| it.is_ipv4() == via.neighbor.is_ipv4());
    of_family.map(move |&address| ProbeTarget {
        address,
        hop: if via.is_closed() {
            Hop {
                neighbor: address,
                ..via
            }
        } else {
            via
        },
    })
}

/// `None` while there are too few results.
fn passes(
    probe: &ProbeProfile,
    via: Hop,
    results: &BTreeMap<ProbeTarget, ProbeResult>,
) -> Option<bool> {
    let is_reached = |target| {
        let result = results.get(&target)?;
        if result.misses >= probe.attempts {
            Some(false)
        } else {
            result.round_trip.map(|_| true)
        }
    };
    let hosts: Vec<_> = targets(probe, via).map(is_reached).collect();
    // One reached host decides for `all`, and one lost host for `any`.
    let decisive = probe.trigger == FailureTrigger::All;
    if hosts.contains(&Some(decisive)) {
        return Some(decisive);
    }
    (!hosts.contains(&None)).then_some(hosts.is_empty() || !decisive)
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;

    /// Applies one round in which the two hosts have these misses; `None` is no result.
    fn step(trigger: &str, from: Verdict, misses: [Option<u8>; 2], seconds: u64) -> Verdict {
        let site = include_str!("../../../proto/config/examples/site.conf");
        let more = include_str!("../../../proto/config/tests/leaves/service_path.conf");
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
        let results =
            targets(&settings.probes[0], via)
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
        from.next(
            settings,
            via,
            &results.collect(),
            Instant::START + Duration::from_secs(seconds),
        )
    }

    #[test]
    fn the_trigger_sets_how_many_hosts_must_be_lost() {
        for (trigger, misses, expected) in [
            ("all", [3, 2], Verdict::Passing),
            ("all", [3, 3], Verdict::Failed),
            ("any", [2, 2], Verdict::Passing),
            ("any", [0, 3], Verdict::Failed),
        ] {
            assert_eq!(
                step(trigger, Verdict::Passing, misses.map(Some), 0),
                expected
            );
        }
    }

    #[test]
    fn a_failed_path_returns_only_after_replies_for_the_hold_down() {
        assert_eq!(step("all", Verdict::Failed, [None; 2], 60), Verdict::Failed);
        let recovering = step("all", Verdict::Failed, [Some(0); 2], 0);
        assert_eq!(
            step("all", recovering, [Some(0); 2], 4),
            Verdict::Recovering(Instant::START)
        );
        assert_eq!(step("all", recovering, [Some(3); 2], 5), Verdict::Failed);
        assert_eq!(step("all", recovering, [Some(0); 2], 5), Verdict::Passing);
    }
}
