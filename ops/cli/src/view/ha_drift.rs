//! Renders `show ha drift`: session consistency, replication lag and repairs.

use proto::ops::HaDriftReply;

use crate::render::{TableBuilder, format_duration_ms, format_timestamp};
use crate::view::{View, ViewOptions};

impl View for HaDriftReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let comparisons = TableBuilder::new(&self.comparisons)
            .column("Compared by", |it| &it.by)
            .column("Tables", |it| &it.tables)
            .column("Shards", |it| it.shards)
            .column("Equal", |it| it.equal)
            .column("In flight", |it| it.moving)
            .column("Different", |it| it.different)
            .optional_column("Sessions differing", |it| it.sessions_differing)
            .optional_column("Last verified", |it| {
                it.verified_unix_ms.map(format_timestamp)
            })
            .render(options.rows);

        let directions = TableBuilder::new(&self.directions)
            .column("Node", |it| &it.node)
            .column("Direction", |it| &it.way)
            .column("Lag", |it| format_duration_ms(it.lag_ms))
            .column("Lag p99", |it| format_duration_ms(it.lag_p99_ms))
            .column("Worst lag", |it| format_duration_ms(it.lag_worst_ms))
            .column("Pending", |it| it.pending)
            .column("Refused", |it| it.refused)
            .column("Resyncs", |it| it.resyncs)
            .render(options.rows);

        let repairs = TableBuilder::new(&self.repairs)
            .column("Node", |it| &it.node)
            .column("Missing", |it| it.missing)
            .column("Older", |it| it.older)
            .column("Newer", |it| it.newer)
            .column("Unknown", |it| it.unknown)
            .column("Installed", |it| it.installed)
            .column("Removed", |it| it.removed)
            .column("Republished", |it| it.told_again)
            .column("Deletes resent", |it| it.ended_again)
            .column("Table full", |it| it.full)
            .render(options.rows);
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
