//! A third-party router shares Tandem's virtual routers, in both address families and both roles.

mod keepalived;
mod vrrpd;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::reply::u64_field;
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::host::Host;
use lab::link::LinkFault;
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::site::{HostSpec, LanOrWan};
use lab::topology::Side;
use lab::topology::pair_witness::ip_prefix;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use crate::router;
use keepalived::VrrpMode;

pub(crate) use keepalived::Keepalived;
pub(crate) use vrrpd::Vrrpd;

/// How long a test checks that no router takes over: twenty advertisement intervals.
const NO_TAKEOVER_CHECK_TIME: Duration = Duration::from_secs(2);
/// The host part of the third-party router's own addresses. Tandem's nodes have 2 and 3.
const OTHER_ROUTER_HOST_NUMBER: u8 = 4;
/// The source address of the third-party router's multicast IPv6 advertisements.
const OTHER_ROUTER_LINK_LOCAL: &str = "fe80::4";
/// The virtual router's link-local address.
const VIRTUAL_LINK_LOCAL: &str = "fe80::5e00:20a";

/// A third-party VRRP implementation under test.
pub(crate) trait ThirdPartyRouter: Sized {
    /// Starts the router with the given priority and advertisements every 100 ms.
    fn start(pair: &Pair, priority: u8) -> Result<Self>;
    /// Fails unless all of the router's virtual routers are in `state`, which is `Master` or `Backup`.
    fn expect_state(&self, state: &str) -> Result<()>;
    fn process(&self) -> &Process;

    fn wait_for_state(&self, state: &str) -> Result<()> {
        wait::until(&format!("the other router to be {state}"), || {
            self.expect_state(state).map(Some)
        })
    }
}

pub(crate) fn router_stays_backup_to_tandem<R: ThirdPartyRouter>(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    pair.kill(Member::Node(active.other()))?;
    let other = R::start(&pair, 50)?;
    check_other_stays_backup(&other, &mut pair, active)
}

pub(crate) fn router_hands_over_to_tandem<R: ThirdPartyRouter>(sandbox: &Sandbox) -> Result<()> {
    let other = "router pair node NODE device-interface lan vrrp other-router";
    let settings =
        format!("{other} 192.0.2.{OTHER_ROUTER_HOST_NUMBER}\n{other} {OTHER_ROUTER_LINK_LOCAL}");
    let mut pair = Pair::build(sandbox, router().settings(&settings))?;
    let other = R::start(&pair, 200)?;
    check_takeover_from_other_router(&other, &mut pair).map(drop)
}

pub(crate) fn keepalived_interoperates_by_unicast(sandbox: &Sandbox) -> Result<()> {
    let mut spec = router();
    for (node, half) in [("a", 3), ("b", 2)] {
        for peer in [half, OTHER_ROUTER_HOST_NUMBER]
            .map(lan_ipv4_and_ipv6_addresses)
            .concat()
        {
            spec = spec.settings(&format!(
                "router pair node {node} device-interface lan vrrp unicast-peer {peer}"
            ));
        }
    }
    let mut pair = Pair::build(sandbox, spec)?;
    let better = Keepalived::start_in_mode(VrrpMode::Unicast, &pair, 200)?;
    let active = check_takeover_from_other_router(&better, &mut pair)?;
    drop(better);

    let standby = active.other();
    pair.cut_link(standby, LanOrWan::Lan, LinkFault::MulticastBlocked)?;
    // The standby counts advertisements for the other peer as invalid, as long as they are sent in broadcast frames.
    let are_broadcast = |expected: bool| {
        let [four, six] = lan_vrrp_counters_v4_v6(&pair, standby, "adverts_invalid")?;
        wait_for_vrrp_advertisements(&pair, standby)?;
        let [more_four, more_six] = lan_vrrp_counters_v4_v6(&pair, standby, "adverts_invalid")?;
        Ok([more_four > four, more_six > six] == [expected; 2])
    };
    wait::until_true("the peer to be missed", || are_broadcast(true))?;
    // A different machine, with the same addresses.
    let worse = Keepalived::start_in_mode(VrrpMode::Unicast, &pair, 50)?;
    wait::until_true("it to be found", || are_broadcast(false))?;
    pair.kill(Member::Node(standby))?;
    check_other_stays_backup(&worse, &mut pair, active)
}

/// Checks that Tandem, as the VRRP address owner, preempts keepalived although `preempt` is not configured.
pub(crate) fn keepalived_yields_to_the_address_owner(sandbox: &Sandbox) -> Result<()> {
    let owner = router()
        .named("lab", "single")
        .standalone("a")
        .node_keys("port = \"raw\"")
        .config(include_str!("other_router/owner.conf"));
    let mut pair = Pair::build(sandbox, owner)?;
    let other = Keepalived::start(&pair, 254)?;
    other.wait_for_state("Master")?;
    pair.start(Member::Node(Side::A))?;
    pair.wait_until_active(Side::A)?;
    check_other_stays_backup(&other, &mut pair, Side::A)
}

