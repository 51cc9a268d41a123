//! Invariant: if a session's owner keeps running, both nodes eventually have its current state or
//! its deletion.

use super::{Invariant, Observation};

/// Checks that every node ends with the current state of each session whose owner is still running.
#[derive(Debug, Default)]
pub(super) struct NoLostSession;

impl Invariant for NoLostSession {
    fn name(&self) -> &'static str {
        "no_lost_session"
    }

    fn observe(&mut self, observation: &Observation<'_>) -> Result<(), String> {
        let Some(end) = observation.as_final_cluster_state() else {
            return Ok(());
        };
        for node in end.nodes() {
            let mut living = end.expected_sessions.iter();
            if let Some(lacking) =
                living.find_map(|it| it.describe_mismatch(node.id, &node.state_group_replica))
            {
                return Err(lacking);
            }
        }
        Ok(())
    }
}
