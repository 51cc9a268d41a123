//! Turns alarms and failovers into notifications: one when a cause appears, and one when it is gone.
//!
//! An *incident* is an alarm together with the alarms that it explains, whenever they are raised.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use types::Instant;
use types::alarm::{Category, Severity};

use crate::catalog::AlarmKind;
use crate::definition::AlarmDefinition;
use crate::journal::AlarmKey;

/// The time in which the alarms of one cause are raised. It begins at the first of them.
const COLLECTION_TIME: Duration = Duration::from_secs(3);
/// How long an incident's alarms must be gone before it ends, besides the collection time.
const SETTLING_TIME: Duration = Duration::from_secs(3);
/// An alarm that outlasts its supposed cause by this time has another one.
const MAX_AFTERMATH: Duration = Duration::from_mins(1);

/// An alarm, or the condition of one that is not raised yet.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ObservedAlarm {
    /// Identifies the alarm.
    pub key: AlarmKey,
    /// A description of the fault.
    pub message: String,
    /// Whether the alarm is raised and worth a notification. Others only keep their incident open.
    pub is_reportable: bool,
}

/// The state of the router, as the node that sends notifications sees it.
#[derive(Clone, Debug, Default)]
pub struct Observation {
    /// The alarms and conditions.
    pub alarms: Vec<ObservedAlarm>,
    /// For each redundancy group that has an active router: its name, and the sentence that reports its takeover.
    pub active: BTreeMap<String, (String, String)>,
    /// The name of the other node.
    pub peer: Option<String>,
}

/// One line of a notification.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Notice {
    /// `failover`, `alarm`, `recovery`, `sign-of-life` or `test`.
    pub event: String,
    /// The kind of the alarm, if it is about one.
    pub alarm: Option<String>,
    /// How urgent it is.
    pub severity: Severity,
    /// One line of text.
    pub message: String,
}

impl Notice {
    /// A notice about no alarm. `message` is reduced to one line.
    pub fn new(event: &str, severity: Severity, message: &str) -> Self {
        Self {
            event: event.to_owned(),
            alarm: None,
            severity,
            message: crate::journal::single_line(message),
        }
    }

    fn about(key: &AlarmKey, event: &str, severity: Severity, message: &str) -> Self {
        Self {
            alarm: Some(key.kind.clone()),
            ..Self::new(event, severity, message)
        }
    }
}

/// What has been announced. Both nodes keep it, so that a new sender neither repeats nor forgets anything.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub struct Announced {
    /// The alarm at the root of each open incident, with its message.
    incidents: Vec<(AlarmKey, String)>,
    /// The active router of each redundancy group.
    active: BTreeMap<String, String>,
}

impl Announced {
    /// Records the active router of each group that has none yet, so that the next change is a failover.
    pub fn remember_first_active(&mut self, seen: &Observation) {
        for (group, (active, _)) in &seen.active {
            self.active
                .entry(group.clone())
                .or_insert_with(|| active.clone());
        }
    }

    /// The messages of the open incidents.
    pub fn open_incidents(&self) -> impl Iterator<Item = &str> {
        self.incidents.iter().map(|it| it.1.as_str())
    }
}

/// The sender's timers.
#[derive(Debug, Default)]
pub struct IncidentTracker {
    /// For each incident whose root is gone: since when, and when one of its other alarms was last seen.
    fading: BTreeMap<AlarmKey, (Instant, Instant)>,
    due_at: Option<Instant>,
}

impl IncidentTracker {
    /// When a notification is due. Apart from that, call [`Self::update`] every second.
    pub const fn due_at(&self) -> Option<Instant> {
        self.due_at
    }

