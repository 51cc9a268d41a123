//! One demo round: kills the active node, measures the takeover and restarts the node.

use std::time::Duration;

use anyhow::Context as _;
use serde::Serialize;

use crate::load::TrafficLoad;
use crate::observe::FailoverTimeline;
use crate::progress::Progress;
use crate::site::{Fault, Site};
use crate::topology::Side;
use crate::traffic::timeline::nanos_to_millis;
use crate::traffic::{PingReport, ProbeReport, TcpReport};
use crate::wait::{WAIT_TIMEOUT, monotonic_now};

/// Pause before a failure, which shows the machine's background packet loss.
const PAUSE_BEFORE_NODE_FAILURE: Duration = Duration::from_millis(500);
/// The measurements of one demo failover.
#[derive(Clone, Debug, Serialize)]
pub(super) struct DemoRound {
    #[serde(rename = "round")]
    pub(super) number: u8,
    /// The node that was killed.
    pub(super) killed: &'static str,
    /// The node that took over.
    pub(super) survivor: &'static str,
    pub(super) tcp: TcpReport,
    /// The number of TCP connections that exchanged a data block after the failure.
    pub(super) tcp_proven: u64,
    pub(super) udp: ProbeReport,
    pub(super) ping_v4: PingReport,
    pub(super) ping_v6: PingReport,
    /// Whether the UDP session and both pings were answered after the failure.
    pub(super) answered: [bool; 3],
    pub(super) sessions: SessionCounts,
    pub(super) phases_ms: TakeoverPhases,
    /// The takeover reason that the surviving node reported.
    pub(super) cause: String,
    /// The time from the killed node's restart until it was ready, if it was restarted.
    pub(super) return_ms: Option<f64>,
}

/// The session counts of the nodes before and after a failover.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct SessionCounts {
    /// Sessions on the active node before the failure.
    pub(super) active_before: u64,
    /// Sessions on the standby before the failure.
    pub(super) standby_before: u64,
    /// Sessions on the surviving node after the failure.
    pub(super) after: u64,
}

/// Milliseconds from the failure to each takeover phase, or `None` if a phase was not reported.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct TakeoverPhases {
    pub(super) detect: Option<f64>,
    pub(super) decide: Option<f64>,
    pub(super) program: Option<f64>,
    pub(super) announce: Option<f64>,
    pub(super) first_packet: Option<f64>,
}

/// Runs one round: kills the active node and measures the effect on the traffic.
pub(super) fn run_round(
    site: &mut Site,
    traffic: &TrafficLoad,
    number: u8,
    progress: &Progress,
) -> anyhow::Result<DemoRound> {
    let active = site.wait_until_ready()?;
    let [before, copies] =
        site.wait_for_session_count(traffic.expected_session_count(), WAIT_TIMEOUT)?;
    std::thread::sleep(PAUSE_BEFORE_NODE_FAILURE);
    progress.print_step(&format!(
        "round {number}: node {} is active; SIGKILL and all its links cut",
        active.name()
    ));
    let outage = site.fail_under(traffic, active, Fault::PowerCut)?;
    let failed_at = outage.failed_at_ns;
    let survivor = active.other();
    let view = site
        .ha_status(survivor)
        .context("the surviving node does not answer")?;
    let timeline = latest_failover_if_new(&view.failovers, &copies.failovers);
    let [
        (udp, udp_answered),
        _,
        (ping_v4, v4_answered),
        (ping_v6, v6_answered),
    ] = outage.probes;
    Ok(DemoRound {
        number,
        killed: active.name(),
        survivor: survivor.name(),
        tcp: outage.tcp,
        tcp_proven: outage.tcp_survivors,
        udp,
        ping_v4,
        ping_v6,
        answered: [udp_answered, v4_answered, v6_answered],
        sessions: SessionCounts {
            active_before: before.installed_session_count,
            standby_before: copies.installed_session_count,
            after: view.installed_session_count,
        },
        phases_ms: timeline
            .map_or_default(|timeline| TakeoverPhases::relative_to_failure(failed_at, timeline)),
        cause: timeline.map_or_default(|timeline| timeline.cause.clone()),
        return_ms: None,
    })
}

/// Restarts the node that the last round killed, and waits until it is ready.
pub(super) fn restart_killed_node(
    site: &mut Site,
    rounds: &mut [DemoRound],
    progress: &Progress,
) -> anyhow::Result<()> {
    let Some(round) = rounds.last_mut() else {
        return Ok(());
    };
    let dead = if round.killed == Side::A.name() {
        Side::A
    } else {
        Side::B
    };
    progress.print_step(&format!(
        "restoring node {}: links up, process started",
        dead.name()
    ));
    let started = monotonic_now();
    site.repair(dead, Fault::PowerCut)?;
    site.wait_until_ready()?;
    let took = monotonic_now().saturating_sub(started);
    round.return_ms = Some(nanos_to_millis(
        u64::try_from(took.as_nanos()).unwrap_or(u64::MAX),
    ));
    progress.print_step(&format!(
        "node {} is ready after {:.1} s",
        dead.name(),
        took.as_secs_f64()
    ));
    Ok(())
}

/// The newest failover timeline, unless it is already the last one in `before`.
fn latest_failover_if_new<'a>(
    timelines: &'a [FailoverTimeline],
    before: &[FailoverTimeline],
) -> Option<&'a FailoverTimeline> {
    let newest = timelines.last()?;
    (before.last() != Some(newest)).then_some(newest)
}

impl TakeoverPhases {
    fn relative_to_failure(failed_at: u64, timeline: &FailoverTimeline) -> Self {
        // A phase that precedes the failure belongs to another failover, and is shown as zero.
        let since = |moment: Option<u64>| Some(nanos_to_millis(moment?.saturating_sub(failed_at)));
        Self {
            detect: since(timeline.peer_loss_detected_ns),
            decide: since(timeline.takeover_decided_ns),
            program: since(timeline.data_plane_activated_ns),
            announce: since(timeline.addresses_announced_ns),
            first_packet: since(timeline.first_packet_ns),
        }
    }

    /// The takeover phases in order, with their labels.
    pub(super) fn labelled_phase_times_ms(&self) -> [(&'static str, Option<f64>); 5] {
        [
            ("loss detected", self.detect),
            ("takeover decided, new epoch", self.decide),
            ("session processors activated", self.program),
            ("first packet forwarded", self.first_packet),
            ("addresses announced (ARP, ND)", self.announce),
        ]
    }
}
