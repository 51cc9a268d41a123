//! Builds the demo's network and cluster and waits for readiness. A timeout reports each node's state.

use std::time::Duration;

use anyhow::{Context as _, bail};
use runtime::Clock;

use super::Deployment;
use crate::cluster::{Cluster, Member};
use crate::host::UnknownUnicastPolicy;
use crate::observe::HaView;
use crate::progress::Progress;
use crate::sandbox::Sandbox;
use crate::topology::files::{self, SiteOptions};
use crate::topology::{PairNetwork, Side};

/// Time limit for the cluster to become ready, at startup and after a node restarts.
pub const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval between status queries of a node. Each query starts a CLI process.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The lab network and the cluster that runs in it.
#[derive(Debug)]
pub struct Testbed {
    /// The network and the member processes.
    pub cluster: Cluster,
    /// The clock for deadlines.
    pub clock: Clock,
    /// Whether the testbed runs one router with two nodes, or two independent routers.
    pub deployment: Deployment,
    /// The number of takeovers, as encoded in the last epoch that both nodes reported.
    pub takeovers_so_far: u64,
}

impl Testbed {
    /// Builds the network and starts all members.
    pub fn build(
        sandbox: &Sandbox,
        options: SiteOptions,
        clock: Clock,
        progress: &Progress,
    ) -> anyhow::Result<Self> {
        Self::build_with_unknown_unicast(
            UnknownUnicastPolicy::Block,
            sandbox,
            options,
            clock,
            progress,
        )
    }

    /// Builds the network and starts all members. `unknown` sets how the switches handle unknown unicast frames.
    pub fn build_with_unknown_unicast(
        unknown: UnknownUnicastPolicy,
        sandbox: &Sandbox,
        options: SiteOptions,
        clock: Clock,
        progress: &Progress,
    ) -> anyhow::Result<Self> {
        progress
            .print_step("building the lab: client, server, three switches, two nodes, a witness");
        let network = PairNetwork::build_with_unknown_unicast(unknown)?;
        let files =
            |member: Member, home: &std::path::Path| files::member_files(member, home, options);
        for member in Member::ALL {
            // Remove the state of an earlier testbed, whose committed configuration would override the files.
            let data = sandbox.directory().join(member.name()).join("data");
            if data.exists() {
                std::fs::remove_dir_all(data)?;
            }
        }
        let mut cluster = Cluster::create_without_starting(
            network,
            sandbox.program(),
            sandbox.directory(),
            files,
        )?;
        progress.print_step("starting the witness and both nodes");
        for member in Member::ALL {
            cluster.start(member)?;
        }
        Ok(Self {
            cluster,
            clock,
            deployment: Deployment::DualNode,
            takeovers_so_far: 0,
        })
    }

    /// Waits until one node is active, the other is standby and the cluster tolerates the loss of any member. Returns
    /// the active side.
    pub fn wait_until_ready(&mut self, progress: &Progress) -> anyhow::Result<Side> {
        self.wait_until_ready_within(READY_TIMEOUT, progress)
    }

    /// Waits up to `time_limit` until one node is active, the other is standby and the cluster tolerates the loss of
    /// any member. Returns the active side.
    pub fn wait_until_ready_within(
        &mut self,
        time_limit: Duration,
        progress: &Progress,
    ) -> anyhow::Result<Side> {
        let is_whole = match self.deployment {
            Deployment::DualNode => HaView::is_fully_redundant,
            Deployment::DualRouter => |view: &HaView| view.ready_to_be_active,
        };
        self.poll_ha_status(time_limit, progress, |views| {
            let active = Side::BOTH
                .into_iter()
                .find(|side| view_of_side(views, *side).is_active())?;
            let standby = view_of_side(views, active.other());
            let whole = is_whole(view_of_side(views, active)) && is_whole(standby);
            (whole && !standby.is_active()).then_some(active)
        })
    }

    /// Waits until the active node has at least `sessions` sessions and, in a dual-node cluster, the standby has
    /// replicated them all.
    pub fn wait_for_replication(
        &mut self,
        active: Side,
        sessions: u64,
        time_limit: Duration,
        progress: &Progress,
    ) -> anyhow::Result<[HaView; 2]> {
        let gets_none = self.deployment == Deployment::DualRouter;
        self.poll_ha_status(time_limit, progress, |views| {
            let (active, standby) = (
                view_of_side(views, active),
                view_of_side(views, active.other()),
            );
            let same = active.installed_session_count >= sessions
                && (gets_none || standby.installed_session_count >= active.installed_session_count);
            (same && standby.ready_to_be_active).then(|| views.clone())
        })
    }

    /// Waits until both nodes report the same epoch, and fails if it is lower than the previous one.
    pub fn wait_for_same_epoch(&mut self, progress: &Progress) -> anyhow::Result<()> {
        if self.deployment == Deployment::DualRouter {
            return Ok(());
        }
        let same = |[a, b]: &[HaView; 2]| (a.epoch == b.epoch).then(|| a.epoch.clone());
        let epoch = self.poll_ha_status(READY_TIMEOUT, progress, same)?;
        let count = epoch.split('.').next().unwrap_or_default().parse()?;
        let before = std::mem::replace(&mut self.takeovers_so_far, count);
        anyhow::ensure!(
            count >= before,
            "the epoch decreased from {before} to {epoch}"
        );
        Ok(())
    }

    /// Polls the HA status of both nodes until `wanted` returns a value.
    fn poll_ha_status<T>(
        &mut self,
        time_limit: Duration,
        progress: &Progress,
        wanted: impl Fn(&[HaView; 2]) -> Option<T>,
    ) -> anyhow::Result<T> {
        let deadline = self.clock.now() + time_limit;
        loop {
            self.cluster.check_running()?;
            let answers = Side::BOTH.map(|side| self.cluster.ha_status(side));
            let summary = summarize_ha_status(&answers);
            progress.set_spinner_message(&summary);
            if let [Ok(a), Ok(b)] = answers
                && let Some(found) = wanted(&[a, b])
            {
                return Ok(found);
            }
            if self.clock.now() >= deadline {
                bail!("the nodes did not become ready within {time_limit:?}: {summary}");
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Queries the HA status of one node; works while the other is down.
    pub fn ha_status(&self, side: Side) -> anyhow::Result<HaView> {
        self.cluster
            .ha_status(side)
            .with_context(|| format!("node {}", side.name()))
    }
}

fn view_of_side(views: &[HaView; 2], side: Side) -> &HaView {
    let [a, b] = views;
    match side {
        Side::A => a,
        Side::B => b,
    }
}

/// Summarises the HA status of both nodes in one line.
fn summarize_ha_status(answers: &[Result<HaView, crate::observe::ObserveError>; 2]) -> String {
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
