//! Takeovers after a late or refused heartbeat or a lost HA carrier, and the same evidence from a running peer.

use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use integration::{Pair, router_running, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::NetChange;
use lab::link::LinkFault;
use lab::sandbox::Sandbox;
use lab::site::{Fault, RouterSpec};
use lab::sys::{FrameSender, MAX_SEND_BATCH};
use lab::topology::Side;
use lab::traffic::unix_nanos;
use nix::sys::signal::Signal;
use types::MacAddr;
use wire::liveness;

use crate::TANDEM_BINARY;
use crate::detection::{expect_no_takeover, one_second_vrrp_router, wait_for_liveness_probes};

pub(crate) const CASES: &[Case] = &[
    case!(crash_is_detected_by_the_closed_socket).mark_as_slow(),
    case!(power_loss_is_detected_by_the_lost_carrier),
    case!(power_loss_behind_a_switch_is_detected_by_unanswered_pings),
    case!(pulled_cable_of_a_stalled_node_causes_no_failover_while_its_kernel_answers),
    case!(flapping_ha_links_cause_no_failover_on_saturated_cores)
        .mark_as_slow()
        .run_alone(),
    case!(lan_host_that_floods_liveness_frames_causes_no_failover).mark_as_slow(),
];

/// The least time from the heartbeat timeout to a takeover without fast detection.
const ORDINARY_CONFIRMATION_NS: u64 = 75_000_000;
/// The time after which the standby has forgotten a gap in the heartbeats, and is the quickest to take over.
pub(crate) const DELAY_HISTORY: Duration = Duration::from_secs(11);

fn start_pair(sandbox: &Sandbox) -> Result<(Pair, Side)> {
    let (pair, active) = Pair::launch(sandbox, one_second_vrrp_router())?;
    wait_for_liveness_probes(&pair, active.other())?;
    Ok((pair, active))
}

/// Leaves only the direct HA link in a `node.toml`, and does not name its device.
fn keep_direct_ha_link(text: &str) -> String {
    let is_switched = |table: &&str| table.starts_with("[[ha-link]]\nname = \"ha0\"");
    let tables = text.split_inclusive("\n\n").filter(|it| !is_switched(it));
    tables.collect::<String>().replace("device = \"ha1\"\n", "")
}

/// Checks that `fail` leads to a takeover without the ordinary confirmation. Late heartbeats on a busy machine turn fast
/// detection off, so one of four attempts is enough.
fn expect_fast_takeover(
    sandbox: &Sandbox,
    spec: RouterSpec,
    fail: impl Fn(&Pair, Side) -> Result<()>,
) -> Result<()> {
    let (mut pair, mut active) = Pair::launch(sandbox, spec)?;
    if pair
        .log_tail(Member::Node(active), 1_000)
        .contains("gets no real-time priority")
    {
        println!("skipped: fast detection needs real-time priority");
        return Ok(());
    }
    for _ in 0..4 {
        let standby = active.other();
        wait_for_liveness_probes(&pair, standby)?;
        let failed_at = unix_nanos();
        fail(&pair, active)?;
        let timeline = wait::until("the takeover", || {
            let newest = pair.ha_status(standby)?.failovers.pop();
            Ok(newest.filter(|it| it.takeover_decided_ns >= Some(failed_at)))
        })?;
        let times = timeline
            .peer_loss_detected_ns
            .zip(timeline.takeover_decided_ns);
        let (detected_at, decided_at) = times.context("the timeline is incomplete")?;
        println!(
            "takeover after {:?}",
            Duration::from_nanos(decided_at.saturating_sub(failed_at))
        );
        if decided_at < detected_at + ORDINARY_CONFIRMATION_NS {
            return Ok(());
        }
        pair.kill(Member::Node(active))?;
        pair.power_on(active)?;
        sleep(DELAY_HISTORY);
        active = pair.wait_until_ready()?;
    }
    bail!("every takeover waited for the ordinary liveness probes")
}

fn crash_is_detected_by_the_closed_socket(sandbox: &Sandbox) -> Result<()> {
    let spec = one_second_vrrp_router().edit_node_toml(keep_direct_ha_link);
    expect_fast_takeover(sandbox, spec, |pair, active| {
        pair.signal(Member::Node(active), Signal::SIGKILL)
    })
}

fn halt(pair: &Pair, side: Side) -> Result<()> {
    pair.signal(Member::Node(side), Signal::SIGSTOP)?;
    pair.network.cut_all_node_links(side)?;
    Ok(())
}

fn power_loss_is_detected_by_the_lost_carrier(sandbox: &Sandbox) -> Result<()> {
    let spec = one_second_vrrp_router().edit_node_toml(keep_direct_ha_link);
    expect_fast_takeover(sandbox, spec, halt)
}

fn power_loss_behind_a_switch_is_detected_by_unanswered_pings(sandbox: &Sandbox) -> Result<()> {
    expect_fast_takeover(
        sandbox,
        one_second_vrrp_router().switched_ha_link_only(),
        halt,
    )
}

fn pulled_cable_of_a_stalled_node_causes_no_failover_while_its_kernel_answers(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, active) = start_pair(sandbox)?;
    pair.signal(Member::Node(active), Signal::SIGSTOP)?;
    pair.network
        .node(active)
        .host
        .apply(&[NetChange::Down("ha1")])?;
    sleep(Duration::from_millis(400));
    pair.signal(Member::Node(active), Signal::SIGCONT)?;
    expect_no_takeover(&pair, active.other())
}

