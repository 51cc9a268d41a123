//! Records an event when a peer router loses sessions, and raises an alarm if that repeats.

use std::collections::BTreeMap;
use std::time::Duration;

use alarms::{AlarmKey, EventNote, FaultCondition, ThresholdLevel, Topic};
use forwarding::{PathCounter, PathSnapshot};
use types::{Instant, Name};

/// When an incident of session loss at an SVR peer ends: after the first duration without new losses, or after the
/// second duration in total.
const INCIDENT_IDLE_AND_TOTAL_TIMEOUTS: (Duration, Duration) =
    (Duration::from_secs(3), Duration::from_mins(1));
/// The alarm for an SVR peer that loses sessions is raised at this many incidents within this time window.
const ALARM_INCIDENT_COUNT_AND_WINDOW: (usize, Duration) = (3, Duration::from_mins(10));

#[derive(Debug, Default)]
pub(super) struct SvrPeerSessionLosses(BTreeMap<Name, PeerLossState>);

/// Session counts of one peer router: recovered sessions, then sessions whose recovery got no reply.
type RecoveredAndLostCounts = [u64; 2];

#[derive(Debug, Default)]
struct PeerLossState {
    reported_counts: RecoveredAndLostCounts,
    last_counts: RecoveredAndLostCounts,
    /// When the session loss counts first and last increased during the current incident.
    incident_span: Option<(Instant, Instant)>,
    /// End times of recent incidents in which sessions were recovered. Missing replies alone may be a path failure,
    /// which has its own alarm.
    incident_end_times: Vec<Instant>,
}

impl SvrPeerSessionLosses {
    /// Returns an event for each incident of session loss at an SVR peer that has ended since the last poll.
    pub(super) fn poll_events(&mut self, paths: &[PathSnapshot], now: Instant) -> Vec<EventNote> {
        let mut counts = BTreeMap::<_, RecoveredAndLostCounts>::new();
        for path in paths {
            let [recovered, lost] = counts.entry(&path.plan.peer).or_default();
            *recovered += path.counters.get(PathCounter::SessionRecovered);
            *lost += path.counters.get(PathCounter::SessionLost);
        }
        self.0.retain(|name, _| counts.contains_key(name));
        let note = |(name, counts): (&Name, RecoveredAndLostCounts)| {
            let state = self.0.entry(name.clone()).or_default();
            let [back, lost] = state.update(counts, now)?;
            let text = format!(
                "peer {name} has lost sessions: {back} recovered, {lost} without an answer"
            );
            Some(EventNote::new(Topic::Routing, &text))
        };
        counts.into_iter().filter_map(note).collect()
    }

    pub(super) fn alarm_conditions(&self) -> impl Iterator<Item = FaultCondition> {
        let (often, minutes) = (
            ALARM_INCIDENT_COUNT_AND_WINDOW.0,
            ALARM_INCIDENT_COUNT_AND_WINDOW.1.as_secs() / 60,
        );
        let peers = self.0.iter();
        let peers = peers.filter(move |(_, it)| it.incident_end_times.len() >= often);
        peers.map(move |(name, _)| FaultCondition {
            key: AlarmKey {
                kind: alarms::AlarmKind::PeerLosesSessions.as_str().to_owned(),
                node: None,
                subject: name.to_string(),
            },
            message: format!(
                "peer {name} has lost sessions {often} times or more in {minutes} minutes"
            ),
            next_step: None,
            threshold_level: ThresholdLevel::High,
        })
    }
}

impl PeerLossState {
    /// Records the peer's current session loss counts, and returns an incident's totals once it has ended.
    fn update(
        &mut self,
        counts @ [back, lost]: RecoveredAndLostCounts,
        now: Instant,
    ) -> Option<RecoveredAndLostCounts> {
        self.incident_end_times
            .retain(|at| now < *at + ALARM_INCIDENT_COUNT_AND_WINDOW.1);
        // The counts decrease when a commit removes a path.
        let reported = self.reported_counts;
        self.reported_counts = [reported[0].min(back), reported[1].min(lost)];
        if std::mem::replace(&mut self.last_counts, counts) != counts {
            let first = self.incident_span.map_or(now, |(first, _)| first);
            self.incident_span = (counts != self.reported_counts).then_some((first, now));
        }
        self.incident_span.take_if(|(first, last)| {
            now >= (*last + INCIDENT_IDLE_AND_TOTAL_TIMEOUTS.0)
                .min(*first + INCIDENT_IDLE_AND_TOTAL_TIMEOUTS.1)
        })?;
        let before = std::mem::replace(&mut self.reported_counts, counts);
        self.incident_end_times
            .extend((back > before[0]).then_some(now));
        Some([back - before[0], lost - before[1]])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_peer_session_losses_in_ten_minutes_raise_an_alarm_until_one_expires() {
        let mut losses = SvrPeerSessionLosses::default();
        for (second, counts, reported, alarms) in [
            (0, [0, 0], None, 0),
            (1, [40, 0], None, 0),
            (4, [99, 1], None, 0),
            (7, [99, 1], Some([99, 1]), 0),
            (10, [5, 0], None, 0),
            (20, [6, 0], None, 0),
            (23, [6, 0], Some([1, 0]), 0),
            (30, [6, 2], None, 0),
            (33, [6, 2], Some([0, 2]), 0),
            (40, [7, 2], None, 0),
            (100, [9, 2], Some([3, 0]), 1),
            (606, [9, 2], None, 1),
            (607, [9, 2], None, 0),
        ] {
            let peer = losses.0.entry("hub".into()).or_default();
            let found = peer.update(counts, Instant::START + Duration::from_secs(second));
            assert_eq!(
                (found, losses.alarm_conditions().count()),
                (reported, alarms),
                "{second}"
            );
        }
    }
}
