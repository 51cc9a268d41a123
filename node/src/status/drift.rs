//! `show ha drift`: the local audit results, then the peer's last report.

use std::time::Duration;

use ::ha::drift::TableEquality;
use ::ha::report::{DirectionStats, DriftStats};
use context::format::millis;
use ops::ApiError;
use proto::ops::{
    DriftRepairs, HaDriftReply, ReplicationDirection, ShowHaDriftRequest, TableComparison,
};
use types::{DIGEST_SHARD_COUNT, Instant};

use super::{NodeView, Query};

impl Query for ShowHaDriftRequest {
    async fn answer(self, ctx: &NodeView) -> Result<HaDriftReply, ApiError> {
        let status = ctx.features.sessions.watch_drift().cloned();
        let here = ctx.identity.node.as_str();
        let mut reply = HaDriftReply {
            collisions: status.nat_port_collisions,
            ..HaDriftReply::default()
        };
        if let Some(at) = status.audited_at {
            let flows = [&status.outbound_replication, &status.inbound_replication];
            add_audit_rows(ctx, &mut reply, here, &status.stats, flows, at);
        }
        if let Some(peer) = status.status_of_peer(ctx.identity.peer().as_ref()) {
            let name = peer.peer.name.as_str();
            let tables = format!("programmed on {name} with agreed here");
            let row = table_comparison_row(
                ctx,
                (here, tables),
                &peer.installed_table_equality,
                None,
                peer.received_at,
            );
            reply.comparisons.push(row);
            let flows = [&peer.report.outbound, &peer.report.inbound];
            let drift = &peer.report.drift;
            add_audit_rows(ctx, &mut reply, name, drift, flows, peer.received_at);
        }
        Ok(reply)
    }
}

/// Adds to `reply` the results of the session table audit on `node`: its comparison, replication statistics and
/// repairs.
fn add_audit_rows(
    ctx: &NodeView,
    reply: &mut HaDriftReply,
    node: &str,
    drift: &DriftStats,
    [outbound, inbound]: [&DirectionStats; 2],
    at: Instant,
) {
    let tables = "programmed with agreed".to_owned();
    let differing = Some(drift.sessions_differing);
    let row = table_comparison_row(ctx, (node, tables), &drift.comparison, differing, at);
    reply.comparisons.push(row);
    reply.directions.extend([
        replication_direction_row(node, "to-cluster", outbound),
        replication_direction_row(node, "from-cluster", inbound),
    ]);
    reply.repairs.push(session_repairs_row(node, drift));
}

fn table_comparison_row(
    ctx: &NodeView,
    (by, tables): (&str, String),
    equality: &TableEquality,
    sessions_differing: Option<u64>,
    audited_at: Instant,
) -> TableComparison {
    let verified = |ago: Duration| ctx.unix_ms(audited_at).saturating_sub(millis(ago));
    TableComparison {
        by: by.to_owned(),
        tables,
        shards: u32::try_from(DIGEST_SHARD_COUNT).unwrap_or(u32::MAX),
        equal: equality.equal,
        moving: equality.moving,
        different: equality.different,
        sessions_differing,
        verified_unix_ms: equality.verified_ago.map(verified),
    }
}

fn replication_direction_row(
    node: &str,
    name: &str,
    figures: &DirectionStats,
) -> ReplicationDirection {
    ReplicationDirection {
        node: node.to_owned(),
        way: name.to_owned(),
        lag_ms: millis(figures.lag.now),
        lag_p99_ms: millis(figures.lag.p99),
        lag_worst_ms: millis(figures.lag.worst),
        pending: figures.pending,
        refused: figures.refused,
        resyncs: figures.resyncs,
    }
}

fn session_repairs_row(node: &str, figures: &DriftStats) -> DriftRepairs {
    let (found, repaired) = (&figures.found, &figures.repaired);
    DriftRepairs {
        node: node.to_owned(),
        missing: found.missing,
        older: found.older,
        newer: found.newer,
        unknown: found.unknown,
        installed: repaired.installed,
        removed: repaired.removed,
        told_again: repaired.republished,
        ended_again: repaired.removals_republished,
        full: repaired.full,
    }
}
