//! Rolling upgrades from the binary of the last release, under translated TCP and UDP traffic.

use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::release::THIRD_RELEASE;
use integration::{Pair, PairOptions, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::SERVER;
use lab::topology::{QuorumMode, Side};
use lab::traffic::{UdpProbe, unix_nanos};
use serde_json::Value;
use types::ClusterVersion;

use crate::TANDEM_BINARY;
use crate::fast_detection::check_ha_link_flaps_with_release;
use crate::support::{API_USER_SETTINGS, ECHO_PORT, TrafficLoad};

pub(crate) const CASES: &[Case] = &[
    case!(restarted_standby_can_take_over_as_soon_as_show_ha_reports_full_redundancy)
        .mark_as_slow(),
    Case::new(
        "upgrade_from_5876670c_with_a_witness_keeps_connections",
        |it| check_rolling_upgrade(it, QuorumMode::Witness),
    )
    .mark_as_slow()
    .run_alone(),
    Case::new(
        "upgrade_from_5876670c_without_a_witness_keeps_connections",
        |it| check_rolling_upgrade(it, QuorumMode::Freeze),
    )
    .mark_as_slow()
    .run_alone(),
    Case::new("ha_link_flaps_cause_no_failover_beside_5876670c", |it| {
        check_ha_link_flaps_with_release(it, &THIRD_RELEASE.binary_path()?)
    })
    .mark_as_slow(),
    case!(certificates_rotate_during_upgrade_from_5876670c).mark_as_slow(),
    Case::new(
        "upgrade_completes_if_node_a_is_killed_during_finalization",
        |it| check_kill_during_upgrade_finalize(it, Member::Node(Side::A)),
    )
    .mark_as_slow(),
    Case::new(
        "upgrade_completes_if_node_b_is_killed_during_finalization",
        |it| check_kill_during_upgrade_finalize(it, Member::Node(Side::B)),
    )
    .mark_as_slow(),
    Case::new(
        "upgrade_completes_if_the_witness_is_killed_during_finalization",
        |it| check_kill_during_upgrade_finalize(it, Member::Witness),
    )
    .mark_as_slow(),
];

pub(crate) const FINALIZE_UPGRADE_ARGS: &[&str] = &["cluster", "upgrade", "finalize"];

/// Checks that a restarted standby accepts a switchover as soon as `show ha` reports "protected" (full redundancy),
/// although its startup delay is longer than the session sync.
fn restarted_standby_can_take_over_as_soon_as_show_ha_reports_full_redundancy(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = Pair::start_all(
        sandbox,
        TANDEM_BINARY,
        PairOptions {
            vrrp_interval_ms: 1_000,
            ..PairOptions::default()
        },
    )?;
    let standby = active.other();
    pair.terminate(Member::Node(standby))?;
    pair.start(Member::Node(standby))?;
    pair.wait_for_ha_verdict(standby, "protected")?;
    pair.wait_for_ha_verdict(active, "protected")?;
    pair.run_cli(active, &["request", "ha", "switchover"])?
        .expect_success("is active")
}

fn check_rolling_upgrade(sandbox: &Sandbox, quorum_mode: QuorumMode) -> Result<()> {
    let (mut pair, first, mut load) = start_pair_on_release(sandbox, quorum_mode)?;
    let second = first.other();
    let probe = UdpProbe::start(
        &pair.network.client,
        (SERVER, ECHO_PORT).into(),
        Duration::from_millis(1),
    )?;
    let samples = wait::until("metric samples", || Ok(Some(metric_samples(&pair, first)?)))?;

    restart_with_binary(&mut pair, Member::Node(second), TANDEM_BINARY, &mut load)?;
    expect_finalize_blocked_by(&pair, second, Member::Node(first))?;
    switch_over(&mut pair, first, &mut load)?;
    pair.commit_settings(second, &["tenant mixed-builds"])?;
    let newer = "config authority host printer mac-address 02:00:00:00:00:01";
    pair.run_cli(second, &["shell", newer, "commit"])?
        .expect_exit(1, &["needs cluster version 18"])?;

    // Roll back, onto the store that the new build has written.
    switch_over(&mut pair, second, &mut load)?;
    restart_with_binary(
        &mut pair,
        Member::Node(second),
        &THIRD_RELEASE.binary_path()?,
        &mut load,
    )?;
    switch_over(&mut pair, first, &mut load)?;
    let records = pair.config_history_and_events(second)?;

    restart_with_binary(&mut pair, Member::Node(first), TANDEM_BINARY, &mut load)?;
    switch_over(&mut pair, second, &mut load)?;
    restart_with_binary(&mut pair, Member::Node(second), TANDEM_BINARY, &mut load)?;
    if quorum_mode == QuorumMode::Witness {
        expect_finalize_blocked_by(&pair, first, Member::Witness)?;
        restart_with_binary(&mut pair, Member::Witness, TANDEM_BINARY, &mut load)?;
    }
    pair.wait_for_cluster_version(THIRD_RELEASE.cluster_version)?;
    pair.run_cli(first, FINALIZE_UPGRADE_ARGS)?
        .expect_success("No upgrade is in progress")?;
    switch_over(&mut pair, first, &mut load)?;

    let end = unix_nanos();
    load.wait_until_flowing()?;
    let report = probe.stop().report_between(0, end);
    println!("{} of {} probe packets lost", report.lost, report.sent);
    load.stop_and_verify()?;

    check_data_survives_full_restart(&mut pair, quorum_mode, &records)?;
    let after = metric_samples(&pair, first)?;
    ensure!(
        samples.iter().all(|it| after.contains(it)),
        "{samples:?} became {after:?}"
    );
    Ok(())
}

/// Checks that both nodes can rotate their certificates at each step of an upgrade and of a rollback.
fn certificates_rotate_during_upgrade_from_5876670c(sandbox: &Sandbox) -> Result<()> {
    let old = THIRD_RELEASE.binary_path()?;
    let mut pair = Pair::bootstrap_first_node(sandbox, &old)?;
    pair.join_second_node()?;
    let mut load = TrafficLoad::start(&pair, 5)?;
    for (side, program) in [
        (Side::B, TANDEM_BINARY),
        (Side::A, TANDEM_BINARY),
        (Side::B, old.as_str()),
    ] {
        restart_with_binary(&mut pair, Member::Node(side), program, &mut load)?;
        for side in Side::BOTH {
            pair.run_cli(side, &["cluster", "rotate"])?
                .expect_exit(0, &[])?;
        }
    }
    wait_until_healthy(&mut pair, &mut load)?;
    load.stop_and_verify()
}

/// Kills `victim` as soon as any member stores the new cluster version, and checks that the upgrade can still be
/// finalized.
fn check_kill_during_upgrade_finalize(sandbox: &Sandbox, victim: Member) -> Result<()> {
    let (mut pair, active, mut load) = start_pair_on_release(sandbox, QuorumMode::Witness)?;
    let records = pair.config_history_and_events(active)?;
    for member in Member::ALL {
        restart_with_binary(&mut pair, member, TANDEM_BINARY, &mut load)?;
    }
    let mut command = pair.cli_command(FINALIZE_UPGRADE_ARGS);
    let mut client = command
        .arg("--socket")
        .arg(pair.api_socket(Side::A))
        .stdout(Stdio::null())
        .spawn()?;
    let markers = Member::ALL.map(|it| pair.member_dir(it).join("data/control/cluster-version"));
    let deadline = wait::monotonic_now() + wait::WAIT_TIMEOUT;
    let raised = format!("{}\n", ClusterVersion::NEWEST_SUPPORTED);
    let is_raised = |marker| std::fs::read_to_string(marker).is_ok_and(|it| it == raised);
    while !markers.iter().any(is_raised) {
        ensure!(
            wait::monotonic_now() < deadline,
            "finalization did not begin"
        );
        std::thread::sleep(Duration::from_micros(50));
    }
    pair.kill(victim)?;
    client.wait()?;
    load.wait_until_flowing()?;
    pair.start(victim)?;
    let active = pair.wait_until_ready()?;
    pair.run_cli(active, FINALIZE_UPGRADE_ARGS)?
        .expect_success("No upgrade is in progress")?;
    load.wait_until_flowing()?;
    load.stop_and_verify()?;
    check_data_survives_full_restart(&mut pair, QuorumMode::Witness, &records)
}

fn expect_finalize_blocked_by(pair: &Pair, side: Side, old: Member) -> Result<()> {
    pair.run_cli(side, FINALIZE_UPGRADE_ARGS)?
        .expect_exit(1, &[&format!("upgrade member {}", old.name())])
}

fn start_pair_on_release(
    sandbox: &Sandbox,
    quorum_mode: QuorumMode,
) -> Result<(Pair, Side, TrafficLoad)> {
    let (mut pair, active) = Pair::start_all(
        sandbox,
        &THIRD_RELEASE.binary_path()?,
        PairOptions {
            quorum_mode,
            ..PairOptions::default()
        },
    )?;
    pair.commit_settings(active, API_USER_SETTINGS)?;
    pair.set_executable(TANDEM_BINARY);
    let load = TrafficLoad::start(&pair, 20)?;
    pair.wait_for_replication(load.session_count())?;
    Ok((pair, active, load))
}

/// Restarts `member` with another binary.
fn restart_with_binary(
    pair: &mut Pair,
    member: Member,
    program: &str,
    load: &mut TrafficLoad,
) -> Result<()> {
    pair.terminate(member)?;
    pair.start_with_command(member, Command::new(program))?;
    wait::until_true("the member to listen", || {
        Ok(member != Member::Witness || pair.log_tail(member, 1).contains("witness votes"))
    })?;
    wait_until_healthy(pair, load)
}

fn switch_over(pair: &mut Pair, active: Side, load: &mut TrafficLoad) -> Result<()> {
    pair.run_cli(active, &["request", "ha", "switchover"])?
        .expect_exit(0, &[])?;
    wait_until_healthy(pair, load)
}

/// Waits until `show ha` on both nodes reports "protected" (full redundancy), and checks that existing connections work
/// and new ones are replicated.
fn wait_until_healthy(pair: &mut Pair, load: &mut TrafficLoad) -> Result<()> {
    pair.wait_until_ready()?;
    load.open_connections(pair, 2)?;
    pair.wait_for_replication(load.session_count())?;
    for side in Side::BOTH {
        pair.wait_for_ha_verdict(side, "protected")?;
    }
    load.wait_until_flowing()
}

/// Kills all members of a finalized cluster, starts them, and checks what they have stored.
pub(crate) fn check_data_survives_full_restart(
    pair: &mut Pair,
    quorum_mode: QuorumMode,
    records: &[Value],
) -> Result<()> {
    for member in quorum_mode.members() {
        pair.kill(*member)?;
    }
    for member in quorum_mode.members() {
        pair.start(*member)?;
    }
    pair.wait_until_ready()?;
    pair.expect_no_damaged_or_old_store()?;
    pair.wait_for_cluster_version(ClusterVersion::NEWEST_SUPPORTED)?;
    pair.wait_for_config_and_events(records)
}

fn metric_samples(pair: &Pair, side: Side) -> Result<Vec<Value>> {
    let view = format!(
        "stats ha node active --since 10m --points 2000 --node {}",
        side.name()
    );
    let series = pair.show_nonempty_array(side, &view, "series")?;
    let points = series.first().and_then(|it| it.get("points")?.as_array());
    points
        .filter(|it| !it.is_empty())
        .cloned()
        .context("no samples")
}
