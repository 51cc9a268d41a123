//! Measures Tandem at increasing session rates, then its memory use and resync time with a full table.

use std::collections::BTreeMap;
use std::time::Duration;

use runtime::Clock;
use serde::Serialize;

use super::cluster::{ACTIVE_MEMBER_ID, BenchCluster, STANDBY_MEMBER_ID, WITNESS_MEMBER_ID};
use super::lag::LagSummary;
use super::network::MemberNetwork;
use super::protocol::{MemberReport, OfferedLoad};
use lab::progress::Progress;
use lab::sandbox::Sandbox;

/// Target for the p99 replication lag.
pub(super) const TARGET_LAG_P99_MS: f64 = 50.0;
/// Time after the load ends by which the standby must have every session.
pub(super) const STANDBY_CATCH_UP_TIME: Duration = Duration::from_secs(1);
/// Delay between cluster formation and the start of the load, so that the Raft leader considers the other node up.
///
/// The leader treats that node as up after two seconds of replies, and as down after two seconds without any. While
/// neither applies, the leader replicates to the witness immediately.
const WARM_UP_TIME: Duration = Duration::from_secs(3);
/// Pause before memory use is read, in which buffers are freed.
const MEMORY_SETTLE_TIME: Duration = Duration::from_secs(3);
/// The fraction of the offered rate that must be reached for the rate to count as sustained.
pub(super) const MIN_ACHIEVED_TO_OFFERED_RATIO: f64 = 0.97;
/// New sessions per second while the table is filled.
const TABLE_FILL_SESSIONS_PER_SECOND: u64 = 100_000;
/// The load on the active node during resynchronisation.
const LOAD_DURING_RESYNC: OfferedLoad = OfferedLoad {
    new_rate: 2_000,
    count: 100_000,
    known_rate: 20_000,
};
/// Time limit for the resynchronisation of the standby.
const RESYNC_TIMEOUT: Duration = Duration::from_secs(90);

/// The result of offering one session rate to Tandem.
#[derive(Clone, Debug, Serialize)]
pub(super) struct SessionRateResult {
    pub(super) offered_per_second: u64,
    pub(super) created_per_second: f64,
    pub(super) created: u64,
    pub(super) held_after_a_second: u64,
    pub(super) lag: LagSummary,
    /// CPU time per session, in microseconds, of the active node, the standby and the witness.
    pub(super) processor_us: [f64; 3],
    pub(super) witness_kbit_per_second: f64,
    pub(super) holds: bool,
}

/// Memory use and resynchronisation results with a full session table.
#[derive(Clone, Debug, Serialize)]
pub(super) struct FullSessionTableResult {
    pub(super) sessions: u64,
    /// Memory per session, in bytes, on the active node and on the standby.
    pub(super) bytes_a_session: [f64; 2],
    pub(super) witness_mib: f64,
    pub(super) resync_seconds: f64,
    /// New sessions opened per second during resynchronisation.
    pub(super) new_per_second: f64,
    pub(super) packets_per_second: f64,
    /// The percentage of packets offered during resynchronisation that the active node did not forward.
    pub(super) missing_percent: f64,
    /// Packets dropped during resynchronisation.
    pub(super) dropped: u64,
    /// Dropped packets by drop reason, over the whole run.
    pub(super) reasons: BTreeMap<String, u64>,
    /// The longest delay of a first packet during resynchronisation.
    pub(super) longest_wait_ms: f64,
    /// Whether the session tables of both nodes were equal at the end.
    pub(super) equal: bool,
}

/// The witness's traffic and memory use while the standby is down.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct StandbyDownResult {
    pub(super) offered_per_second: u64,
    pub(super) witness_kbit_per_second: f64,
    pub(super) witness_mib: f64,
    /// Whether sessions were opened at the offered rate and all committed within one more second.
    pub(super) keeps_up: bool,
}

/// Runs the Tandem side of the replication benchmark.
pub(super) struct TandemBench<'a> {
    pub(super) network: &'a MemberNetwork,
    pub(super) sandbox: &'a Sandbox,
    pub(super) clock: Clock,
    pub(super) progress: &'a Progress,
}

