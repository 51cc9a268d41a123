//! Renders `show ha drift`: session consistency, replication lag and repairs.

use proto::ops::{DriftRepairs, HaDriftReply, ReplicationDirection, TableComparison};

use crate::render::{Table, format_duration_ms, format_timestamp, or_unknown};
use crate::view::{View, ViewOptions};

impl View for HaDriftReply {
    fn body(&self, look: ViewOptions) -> String {
        let titles = [
            "Compared by",
            "Tables",
            "Shards",
            "Equal",
            "In flight",
            "Different",
            "Sessions differing",
            "Last verified",
        ];
        let rows = self.comparisons.iter().map(comparison);
        let comparisons = Table::with_rows(titles, rows).render(look.rows);

        let titles = [
            "Node",
            "Direction",
            "Lag",
            "Lag p99",
            "Worst lag",
            "Pending",
            "Refused",
            "Resyncs",
        ];
        let rows = self.directions.iter().map(direction);
        let directions = Table::with_rows(titles, rows).render(look.rows);

        let titles = [
            "Node",
            "Missing",
            "Older",
            "Newer",
            "Unknown",
            "Installed",
            "Removed",
            "Republished",
            "Deletes resent",
            "Table full",
        ];
        let rows = self.repairs.iter().map(repairs);
        let repairs = Table::with_rows(titles, rows).render(look.rows);
        let collisions = match self.collisions {
            0 => String::new(),
            sessions => format!(
                "\n\
                 {sessions} sessions were closed on this node: both nodes allocated the same NAT ports \
                 during a partition\n"
            ),
        };
        format!(
            "{comparisons}\nReplication\n{directions}\nSession differences and repairs\n{repairs}{collisions}"
        )
    }
}

fn comparison(row: &TableComparison) -> [String; 8] {
    [
        row.by.clone(),
        row.tables.clone(),
        row.shards.to_string(),
        row.equal.to_string(),
        row.moving.to_string(),
        row.different.to_string(),
        or_unknown(row.sessions_differing),
        or_unknown(row.verified_unix_ms.map(format_timestamp)),
    ]
}

fn direction(row: &ReplicationDirection) -> [String; 8] {
    [
        row.node.clone(),
        row.way.clone(),
        format_duration_ms(row.lag_ms),
        format_duration_ms(row.lag_p99_ms),
        format_duration_ms(row.lag_worst_ms),
        row.pending.to_string(),
        row.refused.to_string(),
        row.resyncs.to_string(),
    ]
}

fn repairs(row: &DriftRepairs) -> [String; 10] {
    [
        row.node.clone(),
        row.missing.to_string(),
        row.older.to_string(),
        row.newer.to_string(),
        row.unknown.to_string(),
        row.installed.to_string(),
        row.removed.to_string(),
        row.told_again.to_string(),
        row.ended_again.to_string(),
        row.full.to_string(),
    ]
}
