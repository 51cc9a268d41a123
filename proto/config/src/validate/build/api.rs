//! The API and reports.

use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::api::{
    ALLOWED_ORIGIN, API, CLAIM_WAIT, CONNECTIONS, CONNECTIONS_PER_KEY, GRAPH, GRAPH_METRIC,
    GRAPH_NODE, GRAPH_SERIES, ORIGIN, PEER_ACK_TIMEOUT, PING_INTERVAL, PONG_TIMEOUT, PORT, PREFIX,
    PROMETHEUS, QUEUE_HARD, QUEUE_SOFT, RECOVERIES, RECOVERY, RECOVERY_MESSAGES, RECOVERY_SIZE,
    RECOVERY_TTL, REPLICATION, REPORT, REQUESTS, TRUSTED_PREFIX,
};
use crate::schema::authority::NAME;
use crate::schema::metrics::SYSTEM;
use crate::valid::{Api, Graph, Report};

pub(super) fn api(router: &Block) -> Result<Api, Problem> {
    let block = router.within(&SYSTEM).within(&API);
    Ok(Api {
        port: block.get(&PORT)?,
        requests_per_second: block.get(&REQUESTS)?,
        connections: block.get(&CONNECTIONS)?,
        connections_per_key: block.get(&CONNECTIONS_PER_KEY)?,
        recovery: block.get(&RECOVERY)?,
        recovery_messages: block.get(&RECOVERY_MESSAGES)?,
        recovery_kib: block.get(&RECOVERY_SIZE)?,
        replication: block.get(&REPLICATION)?,
        claim_wait: block.millis(&CLAIM_WAIT)?,
        recoveries_per_address: block.get(&RECOVERIES)?,
        ping_interval: block.seconds(&PING_INTERVAL)?,
        pong_timeout: block.seconds(&PONG_TIMEOUT)?,
        queue_soft_kib: block.get(&QUEUE_SOFT)?,
        queue_hard_kib: block.get(&QUEUE_HARD)?,
        recovery_ttl: block.seconds(&RECOVERY_TTL)?,
        peer_ack_timeout: block.millis(&PEER_ACK_TIMEOUT)?,
        prometheus: block.get(&PROMETHEUS)?,
        trusted: block.get_each(&TRUSTED_PREFIX, &PREFIX)?,
        origins: block.get_each(&ALLOWED_ORIGIN, &ORIGIN)?,
    })
}

pub(super) fn reports(authority: &Block) -> Result<Vec<Report>, Problem> {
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
