//! chrony as the provider's server, on both nodes, and as a client on the LAN. None of them sets the clock.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Result, ensure};
use integration::{Pair, packages, wait};
use lab::cluster::Member;
use lab::host::Host;
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{LAN_GATEWAY, WAN_ADDRESS};
use nix::sys::signal::Signal;

use super::servers::{HOST, Servers};
use super::{site, start, wait_for_state};
use crate::dhcp::programs::Dhclient;

pub(crate) const SETTINGS: [&str; 2] = [
    "router pair node a device-interface lan network-interface lan ntp-server true",
    "router pair system time server servers.example.net",
];

/// The keys of `node.toml` for [`start_chrony_on`].
pub(crate) const NODE_KEYS: &str =
    "chrony-socket = 'chrony/socket'\nchrony-sources = 'chrony/tandem.sources'";

/// The command needs a private `/run`.
fn chronyd(arguments: &[&str]) -> Result<Command> {
    static STARTED: AtomicU32 = AtomicU32::new(0);
    let pid_file = format!(
        "pidfile /run/{}.pid",
        STARTED.fetch_add(1, Ordering::Relaxed)
    );
    let mut command = Command::new(packages::find_program("chronyd")?);
    command
        .args(["-u", "root", "-x", "-d"])
        .args(arguments)
        .args([&pid_file, "cmdport 0"]);
    Ok(command)
}

pub(crate) fn start_time_server(servers: &Servers) -> Result<Process> {
    let command = chronyd(&["bindcmdaddress /", "local stratum 3", "allow"])?;
    let log = servers.home.join("chronyd.log");
    Ok(Process::start(&servers.host, "chronyd", command, &log)?)
}

fn start_chrony(pair: &Pair, side: Side) -> Result<Process> {
    let member = Member::Node(side);
    start_chrony_on(pair.host(member), &pair.member_dir(member))
}

/// Starts the chrony of the node whose `node.toml` is in `directory`.
pub(crate) fn start_chrony_on(host: &Host, directory: &Path) -> Result<Process> {
    let home = directory.join("chrony");
    std::os::unix::fs::DirBuilderExt::mode(fs::DirBuilder::new().recursive(true), 0o700)
        .create(&home)?;
    // Without a known frequency, a few noisy samples would give the clock an error bound that clients refuse.
    fs::write(home.join("drift"), "0.0 1.0\n")?;
    let drift = format!("driftfile {}/drift", home.display());
    let (socket, sources) = (
        format!("bindcmdaddress {}/socket", home.display()),
        format!("sourcedir {}", home.display()),
    );
    Ok(Process::start(
        host,
        "chronyd",
        chronyd(&[&socket, &sources, &drift])?,
        &home.join("log"),
    )?)
}

/// Whether `server` gives `host` a time that chrony accepts.
pub(crate) fn gets_time(host: &Host, server: impl std::fmt::Display) -> Result<bool> {
    let mut client = chronyd(&[
        "-Q",
        "-t",
        "3",
        "bindcmdaddress /",
        &format!("server {server} iburst maxsamples 1"),
    ])?;
    client.stderr(Stdio::null());
    Ok(host.spawn(client)?.wait()?.success())
}

fn start_site(sandbox: &Sandbox) -> Result<(Pair, Servers, [Process; 3])> {
    let (pair, servers) = start(sandbox, site().node_keys(NODE_KEYS))?;
    crate::gateway::local_services::mount_private_run_dir()?;
    let upstream = start_time_server(&servers)?;
    let daemons = [
        start_chrony(&pair, Side::A)?,
        start_chrony(&pair, Side::B)?,
        upstream,
    ];
    ensure!(
        !gets_time(&pair.network.client, LAN_GATEWAY)?,
        "NTP is open by default"
    );
    pair.commit_settings(Side::A, &SETTINGS)?;
    for side in Side::BOTH {
        wait_for_state(&pair, side, "time", (1, "selected"))?;
        pair.wait_for_show_text(side, "time", HOST)?;
    }
    wait::until_true("the time", || gets_time(&pair.network.client, LAN_GATEWAY))?;
    Ok((pair, servers, daemons))
}

pub(super) fn the_nodes_take_and_serve_the_time(sandbox: &Sandbox) -> Result<()> {
    let (pair, servers, _daemons) = start_site(sandbox)?;
    ensure!(
        !gets_time(&servers.host, WAN_ADDRESS)?,
        "NTP is open on the uplink"
    );
    let client = Dhclient::start(&pair.network.client, "lan0", sandbox.directory())?;
    client.wait_for_address()?;
    ensure!(client.lease_variable("new_ntp_servers")? == LAN_GATEWAY.to_string());

    let removal = SETTINGS.map(|it| {
        format!(
            "delete config authority {}",
            it.rsplit_once(' ').unwrap_or_default().0
        )
    });
    pair.commit_lines(Side::A, &removal.join("\n"))?;
    ensure!(
        !gets_time(&pair.network.client, LAN_GATEWAY)?,
        "NTP stays open"
    );
    wait::until_true("the source to go", || {
        Ok(!pair.show(Side::B, "time")?.to_string().contains(HOST))
    })
}

pub(super) fn the_time_is_served_after_a_hung_chrony_and_a_node_failure(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, _servers, [of_a, _of_b, upstream]) = start_site(sandbox)?;
    of_a.suspend()?;
    pair.wait_for_alarm(Side::B, "chrony-down")?;
    pair.wait_until_active(Side::B)?;
    wait::until_true("the time", || gets_time(&pair.network.client, LAN_GATEWAY))?;
    drop(of_a);
    let _of_a = start_chrony(&pair, Side::A)?;
    wait_for_state(&pair, Side::A, "time", (1, "selected"))?;
    pair.wait_until_protected()?;

    upstream.signal(Signal::SIGSTOP)?;
    let active = pair.wait_until_ready()?;
    pair.power_off(active)?;
    wait::until_true("the time", || gets_time(&pair.network.client, LAN_GATEWAY))
}