impl TandemBench<'_> {
    /// Starts a fresh cluster and offers it `rate` new sessions per second for `seconds`.
    pub(super) fn measure_replication_at_rate(
        &self,
        name: &str,
        rate: u64,
        seconds: u64,
    ) -> anyhow::Result<SessionRateResult> {
        let mut cluster = BenchCluster::start(self.network, self.sandbox, name, self.clock)?;
        let count = rate * seconds;
        let used_before = cluster.cpu_seconds()?;
        let witness_kbit_per_second = self.witness_kbps_under_load(&mut cluster, rate, seconds)?;
        std::thread::sleep(STANDBY_CATCH_UP_TIME);
        let standby = cluster.status(STANDBY_MEMBER_ID)?;
        let active = cluster.status(ACTIVE_MEMBER_ID)?;
        let used = cluster.cpu_seconds()?;
        let created_per_second = count_to_f64(count) / (active.took_ms / 1e3);
        let step = SessionRateResult {
            offered_per_second: rate,
            created_per_second,
            created: active.opened,
            held_after_a_second: standby.sessions,
            lag: standby.lag,
            processor_us: cpu_us_per_session(used_before, used, count),
            witness_kbit_per_second,
            holds: active.opened == count
                && standby.digest == active.digest
                && standby.sessions == count
                && standby.lag.p99_ms < TARGET_LAG_P99_MS
                && created_per_second >= MIN_ACHIEVED_TO_OFFERED_RATIO * count_to_f64(rate),
        };
        self.print_progress(&step, &active);
        Ok(step)
    }

    fn print_progress(&self, step: &SessionRateResult, active: &MemberReport) {
        let [a, b, _] = step.processor_us;
        self.progress.print_step(&format!(
            "{} sessions/s: {:.0}/s created, standby holds {} of {} after 1 s, lag p50 {:.1} ms, p99 {:.1} ms, \
             worst {:.1} ms; {a:.1} + {b:.1} us of processor time a session; {}",
            step.offered_per_second,
            step.created_per_second,
            step.held_after_a_second,
            step.created,
            step.lag.p50_ms,
            step.lag.p99_ms,
            step.lag.worst_ms,
            if step.holds { "holds" } else { "does not hold" }
        ));
        if active.dropped + active.refused > 0 {
            let (dropped, refused) = (active.dropped, active.refused);
            self.progress.print_step(&format!(
                "{dropped} packets dropped, {refused} changes refused"
            ));
        }
    }

    /// Opens `rate` sessions per second for `seconds` with the standby down, so that every commit needs the witness.
    pub(super) fn measure_without_standby(
        &self,
        rate: u64,
        seconds: u64,
    ) -> anyhow::Result<StandbyDownResult> {
        self.progress
            .print_step(&format!("{rate} sessions/s without a standby"));
        let mut cluster = BenchCluster::start(self.network, self.sandbox, "alone", self.clock)?;
        cluster.kill_standby()?;
        let witness_kbit_per_second = self.witness_kbps_under_load(&mut cluster, rate, seconds)?;
        let witness_mib = bytes_to_mib(cluster.witness_peak_memory_bytes());
        let count = rate * seconds;
        let is_agreed =
            |cluster: &mut BenchCluster<'_>| Ok(cluster.status(ACTIVE_MEMBER_ID)?.agreed >= count);
        let committed = cluster.wait_until(
            "all sessions are committed",
            STANDBY_CATCH_UP_TIME,
            is_agreed,
        );
        let took = cluster.status(ACTIVE_MEMBER_ID)?.took_ms / 1e3;
        Ok(StandbyDownResult {
            offered_per_second: rate,
            witness_kbit_per_second,
            witness_mib,
            keeps_up: committed.is_ok()
                && MIN_ACHIEVED_TO_OFFERED_RATIO * took <= count_to_f64(seconds),
        })
    }

    /// Offers `rate` new sessions per second for `seconds`, and returns the witness's traffic during that time in
    /// kbit/s.
    fn witness_kbps_under_load(
        &self,
        cluster: &mut BenchCluster<'_>,
        rate: u64,
        seconds: u64,
    ) -> anyhow::Result<f64> {
        warm_up(cluster);
        let count = rate * seconds;
        let (bytes_before, started) = (
            cluster.link_traffic_bytes(WITNESS_MEMBER_ID)?,
            self.clock.now(),
        );
        cluster.set_load(OfferedLoad {
            new_rate: rate,
            count,
            known_rate: 0,
        })?;
        let time_limit = Duration::from_secs(seconds * 3 + 5);
        let all_offered =
            |cluster: &mut BenchCluster<'_>| Ok(cluster.status(ACTIVE_MEMBER_ID)?.offered >= count);
        cluster.wait_until("all sessions are created", time_limit, all_offered)?;
        let elapsed = (self.clock.now() - started).as_secs_f64();
        let witness_bytes = cluster.link_traffic_bytes(WITNESS_MEMBER_ID)? - bytes_before;
        Ok(count_to_f64(witness_bytes) * 8.0 / 1e3 / elapsed)
    }

    /// Fills a cluster with `sessions` sessions, then restarts the standby while the active node keeps forwarding.
    pub(super) fn measure_full_table(
        &self,
        sessions: u64,
    ) -> anyhow::Result<FullSessionTableResult> {
        let mut cluster = BenchCluster::start(self.network, self.sandbox, "full", self.clock)?;
        warm_up(&mut cluster);
        let empty = [
            cluster.memory_bytes(ACTIVE_MEMBER_ID)?,
            cluster.memory_bytes(STANDBY_MEMBER_ID)?,
        ];
        fill_session_table(&mut cluster, sessions)?;
        std::thread::sleep(MEMORY_SETTLE_TIME);
        let full = [
            cluster.memory_bytes(ACTIVE_MEMBER_ID)?,
            cluster.memory_bytes(STANDBY_MEMBER_ID)?,
        ];
        self.progress.print_step(&format!(
            "{sessions} sessions on both; the standby restarts without state"
        ));
        let before = cluster.status(ACTIVE_MEMBER_ID)?;
        cluster.set_load(LOAD_DURING_RESYNC)?;
        let started = self.clock.now();
        cluster.restart_standby()?;
        let resync =
            cluster.wait_until("the standby has caught up", RESYNC_TIMEOUT, |cluster| {
                Ok(cluster.status(STANDBY_MEMBER_ID)?.sessions >= sessions)
            })?;
        let elapsed = (self.clock.now() - started).as_secs_f64();
        let after_resync = cluster.status(ACTIVE_MEMBER_ID)?;
        let packets_per_second = count_to_f64(after_resync.sent - before.sent) / elapsed;
        let offered_per_second =
            count_to_f64(LOAD_DURING_RESYNC.new_rate + LOAD_DURING_RESYNC.known_rate);
        cluster.set_load(OfferedLoad::default())?;
        std::thread::sleep(STANDBY_CATCH_UP_TIME);
        let (active, standby) = (
            cluster.status(ACTIVE_MEMBER_ID)?,
            cluster.status(STANDBY_MEMBER_ID)?,
        );
        let bytes = |select: fn(&[u64; 2]) -> u64| {
            count_to_f64(select(&full).saturating_sub(select(&empty))) / count_to_f64(sessions)
        };
        Ok(FullSessionTableResult {
            sessions,
            bytes_a_session: [bytes(|[a, _]| *a), bytes(|[_, b]| *b)],
            witness_mib: bytes_to_mib(cluster.witness_peak_memory_bytes()),
            resync_seconds: resync.as_secs_f64(),
            new_per_second: count_to_f64(after_resync.opened - before.opened) / elapsed,
            packets_per_second,
            missing_percent: (1.0 - packets_per_second / offered_per_second).max(0.0) * 100.0,
            dropped: after_resync.dropped - before.dropped,
            longest_wait_ms: after_resync.lateness_ms,
            reasons: after_resync.reasons,
            equal: active.digest == standby.digest && active.sessions == standby.sessions,
        })
    }
}

