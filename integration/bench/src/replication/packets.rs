//! Measures replication end to end: a LAN host opens sessions through a full pair, including interfaces and
//! the fast path.

use std::time::Duration;

use anyhow::Context as _;
use runtime::Clock;
use serde::Serialize;
use serde_json::Value;

use super::report::ROUNDING;
use super::tandem::{BAR_LAG_MS, GRACE};
use crate::background::BackgroundSessions;
use lab::demo::testbed::Testbed;
use lab::progress::Progress;
use lab::sandbox::Sandbox;
use lab::topology::{Side, SiteOptions};

/// No router fails here, and two cores that generator, nodes and witness fill may be late for 30 ms: then the role would
/// move, and sessions with it.
const ADVERTISEMENTS_MS: u16 = 200;
/// For the nodes to be done with what came before.
const CALM: Duration = Duration::from_secs(2);

/// Sessions before the measured ones, for which the node has to find its neighbour.
const FIRST: u32 = 64;

/// One rate and what came of it.
#[derive(Clone, Debug, Serialize)]
pub(super) struct PacketStep {
    pub(super) offered_per_second: u64,
    pub(super) created_per_second: f64,
    pub(super) offered: u64,
    pub(super) created: u64,
    pub(super) held_after_a_second: u64,
    /// 99 of 100 sessions were no later: agreed on, and then in the standby's processors.
    pub(super) lag_p99_ms: f64,
    pub(super) holds: bool,
}

/// A pair that forwards, and a host that opens sessions through it.
pub(super) struct Packets {
    stage: Testbed,
    crowd: BackgroundSessions,
    active: Side,
    clock: Clock,
}

impl Packets {
    /// Builds it for so many sessions.
    pub(super) fn build(
        sessions: u64,
        sandbox: &Sandbox,
        clock: Clock,
        progress: &Progress,
    ) -> anyhow::Result<Self> {
        let options = SiteOptions {
            advertisement_ms: ADVERTISEMENTS_MS,
            ..SiteOptions::default()
        };
        let mut stage = Testbed::build(sandbox, options, clock, progress)?;
        let active = stage.wait_until_ready(progress)?;
        let crowd =
            BackgroundSessions::gather(stage.cluster.network(), u32::try_from(sessions)? + FIRST)?;
        let mut crowd = crowd.context("no sessions to open")?;
        crowd.pass_the_switches(stage.cluster.network(), active)?;
        crowd.come_and_go(FIRST, FIRST.into(), clock)?;
        Ok(Self {
            stage,
            crowd,
            active,
            clock,
        })
    }

    /// Opens `rate` sessions a second for `seconds`.
    pub(super) fn step(
        mut self,
        rate: u64,
        seconds: u64,
        progress: &Progress,
    ) -> anyhow::Result<PacketStep> {
        std::thread::sleep(CALM);
        progress.step(&format!("first packets: {rate} a second"));
        let standby = self.active.other();
        let before = self.stage.ha(self.active)?.sessions;
        let offered = rate * seconds;
        let begun = self.clock.now();
        let pace = f64::from(u32::try_from(rate)?);
        self.crowd
            .come_and_go(u32::try_from(offered)?, pace, self.clock)?;
        let passed = (self.clock.now() - begun).as_secs_f64();
        std::thread::sleep(GRACE);
        let held = self.stage.ha(standby)?.sessions;
        // Nodes look at their figures once a second.
        std::thread::sleep(GRACE);
        let lag_p99_ms =
            self.lag(self.active, "to-cluster")? + self.lag(standby, "from-cluster")?;
        let all = self.stage.ha(self.active)?.sessions;
        let created = all.saturating_sub(before);
        let count = |sessions: u64| u32::try_from(sessions).map(f64::from);
        let created_per_second = count(created)? / passed;
        Ok(PacketStep {
            offered_per_second: rate,
            created_per_second,
            offered,
            created,
            held_after_a_second: held.saturating_sub(before),
            lag_p99_ms,
            holds: held >= all
                && lag_p99_ms < BAR_LAG_MS
                && created_per_second >= ROUNDING * count(rate)?,
        })
    }

    /// How late 99 of 100 changes were at most on that way at a node, in milliseconds.
    fn lag(&self, side: Side, way: &str) -> anyhow::Result<f64> {
        let drift = self.stage.cluster.observer(side).show("ha drift")?;
        let rows = drift.get("directions").and_then(Value::as_array);
        let is_meant = |row: &&Value| {
            let word = |name| row.get(name).and_then(Value::as_str);
            (word("node"), word("way")) == (Some(side.name()), Some(way))
        };
        let row = rows.into_iter().flatten().find(is_meant);
        let lag = row.and_then(|row| row.get("lag_p99_ms")?.as_f64());
        lag.with_context(|| format!("node {} reports no lag {way}", side.name()))
    }
}
