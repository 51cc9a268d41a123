//! The API and reports.

use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::api::{
    ALLOWED_ORIGIN, API, CONNECTIONS_PER_KEY, GRAPH, GRAPH_METRIC, GRAPH_NODE, GRAPH_SERIES,
    HTTPS_PORT, MAX_CONNECTIONS, ORIGIN, PEER_ACK_TIMEOUT, PING_INTERVAL, PONG_TIMEOUT, PREFIX,
    PROMETHEUS, QUEUE_HARD_LIMIT, QUEUE_SOFT_LIMIT, RECOVERIES_PER_ADDRESS,
    RECOVERY_HANDOVER_TIMEOUT, RECOVERY_MESSAGES, RECOVERY_REPLICATION, RECOVERY_SIZE,
    RECOVERY_TTL, REPORT, REQUESTS_PER_SECOND, TRUSTED_PREFIX, WEBSOCKET_RECOVERY,
};
use crate::schema::authority::NAME;
use crate::schema::metrics::SYSTEM;
use crate::valid::{Api, Graph, Report};

pub(super) fn build_api(router: &Block) -> Result<Api, Problem> {
    let block = router.child_or_self(&SYSTEM).child_or_self(&API);
    Ok(Api {
        port: block.get(&HTTPS_PORT)?,
        requests_per_second: block.get(&REQUESTS_PER_SECOND)?,
        max_connections: block.get(&MAX_CONNECTIONS)?,
        max_connections_per_key: block.get(&CONNECTIONS_PER_KEY)?,
        is_recovery_enabled: block.get(&WEBSOCKET_RECOVERY)?,
        max_replay_messages: block.get(&RECOVERY_MESSAGES)?,
        max_replay_kib: block.get(&RECOVERY_SIZE)?,
        replication: block.get(&RECOVERY_REPLICATION)?,
        handover_timeout: block.get_millis(&RECOVERY_HANDOVER_TIMEOUT)?,
        recoveries_per_address: block.get(&RECOVERIES_PER_ADDRESS)?,
        ping_interval: block.get_seconds(&PING_INTERVAL)?,
        pong_timeout: block.get_seconds(&PONG_TIMEOUT)?,
        queue_soft_kib: block.get(&QUEUE_SOFT_LIMIT)?,
        queue_hard_kib: block.get(&QUEUE_HARD_LIMIT)?,
        recovery_ttl: block.get_seconds(&RECOVERY_TTL)?,
        peer_ack_timeout: block.get_millis(&PEER_ACK_TIMEOUT)?,
        prometheus: block.get(&PROMETHEUS)?,
        trusted_prefixes: block.get_each(&TRUSTED_PREFIX, &PREFIX)?,
        allowed_origins: block.get_each(&ALLOWED_ORIGIN, &ORIGIN)?,
    })
}

pub(super) fn build_reports(authority: &Block) -> Result<Vec<Report>, Problem> {
    let graph = |it: &Block| {
        Ok(Graph {
            name: it.get(&NAME)?,
            metric: it.get(&GRAPH_METRIC)?,
            node: it.find(&GRAPH_NODE)?,
            series: it.find(&GRAPH_SERIES)?,
        })
    };
    authority.map_blocks(&REPORT, |it| {
        Ok(Report {
            name: it.get(&NAME)?,
            graphs: it.map_blocks(&GRAPH, graph)?,
        })
    })
}
