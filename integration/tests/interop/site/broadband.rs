//! The parts of the broadband site: providers with PPPoE and prefix delegation, dynamic DNS, and their clients.

pub(super) mod cases;
pub(super) mod clients;
pub(super) mod dynamic_dns;
pub(super) mod provider;

use std::fs;
use std::net::Ipv6Addr;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use ipnet::Ipv6Net;
use lab::pppoe::{PASSWORD, USER_NAME};

use super::layout::{Lan, SETUP_OPTIONS};
use crate::program;

/// The interface ID of each LAN's static host.
pub(super) const STATIC_HOST_INTERFACE_ID: u16 = 0x80;
/// The lowest shaped rate of each uplink: the upload of the first, and the download of the second.
const SHAPED_MBIT_PER_S: u32 = 10;
const PPPOE_VLAN: u16 = 7;

/// The output of `tandem setup` for the PPPoE line, followed by `broadband.conf`.
pub(super) fn configuration(directory: &Path) -> Result<String> {
    let [password_file, output_file] = ["password", "setup.conf"].map(|it| directory.join(it));
    fs::write(&password_file, PASSWORD)?;
    let options = format!(
        "setup {SETUP_OPTIONS} --wan-address pppoe --pppoe-user {USER_NAME} --wan-vlan {PPPOE_VLAN} --ipv6 \
         --upload-rate {SHAPED_MBIT_PER_S}mbit --download-rate 100mbit"
    );
    let mut command = Command::new(program());
    command.args(options.split(' '));
    command.arg("--pppoe-password-file").arg(password_file);
    let output = command.arg("--output").arg(&output_file).output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(fs::read_to_string(output_file)? + include_str!("broadband.conf"))
}

/// The address with `interface_id` in the subnet that `lan` takes from `prefix`. The subnet ID is the VLAN ID less 10.
pub(super) fn delegated_address(prefix: Ipv6Net, lan: Lan, interface_id: u16) -> Ipv6Addr {
    let subnet_id = lan.vlan.map_or(0, |it| it - 10);
    prefix.network() | Ipv6Addr::new(0, 0, 0, subnet_id, 0, 0, 0, interface_id)
}
