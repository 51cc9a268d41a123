//! Cases in which wall clocks are wrong, or the standby's copy of the WAN lease expires.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use integration::sockets::transfer_bulk;
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::Side;

use super::client::{UPLINK, connect, lease};
use super::server::POOL;
use super::{join, prepare, program, shows};

const HOUR: i64 = 3_600;

/// Sets the error of a node's wall clock. A running node sees it within a second.
pub(super) fn set_clock(pair: &Pair, side: Side, seconds: i64) -> Result<()> {
    let home = pair.home(Member::Node(side));
    fs::write(home.join("faketime.next"), format!("{seconds:+}\n"))?;
    Ok(fs::rename(
        home.join("faketime.next"),
        home.join("faketime"),
    )?)
}

/// Starts a node under libfaketime.
pub(super) fn boot(pair: &mut Pair, side: Side, seconds: i64) -> Result<()> {
    let library = format!(
        "/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1",
        std::env::consts::ARCH
    );
    ensure!(fs::exists(&library)?, "install the package libfaketime");
    set_clock(pair, side, seconds)?;
    let mut command = Command::new(program());
    command
        .env("LD_PRELOAD", library)
        .env(
            "FAKETIME_TIMESTAMP_FILE",
            pair.home(Member::Node(side)).join("faketime"),
        )
        .envs(
            ["CACHE_DURATION", "DONT_FAKE_MONOTONIC", "DISABLE_SHM"]
                .map(|it| (format!("FAKETIME_{it}"), "1")),
        );
    pair.start_with_command(Member::Node(side), command)
}

fn boot_all(pair: &mut Pair) -> Result<Side> {
    pair.start(Member::Witness)?;
    Side::BOTH
        .into_iter()
        .try_for_each(|side| boot(pair, side, 0))?;
    pair.wait_until_ready()
}

/// The seconds that a node shows as left on the first lease in `list`.
fn remaining(pair: &Pair, side: Side, list: &str) -> Result<i64> {
    let leases = pair.list(side, "dhcp", list)?;
    let ends_ms = leases
        .first()
        .and_then(|it| it.get("expires_unix_ms")?.as_i64());
    let now_ms = pair
        .show(side, "ha")?
        .get("unix_ms")
        .and_then(serde_json::Value::as_i64);
    Ok((ends_ms.context("no lease")? - now_ms.context("no time")?) / 1_000)
}

/// Waits for two renewals, of which the second is certain to follow a change of the clocks.
fn renews(pair: &Pair) -> Result<()> {
    let log = pair
        .directory()
        .join(format!("dnsmasq-{}.log", pair.network.server.name()));
    let count = || fs::read_to_string(&log).map(|it| it.matches("DHCPACK").count());
    let before = count()?;
    wait::until_true("two renewals", || Ok(count()? >= before + 2))
}

pub(super) fn clock_steps_change_no_lease(sandbox: &Sandbox) -> Result<()> {
    let mut pair = prepare(
        sandbox,
        &[UPLINK, POOL, "SERVER max-lease-time 3600"].concat(),
        "",
    )?;
    let _provider = lease(&pair, 50)?;
    let active = boot_all(&mut pair)?;
    let (mut client, mut server) = connect(&pair, active, 50)?;
    let (desk, _host) = join(&pair, "lan", "desk")?;
    desk.address()?;
    pair.wait_for_replication(1)?;
    let has_an_hour = |pair: &Pair, side, list| {
        wait::until_true("about an hour to remain", || {
            let seconds = remaining(pair, side, list)?;
            ensure!(
                (HOUR - 300..HOUR + 5).contains(&seconds),
                "{list}: {seconds} s"
            );
            Ok(true)
        })
    };
    for (ahead, right) in [(active, active.other()), (active.other(), active)] {
        set_clock(&pair, ahead, 48 * HOUR)?;
        set_clock(&pair, right, 0)?;
        renews(&pair)?;
        for side in Side::BOTH {
            has_an_hour(&pair, side, "clients")?;
            has_an_hour(&pair, side, "leases")?;
        }
    }
    pair.fail(active)?;
    transfer_bulk(&mut client, &mut server)?;
    for years in [11, -50, 0] {
        pair.kill(Member::Node(active.other()))?;
        boot(&mut pair, active.other(), years * 8_766 * HOUR)?;
        has_an_hour(&pair, active.other(), "clients")?;
        has_an_hour(&pair, active.other(), "leases")?;
    }
    Ok(())
}

pub(super) fn an_expired_copy_of_the_wan_lease_keeps_its_sessions(sandbox: &Sandbox) -> Result<()> {
    let mut pair = prepare(sandbox, UPLINK, "")?;
    let provider = lease(&pair, 50)?;
    let active = boot_all(&mut pair)?;
    let standby = active.other();
    let (mut client, mut server) = connect(&pair, active, 50)?;
    drop(provider);
    wait::until_true("an unanswered renewal", || {
        Ok(remaining(&pair, active, "clients")? < HOUR - 5)
    })?;
    // The standby takes the two hours for downtime, in which the lease has ended.
    pair.kill(Member::Node(standby))?;
    boot(&mut pair, standby, 2 * HOUR)?;
    wait::until_true("an expired copy", || {
        Ok(remaining(&pair, standby, "clients")? < 0)
    })?;
    set_clock(&pair, standby, 0)?;
    pair.wait_until_ready()?;
    pair.wait_for_replication(1)?;
    pair.fail(active)?;
    let _provider = lease(&pair, 50)?;
    shows(&pair, standby, "dhcp", r#""state":"bound""#)?;
    transfer_bulk(&mut client, &mut server)
}
