//! Models the failure detector between the nodes, and an idle workload, so that the groups go quiet.
//!
//! The detector can be late, can report a working peer as failed, and can report a stalled peer as alive, as when only
//! its Raft threads are stuck.

use std::collections::BTreeMap;

use raft::MemberKind;
use types::NodeId;

use crate::clock::Millis;
use crate::member::Member;
use crate::network::Network;
use crate::random::Random;

/// The delay of all faults in a run with a detector, so that the first ones find quiet groups.
pub(crate) const FAULT_DELAY: Millis = Millis(6_000);
/// The range of the detection time of a detector that is fast enough.
const DETECTION_MS: (u64, u64) = (30, 250);
/// The range of the detection time of a late detector.
const LATE_DETECTION_MS: (u64, u64) = (250, 5_000);
/// Detectors per thousand that are late, and as many that miss stalls.
const FAULTY_PERMILLE: u64 = 300;
/// The range of the time between two false reports of a failure.
const FALSE_REPORT_INTERVAL_MS: (u64, u64) = (2_000, 9_000);
/// The range of the duration of a false report.
const FALSE_REPORT_MS: (u64, u64) = (1, 600);
/// The range of the duration of a burst of requests.
const BURST_MS: (u64, u64) = (10, 800);
/// The range of the time between two bursts.
const IDLE_MS: (u64, u64) = (1_500, 7_000);

/// The failure detectors of all nodes, and the times at which the workload is idle.
#[derive(Debug)]
pub(crate) struct Detector {
    random: Random,
    detection_time: Millis,
    misses_stalls: bool,
    /// When each node last received a heartbeat from its peer.
    heard_at: BTreeMap<NodeId, Millis>,
    /// The start and end of each node's current or next false report.
    false_reports: BTreeMap<NodeId, (Millis, Millis)>,
    /// The start and end of the current or next burst of requests.
    burst: (Millis, Millis),
}

impl Detector {
    /// The detector of one seed in five. The other runs are busy throughout, and use the ordinary timers.
    pub(crate) fn of_seed(seed: u64, mut random: Random) -> Option<Self> {
        let (least, most) = if random.happens(FAULTY_PERMILLE) {
            LATE_DETECTION_MS
        } else {
            DETECTION_MS
        };
        (seed % 5 == 2).then(|| Self {
            detection_time: Millis(random.between(least, most)),
            misses_stalls: random.happens(FAULTY_PERMILLE),
            heard_at: BTreeMap::new(),
            false_reports: BTreeMap::new(),
            burst: (Millis(0), Millis(1_500)),
            random,
        })
    }

    /// Whether the workload makes requests at `now`.
    pub(crate) fn is_busy(&mut self, now: Millis) -> bool {
        is_within(&mut self.burst, now, (IDLE_MS, BURST_MS), &mut self.random)
    }

    /// Passes the current verdict to each running node. Failures are reported falsely only while `may_lie`.
    pub(crate) fn report(
        &mut self,
        now: Millis,
        (members, network): (&[Member], &Network),
        may_lie: bool,
    ) {
        let nodes = || members.iter().filter(|it| it.kind == MemberKind::Node);
        for node in nodes() {
            let Some(process) = node.process.as_ref() else {
                continue;
            };
            let is_heard = |peer: &Member| {
                let mut process = peer.process.iter();
                peer.id != node.id
                    && network.is_open(peer.id, node.id)
                    && process.any(|it| self.misses_stalls || it.stalled_until.is_none())
            };
            if nodes().any(is_heard) {
                self.heard_at.insert(node.id, now);
            }
            let heard_at = self.heard_at.get(&node.id);
            let is_alive = heard_at.is_some_and(|at| now < *at + self.detection_time);
            let report = self.false_reports.entry(node.id).or_insert((now, now));
            let ranges = (FALSE_REPORT_INTERVAL_MS, FALSE_REPORT_MS);
            let lies = may_lie && is_within(report, now, ranges, &mut self.random);
            process.inspect(|cluster| cluster.set_peer_alive(is_alive && !lies));
        }
    }
}

/// Whether `now` is in `period`. A period that has ended is replaced by one with a random gap and length.
fn is_within(
    period: &mut (Millis, Millis),
    now: Millis,
    (gap, length): ((u64, u64), (u64, u64)),
    random: &mut Random,
) -> bool {
    if now >= period.1 {
        let start = now + Millis(random.between(gap.0, gap.1));
        *period = (start, start + Millis(random.between(length.0, length.1)));
    }
    now >= period.0
}
