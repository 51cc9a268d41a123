//! Cases in which dnsmasq or an upstream resolver fails.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::{Pair, packages, reply, wait};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::LAN_GATEWAY;
use nix::sys::signal::{Signal, kill};

use super::client::{DHCP_UPLINK_CONFIG, REMOTE_HOST, start_wan_dhcp_server};

use super::programs::{start_dnsmasq, wait_for_dns_answer};
use super::server::{
    self, DNS_FORWARDER_CONFIG, POOL_CONFIG, check_client_name_resolves, dnsmasq_pid,
};
use super::{add_dhcp_client, prepare_pair};
use crate::gateway::run_on_host;

fn dhcp_fault_count(pair: &Pair, side: Side) -> Result<usize> {
    Ok(reply::array_field(&pair.show(side, "dhcp")?, "faults").len())
}

fn wait_for_forwarded_dns_answer(pair: &Pair, label: &str) -> Result<()> {
    wait_for_dns_answer(
        &pair.network.client,
        LAN_GATEWAY,
        &format!("{label}.www.example"),
        &REMOTE_HOST.to_string(),
    )
}

pub(super) fn a_hung_dnsmasq_restarts_and_a_dead_resolver_is_reported(
    sandbox: &Sandbox,
) -> Result<()> {
    let mut pair = prepare_pair(sandbox, &[DHCP_UPLINK_CONFIG, POOL_CONFIG].concat(), "")?;
    let provider = start_wan_dhcp_server(&pair, 50)?;
    let active = pair.start_and_wait()?;
    wait_for_forwarded_dns_answer(&pair, "first")?;
    drop(provider);
    pair.wait_for_alarm(active, "dns-no-resolver")?;
    ensure!(dhcp_fault_count(&pair, active)? == 1 && dhcp_fault_count(&pair, active.other())? == 0);
    // The next active node must not report `protected` before it has tested the resolver.
    pair.wait_for_ha_verdict(active.other(), "degraded")?;
    pair.wait_for_alarm(active.other(), "dns-no-resolver")?;
    pair.run_cli(active, &["request", "ha", "switchover"])?
        .expect_success("is active")?;
    let active = active.other();
    let mut was_protected = false;
    wait::until_true("the new active node to find the fault", || {
        was_protected |= reply::string_field(&pair.show(active, "ha")?, "verdict") == "protected";
        Ok(dhcp_fault_count(&pair, active)? == 1)
    })?;
    ensure!(!was_protected, "the switchover hid the fault");
    let _provider = start_wan_dhcp_server(&pair, 50)?;
    wait::until_true("the fault to clear", || {
        Ok(dhcp_fault_count(&pair, active)? == 0)
    })?;

    let mut stopped = Vec::new();
    for side in Side::BOTH {
        let id = dnsmasq_pid(&pair, side)?;
        kill(id, Signal::SIGSTOP)?;
        stopped.push((side, id));
    }
    let mut seen = 0;
    for (side, id) in stopped {
        wait::until_true("a new dnsmasq", || {
            seen += dhcp_fault_count(&pair, side)?;
            Ok(dnsmasq_pid(&pair, side)? != id)
        })?;
    }
    ensure!(seen == 0, "one restart was reported as a fault");
    wait_for_forwarded_dns_answer(&pair, "second")?;
    add_dhcp_client(&pair, "lan", "desk")?
        .0
        .wait_for_address()?;
    Ok(())
}

pub(super) fn dnsmasq_crash_loop_is_reported_as_one_continuous_fault(
    sandbox: &Sandbox,
) -> Result<()> {
    let (program, real) = (
        sandbox.directory().join("short-lived"),
        packages::find_program("dnsmasq")?,
    );
    fs::write(
        &program,
        format!("#!/bin/sh\nexec timeout 1.5 {} \"$@\"\n", real.display()),
    )?;
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755))?;
    let key = format!("dnsmasq-program = \"{}\"\n", program.display());
    let mut pair = prepare_pair(
        sandbox,
        &[
            server::STATIC_UPLINK_CONFIG,
            POOL_CONFIG,
            DNS_FORWARDER_CONFIG,
        ]
        .concat(),
        &key,
    )?;
    let _resolver = start_dnsmasq(&pair.network.server, pair.directory(), "")?;
    pair.start_members()?;
    pair.wait_for_show_text(Side::A, "dhcp", "DNS is not served")?;
    wait::check_repeatedly_for(Duration::from_secs(10), || {
        ensure!(dhcp_fault_count(&pair, Side::A)? > 0, "the fault cleared");
        Ok(())
    })?;
    fs::remove_file(&program)?;
    std::os::unix::fs::symlink(real, program)?;
    check_client_name_resolves(&pair, "desk")?;
    wait::until_true("the fault to clear", || {
        Ok(dhcp_fault_count(&pair, Side::A)? == 0)
    })
}

pub(super) fn dns_keeps_using_the_learned_resolver_after_the_wan_lease_expires(
    sandbox: &Sandbox,
) -> Result<()> {
    let second_path =
        "router pair routing default-instance static-route 0.0.0.0/0 220 next-hop 192.0.2.53";
    let mut pair = prepare_pair(sandbox, &[DHCP_UPLINK_CONFIG, second_path].concat(), "")?;
    let (_unused, second) = add_dhcp_client(&pair, "lan", "second")?;
    run_on_host(&second, "ip address add 192.0.2.53/24 dev lan0")?;
    second.add_address("lan0", REMOTE_HOST)?;
    let _resolver = start_dnsmasq(
        &second,
        pair.directory(),
        &format!("--address=/www.example/{REMOTE_HOST}"),
    )?;
    pair.start_members()?;
    pair.wait_for_show_text(Side::A, "dhcp", "has no resolver")?;
    let first = start_wan_dhcp_server(&pair, 50)?;
    for side in Side::BOTH {
        pair.wait_for_show_text(side, "dhcp", "203.0.113.50/24")?;
    }
    let active = pair.wait_until_ready()?;
    drop(first);
    pair.kill(Member::Node(active.other()))?;
    // The lease ends during the first power cut, and is already withdrawn at the second.
    for label in ["first", "second"] {
        pair.kill(Member::Node(active))?;
        pair.start_with_clock_offset(Member::Node(active), 7_200)?;
        pair.wait_for_show_text(active, "dhcp", "wan has no DHCP lease")?;
        wait_for_forwarded_dns_answer(&pair, label)?;
    }
    let _first = start_wan_dhcp_server(&pair, 50)?;
    pair.wait_for_show_text(active, "dhcp", r#""state":"bound""#)
}
