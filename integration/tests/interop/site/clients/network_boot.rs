//! A host that boots from the network, played by udhcpc.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::packages;
use lab::host::{Host, NetChange};
use types::MacAddr;

use super::{Client, InvalidReplyError};
use crate::site::topology::HOST_DEVICE;

/// The MAC address of the static assignment in `extended.conf`. Its lease needs no ARP probe and no pool address.
const BOOTING_HOST_MAC: MacAddr = MacAddr([2, 3, 0, 0, 0, 0x70]);
/// The `next-server` in `extended.conf`.
const BOOT_SERVER: &str = "192.0.2.69";
/// The udhcpc options with which BIOS and UEFI firmware state their architecture, and the boot file of each.
const FIRMWARE_OPTIONS_AND_BOOT_FILES: [(&str, &str); 2] = [
    ("-V PXEClient:Arch:00000:UNDI:002001", "undionly.kpxe"),
    ("-V PXEClient -x 0x5d:0007", "ipxe.efi"),
];

/// Creates a client for `host` that obtains one lease as BIOS and one as UEFI firmware on each attempt, and checks
/// their boot server and boot file. It keeps its script in `directory`.
pub(crate) fn bios_and_uefi_boot_client(host: &Host, directory: &Path) -> Result<Client> {
    host.apply(&[NetChange::Mac(HOST_DEVICE, BOOTING_HOST_MAC)])?;
    let script = directory.join("udhcpc-script");
    fs::write(&script, include_str!("udhcpc-script.sh"))?;
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
    Ok(Client::new(Duration::from_secs(2), move || {
        for (options, file) in FIRMWARE_OPTIONS_AND_BOOT_FILES {
            let found = request_boot_server_and_file(&script, options)?;
            ensure!(
                found == format!("{BOOT_SERVER} {file}"),
                InvalidReplyError(format!("udhcpc {options} was told to boot '{found}'"))
            );
        }
        Ok(())
    }))
}

/// Runs udhcpc with `options` until it has a lease or gives up, and returns the output of its `script`.
fn request_boot_server_and_file(script: &Path, options: &str) -> Result<String> {
    let output = Command::new(packages::find_program("busybox")?)
        .args("udhcpc -f -q -n -t 2 -T 1".split(' '))
        .args(options.split(' '))
        .args(["-i", HOST_DEVICE, "-s"])
        .arg(script)
        .output()?;
    let found = String::from_utf8(output.stdout)?;
    ensure!(output.status.success() && !found.is_empty(), "no DHCPACK");
    Ok(found.trim_end().to_owned())
}
