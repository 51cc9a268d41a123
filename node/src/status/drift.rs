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
            let tables = "programmed with agreed".to_owned();
            let differing = Some(status.stats.sessions_differing);
            let equality = status.stats.comparison;
            reply
                .comparisons
                .push(comparison(ctx, (here, tables), &equality, differing, at));
            let ways = [
                ("to-cluster", &status.outbound),
                ("from-cluster", &status.inbound),
            ];
            reply.directions.extend(directions(here, ways));
            reply.repairs.push(repairs(here, &status.stats));
        }
        if let Some(peer) = status.status_of(ctx.site.peer().as_ref()) {
            let name = peer.peer.name.as_str();
            let tables = format!("programmed on {name} with agreed here");
            reply.comparisons.push(comparison(
                ctx,
                (here, tables),
                &peer.equality,
                None,
                peer.at,
            ));
            let report = &peer.report;
            let tables = "programmed with agreed".to_owned();
            let differing = Some(report.drift.sessions_differing);
            let equality = report.drift.comparison;
            reply.comparisons.push(comparison(
                ctx,
                (name, tables),
                &equality,
                differing,
                peer.at,
            ));
            let ways = [
                ("to-cluster", &report.outbound),
                ("from-cluster", &report.inbound),
            ];
            reply.directions.extend(directions(name, ways));
            reply.repairs.push(repairs(name, &report.drift));
        }
        Ok(reply)
    }
}

fn comparison(
    ctx: &NodeView,
    (by, tables): (&str, String),
    equality: &TableEquality,
    sessions_differing: Option<u64>,
    looked_at: Instant,
) -> TableComparison {
    let verified = |ago: Duration| {
        let looked = ctx.clock.unix_nanos(looked_at) / 1_000_000;
        looked.saturating_sub(millis(ago))
    };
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

fn directions<'a>(
    node: &'a str,
    ways: [(&'a str, &'a DirectionStats); 2],
) -> impl Iterator<Item = ReplicationDirection> + 'a {
    ways.into_iter()
        .map(move |(way, figures)| ReplicationDirection {
            node: node.to_owned(),
            way: way.to_owned(),
            lag_ms: millis(figures.lag.now),
            lag_p99_ms: millis(figures.lag.p99),
            lag_worst_ms: millis(figures.lag.worst),
            pending: figures.pending,
            refused: figures.refused,
            resyncs: figures.resyncs,
        })
}

fn repairs(node: &str, figures: &DriftStats) -> DriftRepairs {
    let DriftStats {
        found, repaired, ..
    } = figures;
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
