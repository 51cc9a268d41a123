//! The HA actors of a settled pair do not poll.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::reply::{array_field, string_field, u64_field};
use integration::{Pair, wait};
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;

use crate::router;

pub(crate) const CASES: &[Case] = &[case!(ha_actors_of_a_settled_pair_do_not_poll)];

/// The name of each HA actor, with the maximum number of events that it may handle per second. Seconds are counted by
/// the events of the `session-audit` actor, which runs once a second.
const MAX_ACTOR_EVENTS_PER_SECOND: [(&str, u64); 12] = [
    ("takeover", 0),
    ("role-recorder", 0),
    ("standing", 0),
    ("confirmation", 0),
    ("invitations", 0),
    ("devices", 2),
    ("link-checks", 3),
    ("quorum", 4),
    ("sync-state", 4),
    ("conditions", 5),
    ("health", 6),
    ("placement", 6),
];
const SAMPLE_WINDOW: Duration = Duration::from_secs(4);

fn ha_actors_of_a_settled_pair_do_not_poll(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    for side in [active.other(), active] {
        wait::until("a period without polling", || {
            let before = event_counts(&pair, side)?;
            std::thread::sleep(SAMPLE_WINDOW);
            let mut events = event_counts(&pair, side)?;
            for (name, count) in &mut events {
                *count -= before.get(name).context("an actor has started late")?;
            }
            let count = |name| events.get(name).copied().context(name);
            let audits = count("session-audit")?;
            for (name, limit) in MAX_ACTOR_EVENTS_PER_SECOND {
                ensure!(count(name)? <= limit * audits, "{name}: {events:?}");
            }
            println!("{side:?}: {events:?}");
            Ok(Some(()))
        })?;
    }
    pair.check_running()
}

fn event_counts(pair: &Pair, side: Side) -> Result<BTreeMap<String, u64>> {
    let reply = pair.show(side, "processors")?;
    let actors = array_field(&reply, "actors").iter();
    Ok(actors
        .map(|it| (string_field(it, "name"), u64_field(it, "events")))
        .collect())
}
