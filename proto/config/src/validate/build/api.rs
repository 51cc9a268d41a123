//! The API and reports.

use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::api::{
    ALLOWED_ORIGIN, ALLOWED_ORIGIN_URL, API, GRAPH, GRAPH_METRIC, GRAPH_NODE, GRAPH_SERIES_FILTER,
    HTTPS_PORT, MAX_CONNECTIONS, MAX_RECOVERIES_PER_ADDRESS, MAX_REPLAY_KIB, MAX_REPLAY_MESSAGES,
    MAX_WEBSOCKETS_PER_API_KEY, METRICS_REPORT, PING_INTERVAL, PONG_TIMEOUT, PROMETHEUS_ENABLED,
    REQUESTS_PER_SECOND, SEND_QUEUE_HARD_LIMIT, SEND_QUEUE_SOFT_LIMIT, TRUSTED_CLIENT_PREFIX,
    TRUSTED_PREFIX, WEBSOCKET_HANDOVER_TIMEOUT, WEBSOCKET_RECOVERY, WEBSOCKET_RECOVERY_TTL,
    WEBSOCKET_REPLICA_ACK_TIMEOUT, WEBSOCKET_REPLICATION,
};
use crate::schema::authority::NAME;
use crate::schema::metrics::SYSTEM;
use crate::valid::{Api, Graph, MetricsReport};

pub(super) fn build_api(router: &Block) -> Result<Api, Problem> {
    let block = router.child_or_self(&SYSTEM).child_or_self(&API);
    Ok(Api {
        port: block.get(&HTTPS_PORT)?,
        requests_per_second: block.get(&REQUESTS_PER_SECOND)?,
        max_connections: block.get(&MAX_CONNECTIONS)?,
        max_connections_per_key: block.get(&MAX_WEBSOCKETS_PER_API_KEY)?,
        is_websocket_recovery_enabled: block.get(&WEBSOCKET_RECOVERY)?,
        max_replay_messages: block.get(&MAX_REPLAY_MESSAGES)?,
        max_replay_kib: block.get(&MAX_REPLAY_KIB)?,
        websocket_replication: block.get(&WEBSOCKET_REPLICATION)?,
        websocket_handover_timeout: block.get_millis(&WEBSOCKET_HANDOVER_TIMEOUT)?,
        max_recoveries_per_address: block.get(&MAX_RECOVERIES_PER_ADDRESS)?,
        ping_interval: block.get_seconds(&PING_INTERVAL)?,
        pong_timeout: block.get_seconds(&PONG_TIMEOUT)?,
        send_queue_soft_limit_kib: block.get(&SEND_QUEUE_SOFT_LIMIT)?,
        send_queue_hard_limit_kib: block.get(&SEND_QUEUE_HARD_LIMIT)?,
        websocket_recovery_ttl: block.get_seconds(&WEBSOCKET_RECOVERY_TTL)?,
        peer_ack_timeout: block.get_millis(&WEBSOCKET_REPLICA_ACK_TIMEOUT)?,
        prometheus_enabled: block.get(&PROMETHEUS_ENABLED)?,
        trusted_prefixes: block.value_in_each_entry(&TRUSTED_PREFIX, &TRUSTED_CLIENT_PREFIX)?,
        allowed_origins: block.value_in_each_entry(&ALLOWED_ORIGIN, &ALLOWED_ORIGIN_URL)?,
    })
}

pub(super) fn build_reports(authority: &Block) -> Result<Vec<MetricsReport>, Problem> {
    let graph = |it: &Block| {
        Ok(Graph {
            name: it.get(&NAME)?,
            metric: it.get(&GRAPH_METRIC)?,
            node: it.find(&GRAPH_NODE)?,
            series_label_pattern: it.find(&GRAPH_SERIES_FILTER)?,
        })
    };
    authority.map_blocks(&METRICS_REPORT, |it| {
        Ok(MetricsReport {
            name: it.get(&NAME)?,
            graphs: it.map_blocks(&GRAPH, graph)?,
        })
    })
}
