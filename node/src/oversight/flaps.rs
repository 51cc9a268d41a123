//! Links that are back before anybody has looked. The heartbeat thread hears of each, and may have moved the role for it.

use std::collections::BTreeMap;
use std::time::Duration;

use alarms::{Note, Topic};
use types::Instant;
use types::alarm::Severity;

use super::{Oversight, Stray};

/// What is down for longer is found by the looks of each second.
const BRIEF: Duration = Duration::from_secs(2);

/// Of the devices of one redundancy group.
pub(crate) struct Flaps {
    oversight: Oversight,
    down_since: BTreeMap<String, Instant>,
}

impl Flaps {
    pub(crate) const fn new(oversight: Oversight) -> Self {
        Self {
            oversight,
            down_since: BTreeMap::new(),
        }
    }

    pub(crate) fn down(&mut self, device: String, now: Instant) {
        self.down_since.insert(device, now);
    }

    pub(crate) fn up(&mut self, device: &str, now: Instant) {
        let lasted = self.down_since.remove(device).map(|since| now - since);
        if let Some(lasted) = lasted.filter(|it| *it < BRIEF)
            && let Some(skipped) = self.oversight.stray(Stray::Flap, now)
        {
            let before =
                (skipped > 0).then(|| format!("; {skipped} earlier flaps are not on record"));
            let message = format!(
                "device {device} has lost its link for {} ms{}",
                lasted.as_millis(),
                before.unwrap_or_default()
            );
            self.oversight.note(Note {
                severity: Severity::Minor,
                ..Note::new(Topic::System, &message)
            });
        }
    }
}