    /// Returns the lines of a notification if one is due, and records them in `announced`.
    pub fn update(
        &mut self,
        announced: &mut Announced,
        seen: &Observation,
        now: Instant,
    ) -> Vec<Notice> {
        let ended = self.ended_incidents(announced, seen, now);
        let mut next = announced.clone();
        let mut notices = Vec::new();
        for (key, message) in next.incidents.extract_if(.., |it| ended.contains(&it.0)) {
            let message = match &seen.peer {
                Some(peer) if is_peer(&key) => format!("node {peer} is back"),
                Some(_) | None => format!("cleared: {message}"),
            };
            notices.push(Notice::about(&key, "recovery", Severity::Info, &message));
        }
        // A role that moves back to a returning node belongs to that node's recovery.
        if !next
            .incidents
            .iter()
            .any(|it| is_peer(&it.0) && self.fading.contains_key(&it.0))
        {
            notices.extend(failovers(&mut next, seen));
        }
        notices.extend(new_incidents(&mut next, seen));
        if !notices.is_empty() && now < *self.due_at.get_or_insert(now + COLLECTION_TIME) {
            return Vec::new();
        }
        (*announced, self.due_at) = (next, None);
        notices.sort_by_key(|it| {
            (
                it.event != "failover",
                std::cmp::Reverse(it.severity),
                it.alarm.as_deref() != Some(AlarmKind::Peer.as_str()),
            )
        });
        notices
    }

    fn ended_incidents(
        &mut self,
        announced: &Announced,
        seen: &Observation,
        now: Instant,
    ) -> Vec<AlarmKey> {
        let roots = || announced.incidents.iter().map(|it| &it.0);
        // Nobody knows the state of an unreachable node.
        let is_peer_down = seen.alarms.iter().any(|it| is_peer(&it.key));
        let is_gone = |root: &&AlarmKey| {
            let is_unknown = is_peer_down && root.node.is_some() && root.node == seen.peer;
            !is_unknown && seen.alarms.iter().all(|it| it.key != **root)
        };
        let before = std::mem::take(&mut self.fading);
        for root in roots().filter(is_gone) {
            let (since, mut busy_at) = before.get(root).copied().unwrap_or((now, now));
            let is_own = |it: &&ObservedAlarm| roots().all(|root| *root != it.key);
            if seen
                .alarms
                .iter()
                .filter(is_own)
                .any(|it| explains(root, &it.key, seen))
            {
                busy_at = now;
            }
            self.fading.insert(root.clone(), (since, busy_at));
        }
        let has_ended = |(since, busy_at): (Instant, Instant)| {
            now - busy_at >= SETTLING_TIME || now - since >= MAX_AFTERMATH
        };
        self.fading
            .iter()
            .filter(|it| has_ended(*it.1))
            .map(|it| it.0.clone())
            .collect()
    }
}

fn failovers(announced: &mut Announced, seen: &Observation) -> Vec<Notice> {
    let moved = seen
        .active
        .iter()
        .filter_map(|(group, (active, sentence))| {
            let former = announced.active.insert(group.clone(), active.clone())?;
            (former != *active).then(|| Notice::new("failover", Severity::Major, sentence))
        });
    moved.collect()
}

fn new_incidents(announced: &mut Announced, seen: &Observation) -> Vec<Notice> {
    let mut alarms: Vec<_> = seen.alarms.iter().filter(|it| it.is_reportable).collect();
    // Causes come before what they explain.
    alarms.sort_by_key(|it| {
        (
            !is_peer(&it.key),
            AlarmDefinition::for_kind(&it.key.kind).cause_depth(),
        )
    });
    let mut notices = Vec::new();
    for ObservedAlarm { key, message, .. } in alarms {
        if !announced
            .incidents
            .iter()
            .any(|(root, _)| root == key || explains(root, key, seen))
        {
            let message = key
                .node
                .as_ref()
                .map_or_else(|| message.clone(), |it| format!("node {it}: {message}"));
            notices.push(Notice::about(
                key,
                "alarm",
                AlarmDefinition::for_kind(&key.kind).severity,
                &message,
            ));
            announced.incidents.push((key.clone(), message));
        }
    }
    notices
}

fn is_peer(key: &AlarmKey) -> bool {
    key.kind == AlarmKind::Peer.as_str()
}

