//! How sessions start and end.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::routes::RouteProbe;
use integration::wait;
use lab::cluster::Member;
use lab::pppoe::{Authentication, CONCENTRATOR_NAME, PASSWORD, SESSION_DEVICE};
use lab::sandbox::Sandbox;
use lab::site::authority_config;
use lab::topology::Side;
use lab::topology::pair_witness::{SERVER, WAN_ADDRESS};

use super::rig::{RigOptions, UPLINK};
use crate::gateway::run_on_host;

pub(super) fn dials_and_forwards(sandbox: &Sandbox) -> Result<()> {
    RigOptions::default().run(sandbox, |rig| {
        let active = rig.start()?;
        rig.connect()?;
        let shown = rig.pair.run_cli(active, &["show", "uplinks"])?;
        shown.expect_exit(0, &[&WAN_ADDRESS.to_string(), CONCENTRATOR_NAME])?;
        wait::until_true("an echo reply", || {
            Ok(rig.provider.counters().echo_replies > 0)
        })?;
        rig.expect_sessions(1)
    })
}

pub(super) fn redials_when_the_provider_ends_restarts_or_renumbers(
    sandbox: &Sandbox,
) -> Result<()> {
    RigOptions::with_settings(&format!("{UPLINK} pppoe echo-failures 4")).run(sandbox, |rig| {
        let active = rig.start()?;
        let epoch = rig.pair.ha_status(active)?.epoch;
        let mut connection = rig.connect()?;

        rig.provider.end_session();
        rig.wait_until_protected()?;
        connection.transfer("after a new session with the same address")?;

        rig.provider.restart();
        rig.wait_until_protected()?;
        connection.transfer("after the provider forgot the session")?;

        let flow = RouteProbe::start(&rig.pair, SERVER.into())?;
        flow.wait_for_reply()?;
        rig.renumber()?;
        rig.wait_until_protected()?;
        flow.wait_for_reply()?;
        rig.connect()?;
        rig.expect_sessions(4)?;

        rig.pair
            .run_cli(active, &["request", "uplink", "reconnect", "wan"])?
            .expect_exit(0, &[])?;
        wait::until("the requested session", || rig.expect_sessions(5).map(Some))?;
        rig.wait_until_protected()?;
        rig.connect()?;
        ensure!(
            rig.pair.ha_status(active)?.epoch == epoch,
            "the active role moved"
        );
        Ok(())
    })
}

pub(super) fn silent_provider_is_reported_and_causes_no_failover(sandbox: &Sandbox) -> Result<()> {
    RigOptions::default().run(sandbox, |rig| {
        let active = rig.start()?;
        let epoch = rig.pair.ha_status(active)?.epoch;
        rig.provider.set_silent(true);
        rig.wait_for_reported_error("answer")?;
        rig.pair
            .expect_no_failover(active, Duration::from_secs(30))?;
        rig.provider.set_silent(false);
        rig.wait_until_protected()?;
        rig.connect()?;
        ensure!(
            rig.pair.ha_status(active)?.epoch == epoch,
            "the active role moved"
        );
        rig.expect_sessions(2)
    })
}

pub(super) fn traffic_keeps_a_session_without_echo_replies(sandbox: &Sandbox) -> Result<()> {
    RigOptions::with_settings(&format!("{UPLINK} pppoe echo-failures 4")).run(sandbox, |rig| {
        let active = rig.start()?;
        let flow = RouteProbe::start(&rig.pair, SERVER.into())?;
        flow.wait_for_reply()?;
        rig.provider.ignore_echo_requests();
        rig.pair
            .expect_no_failover(active, Duration::from_secs(8))?;
        flow.wait_for_reply()?;
        rig.expect_sessions(1)
    })
}

/// The provider routes a /29 to the LAN, and assigns the router's address in it to the session.
pub(super) fn session_shares_its_address_with_the_lan(sandbox: &Sandbox) -> Result<()> {
    let lan = UPLINK.replace("wan", "lan");
    let settings = format!("{lan} address {WAN_ADDRESS} prefix-length 29");
    RigOptions::with_settings(&settings).run(sandbox, |rig| {
        rig.start()?;
        rig.connect()?;
        let client = &rig.pair.network.client;
        run_on_host(client, "ip address add 203.0.113.4/29 dev lan0")?;
        run_on_host(client, &format!("ping -c 1 -w 10 {WAN_ADDRESS}"))?;
        rig.connect().map(drop)
    })
}

pub(super) fn rejected_password_is_reported_and_corrected_by_a_commit(
    sandbox: &Sandbox,
) -> Result<()> {
    const NEW_PASSWORD: &str = "another-line-password";
    let mut options = RigOptions::default();
    options.provider.authentication = Authentication::Pap;
    options.run(sandbox, |rig| {
        let started = wait::monotonic_now();
        rig.provider.set_password(NEW_PASSWORD);
        rig.pair.start_members()?;
        let active = rig.pair.wait_until_ready()?;
        rig.wait_for_reported_error("the provider rejected the")?;
        rig.pair.commit_lines(
            active,
            &authority_config(&format!("{UPLINK} pppoe password {NEW_PASSWORD}")),
        )?;
        rig.wait_until_protected()?;
        rig.connect()?;
        let attempts = rig.provider.counters().failed_authentications;
        let elapsed_s = wait::monotonic_now().saturating_sub(started).as_secs();
        ensure!(
            attempts <= 2 + elapsed_s / 2,
            "{attempts} attempts in {elapsed_s} s"
        );
        for side in Side::BOTH {
            let mut output = rig.pair.log_tail(Member::Node(side), usize::MAX);
            for view in ["uplinks", "config", "events", "alarms", "ha", "interfaces"] {
                output += &rig.pair.show(side, view)?.to_string();
            }
            let leak = output
                .lines()
                .find(|it| it.contains(PASSWORD) || it.contains(NEW_PASSWORD));
            ensure!(leak.is_none(), "a password is in {leak:?}");
        }
        Ok(())
    })
}

/// Replaces PPPoE with the same address on plain Ethernet, and then returns to PPPoE.
pub(super) fn removal_under_traffic_ends_the_session(sandbox: &Sandbox) -> Result<()> {
    RigOptions::default().run(sandbox, |rig| {
        let active = rig.start()?;
        let original =
            std::fs::read_to_string(rig.pair.member_dir(Member::Node(active)).join("site.conf"))?;
        let flow = RouteProbe::start(&rig.pair, SERVER.into())?;
        flow.wait_for_reply()?;

        let removal =
            authority_config(&format!("{UPLINK} pppoe")).replace("config ", "delete config ");
        let address = authority_config(&format!("{UPLINK} address {WAN_ADDRESS} prefix-length 24"));
        rig.pair.commit_lines(active, &(removal + &address))?;
        wait::until_true("the router's PADT", || {
            Ok(rig.provider.counters().sessions_ended_by_client == 1)
        })?;
        let route = format!("{WAN_ADDRESS} dev {SESSION_DEVICE}");
        run_on_host(&rig.pair.network.server, &format!("ip route del {route}"))?;
        rig.connect()?;
        flow.wait_for_reply()?;
        rig.pair.wait_for_ha_verdict(active, "protected")?;
        ensure!(rig.provider.session().is_none(), "the router dialed again");

        run_on_host(&rig.pair.network.server, &format!("ip route add {route}"))?;
        rig.pair.commit(active, &original)?.expect_exit(0, &[])?;
        rig.wait_until_protected()?;
        flow.wait_for_reply()?;
        rig.connect().map(drop)
    })
}
