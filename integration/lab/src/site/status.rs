//! Reads the status of a site's nodes, and waits for it to change.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;

use super::Site;
use crate::cluster::Member;
use crate::observe::HaView;
use crate::topology::Side;
use crate::wait::{self, WAIT_TIMEOUT};

/// The pause between two status queries if each one starts a process.
const CLI_POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Site {
    /// The JSON reply of a node to `show VIEW`.
    pub fn show(&self, side: Side, view: &str) -> Result<Value> {
        self.node(side).show(view)
    }

    /// A node's HA status from `show ha`.
    pub fn ha_status(&self, side: Side) -> Result<HaView> {
        self.node(side).ha_status()
    }

    /// The value of one of a node's session metrics.
    pub fn session_metric(&self, side: Side, metric: &str) -> Result<f64> {
        let figure = self.node(side).show_client().session_metric(metric)?;
        figure.with_context(|| format!("node {} does not report {metric}", side.name()))
    }

    /// Waits until one node is active, the other is standby and the site tolerates the loss of any member. Returns the
    /// active side.
    pub fn wait_until_ready(&mut self) -> Result<Side> {
        self.wait_until_ready_within(WAIT_TIMEOUT)
    }

    /// Like [`Site::wait_until_ready`], with another time limit.
    pub fn wait_until_ready_within(&mut self, time_limit: Duration) -> Result<Side> {
        if self.is_single_node {
            let active = self.wait_until_active(Side::A).map(|_| Side::A);
            return active.with_context(|| self.log_tail(Member::Node(Side::A), 15));
        }
        let is_whole = if self.is_dual_router {
            |view: &HaView| view.ready_to_be_active
        } else {
            HaView::is_fully_redundant
        };
        self.active = self.poll_ha_status(time_limit, |[a, b]| {
            let active = if a.is_active() { Side::A } else { Side::B };
            (a.is_active() != b.is_active() && is_whole(a) && is_whole(b)).then_some(active)
        })?;
        Ok(self.active)
    }

    /// Waits until the node on `side` reports that it is active, whatever its peer's state.
    pub fn wait_until_active(&self, side: Side) -> Result<HaView> {
        wait::until(&format!("node {} to be active", side.name()), || {
            let view = self.ha_status(side)?;
            Ok(view.is_active().then_some(view))
        })
    }

    /// Waits until both nodes have identical session tables with at least `sessions` entries. Returns the count.
    pub fn wait_for_replication(&self, sessions: u64) -> Result<u64> {
        wait::until(&format!("{sessions} sessions on both nodes"), || {
            let [a, b] = Side::BOTH.map(|side| self.show(side, "ha"));
            let (a, b) = (a?, b?);
            let count_and_checksum = |object: &Value| {
                let sum = object.get("sessions_checksum")?.as_str()?.to_owned();
                Some((object.get("sessions")?.as_u64()?, sum))
            };
            let (a, b) = (count_and_checksum(&a), count_and_checksum(&b));
            let count = a.as_ref().map_or(0, |(count, _)| *count);
            ensure!(a == b && count >= sessions, "a has {a:?}, b has {b:?}");
            Ok(Some(count))
        })
    }

    /// Waits until the active node has at least `sessions` sessions, and the standby is ready and, if it replicates,
    /// has as many. Unlike [`Site::wait_for_replication`], this also ends while sessions keep changing. Returns the
    /// status of the active node and of the standby.
    pub fn wait_for_session_count(
        &mut self,
        sessions: u64,
        time_limit: Duration,
    ) -> Result<[HaView; 2]> {
        let (side, gets_none) = (self.active, self.is_dual_router);
        self.poll_ha_status(time_limit, |[a, b]| {
            let [active, standby] = if side == Side::A { [a, b] } else { [b, a] };
            let has_all = active.installed_session_count >= sessions
                && (gets_none || standby.installed_session_count >= active.installed_session_count);
            (has_all && standby.ready_to_be_active).then(|| [active.clone(), standby.clone()])
        })
    }

    /// Waits until both nodes report the same epoch, and fails if it is lower than at the previous call.
    pub fn wait_for_same_epoch(&mut self) -> Result<()> {
        if self.is_dual_router {
            return Ok(());
        }
        let same = |[a, b]: &[HaView; 2]| (a.epoch == b.epoch).then(|| a.epoch.clone());
        let epoch = self.poll_ha_status(WAIT_TIMEOUT, same)?;
        let count = epoch.split('.').next().unwrap_or_default().parse()?;
        let before = std::mem::replace(&mut self.takeovers_so_far, count);
        ensure!(
            count >= before,
            "the epoch decreased from {before} to {epoch}"
        );
        Ok(())
    }

    /// Checks for the duration `span` that all members keep running and only `side` is active.
    pub fn expect_no_failover(&mut self, side: Side, span: Duration) -> Result<()> {
        wait::check_repeatedly_for(span, || {
            self.check_running()?;
            let (active, other) = (self.ha_status(side)?, self.ha_status(side.other())?);
            ensure!(
                active.is_active(),
                "node {} is {}",
                side.name(),
                active.role
            );
            ensure!(!other.is_active(), "both nodes are active");
            Ok(())
        })
    }

    /// Polls the HA status of both nodes until `wanted` returns a value. Fails at once if a member exits.
    fn poll_ha_status<T>(
        &mut self,
        time_limit: Duration,
        wanted: impl Fn(&[HaView; 2]) -> Option<T>,
    ) -> Result<T> {
        let started = wait::monotonic_now();
        loop {
            self.check_running()?;
            let answers = Side::BOTH.map(|side| self.ha_status(side));
            let summary = summarize_ha_status(&answers);
            if let Some(progress) = &self.progress {
                progress.set_spinner_message(&summary);
            }
            if let [Ok(a), Ok(b)] = answers
                && let Some(found) = wanted(&[a, b])
            {
                return Ok(found);
            }
            if wait::monotonic_now().saturating_sub(started) >= time_limit {
                bail!("the nodes did not become ready within {time_limit:?}: {summary}");
            }
            if self.node(Side::A).shows_by_process() {
                std::thread::sleep(CLI_POLL_INTERVAL);
            } else {
                wait::sleep_between_polls(started);
            }
        }
    }
}

/// Summarises the HA status of both nodes in one line.
fn summarize_ha_status(answers: &[Result<HaView>; 2]) -> String {
    let words = Side::BOTH.into_iter().zip(answers).map(|(side, answer)| {
        let name = side.name();
        match answer {
            Ok(view) if view.ready_to_be_active && !view.is_fully_redundant() => {
                format!(
                    "node {name} is {}; not ready: {}",
                    view.role,
                    view.failed_checks.join(", ")
                )
            }
            Ok(view) if view.not_ready_reasons.is_empty() => {
                format!(
                    "node {name} is {}, {} sessions",
                    view.role, view.installed_session_count
                )
            }
            Ok(view) => format!(
                "node {name} is {}: {}",
                view.role,
                view.not_ready_reasons.join("; ")
            ),
            Err(error) => format!("node {name}: {error}"),
        }
    });
    words.collect::<Vec<_>>().join(" | ")
}
