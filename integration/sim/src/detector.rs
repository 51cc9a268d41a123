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

/// The time by which all faults are postponed in a run with a failure detector, so that the Raft groups are quiescent
/// at the first fault.
pub(crate) const QUIET_TIME_BEFORE_FAULTS: Millis = Millis(6_000);
/// The minimum and maximum time that a healthy failure detector takes to report a failed peer.
const DETECTION_DELAY_RANGE_MS: (u64, u64) = (30, 250);
/// The minimum and maximum time that a slow failure detector takes to report a failed peer.
const SLOW_DETECTION_DELAY_RANGE_MS: (u64, u64) = (250, 5_000);
/// The probability, per thousand, that a run's failure detector is slow. The same probability decides, independently,
/// whether the detector fails to report a paused peer.
const FAULTY_DETECTOR_PERMILLE: u64 = 300;
/// The minimum and maximum time between two false reports of a peer failure.
const FALSE_PEER_DOWN_GAP_RANGE_MS: (u64, u64) = (2_000, 9_000);
/// The minimum and maximum duration of a false report of a peer failure.
const FALSE_PEER_DOWN_LENGTH_RANGE_MS: (u64, u64) = (1, 600);
/// The minimum and maximum duration of a burst of requests.
const REQUEST_BURST_LENGTH_RANGE_MS: (u64, u64) = (10, 800);
/// The minimum and maximum idle time between two bursts of requests.
const WORKLOAD_IDLE_RANGE_MS: (u64, u64) = (1_500, 7_000);

/// The failure detectors of all nodes, and the times at which the workload is idle.
#[derive(Debug)]
pub(crate) struct FailureDetectors {
    random: Random,
    detection_time: Millis,
    misses_stalls: bool,
    /// When each node last received a heartbeat from its peer.
    last_heartbeat_at: BTreeMap<NodeId, Millis>,
    /// The start and end of each node's current or next false report of a peer failure.
    false_reports: BTreeMap<NodeId, (Millis, Millis)>,
    /// The start and end of the current or next burst of requests.
    request_burst: (Millis, Millis),
}

impl FailureDetectors {
    /// Creates a failure detector for one seed in five. Returns `None` for the other seeds, whose runs are busy
    /// throughout and use the ordinary Raft timers.
    pub(crate) fn for_seed(seed: u64, mut random: Random) -> Option<Self> {
        let (least, most) = if random.chance_permille(FAULTY_DETECTOR_PERMILLE) {
            SLOW_DETECTION_DELAY_RANGE_MS
        } else {
            DETECTION_DELAY_RANGE_MS
        };
        (seed % 5 == 2).then(|| Self {
            detection_time: Millis(random.between(least, most)),
            misses_stalls: random.chance_permille(FAULTY_DETECTOR_PERMILLE),
            last_heartbeat_at: BTreeMap::new(),
            false_reports: BTreeMap::new(),
            request_burst: (Millis(0), Millis(1_500)),
            random,
        })
    }

    /// Whether the simulated clients make requests at `now`.
    pub(crate) fn is_workload_active(&mut self, now: Millis) -> bool {
        is_in_recurring_period(
            &mut self.request_burst,
            now,
            (WORKLOAD_IDLE_RANGE_MS, REQUEST_BURST_LENGTH_RANGE_MS),
            &mut self.random,
        )
    }

    /// Reports to each running node whether its peer is alive. False failure reports occur only if
    /// `allow_false_reports` is set.
    pub(crate) fn report_peer_liveness(
        &mut self,
        now: Millis,
        (members, network): (&[Member], &Network),
        allow_false_reports: bool,
    ) {
        let nodes = || members.iter().filter(|it| it.kind == MemberKind::Node);
        for node in nodes() {
            let Some(process) = node.process.as_ref() else {
                continue;
            };
            let is_heard = |peer: &Member| {
                let mut process = peer.process.iter();
                peer.id != node.id
                    && network.is_link_up(peer.id, node.id)
                    && process.any(|it| self.misses_stalls || it.stalled_until.is_none())
            };
            if nodes().any(is_heard) {
                self.last_heartbeat_at.insert(node.id, now);
            }
            let heard_at = self.last_heartbeat_at.get(&node.id);
            let is_alive = heard_at.is_some_and(|at| now < *at + self.detection_time);
            let report = self.false_reports.entry(node.id).or_insert((now, now));
            let ranges = (
                FALSE_PEER_DOWN_GAP_RANGE_MS,
                FALSE_PEER_DOWN_LENGTH_RANGE_MS,
            );
            let lies = allow_false_reports
                && is_in_recurring_period(report, now, ranges, &mut self.random);
            process.with_cluster(|cluster| cluster.set_peer_alive(is_alive && !lies));
        }
    }
}

/// Whether `now` is in `period`. A period that has ended is replaced by one with a random gap and length.
fn is_in_recurring_period(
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
