//! `show ha drift`: the local audit results, then the peer's last report.

use std::time::Duration;

use ::ha::drift::TableEquality;
use ::ha::report::{DirectionStats, DriftStats};
use ops::ApiError;
use proto::ops::{
    DriftRepairs, HaDriftReply, ReplicationDirection, ShowHaDriftRequest, TableComparison,
};
use types::{DIGEST_SHARDS, Instant};

use super::{NodeView, Query};
use crate::process::format::millis;

impl Query for ShowHaDriftRequest {
    async fn answer(self, ctx: &NodeView) -> Result<HaDriftReply, ApiError> {
        let status = ctx.drift.cloned();
        let here = ctx.site.node.as_str();
        let mut reply = HaDriftReply {
            collisions: status.collisions,
            ..HaDriftReply::default()
        };
        if let Some(at) = status.at {
            let flows = [&status.outbound, &status.inbound];
            add_audit(ctx, &mut reply, here, &status.stats, flows, at);
        }
        if let Some(peer) = status.status_of(ctx.site.peer().as_ref()) {
            let name = peer.peer.name.as_str();
            let tables = format!("programmed on {name} with agreed here");
            let row = comparison(ctx, (here, tables), &peer.equality, None, peer.at);
            reply.comparisons.push(row);
            let flows = [&peer.report.outbound, &peer.report.inbound];
            add_audit(ctx, &mut reply, name, &peer.report.drift, flows, peer.at);
        }
        Ok(reply)
    }
}

/// Adds the rows of the audit that `node` made of its own table.
fn add_audit(
    ctx: &NodeView,
    reply: &mut HaDriftReply,
    node: &str,
    drift: &DriftStats,
    [outbound, inbound]: [&DirectionStats; 2],
    at: Instant,
) {
    let tables = "programmed with agreed".to_owned();
    let differing = Some(drift.sessions_differing);
    let row = comparison(ctx, (node, tables), &drift.comparison, differing, at);
    reply.comparisons.push(row);
    reply.directions.extend([
        direction(node, "to-cluster", outbound),
        direction(node, "from-cluster", inbound),
    ]);
    reply.repairs.push(repairs(node, drift));
}

fn comparison(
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
        shards: u32::try_from(DIGEST_SHARDS).unwrap_or(u32::MAX),
        equal: equality.equal,
        moving: equality.moving,
        different: equality.different,
        sessions_differing,
        verified_unix_ms: equality.verified_ago.map(verified),
    }
}

fn direction(node: &str, name: &str, figures: &DirectionStats) -> ReplicationDirection {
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

fn repairs(node: &str, figures: &DriftStats) -> DriftRepairs {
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
