//! The two phases: throughput with concurrent proposals, and latency at 100 proposals per second.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use raft::Cluster;
use raft_state::ControlCommand;
use runtime::Clock;
use serde::Serialize;
use tokio::task::JoinSet;
use types::{Epoch, Name, NodeId};

use super::members::InProcessCluster;

/// Interval between proposals in the latency phase.
const PROPOSAL_INTERVAL: Duration = Duration::from_millis(10);
/// Unmeasured time at the start of the throughput phase, while files grow and caches warm up.
const WARM_UP_TIME: Duration = Duration::from_millis(500);

/// The commit rate and latency percentiles of one phase.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct LatencySummary {
    pub(super) per_second: f64,
    pub(super) p50_ms: f64,
    pub(super) p99_ms: f64,
    pub(super) worst_ms: f64,
}

/// The result of the throughput phase.
#[derive(Clone, Copy, Debug)]
pub(super) struct ThroughputResult {
    pub(super) commits_per_second: f64,
    pub(super) latency: LatencySummary,
}

/// Measures throughput with `proposers` tasks on the leader. Each task proposes its next command once the previous one
/// is committed.
pub(super) async fn measure_throughput(
    members: &InProcessCluster,
    proposers: u16,
    duration: Duration,
    clock: Clock,
) -> anyhow::Result<ThroughputResult> {
    let cluster = members.leader()?;
    let begin = clock.now() + WARM_UP_TIME;
    let end = begin + duration;
    let numbers = Arc::new(AtomicU64::new(1));
    let mut tasks = JoinSet::new();
    for _ in 0..proposers {
        let (cluster, numbers) = (cluster.clone(), Arc::clone(&numbers));
        tasks.spawn(async move {
            let mut latencies = Vec::new();
            loop {
                let proposed_at = clock.now();
                if proposed_at >= end {
                    return anyhow::Ok(latencies);
                }
                commit_sample_command(&cluster, numbers.fetch_add(1, Ordering::Relaxed)).await?;
                let done = clock.now();
                if proposed_at >= begin && done < end {
                    latencies.push(done - proposed_at);
                }
            }
        });
    }
    let mut latencies = Vec::new();
    while let Some(ended) = tasks.join_next().await {
        latencies.extend(ended.context("a proposer panicked")??);
    }
    let latency = summarize_latencies(latencies, duration)?;
    Ok(ThroughputResult {
        commits_per_second: latency.per_second,
        latency,
    })
}

/// Measures commit latency at 100 proposals per second on one node, without waiting for earlier proposals to complete.
pub(super) async fn measure_latency(
    cluster: &Cluster,
    duration: Duration,
    clock: Clock,
) -> anyhow::Result<LatencySummary> {
    let begin = clock.now() + PROPOSAL_INTERVAL;
    let mut tasks = JoinSet::new();
    let mut due = begin;
    let mut number = 1 << 40;
    while due - begin < duration {
        clock.wait_until(Some(due)).await;
        let cluster = cluster.clone();
        tasks.spawn(async move {
            commit_sample_command(&cluster, number).await?;
            anyhow::Ok(clock.now() - due)
        });
        number += 1;
        due += PROPOSAL_INTERVAL;
    }
    let mut latencies = Vec::new();
    while let Some(ended) = tasks.join_next().await {
        latencies.push(ended.context("a proposer panicked")??);
    }
    summarize_latencies(latencies, duration)
}

/// Proposes a small `TakeRole` command and waits until it is committed.
async fn commit_sample_command(cluster: &Cluster, number: u64) -> anyhow::Result<()> {
    let command = ControlCommand::TakeRole {
        group: Name::from("bench"),
        node: NodeId(1),
        epoch: Epoch(number << 8 | 1),
    };
    // The command is on the disks of a majority, whether or not the role was granted.
    cluster.control.propose(command).await?;
    Ok(())
}

fn summarize_latencies(
    mut latencies: Vec<Duration>,
    duration: Duration,
) -> anyhow::Result<LatencySummary> {
    latencies.sort_unstable();
    let count = latencies.len();
    let at = |percent: usize| {
        let index = (count * percent / 100).min(count.saturating_sub(1));
        latencies.get(index).map(|wait| wait.as_secs_f64() * 1e3)
    };
    let nothing = "no proposal was committed";
    Ok(LatencySummary {
        per_second: f64::from(u32::try_from(count)?) / duration.as_secs_f64(),
        p50_ms: at(50).context(nothing)?,
        p99_ms: at(99).context(nothing)?,
        worst_ms: at(100).context(nothing)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_computed_from_sorted_latencies() {
        let latencies = (1..=200).rev().map(Duration::from_millis).collect();
        let latency = summarize_latencies(latencies, Duration::from_secs(2)).unwrap();
        let figures = [
            latency.per_second,
            latency.p50_ms,
            latency.p99_ms,
            latency.worst_ms,
        ];
        assert_eq!(figures, [100.0, 101.0, 199.0, 200.0]);
        assert!(summarize_latencies(Vec::new(), Duration::from_secs(1)).is_err());
    }
}
