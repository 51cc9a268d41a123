//! Checks the installation of the daemons that the node starts.

use frr::{Daemon, Installation, Version};
use runtime::Clock;

use super::host::command_output;
use super::report::Check;
use super::site::MachineConfig;

pub(super) fn check_frr(site: &MachineConfig, check: &mut Check<'_>) {
    let bootstrap = site.bootstrap.as_ref();
    let directory = bootstrap.map_or_else(|| "/usr/lib/frr".into(), |it| it.frr_directory.clone());
    let protocols = site.router.as_ref().and_then(|it| it.protocols.as_ref());
    let daemons = protocols.into_iter().flat_map(Daemon::needed_for);
    match Installation::new(directory).check_version_and_daemons(daemons, Clock::start().now()) {
        Ok(version) => check.ok_if_no_finding(format!("FRR {version}")),
        Err(missing) if protocols.is_some() => check.error(
            format!("BGP or OSPF is configured, but there is no {missing}"),
            format!(
                "install the package frr, version {} to {}, or correct frr-directory in node.toml",
                Version::OLDEST_SUPPORTED,
                Version::NEWEST_SUPPORTED_MAJOR
            ),
        ),
        Err(missing) => check.skip(format!("there is no {missing}; only BGP and OSPF need FRR")),
    }
}

pub(super) async fn check_dnsmasq(check: &mut Check<'_>) {
    let banner = command_output("dnsmasq", &["--version"]).await;
    let banner = banner.unwrap_or_default();
    let rest = banner.strip_prefix("Dnsmasq version ");
    match rest.and_then(|it| it.split_whitespace().next()) {
        Some(version) => check.ok_if_no_finding(format!("dnsmasq {version}")),
        None => check.skip("not installed; only the DNS forwarder needs it"),
    }
}

pub(super) fn check_vpn_programs(site: &MachineConfig, check: &mut Check<'_>) {
    let tunnels = site.router.iter().flat_map(|it| &it.tunnels);
    let mut protocols = std::collections::BTreeSet::new();
    for first in tunnels.filter(|it| it.is_enabled && protocols.insert(it.protocol_name())) {
        if let Some(fault) = tunnel::missing_program(first) {
            check.error(
                format!("tunnel {} cannot start", first.name),
                fault.to_string(),
            );
        }
    }
    if protocols.is_empty() {
        return check.skip("no tunnel is configured");
    }
    check.ok_if_no_finding("the VPN programs are installed");
}

pub(super) fn check_snmpd(site: &MachineConfig, check: &mut Check<'_>) {
    let mut nodes = site.router.iter().flat_map(|it| &it.nodes);
    match site
        .bootstrap
        .as_ref()
        .filter(|_| nodes.any(plan::host_services::offers_snmp))
        .map(|it| &it.snmpd_program)
    {
        Some(program) if program.is_file() => check.ok_if_no_finding(program.display().to_string()),
        Some(program) => check.error(
            format!("SNMP is configured, but {} is missing", program.display()),
            "install the package snmpd, or correct snmpd-program in node.toml",
        ),
        None => check.skip("no interface offers SNMP"),
    }
}

pub(super) async fn check_tcpdump(check: &mut Check<'_>) {
    let banner = command_output("tcpdump", &["--version"]).await;
    match banner.unwrap_or_default().lines().next() {
        Some(version) => check.ok_if_no_finding(version.replace(" version", "")),
        None => check.skip("not installed; only capture filters need it"),
    }
}
