//! Maintenance records of nodes: duration, operator and reason.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::NodeId;

/// A maintenance window of a node. It expires automatically, so that a forgotten one cannot reduce redundancy forever.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct MaintenanceWindow {
    /// The start time, in Unix milliseconds.
    pub started_unix_ms: u64,
    /// The latest end time, in Unix milliseconds. Each node compares it with its own clock.
    pub until_unix_ms: u64,
    /// The operator who started the maintenance.
    pub started_by: String,
    /// The reason for the maintenance; may be empty.
    pub reason: String,
}

impl MaintenanceWindow {
    fn is_active_at(&self, now_unix_ms: u64) -> bool {
        let left = self.until_unix_ms.saturating_sub(now_unix_ms);
        (1..=MaintenanceWindows::MAX_DURATION_MS).contains(&left)
    }
}

/// The latest maintenance window of each node, which may have expired.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct MaintenanceWindows {
    nodes: BTreeMap<NodeId, MaintenanceWindow>,
}

impl MaintenanceWindows {
    /// Maximum length of each text field in bytes; longer ones are truncated.
    pub const MAX_TEXT_BYTES: usize = 200;
    /// Maximum duration of a maintenance window in milliseconds: one week. A window with more time left implies a wrong
    /// clock, and counts as expired.
    pub const MAX_DURATION_MS: u64 = 7 * 86_400_000;

    /// The maintenance windows that are active at `now_unix_ms`.
    pub fn active_at(
        &self,
        now_unix_ms: u64,
    ) -> impl Iterator<Item = (NodeId, &MaintenanceWindow)> {
        let all = self.nodes.iter().map(|(node, window)| (*node, window));
        all.filter(move |(_, window)| window.is_active_at(now_unix_ms))
    }

    /// The maintenance window of `node`, if it is active at `now_unix_ms`.
    pub fn active_for(&self, node: NodeId, now_unix_ms: u64) -> Option<&MaintenanceWindow> {
        let window = self.nodes.get(&node)?;
        window.is_active_at(now_unix_ms).then_some(window)
    }

    /// Starts a maintenance window of `node` or, with `None`, ends it. Starting one also removes the windows that had
    /// expired by then.
    pub(super) fn set(&mut self, node: NodeId, window: Option<&MaintenanceWindow>) {
        self.nodes.remove(&node);
        let Some(window) = window else { return };
        self.nodes
            .retain(|_, other| other.until_unix_ms > window.started_unix_ms);
        let short = |text: &str| super::truncated(text, Self::MAX_TEXT_BYTES);
        let window = MaintenanceWindow {
            started_by: short(&window.started_by),
            reason: short(&window.reason),
            ..*window
        };
        self.nodes.insert(node, window);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn maintenance_window(started: u64, until: u64) -> MaintenanceWindow {
        MaintenanceWindow {
            started_unix_ms: started,
            until_unix_ms: until,
            started_by: "root".to_owned(),
            reason: "new fan".to_owned(),
        }
    }

    #[test]
    fn maintenance_ends_at_its_deadline_or_when_cleared() {
        let (a, b) = (NodeId(1), NodeId(2));
        let mut windows = MaintenanceWindows::default();
        windows.set(a, Some(&maintenance_window(10, 20)));
        windows.set(b, Some(&maintenance_window(11, 40)));
        assert_eq!(windows.active_for(a, 19), Some(&maintenance_window(10, 20)));
        assert_eq!(windows.active_for(a, 20), None);
        assert_eq!(windows.active_at(19).count(), 2);
        assert_eq!(
            windows
                .active_at(20)
                .map(|(node, _)| node)
                .collect::<Vec<_>>(),
            [b]
        );
        windows.set(b, None);
        assert_eq!(windows.active_at(20).count(), 0);
    }

    #[test]
    fn clock_far_in_the_past_does_not_reactivate_expired_maintenance() {
        let mut windows = MaintenanceWindows::default();
        windows.set(
            NodeId(1),
            Some(&maintenance_window(1_790_000_000_000, 1_790_000_060_000)),
        );
        assert_eq!(windows.active_at(946_684_800_000).count(), 0);
        assert_eq!(windows.active_at(1_790_000_000_000).count(), 1);
    }

    #[test]
    fn expired_maintenance_is_removed_and_long_texts_are_truncated_at_a_char_boundary() {
        let mut windows = MaintenanceWindows::default();
        windows.set(NodeId(1), Some(&maintenance_window(10, 20)));
        let long = MaintenanceWindow {
            reason: "ü".repeat(150),
            ..maintenance_window(20, 30)
        };
        windows.set(NodeId(2), Some(&long));
        assert_eq!(windows.nodes.len(), 1);
        let kept = windows.active_for(NodeId(2), 20).unwrap();
        assert_eq!(kept.reason, "ü".repeat(100));
    }
}
