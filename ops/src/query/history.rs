//! Validates queries for metric history.

use std::time::Duration;

use proto::ops::QueryStatsRequest;

use super::stats::{Selection, UnknownStats};

/// Maximum number of points per series in a reply; more than a screen can show.
const MAX_POINTS: u32 = 2_000;

/// A query for metric history.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct HistoryQuery {
    /// The series to query.
    pub selection: Selection,
    /// The node whose series to query; `None` for all nodes.
    pub node: Option<String>,
    /// How far back the history should reach.
    pub since: Duration,
    /// The name of the aggregate function to apply to each series. Not validated yet.
    pub function: Option<String>,
    /// Maximum number of points per series.
    pub points: u32,
}

impl TryFrom<QueryStatsRequest> for HistoryQuery {
    type Error = UnknownStats;

    fn try_from(request: QueryStatsRequest) -> Result<Self, UnknownStats> {
        Ok(Self {
            selection: Selection::parse(&request.words)?,
            node: request.of_node,
            since: Duration::from_millis(request.since_ms),
            function: request.function,
            points: request.points.min(MAX_POINTS),
        })
    }
}
