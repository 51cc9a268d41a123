//! Invariant: if a session's owner keeps running, both nodes eventually have its current state or
//! its deletion.

use super::{Invariant, Observation};

/// Nothing to remember.
#[derive(Debug, Default)]
pub(super) struct NoLostSession;

impl Invariant for NoLostSession {
    fn name(&self) -> &'static str {
        "no_lost_session"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Result<(), String> {
        let Some(end) = observation.end() else {
            return Ok(());
        };
        for node in end.nodes() {
            let mut living = end.living.iter();
            if let Some(lacking) = living.find_map(|it| it.lacking_at(node.id, &node.state)) {
                return Err(lacking);
            }
        }
        Ok(())
    }
}
