//! Measures replication end to end: a LAN host opens sessions through a full pair, including interfaces and
//! the fast path.

use std::time::Duration;

use anyhow::Context as _;
use runtime::Clock;
use serde::Serialize;
use serde_json::Value;

use super::report::PASSING_FRACTION_OF_TARGET_RATE;
use super::tandem::{STANDBY_CATCH_UP_TIME, TARGET_LAG_P99_MS};
use crate::background::BackgroundSessions;
use lab::demo::testbed::Testbed;
use lab::progress::Progress;
use lab::sandbox::Sandbox;
use lab::topology::{Side, SiteOptions};

/// A long VRRP advertisement interval. On two saturated cores, scheduling delays of 30 ms would otherwise cause an
/// unwanted failover.
const ADVERTISEMENT_INTERVAL_MS: u16 = 200;
/// Pause before a measurement, in which the nodes finish earlier work.
const PAUSE_BEFORE_MEASUREMENT: Duration = Duration::from_secs(2);

/// Unmeasured sessions opened first, so that the node resolves its next hop.
const WARM_UP_SESSIONS: u32 = 64;

/// The result of opening sessions at one rate with real packets.
#[derive(Clone, Debug, Serialize)]
pub(super) struct EndToEndRateResult {
    pub(super) offered_per_second: u64,
    pub(super) created_per_second: f64,
    pub(super) offered: u64,
    pub(super) created: u64,
    pub(super) held_after_a_second: u64,
    /// The p99 replication lag: the time to commit plus the time to install on the standby.
    pub(super) lag_p99_ms: f64,
    pub(super) holds: bool,
}

/// The end-to-end replication benchmark: a forwarding HA pair and a host that opens sessions through it.
pub(super) struct EndToEndBench {
    testbed: Testbed,
    traffic: BackgroundSessions,
    active: Side,
    clock: Clock,
}

impl EndToEndBench {
    /// Builds the HA pair and a traffic source for `sessions` sessions.
    pub(super) fn build(
        sessions: u64,
        sandbox: &Sandbox,
        clock: Clock,
        progress: &Progress,
    ) -> anyhow::Result<Self> {
        let options = SiteOptions {
            vrrp_interval_ms: ADVERTISEMENT_INTERVAL_MS,
            ..SiteOptions::default()
        };
        let mut testbed = Testbed::build(sandbox, options, clock, progress)?;
        let active = testbed.wait_until_ready(progress)?;
        let traffic = BackgroundSessions::add_hosts(
            testbed.cluster.network(),
            u32::try_from(sessions)? + WARM_UP_SESSIONS,
        )?;
        let mut traffic = traffic.context("no sessions to open")?;
        traffic.bypass_switches(testbed.cluster.network(), active)?;
        traffic.send_next_datagrams(WARM_UP_SESSIONS, WARM_UP_SESSIONS.into(), clock)?;
        Ok(Self {
            testbed,
            traffic,
            active,
            clock,
        })
    }

    /// Opens `rate` sessions per second for `seconds`, and measures their replication.
    pub(super) fn measure_replication_at_rate(
        mut self,
        rate: u64,
        seconds: u64,
        progress: &Progress,
    ) -> anyhow::Result<EndToEndRateResult> {
        std::thread::sleep(PAUSE_BEFORE_MEASUREMENT);
        progress.print_step(&format!("first packets: {rate} a second"));
        let standby = self.active.other();
        let before = self.testbed.ha_status(self.active)?.installed_session_count;
        let offered = rate * seconds;
        let started = self.clock.now();
        let sessions_per_second = f64::from(u32::try_from(rate)?);
        self.traffic.send_next_datagrams(
            u32::try_from(offered)?,
            sessions_per_second,
            self.clock,
        )?;
        let elapsed = (self.clock.now() - started).as_secs_f64();
        std::thread::sleep(STANDBY_CATCH_UP_TIME);
        let held = self.testbed.ha_status(standby)?.installed_session_count;
        // Nodes update their statistics once per second.
        std::thread::sleep(STANDBY_CATCH_UP_TIME);
        let lag_p99_ms = self.lag_p99_ms(self.active, "to-cluster")?
            + self.lag_p99_ms(standby, "from-cluster")?;
        let all = self.testbed.ha_status(self.active)?.installed_session_count;
        let created = all.saturating_sub(before);
        let count = |sessions: u64| u32::try_from(sessions).map(f64::from);
        let created_per_second = count(created)? / elapsed;
        Ok(EndToEndRateResult {
            offered_per_second: rate,
            created_per_second,
            offered,
            created,
            held_after_a_second: held.saturating_sub(before),
            lag_p99_ms,
            holds: held >= all
                && lag_p99_ms < TARGET_LAG_P99_MS
                && created_per_second >= PASSING_FRACTION_OF_TARGET_RATE * count(rate)?,
        })
    }

    /// The p99 lag that a node reports for one replication direction, in milliseconds.
    fn lag_p99_ms(&self, side: Side, direction: &str) -> anyhow::Result<f64> {
        let drift = self.testbed.cluster.show_client(side).show("ha drift")?;
        let rows = drift.get("directions").and_then(Value::as_array);
        let is_match = |row: &&Value| {
            let field = |name| row.get(name).and_then(Value::as_str);
            (field("node"), field("way")) == (Some(side.name()), Some(direction))
        };
        let row = rows.into_iter().flatten().find(is_match);
        let lag = row.and_then(|row| row.get("lag_p99_ms")?.as_f64());
        lag.with_context(|| format!("node {} reports no lag {direction}", side.name()))
    }
}
