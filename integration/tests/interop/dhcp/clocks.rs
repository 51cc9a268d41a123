//! Cases in which wall clocks are wrong, or the standby's copy of the WAN lease expires.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use integration::sockets::check_two_way_bulk_transfer;
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::Side;

use super::client::{DHCP_UPLINK_CONFIG, connect_via_wan_lease, start_wan_dhcp_server};
use super::server::POOL_CONFIG;
use super::{add_dhcp_client, prepare_pair};

const SECONDS_PER_HOUR: i64 = 3_600;

fn start_all_with_faketime(pair: &mut Pair) -> Result<Side> {
    pair.start(Member::Witness)?;
    Side::BOTH
        .into_iter()
        .try_for_each(|side| pair.start_with_clock_offset(Member::Node(side), 0))?;
    pair.wait_until_ready()
}

/// The remaining seconds of the first lease in the array `list` of a node's `show dhcp`.
fn lease_seconds_left(pair: &Pair, side: Side, list: &str) -> Result<i64> {
    let leases = pair.show_nonempty_array(side, "dhcp", list)?;
    let ends_ms = leases
        .first()
        .and_then(|it| it.get("expires_unix_ms")?.as_i64());
    let now_ms = pair
        .show(side, "ha")?
        .get("unix_ms")
        .and_then(serde_json::Value::as_i64);
    Ok((ends_ms.context("no lease")? - now_ms.context("no time")?) / 1_000)
}

/// Waits for two renewals of the WAN lease, so that at least one started after this call.
fn wait_for_two_renewals(pair: &Pair) -> Result<()> {
    let log = pair
        .directory()
        .join(format!("dnsmasq-{}.log", pair.network.server.name()));
    let count = || fs::read_to_string(&log).map(|it| it.matches("DHCPACK").count());
    let before = count()?;
    wait::until_true("two renewals", || Ok(count()? >= before + 2))
}

pub(super) fn wall_clock_steps_do_not_change_remaining_lease_times(
    sandbox: &Sandbox,
) -> Result<()> {
    let mut pair = prepare_pair(
        sandbox,
        &[
            DHCP_UPLINK_CONFIG,
            POOL_CONFIG,
            "SERVER max-lease-time 3600",
        ]
        .concat(),
        "",
    )?;
    let _provider = start_wan_dhcp_server(&pair, 50)?;
    let active = start_all_with_faketime(&mut pair)?;
    let (mut client, mut server) = connect_via_wan_lease(&pair, active, 50)?;
    let (desk, _host) = add_dhcp_client(&pair, "lan", "desk")?;
    desk.wait_for_address()?;
    pair.wait_for_replication(1)?;
    let has_an_hour = |pair: &Pair, side, list| {
        wait::until_true("about an hour to remain", || {
            let seconds = lease_seconds_left(pair, side, list)?;
            ensure!(
                (SECONDS_PER_HOUR - 300..SECONDS_PER_HOUR + 5).contains(&seconds),
                "{list}: {seconds} s"
            );
            Ok(true)
        })
    };
    for (ahead, right) in [(active, active.other()), (active.other(), active)] {
        pair.set_clock_offset(Member::Node(ahead), 48 * SECONDS_PER_HOUR)?;
        pair.set_clock_offset(Member::Node(right), 0)?;
        wait_for_two_renewals(&pair)?;
        for side in Side::BOTH {
            has_an_hour(&pair, side, "clients")?;
            has_an_hour(&pair, side, "leases")?;
        }
    }
    pair.power_off(active)?;
    check_two_way_bulk_transfer(&mut client, &mut server)?;
    for years in [11, -50, 0] {
        pair.kill(Member::Node(active.other()))?;
        pair.start_with_clock_offset(
            Member::Node(active.other()),
            years * 8_766 * SECONDS_PER_HOUR,
        )?;
        has_an_hour(&pair, active.other(), "clients")?;
        has_an_hour(&pair, active.other(), "leases")?;
    }
    Ok(())
}

pub(super) fn sessions_survive_takeover_with_an_expired_copy_of_the_wan_lease(
    sandbox: &Sandbox,
) -> Result<()> {
    let mut pair = prepare_pair(sandbox, DHCP_UPLINK_CONFIG, "")?;
    let provider = start_wan_dhcp_server(&pair, 50)?;
    let active = start_all_with_faketime(&mut pair)?;
    let standby = active.other();
    let (mut client, mut server) = connect_via_wan_lease(&pair, active, 50)?;
    drop(provider);
    wait::until_true("an unanswered renewal", || {
        Ok(lease_seconds_left(&pair, active, "clients")? < SECONDS_PER_HOUR - 5)
    })?;
    // The standby interprets the two hours as downtime, during which the lease has expired.
    pair.kill(Member::Node(standby))?;
    pair.start_with_clock_offset(Member::Node(standby), 2 * SECONDS_PER_HOUR)?;
    wait::until_true("an expired copy", || {
        Ok(lease_seconds_left(&pair, standby, "clients")? < 0)
    })?;
    pair.set_clock_offset(Member::Node(standby), 0)?;
    pair.wait_until_ready()?;
    pair.wait_for_replication(1)?;
    pair.power_off(active)?;
    let _provider = start_wan_dhcp_server(&pair, 50)?;
    pair.wait_for_show_text(standby, "dhcp", r#""state":"bound""#)?;
    check_two_way_bulk_transfer(&mut client, &mut server)
}
