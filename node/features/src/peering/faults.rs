//! Reports unreachable peers, and paths that are down.

use std::collections::BTreeMap;

use alarms::AlarmKind;
use context::faults::{FaultCheck, ServiceHealthReport};
use ha::measured::FaultImpact;
use proto::ops::PeerPath;

use super::{Peering, answer_peers};

pub(super) fn check(feature: &Peering) -> FaultCheck {
    let feature = feature.clone();
    FaultCheck::new(move |report, _| add_faults(&feature, report))
}

fn add_faults(feature: &Peering, report: &mut ServiceHealthReport) {
    let paths = answer_peers(feature).paths;
    let mut by_peer = BTreeMap::<_, Vec<&PeerPath>>::new();
    for path in paths.iter().filter(|it| it.status != "standby") {
        by_peer.entry(&path.peer).or_default().push(path);
    }
    for (peer, paths) in by_peer {
        if paths.iter().all(|it| it.status != "up") {
            let message = format!("peer {peer} is not reachable");
            // A hub works without a branch that calls in, so its absence does not change the verdict.
            let impact = if paths.iter().any(|it| it.learned) {
                FaultImpact::Warning
            } else {
                FaultImpact::Shared
            };
            report.add(impact, AlarmKind::PeerUnreachable, peer, message);
            continue;
        }
        for it in paths.iter().filter(|it| it.status != "up") {
            let path = format!("{} by {}", it.destination, it.interface);
            let message = format!("the path to peer {peer} at {path} is {}", it.status);
            report.add(
                FaultImpact::Warning,
                AlarmKind::PeerPathDown,
                &path,
                message,
            );
        }
    }
}
