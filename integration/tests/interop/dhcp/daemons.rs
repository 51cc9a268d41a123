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

use super::client::{FAR, UPLINK, lease};
use super::clocks::boot;
use super::programs::{provider, resolves};
use super::server::{self, FORWARDER, POOL, daemon, resolves_client};
use super::{join, launch, prepare, shows};
use crate::gateway::run;

fn faults(pair: &Pair, side: Side) -> Result<usize> {
    Ok(reply::list(&pair.show(side, "dhcp")?, "faults").len())
}

fn resolves_name(pair: &Pair, label: &str) -> Result<()> {
    resolves(
        &pair.network.client,
        LAN_GATEWAY,
        &format!("{label}.www.example"),
        &FAR.to_string(),
    )
}

pub(super) fn a_hung_dnsmasq_restarts_and_a_dead_resolver_is_reported(
    sandbox: &Sandbox,
) -> Result<()> {
    let mut pair = prepare(sandbox, &[UPLINK, POOL].concat(), "")?;
    let provider = lease(&pair, 50)?;
    launch(&mut pair)?;
    let active = pair.wait_until_ready()?;
    resolves_name(&pair, "first")?;
    drop(provider);
    pair.wait_for_alarm(active, "dns-no-resolver")?;
    ensure!(faults(&pair, active)? == 1 && faults(&pair, active.other())? == 0);
    // The next active node must not report `protected` before it has tested the resolver.
    pair.wait_for_verdict(active.other(), "degraded")?;
    pair.wait_for_alarm(active.other(), "dns-no-resolver")?;
    pair.run_cli(active, &["request", "ha", "switchover"])?
        .expect_success("is active")?;
    let active = active.other();
    let mut was_protected = false;
    wait::until_true("the new active node to find the fault", || {
        was_protected |= reply::string_field(&pair.show(active, "ha")?, "verdict") == "protected";
        Ok(faults(&pair, active)? == 1)
    })?;
    ensure!(!was_protected, "the switchover hid the fault");
    let _provider = lease(&pair, 50)?;
    wait::until_true("the fault to clear", || Ok(faults(&pair, active)? == 0))?;

    let mut stopped = Vec::new();
    for side in Side::BOTH {
        let id = daemon(&pair, side)?;
        kill(id, Signal::SIGSTOP)?;
        stopped.push((side, id));
    }
    let mut seen = 0;
    for (side, id) in stopped {
        wait::until_true("a new dnsmasq", || {
            seen += faults(&pair, side)?;
            Ok(daemon(&pair, side)? != id)
        })?;
    }
    ensure!(seen == 0, "one restart was reported as a fault");
    resolves_name(&pair, "second")?;
    join(&pair, "lan", "desk")?.0.address()?;
    Ok(())
}

pub(super) fn a_crash_loop_is_a_steady_fault(sandbox: &Sandbox) -> Result<()> {
    let (program, real) = (
        sandbox.directory().join("short-lived"),
        packages::program("dnsmasq")?,
    );
    fs::write(
        &program,
        format!("#!/bin/sh\nexec timeout 1.5 {} \"$@\"\n", real.display()),
    )?;
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755))?;
    let key = format!("dnsmasq-program = \"{}\"\n", program.display());
    let mut pair = prepare(sandbox, &[server::UPLINK, POOL, FORWARDER].concat(), &key)?;
    let _resolver = provider(&pair.network.server, pair.directory(), "")?;
    launch(&mut pair)?;
    shows(&pair, Side::A, "dhcp", "DNS is not served")?;
    wait::throughout(Duration::from_secs(10), || {
        ensure!(faults(&pair, Side::A)? > 0, "the fault cleared");
        Ok(())
    })?;
    fs::remove_file(&program)?;
    std::os::unix::fs::symlink(real, program)?;
    resolves_client(&pair, "desk")?;
    wait::until_true("the fault to clear", || Ok(faults(&pair, Side::A)? == 0))
}

pub(super) fn dns_outlasts_the_lease_that_named_the_resolver(sandbox: &Sandbox) -> Result<()> {
    let second_path =
        "router pair routing default-instance static-route 0.0.0.0/0 220 next-hop 192.0.2.53";
    let mut pair = prepare(sandbox, &[UPLINK, second_path].concat(), "")?;
    let (_unused, second) = join(&pair, "lan", "second")?;
    run(&second, "ip address add 192.0.2.53/24 dev lan0")?;
    run(&second, &format!("ip address add {FAR}/32 dev lan0"))?;
    let _resolver = provider(
        &second,
        pair.directory(),
        &format!("--address=/www.example/{FAR}"),
    )?;
    launch(&mut pair)?;
    shows(&pair, Side::A, "dhcp", "has no resolver")?;
    let first = lease(&pair, 50)?;
    for side in Side::BOTH {
        shows(&pair, side, "dhcp", "203.0.113.50/24")?;
    }
    let active = pair.wait_until_ready()?;
    drop(first);
    pair.kill(Member::Node(active.other()))?;
    // The lease ends during the first power cut, and is already withdrawn at the second.
    for label in ["first", "second"] {
        pair.kill(Member::Node(active))?;
        boot(&mut pair, active, 7_200)?;
        shows(&pair, active, "dhcp", "wan has no DHCP lease")?;
        resolves_name(&pair, label)?;
    }
    let _first = lease(&pair, 50)?;
    shows(&pair, active, "dhcp", r#""state":"bound""#)
}
