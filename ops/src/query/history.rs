//! Validates queries for metric history.

use std::time::Duration;

use proto::ops::QueryStatsRequest;

use super::stats::{StatsSelection, StatsSelectionError};

/// Maximum number of points per series in a reply; more than a screen can show.
const MAX_POINTS_PER_SERIES: u32 = 2_000;

/// A query for metric history.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct HistoryQuery {
    /// The series to query.
    pub selection: StatsSelection,
    /// The node whose series to query; `None` for all nodes.
    pub node: Option<String>,
    /// How far into the past the requested metric history reaches.
    pub lookback: Duration,
    /// The name of the aggregate function to apply to each series. Not validated yet.
    pub aggregate_function: Option<String>,
    /// Maximum number of points per series.
    pub max_points: u32,
}

impl TryFrom<QueryStatsRequest> for HistoryQuery {
    type Error = StatsSelectionError;

    fn try_from(request: QueryStatsRequest) -> Result<Self, StatsSelectionError> {
        Ok(Self {
            selection: StatsSelection::parse(&request.words)?,
            node: request.of_node,
            lookback: Duration::from_millis(request.since_ms),
            aggregate_function: request.function,
            max_points: request.points.min(MAX_POINTS_PER_SERIES),
        })
    }
}
