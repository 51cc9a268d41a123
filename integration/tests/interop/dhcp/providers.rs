//! Runs dnsmasq, ISC dhcpd or Kea as the provider's DHCP server.

use std::fs;
use std::process::Command;

use anyhow::Result;
use integration::{Pair, packages};
use lab::process::Process;
use serde_json::json;

use super::programs::start_dnsmasq;

#[derive(Clone, Copy, Debug)]
pub(super) enum IspDhcpServer {
    Dnsmasq,
    Dhcpd,
    Kea,
}

/// The vendor class without which a provider grants no lease.
pub(super) const VENDOR_CLASS: &str = "lab-router";

impl IspDhcpServer {
    /// Starts a server for the /24 `network`, given as three octets, in which the provider's host is number 10.
    ///
    /// It leases the addresses 50 and 51 for a day, with an MTU of 1400, and names its router only in option 121. It has
    /// no earlier leases. dnsmasq and dhcpd refuse an address of another network, whereas Kea stays silent.
    pub(super) fn start(self, pair: &Pair, network: &str) -> Result<Process> {
        let file = pair
            .directory()
            .join(format!("{self:?}-{}", network.replace('.', "-")));
        let (settings, leases) = (file.with_extension("conf"), file.with_extension("leases"));
        let mut command;
        match self {
            Self::Dnsmasq => {
                let options = format!(
                    "--port=0 --dhcp-vendorclass=set:vendor,{VENDOR_CLASS} --dhcp-ignore=tag:!vendor \
                     --dhcp-range={network}.50,{network}.51,24h --dhcp-sequential-ip --dhcp-option=3 \
                     --dhcp-option=26,1400 --dhcp-option=121,0.0.0.0/0,{network}.10"
                );
                return start_dnsmasq(&pair.network.server, pair.directory(), &options);
            }
            Self::Dhcpd => {
                fs::write(&settings, dhcpd_settings(network))?;
                fs::write(&leases, "")?;
                command = Command::new(packages::find_program("dhcpd")?);
                command.args(["-4", "-d", "--no-pid", "-cf"]).arg(settings);
                command.arg("-lf").arg(leases).arg("wan0");
            }
            Self::Kea => {
                fs::write(&settings, kea_settings(network))?;
                command = Command::new(packages::find_program("kea-dhcp4")?);
                command.env("KEA_PIDFILE_DIR", pair.directory());
                command.env("KEA_LOCKFILE_DIR", "none");
                command.arg("-c").arg(settings);
            }
        }
        let log = file.with_extension("log");
        Ok(Process::start(
            &pair.network.server,
            "provider",
            command,
            &log,
        )?)
    }

    /// What the server logs when a client releases its lease.
    pub(super) const fn lease_release_log_text(self) -> &'static str {
        match self {
            Self::Dnsmasq | Self::Dhcpd => "DHCPRELEASE",
            Self::Kea => "DHCP4_RELEASE",
        }
    }
}

fn dhcpd_settings(network: &str) -> String {
    let octets = network.replace('.', ", ");
    format!(
        "authoritative; ping-check false; default-lease-time 86400;
         option routes code 121 = array of unsigned integer 8;
         class \"vendor\" {{ match if option vendor-class-identifier = \"{VENDOR_CLASS}\"; }}
         subnet {network}.0 netmask 255.255.255.0 {{
             option interface-mtu 1400; option routes 0, {octets}, 10;
             pool {{ allow members of \"vendor\"; range {network}.50 {network}.51; }}
         }}\n"
    )
}

fn kea_settings(network: &str) -> String {
    let octets = network.replace('.', ", ");
    let test = format!("option[60].text == '{VENDOR_CLASS}'");
    let settings = json!({ "Dhcp4": {
        // The kernel sets IFF_RUNNING asynchronously. By default Kea tries only once, and then runs without a socket.
        "interfaces-config": {
            "interfaces": ["wan0"],
            "service-sockets-max-retries": 100,
            "service-sockets-retry-wait-time": 200,
        },
        "lease-database": { "type": "memfile", "persist": false },
        "valid-lifetime": 86_400,
        "client-classes": [{ "name": "vendor", "test": test }],
        "option-def": [{ "name": "routes", "code": 121, "type": "uint8", "array": true }],
        "subnet4": [{
            "subnet": format!("{network}.0/24"),
            "pools": [{ "pool": format!("{network}.50 - {network}.51"), "client-class": "vendor" }],
            "option-data": [
                { "name": "interface-mtu", "data": "1400" },
                { "name": "routes", "data": format!("0, {octets}, 10") },
            ],
        }],
    }});
    settings.to_string()
}
