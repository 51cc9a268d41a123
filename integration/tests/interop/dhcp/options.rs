//! Checks the options in the server's replies with dhclient.

use anyhow::{Result, ensure};
use lab::sandbox::Sandbox;

use super::server::{POOL_CONFIG, STATIC_UPLINK_CONFIG};
use super::{add_dhcp_client, prepare_pair};

const DHCP_OPTIONS_CONFIG: &str = "\
SERVER max-lease-time 16
SERVER server-name boot.example
SERVER router 192.0.2.1
SERVER router 192.0.2.9
SERVER domain-server 192.0.2.53
SERVER domain-name office.example
SERVER interface-mtu 1400
SERVER ntp-server 192.0.2.123
SERVER smtp-server 192.0.2.25
SERVER pop-server 192.0.2.110
SERVER static-route 198.51.100.128/25 gateway 192.0.2.9
SERVER custom 67 value pxelinux.0
";

pub(super) fn dhcp_server_sends_every_option_type_without_dnsmasq(sandbox: &Sandbox) -> Result<()> {
    let absent = sandbox.directory().join("dnsmasq");
    let key = format!("dnsmasq-program = \"{}\"\n", absent.display());
    // The root path exceeds 255 bytes, so the reply splits it (RFC 3396).
    let path = "/abcdefghi".repeat(30);
    let bytes: Vec<_> = path.bytes().map(|it| format!("{it:02x}")).collect();
    let values = bytes
        .chunks(71)
        .map(|it| ["SERVER custom 17 value ", &it.join(":"), "\n"].concat());
    let long = values.collect::<String>() + "SERVER custom 17 encoded-type binary\n";
    let mut pair = prepare_pair(
        sandbox,
        &[
            STATIC_UPLINK_CONFIG,
            POOL_CONFIG,
            DHCP_OPTIONS_CONFIG,
            &long,
        ]
        .concat(),
        &key,
    )?;
    let active = pair.start_and_wait()?;
    let (desk, _host) = add_dhcp_client(&pair, "lan", "desk")?;
    let address = desk.wait_for_address()?;
    for (name, expected) in [
        ("subnet_mask", "255.255.255.0"),
        ("broadcast_address", "192.0.2.255"),
        ("dhcp_lease_time", "16"),
        ("dhcp_renewal_time", "8"),
        ("dhcp_rebinding_time", "14"),
        ("server_name", "boot.example"),
        ("routers", "192.0.2.1 192.0.2.9"),
        ("domain_name_servers", "192.0.2.53"),
        ("domain_name", "office.example"),
        ("interface_mtu", "1400"),
        ("ntp_servers", "192.0.2.123"),
        ("smtp_server", "192.0.2.25"),
        ("routes", "0 192 0 2 1 25 198 51 100 128 192 0 2 9"),
        ("bootfile_name", "pxelinux.0"),
        ("root_path", &path),
    ] {
        let value = desk.lease_variable(&format!("new_{name}"))?;
        ensure!(value == expected, "{name} is {value}");
    }
    ensure!(
        desk.lease_variable("new_pop_server").is_err(),
        "an option was sent without a request"
    );
    pair.wait_for_ha_verdict(active, "protected")?;
    pair.power_off(active)?;
    ensure!(desk.wait_for_renewal()? == address);
    Ok(())
}
