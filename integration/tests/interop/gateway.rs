//! The ordinary traffic of a site, between Linux hosts.

pub(crate) mod capacity;
pub(crate) mod cards;
pub(crate) mod diagnostics;
pub(crate) mod differential;
pub(crate) mod fast_path;
pub(crate) mod foreign_vrrp;
pub(crate) mod link_layer;
pub(crate) mod local_services;
pub(crate) mod mdns;
pub(crate) mod multi_wan;
pub(crate) mod multicast;
pub(crate) mod nat;
pub(crate) mod office;
pub(crate) mod on_link_gateways;
pub(crate) mod sip;
pub(crate) mod trunks;
pub(crate) mod unanswered_uplinks;
pub(crate) mod uplinks;

use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use integration::reply::string_field;
use integration::{Pair, packages, wait};
use lab::host::Host;
use lab::site::authority_config;
use lab::topology::Side;

const MIRRORED_CONFIG: &str = "\
name lab
tenant lan name lan
service internet address 0.0.0.0/0
service internet access-policy lan permission allow
DEVICE lan interface-name lan0
DEVICE lan vrrp enabled true
DEVICE lan vrrp vrid 10
DEVICE lan vrrp advertisement-interval 250
DEVICE wan interface-name wan0
DEVICE wan vrrp enabled true
DEVICE wan vrrp vrid 20
DEVICE wan vrrp advertisement-interval 250
LAN tenant lan
LAN address 192.0.2.1 prefix-length 24
LAN address 192.0.2.1 utility-ip-address 192.0.2.2
WAN source-nat true
router pair node b mirror a
router pair node b device-interface lan network-interface lan address 192.0.2.1 utility-ip-address 192.0.2.3
";

/// A configuration without routes or WAN addresses, in which node b mirrors node a, followed by `lines`. In those, `LAN`,
/// `WAN` and `DEVICE` stand for paths of node a.
pub(crate) fn mirrored_config(lines: &str) -> String {
    authority_config(&[MIRRORED_CONFIG, lines].concat())
        .replace("LAN", "DEVICE lan network-interface lan")
        .replace("WAN", "DEVICE wan network-interface wan")
        .replace("DEVICE", "router pair node a device-interface")
}

/// Runs a command line in `host`, without a shell, and returns its output.
pub(crate) fn run_on_host(host: &Host, line: &str) -> Result<String> {
    let mut words = line.split_whitespace();
    let mut command = Command::new(packages::find_program(
        words.next().context("empty command")?,
    )?);
    command.args(words).stdout(Stdio::piped());
    let output = host.spawn(command)?.wait_with_output()?;
    ensure!(output.status.success(), "'{line}' failed");
    Ok(String::from_utf8(output.stdout)?)
}

/// Waits until both nodes list `check` first in `show ha` and have its alarm.
fn wait_for_failed_check(pair: &Pair, check: &str) -> Result<()> {
    for side in Side::BOTH {
        wait::until_true(check, || {
            let checks = pair.show_nonempty_array(side, "ha", "checks")?;
            ensure!(
                checks
                    .first()
                    .is_some_and(|it| string_field(it, "name") == check),
                "{checks:?}"
            );
            Ok(true)
        })?;
        pair.wait_for_alarm(side, check)?;
    }
    Ok(())
}