/// Opens sessions until both nodes have `sessions`. First packets that an overloaded machine drops are replaced by new
/// ones.
fn fill_session_table(cluster: &mut BenchCluster<'_>, sessions: u64) -> anyhow::Result<()> {
    let time_limit = Duration::from_secs(20 + 5 * sessions / TABLE_FILL_SESSIONS_PER_SECOND);
    loop {
        let held = cluster.status(ACTIVE_MEMBER_ID)?;
        let lacking = sessions.saturating_sub(held.opened);
        if lacking == 0 {
            return Ok(());
        }
        cluster.set_load(OfferedLoad {
            new_rate: TABLE_FILL_SESSIONS_PER_SECOND,
            count: lacking,
            known_rate: 0,
        })?;
        let all = held.offered + lacking;
        cluster.wait_until(
            "the standby holds what the active node does",
            time_limit,
            |cluster| {
                let (active, standby) = (
                    cluster.status(ACTIVE_MEMBER_ID)?,
                    cluster.status(STANDBY_MEMBER_ID)?,
                );
                Ok(active.offered >= all && standby.sessions == active.sessions)
            },
        )?;
    }
}

fn warm_up(cluster: &mut BenchCluster<'_>) {
    std::thread::sleep(WARM_UP_TIME);
    cluster.reset_witness_peak_memory();
}

fn bytes_to_mib(bytes: u64) -> f64 {
    count_to_f64(bytes) / f64::from(1 << 20)
}

fn cpu_us_per_session(before: [f64; 3], after: [f64; 3], count: u64) -> [f64; 3] {
    let [a0, b0, c0] = before;
    let [a1, b1, c1] = after;
    [a1 - a0, b1 - b0, c1 - c0].map(|seconds| seconds * 1e6 / count_to_f64(count))
}

/// Converts a count to `f64`. Exact up to 2^53, which no count here reaches.
#[expect(
    clippy::cast_precision_loss,
    reason = "counts of one run are far below 2^53"
)]
pub(super) const fn count_to_f64(count: u64) -> f64 {
    count as f64
}
