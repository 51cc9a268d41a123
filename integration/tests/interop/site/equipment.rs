//! Imitations of real cards, switches and disks, which veth pairs, Linux bridges and tmpfs lack.

pub(super) mod cases;

use std::fs;
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use integration::{packages, wait};
use lab::host::{Host, NetChange, UnknownUnicastPolicy};
use lab::link::Switch;
use lab::process::Process;
use types::MacAddr;

use super::layout::WAN_DEVICE;
use super::topology::switch_port_name;
use crate::gateway::run_on_host;

const WAN_CARD_BITS_PER_S: u32 = 10_000_000;
const OTHER_CARD_BITS_PER_S: u32 = 1_000_000_000;
const CARD_RING_FRAMES: u32 = 16;

/// Gives `host` the `device` as a card of `card.py`, and connects it to `bridge`. The switch port is still down.
pub(super) fn connect_card(
    switch: &Switch,
    (host, device, mac): (&Host, &str, MacAddr),
    bridge: &str,
    directory: &Path,
) -> Result<Process> {
    let port = switch_port_name(host.name(), device);
    let rate = match device {
        WAN_DEVICE => WAN_CARD_BITS_PER_S,
        _ => OTHER_CARD_BITS_PER_S,
    };
    let mut command = Command::new(packages::find_program("python3")?);
    command.args(["-c", include_str!("equipment/card.py")]);
    command.args([device, &port, &rate.to_string()]);
    let process = Process::start(
        host,
        "card",
        command,
        &directory.join(format!("{port}.out")),
    )?;
    wait::until_true("the card's devices", || {
        Ok(run_on_host(host, "ip -brief link")?.contains(&port))
    })?;
    let descriptor = switch.host().netns().as_fd().as_raw_fd();
    let namespace = format!("/proc/{}/fd/{descriptor}", std::process::id());
    for line in [
        format!("ip link set {port} netns {namespace}"),
        format!("ip link set {device} address {mac} txqueuelen {CARD_RING_FRAMES} up"),
        format!("tc qdisc replace dev {device} root pfifo limit 1000"),
    ] {
        run_on_host(host, &line)?;
    }
    switch.host().apply(&[NetChange::JoinBridge {
        device: &port,
        bridge,
        unknown_unicast: UnknownUnicastPolicy::Flood,
    }])?;
    Ok(process)
}

/// The unicast addresses that have been added to the receive filter of `device`. A card with source pruning drops the
/// frames that come from one of them.
pub(super) fn added_unicast_macs(host: &Host, device: &str) -> Result<Vec<MacAddr>> {
    let table = run_on_host(host, &format!("bridge fdb show dev {device}"))?;
    let first_words = table.lines().filter_map(|it| it.split(' ').next());
    let macs = first_words.filter_map(|it| it.parse::<MacAddr>().ok());
    Ok(macs.filter(|it| !it.is_multicast_or_broadcast()).collect())
}

/// The library of `hung_disk.c`, which is compiled into `directory` at its first use.
pub(super) fn hung_disk_library(directory: &Path) -> Result<PathBuf> {
    let [source, library] = ["hung_disk.c", "hung_disk.so"].map(|it| directory.join(it));
    if !library.exists() {
        fs::write(&source, include_str!("equipment/hung_disk.c"))?;
        let mut compiler = Command::new(packages::find_program("cc")?);
        compiler.args(["-shared", "-fPIC", "-o"]);
        let output = compiler.args([&library, &source]).arg("-ldl").output()?;
        ensure!(output.status.success(), "{output:?}");
    }
    Ok(library)
}
