//! Records an event when a peer router loses sessions, and raises an alarm if that repeats.

use std::collections::BTreeMap;
use std::time::Duration;

use alarms::{Condition, Key, Note, Reading, Topic};
use forwarding::{Count, KnownPath};
use types::{Instant, Name};

/// A loss is over when nothing more has been counted for the first time, or when it has lasted for the second.
const OVER: (Duration, Duration) = (Duration::from_secs(3), Duration::from_mins(1));
/// So many losses within so long are repeated ones.
const REPEATED: (usize, Duration) = (3, Duration::from_mins(10));

/// By peer.
#[derive(Debug, Default)]
pub(super) struct Losses(BTreeMap<Name, Peer>);

/// Sessions that a peer has got back, and those about which it has not answered.
type Counts = [u64; 2];

#[derive(Debug, Default)]
struct Peer {
    /// As far as events have told of them.
    told: Counts,
    /// At the last look.
    seen: Counts,
    /// When there were more than told for the first time, and for the last.
    grown: Option<(Instant, Instant)>,
    /// Those in which sessions were recovered. Silence alone may be the path's, which has its own alarm.
    losses: Vec<Instant>,
}

impl Losses {
    /// The losses that have ended since the last look.
    pub(super) fn news(&mut self, paths: &[KnownPath], now: Instant) -> Vec<Note> {
        let mut counts = BTreeMap::<_, Counts>::new();
        for path in paths {
            let [recovered, lost] = counts.entry(&path.plan.peer).or_default();
            *recovered += path.tally.get(Count::Recovered);
            *lost += path.tally.get(Count::Lost);
        }
        self.0.retain(|name, _| counts.contains_key(name));
        let note = |(name, counts): (&Name, Counts)| {
            let [back, lost] = self.0.entry(name.clone()).or_default().look(counts, now)?;
            let text = format!(
                "peer {name} has lost sessions: {back} recovered, {lost} without an answer"
            );
            Some(Note::new(Topic::Routing, &text))
        };
        counts.into_iter().filter_map(note).collect()
    }

    pub(super) fn conditions(&self) -> impl Iterator<Item = Condition> {
        let (often, minutes) = (REPEATED.0, REPEATED.1.as_secs() / 60);
        let peers = self
            .0
            .iter()
            .filter(move |(_, it)| it.losses.len() >= often);
        peers.map(move |(name, _)| Condition {
            key: Key {
                kind: "peer-loses-sessions".to_owned(),
                node: None,
                subject: name.to_string(),
            },
            message: format!(
                "peer {name} has lost sessions {often} times or more in {minutes} minutes"
            ),
            next_step: None,
            reading: Reading::High,
        })
    }
}

impl Peer {
    /// What a loss has come to, when it is over.
    fn look(&mut self, counts @ [back, lost]: Counts, now: Instant) -> Option<Counts> {
        self.losses.retain(|at| now < *at + REPEATED.1);
        // They fall when a commit takes a path away.
        self.told = [self.told[0].min(back), self.told[1].min(lost)];
        if std::mem::replace(&mut self.seen, counts) != counts {
            let first = self.grown.map_or(now, |(first, _)| first);
            self.grown = (counts != self.told).then_some((first, now));
        }
        self.grown
            .take_if(|(first, last)| now >= (*last + OVER.0).min(*first + OVER.1))?;
        let before = std::mem::replace(&mut self.told, counts);
        self.losses.extend((back > before[0]).then_some(now));
        Some([back - before[0], lost - before[1]])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_third_loss_in_ten_minutes_is_an_alarm_until_the_first_is_older() {
        let mut losses = Losses::default();
        for (second, counts, told, alarms) in [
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
            let found = peer.look(counts, Instant::START + Duration::from_secs(second));
            assert_eq!(
                (found, losses.conditions().count()),
                (told, alarms),
                "{second}"
            );
        }
    }
}