/// Checks that `show ha` reports a router that uses VRRP version 2, which is keepalived's default.
pub(crate) fn vrrpv2_router_is_reported_by_show_ha(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::launch(sandbox, router())?;
    let other = Keepalived::start_in_mode(VrrpMode::VersionTwo, &pair, 50)?;
    // keepalived ignores the version 3 advertisements and becomes master.
    other.wait_for_state("Master")?;
    for side in Side::BOTH {
        wait::until_true("the other router to be named", || {
            let reply = pair.show(side, "ha")?.to_string();
            Ok(reply.contains("192.0.2.4 speaks VRRPv2 for virtual router 10"))
        })?;
    }
    ensure!(pair.ha_status(active)?.is_active(), "we gave way");
    Ok(())
}

/// Checks that `other` stays backup and silent while the only node runs, and takes over when that node is killed.
fn check_other_stays_backup(
    other: &impl ThirdPartyRouter,
    pair: &mut Pair,
    active: Side,
) -> Result<()> {
    other.wait_for_state("Backup")?;
    // The other router's last advertisement may not have been counted yet.
    wait::check_repeatedly_for(NO_TAKEOVER_CHECK_TIME / 4, || other.expect_state("Backup"))?;
    let received = lan_vrrp_counters_v4_v6(pair, active, "adverts_received")?;
    wait::check_repeatedly_for(NO_TAKEOVER_CHECK_TIME, || {
        ensure!(pair.ha_status(active)?.is_active(), "we gave way");
        ensure!(
            lan_vrrp_counters_v4_v6(pair, active, "adverts_received")? == received,
            "it took over"
        );
        other.expect_state("Backup")
    })?;
    expect_no_errors_in_router_log(other)?;
    // Its takeover after the node is killed proves that it was receiving the advertisements.
    pair.kill(Member::Node(active))?;
    other.wait_for_state("Master")
}

/// Starts the pair while the higher-priority `other` is master, then stops `other`. Returns the node that takes over.
fn check_takeover_from_other_router(
    other: &impl ThirdPartyRouter,
    pair: &mut Pair,
) -> Result<Side> {
    other.wait_for_state("Master")?;
    pair.start_members()?;
    for side in Side::BOTH {
        wait_for_vrrp_advertisements(pair, side)?;
    }
    wait::check_repeatedly_for(NO_TAKEOVER_CHECK_TIME, || {
        for side in Side::BOTH {
            ensure!(
                !pair.ha_status(side)?.is_active(),
                "{} took over",
                side.name()
            );
            ensure!(lan_vrrp_counters_v4_v6(pair, side, "adverts_invalid")? == [0, 0]);
        }
        Ok(())
    })?;
    expect_no_errors_in_router_log(other)?;

    kill(
        Pid::from_raw(i32::try_from(other.process().id())?),
        Signal::SIGTERM,
    )?;
    let active = pair.wait_until_ready()?;
    let view = pair.wait_until_active(active)?;
    let cause = &view
        .failovers
        .last()
        .context("no failover is recorded")?
        .cause;
    ensure!(cause == "the active router resigned", "{cause}");
    Ok(active)
}

/// Waits until a node has received more advertisements in both address families.
fn wait_for_vrrp_advertisements(pair: &Pair, side: Side) -> Result<()> {
    let received = || lan_vrrp_counters_v4_v6(pair, side, "adverts_received");
    let before = wait::until("the virtual routers", || received().map(Some))?;
    wait::until_true("advertisements", || {
        Ok(received()?
            .iter()
            .zip(before)
            .all(|(now, before)| *now > before + 5))
    })
}

/// The value of `counter` for a node's IPv4 and IPv6 virtual routers on the LAN.
fn lan_vrrp_counters_v4_v6(pair: &Pair, side: Side, counter: &str) -> Result<[u64; 2]> {
    let reply = pair.show(side, "vrrp")?;
    let routers = reply.get("virtual_routers").and_then(Value::as_array);
    let lan = routers
        .into_iter()
        .flatten()
        .filter(|router| router.get("interface") == Some(&"lan".into()));
    let counts: Vec<_> = lan.map(|router| u64_field(router, counter)).collect();
    counts.try_into().ok().with_context(|| reply.to_string())
}

fn expect_no_errors_in_router_log(other: &impl ThirdPartyRouter) -> Result<()> {
    let log = other.process().log_tail(1_000);
    for word in [
        "nvalid", "mismatch", "ncorrect", "bogus", "checksum", "gnoring", "wrong",
    ] {
        ensure!(!log.contains(word), "the other router complains:\n{log}");
    }
    Ok(())
}

/// The IPv4 and IPv6 LAN addresses with the host part `last`.
fn lan_ipv4_and_ipv6_addresses(last: u8) -> [IpAddr; 2] {
    [
        Ipv4Addr::new(192, 0, 2, last).into(),
        Ipv6Addr::new(0x2001, 0xdb8, 1, 0, 0, 0, 0, last.into()).into(),
    ]
}

/// Creates the third-party router's host and connects it to the LAN.
fn create_router_host(pair: &Pair, name: &str) -> Result<Host> {
    let [v4, v6] = lan_ipv4_and_ipv6_addresses(OTHER_ROUTER_HOST_NUMBER);
    let host = HostSpec::new(name).port("lan", "lan0");
    pair.add_host(&host.addresses([ip_prefix(v4, 24), ip_prefix(v6, 64)]))
}