/// Takes the standby's carrier from the direct HA link, and in every other round from both, for 5 to 320 ms.
fn flap_ha_links(pair: &Pair, active: Side) -> Result<()> {
    let (network, standby) = (&pair.network, active.other());
    let (host, port) = (
        &network.node(active).host,
        &network.node(standby).ha_switch_port,
    );
    for round in 0..28 {
        if round % 14 == 0 {
            sleep(DELAY_HISTORY);
        }
        if round % 2 == 0 {
            network.cut(standby, port, LinkFault::CarrierLoss)?;
        }
        host.apply(&[NetChange::Down("ha1")])?;
        sleep(Duration::from_millis(320 >> (round % 7)));
        host.apply(&[NetChange::Up("ha1")])?;
        network.restore(standby, port)?;
        sleep(Duration::from_millis(250));
    }
    expect_no_takeover(pair, standby)
}

/// Flaps the HA links while `threads` threads repeat `load`, for at most two minutes.
fn flap_ha_links_under(
    pair: &Pair,
    active: Side,
    threads: usize,
    load: impl Fn() + Sync,
) -> Result<()> {
    let (end, is_over) = (
        wait::monotonic_now() + Duration::from_mins(2),
        AtomicBool::new(false),
    );
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while wait::monotonic_now() < end && !is_over.load(Ordering::Relaxed) {
                    load();
                }
            });
        }
        let result = flap_ha_links(pair, active);
        is_over.store(true, Ordering::Relaxed);
        result
    })
}

fn flapping_ha_links_cause_no_failover_on_saturated_cores(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = start_pair(sandbox)?;
    let threads = 4 * std::thread::available_parallelism()?.get();
    flap_ha_links_under(&pair, active, threads, std::hint::spin_loop)
}

/// The host's frames share a socket with the probes and their replies, on both nodes.
fn lan_host_that_floods_liveness_frames_causes_no_failover(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = start_pair(sandbox)?;
    let sender = pair.network.client.run(|| FrameSender::open("lan0"))??;
    let mut frames = vec![Vec::new(); MAX_SEND_BATCH];
    for (incarnation, frame) in (0..).zip(&mut frames) {
        let message = liveness::Message {
            is_reply: incarnation % 2 == 0,
            request_was_broadcast: true,
            is_ipv6: false,
            is_realtime: true,
            vrid: 10,
            incarnation,
        };
        liveness::write(
            frame,
            MacAddr::BROADCAST,
            MacAddr([2, 0, 0, 0, 9, 9]),
            message,
        );
    }
    anyhow::ensure!(sender.send(&frames)? > 0, "the host cannot send");
    flap_ha_links_under(&pair, active, 1, || {
        let _dropped = sender.send(&frames);
        sleep(Duration::from_millis(10));
    })
}

/// Checks that flapping HA links move no role between this build and the `release` binary, whichever is active, and that
/// a crash of the release does.
pub(crate) fn check_ha_link_flaps_with_release(sandbox: &Sandbox, release: &str) -> Result<()> {
    let released = router_running(release).vrrp_interval_ms(1_000);
    let (mut pair, old) = Pair::launch(sandbox, released)?;
    let new = old.other();
    pair.set_executable(TANDEM_BINARY);
    pair.terminate(Member::Node(new))?;
    pair.start(Member::Node(new))?;
    pair.wait_until_ready()?;
    flap_ha_links(&pair, old)?;
    pair.wait_until_ready()?;
    pair.fail_over(old, Fault::Kill)?;
    pair.start_with_command(Member::Node(old), Command::new(release))?;
    pair.wait_until_ready()?;
    flap_ha_links(&pair, new)
}