/// Whether the fault `root` can cause the alarm `key`. A lost or returning node also causes its own alarms, and all those
/// about redundancy.
fn explains(root: &AlarmKey, key: &AlarmKey, seen: &Observation) -> bool {
    fn follows_from(alarm: &AlarmDefinition, root: &str) -> bool {
        let mut causes = alarm.possible_causes.iter();
        causes.any(|it| it.as_str() == root || follows_from(it.definition(), root))
    }
    let definition = AlarmDefinition::for_kind(&key.kind);
    let is_of_peer = key.node.is_some() && key.node == seen.peer;
    follows_from(definition, &root.kind)
        || is_peer(root) && (is_of_peer || definition.category == Category::Redundancy)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs five minutes of `script`, whose steps are a second, the active node and the alarms from then on.
    /// An alarm is `KIND` or `KIND@NODE`. Returns each notification with its second.
    fn notifications(script: &[(u64, &str, &str)]) -> Vec<(u64, String)> {
        let (mut tracker, mut announced, mut sent) =
            (IncidentTracker::default(), Announced::default(), Vec::new());
        for second in 0..300 {
            let (_, active, alarms) = script.iter().rfind(|it| it.0 <= second).unwrap();
            let alarm = |text: &str| ObservedAlarm {
                key: AlarmKey {
                    kind: text.split('@').next().unwrap().to_owned(),
                    node: text.split_once('@').map(|it| it.1.to_owned()),
                    subject: String::new(),
                },
                message: text.to_owned(),
                is_reportable: true,
            };
            let seen = Observation {
                alarms: alarms.split_whitespace().map(alarm).collect(),
                active: [("g".to_owned(), ((*active).to_owned(), String::new()))].into(),
                peer: Some("a".to_owned()),
            };
            let notices = tracker.update(
                &mut announced,
                &seen,
                Instant::START + Duration::from_secs(second),
            );
            let words: Vec<_> = notices
                .iter()
                .map(|it| format!("{}:{}", it.event, it.alarm.as_deref().unwrap_or("")))
                .collect();
            sent.extend((!words.is_empty()).then(|| (second, words.join(" "))));
        }
        sent
    }

    fn assert_sends(script: &[(u64, &str, &str)], expected: &[(u64, &str)]) {
        let sent = notifications(script);
        assert_eq!(
            sent.iter()
                .map(|it| (it.0, it.1.as_str()))
                .collect::<Vec<_>>(),
            expected
        );
    }

    #[test]
    fn a_dead_node_gives_one_message_and_its_return_with_a_revert_one_more() {
        let script = [
            (0, "a", ""),
            (10, "b", ""),
            (12, "b", "peer quorum"),
            (40, "b", "peer quorum replication ha-links standby"),
            (100, "b", "replication standby process-exited@a"),
            (105, "a", "routing"),
            (110, "a", ""),
        ];
        assert_sends(
            &script,
            &[
                (13, "failover: alarm:peer"),
                (115, "failover: recovery:peer"),
            ],
        );
    }

    #[test]
    fn an_alarm_that_outlasts_its_cause_is_reported_by_itself() {
        let script = [
            (0, "b", "peer"),
            (20, "b", "dnsmasq-down@a"),
            (200, "b", ""),
        ];
        let expected = [
            (3, "alarm:peer"),
            (83, "alarm:dnsmasq-down recovery:peer"),
            (206, "recovery:dnsmasq-down"),
        ];
        assert_sends(&script, &expected);
    }

    #[test]
    fn alarms_of_a_dead_node_do_not_count_as_cleared() {
        let script = [
            (0, "b", "memory@a"),
            (10, "b", "memory@a peer"),
            (20, "b", "peer"),
        ];
        assert_sends(&script, &[(3, "alarm:memory"), (13, "alarm:peer")]);
    }

    #[test]
    fn short_alarms_and_gaps_give_no_message_and_unrelated_causes_their_own() {
        let script = [
            (0, "b", "memory@b"),
            (2, "b", ""),
            (10, "b", "gateway-down@b next-hop"),
            (20, "b", ""),
            (24, "b", "gateway-down@b next-hop backup-failed"),
            (30, "b", "gateway-down@b storage"),
        ];
        assert_sends(
            &script,
            &[(13, "alarm:gateway-down"), (33, "alarm:storage")],
        );
    }
}
