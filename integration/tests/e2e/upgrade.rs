//! Rolling upgrades from the binary of each release, under translated TCP and UDP traffic.

use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::release::{FIRST, Release, SECOND};
use integration::{Pair, PairOptions, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::SERVER;
use lab::topology::{QuorumMode, Side};
use lab::traffic::{UdpProbe, unix_nanos};
use serde_json::Value;
use types::ClusterVersion;

use crate::TANDEM;
use crate::support::{ECHO_PORT, Load, USER};

pub(crate) const CASES: &[Case] = &[
    case!(a_restarted_standby_takes_over_as_soon_as_the_pair_is_protected).slow(),
    Case::new("from_3e872bf7_with_a_witness", |it| {
        rolling_upgrade(it, FIRST, QuorumMode::Witness)
    })
    .slow()
    .exclusive(),
    Case::new("from_3e872bf7_without_a_witness", |it| {
        rolling_upgrade(it, FIRST, QuorumMode::Freeze)
    })
    .slow()
    .exclusive(),
    Case::new("from_dae33d6f_with_a_witness", |it| {
        rolling_upgrade(it, SECOND, QuorumMode::Witness)
    })
    .slow()
    .exclusive(),
    Case::new("from_dae33d6f_without_a_witness", |it| {
        rolling_upgrade(it, SECOND, QuorumMode::Freeze)
    })
    .slow()
    .exclusive(),
    Case::new("from_3e872bf7_with_certificates", |it| {
        with_certificates(it, FIRST)
    })
    .slow(),
    Case::new("from_dae33d6f_with_certificates", |it| {
        with_certificates(it, SECOND)
    })
    .slow(),
    Case::new("node_a_is_killed_during_finalization", |it| {
        killed(it, Member::Node(Side::A))
    })
    .slow(),
    Case::new("node_b_is_killed_during_finalization", |it| {
        killed(it, Member::Node(Side::B))
    })
    .slow(),
    Case::new("the_witness_is_killed_during_finalization", |it| {
        killed(it, Member::Witness)
    })
    .slow(),
];

pub(crate) const FINALIZE: &[&str] = &["cluster", "upgrade", "finalize"];

/// At the default advertisement interval, the hold time after startup outlasts the session sync.
fn a_restarted_standby_takes_over_as_soon_as_the_pair_is_protected(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = Pair::start_all(
        sandbox,
        TANDEM,
        PairOptions {
            advertisement_ms: 1_000,
            ..PairOptions::default()
        },
    )?;
    let standby = active.other();
    pair.terminate(Member::Node(standby))?;
    pair.start(Member::Node(standby))?;
    pair.wait_for_verdict(standby, "protected")?;
    pair.wait_for_verdict(active, "protected")?;
    pair.run_cli(active, &["request", "ha", "switchover"])?
        .expect_success("is active")
}

fn rolling_upgrade(sandbox: &Sandbox, release: Release, arbiter: QuorumMode) -> Result<()> {
    let (mut pair, first, mut load) = released_pair(sandbox, release, arbiter)?;
    let second = first.other();
    let probe = UdpProbe::start(
        &pair.network.client,
        (SERVER, ECHO_PORT).into(),
        Duration::from_millis(1),
    )?;
    let samples = wait::until("metric samples", || Ok(Some(metric_samples(&pair, first)?)))?;

    if release == FIRST {
        pair.run_cli(first, FINALIZE)?
            .expect_exit(1, &["older build"])?;
    }
    install(&mut pair, Member::Node(second), TANDEM, &mut load)?;
    finalization_awaits(&pair, second, release, Member::Node(first))?;
    switch_over(&mut pair, first, &mut load)?;
    pair.configure(second, &["tenant mixed-builds"])?;
    commit_version_15_setting(&pair, second, release)?;

    // Roll back, onto the store that the new build has written.
    switch_over(&mut pair, second, &mut load)?;
    install(
        &mut pair,
        Member::Node(second),
        &release.program()?,
        &mut load,
    )?;
    switch_over(&mut pair, first, &mut load)?;
    let records = pair.stored_records(second)?;

    install(&mut pair, Member::Node(first), TANDEM, &mut load)?;
    switch_over(&mut pair, second, &mut load)?;
    install(&mut pair, Member::Node(second), TANDEM, &mut load)?;
    if arbiter == QuorumMode::Witness {
        finalization_awaits(&pair, first, release, Member::Witness)?;
        install(&mut pair, Member::Witness, TANDEM, &mut load)?;
    }
    pair.has_cluster_version(release.version)?;
    pair.run_cli(first, FINALIZE)?
        .expect_success("No upgrade is in progress")?;
    switch_over(&mut pair, first, &mut load)?;

    let end = unix_nanos();
    load.wait_until_flowing()?;
    let report = probe.stop().window(0, end);
    println!("{} of {} probe packets lost", report.lost, report.sent);
    load.stop_and_verify()?;

    cold_start(&mut pair, arbiter, &records)?;
    let after = metric_samples(&pair, first)?;
    ensure!(
        samples.iter().all(|it| after.contains(it)),
        "{samples:?} became {after:?}"
    );
    Ok(())
}

/// Each node renews its certificate in a mixed pair, which then survives an upgrade and a rollback.
fn with_certificates(sandbox: &Sandbox, release: Release) -> Result<()> {
    let old = release.program()?;
    let mut pair = Pair::bootstrapped(sandbox, &old)?;
    pair.join_second_node()?;
    let mut load = Load::start(&pair, 5)?;
    for (side, program) in [
        (Side::B, TANDEM),
        (Side::A, TANDEM),
        (Side::B, old.as_str()),
    ] {
        install(&mut pair, Member::Node(side), program, &mut load)?;
        for side in Side::BOTH {
            pair.run_cli(side, &["cluster", "rotate"])?
                .expect_exit(0, &[])?;
        }
    }
    settle(&mut pair, &mut load)?;
    load.stop_and_verify()
}

/// Kills `victim` when the first member begins to store the new version.
fn killed(sandbox: &Sandbox, victim: Member) -> Result<()> {
    let (mut pair, active, mut load) = released_pair(sandbox, FIRST, QuorumMode::Witness)?;
    let records = pair.stored_records(active)?;
    for member in Member::ALL {
        install(&mut pair, member, TANDEM, &mut load)?;
    }
    let mut command = pair.client(FINALIZE);
    let mut client = command
        .arg("--socket")
        .arg(pair.socket(Side::A))
        .stdout(Stdio::null())
        .spawn()?;
    let markers = Member::ALL.map(|it| pair.home(it).join("data/control/cluster-version"));
    let deadline = wait::now() + wait::WAIT_TIMEOUT;
    while !markers.iter().any(|it| it.exists()) {
        ensure!(wait::now() < deadline, "finalization did not begin");
        std::thread::sleep(Duration::from_micros(50));
    }
    pair.kill(victim)?;
    client.wait()?;
    load.wait_until_flowing()?;
    pair.start(victim)?;
    let active = pair.wait_until_ready()?;
    pair.run_cli(active, FINALIZE)?
        .expect_success("No upgrade is in progress")?;
    load.wait_until_flowing()?;
    load.stop_and_verify()?;
    cold_start(&mut pair, QuorumMode::Witness, &records)
}

/// Finalization names the member that still runs `release`, unless that release has the newest version.
fn finalization_awaits(pair: &Pair, side: Side, release: Release, old: Member) -> Result<()> {
    let printed = pair.run_cli(side, FINALIZE)?;
    if release.version == ClusterVersion::NEWEST {
        return printed.expect_success("No upgrade is in progress");
    }
    printed.expect_exit(1, &[&format!("upgrade member {}", old.name())])
}

/// A mixed cluster accepts a setting only if `release` supports it.
fn commit_version_15_setting(pair: &Pair, side: Side, release: Release) -> Result<()> {
    let setting = "config authority router pair sessions max-sessions 5000";
    let printed = pair.run_cli(side, &["shell", setting, "commit"])?;
    if release.version < ClusterVersion::V15 {
        return printed.expect_exit(1, &["needs cluster version 15"]);
    }
    printed.expect_success("is committed")
}

fn released_pair(
    sandbox: &Sandbox,
    release: Release,
    quorum_mode: QuorumMode,
) -> Result<(Pair, Side, Load)> {
    let (mut pair, active) = Pair::start_all(
        sandbox,
        &release.program()?,
        PairOptions {
            quorum_mode,
            ..PairOptions::default()
        },
    )?;
    pair.configure(active, USER)?;
    pair.use_program(TANDEM);
    let load = Load::start(&pair, 20)?;
    pair.wait_for_replication(load.sessions())?;
    Ok((pair, active, load))
}

/// Restarts `member` with another binary.
fn install(pair: &mut Pair, member: Member, program: &str, load: &mut Load) -> Result<()> {
    pair.terminate(member)?;
    pair.start_with_command(member, Command::new(program))?;
    wait::until_true("the member to listen", || {
        Ok(member != Member::Witness || pair.log_tail(member, 1).contains("witness votes"))
    })?;
    settle(pair, load)
}

fn switch_over(pair: &mut Pair, active: Side, load: &mut Load) -> Result<()> {
    pair.run_cli(active, &["request", "ha", "switchover"])?
        .expect_exit(0, &[])?;
    settle(pair, load)
}

/// Waits for a protected pair, and checks that old connections work and new ones replicate.
fn settle(pair: &mut Pair, load: &mut Load) -> Result<()> {
    pair.wait_until_ready()?;
    load.open(pair, 2)?;
    pair.wait_for_replication(load.sessions())?;
    for side in Side::BOTH {
        pair.wait_for_verdict(side, "protected")?;
    }
    load.wait_until_flowing()
}

/// Kills all members of a finalized cluster, starts them, and checks what they have stored.
pub(crate) fn cold_start(pair: &mut Pair, arbiter: QuorumMode, records: &[Value]) -> Result<()> {
    for member in arbiter.members() {
        pair.kill(*member)?;
    }
    for member in arbiter.members() {
        pair.start(*member)?;
    }
    pair.wait_until_ready()?;
    pair.kept_its_stores()?;
    pair.has_cluster_version(ClusterVersion::NEWEST)?;
    pair.has_records(records)
}

fn metric_samples(pair: &Pair, side: Side) -> Result<Vec<Value>> {
    let view = format!(
        "stats ha node active --since 10m --points 2000 --node {}",
        side.name()
    );
    let series = pair.list(side, &view, "series")?;
    let points = series.first().and_then(|it| it.get("points")?.as_array());
    points
        .filter(|it| !it.is_empty())
        .cloned()
        .context("no samples")
}
