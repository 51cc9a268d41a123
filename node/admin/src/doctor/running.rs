//! Queries a running node for its fast path state, its HA checks, network faults and its probes of the virtual MAC addresses.

use std::ffi::OsStr;
use std::io::ErrorKind;
use std::path::Path;

use clap::Parser;
use config::bootstrap::BpfFastPathSetting;
use config::valid::DeviceInterface;
use plan::virtual_routers::provider_mac;
use serde_json::Value;

use super::drivers::hypervisor_advice;
use super::report::{Check, Report};
use super::site::MachineConfig;

const VIRTUAL_MAC_FIX: &str = "let both nodes' ports send from that address (Proxmox: macfilter off; VMware: forged transmits; \
     Hyper-V: MAC address spoofing; a switch: port security), or set 'vrrp use-physical-address true'";

/// The ID of a running node's process, or 0 if it is outside this PID namespace.
#[derive(Clone, Copy)]
pub(super) struct NodePid(pub(super) i32);

pub(super) async fn find_running_node(
    site: &MachineConfig,
    check: &mut Check<'_>,
) -> Option<NodePid> {
    let socket = &site.bootstrap.as_ref()?.api_socket;
    let connection = proto::socket_path::connect(socket).await;
    match connection.and_then(|it| it.peer_cred()) {
        Ok(peer) => return Some(NodePid(peer.pid().unwrap_or(0))),
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => check.warn(
            "the node has stopped without removing its socket",
            "read 'journalctl -u tandem', then run 'systemctl start tandem'",
        ),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            check.skip("the node is not running");
        }
        Err(error) => check.error(
            format!("cannot connect to {}: {error}", socket.display()),
            "run the command as root",
        ),
    }
    None
}

pub(super) async fn check_running_node(
    site: &MachineConfig,
    node: Option<NodePid>,
    report: &mut Report,
) {
    let Some(bootstrap) = node.and(site.bootstrap.as_ref()) else {
        return report_virtual_mac_probe_skipped(site, &mut report.start_check("virtual-mac"))
            .await;
    };
    let socket = &bootstrap.api_socket;
    let show = |view| run_show_as_json(socket, view);
    let (ha, interfaces) = match tokio::try_join!(show("ha"), show("interfaces")) {
        Ok(replies) => replies,
        Err(error) => {
            let fix = "see the node's log: 'journalctl -u tandem'";
            return report.start_check("node").error(error.to_string(), fix);
        }
    };
    let mut check = report.start_check("fast-path");
    if bootstrap.bpf_fast_path == BpfFastPathSetting::Off {
        check.skip("node.toml turns it off");
    } else {
        check_fast_path(&interfaces, &mut check);
    }
    check_network(socket, &ha, &mut report.start_check("network")).await;
    for failed in json_array(&ha, "checks") {
        let [found, fix] = ["found", "next_step"].map(|key| json_string(failed, key));
        match json_string(failed, "name") {
            "virtual-mac" => report.start_check("virtual-mac").error(found, fix),
            "services" | "interfaces" if shows_blocked_virtual_mac(site, found) => {
                report
                    .start_check("virtual-mac")
                    .error(found, VIRTUAL_MAC_FIX);
            }
            "clocks" => report.start_check("clocks").warn(found, fix),
            "roles" | "devices" | "addresses" => report.start_check("node").error(found, fix),
            _ => report.start_check("node").warn(found, fix),
        }
    }
    let summary = ["role", "verdict"].map(|key| json_string(&ha, key));
    let mut check = report.start_check("node");
    check.ok_if_no_finding(summary.join(", "));
    let failed = |name| json_array(&ha, "checks").any(|it| json_string(it, "name") == name);
    let has_standby =
        bootstrap.peer().is_some() && !["peer", "roles", "standby"].into_iter().any(failed);
    let mut check = report.start_check("virtual-mac");
    if has_standby && failed("interfaces") {
        check.skip("the test needs working links between the nodes");
    } else if has_standby || failed("virtual-mac") {
        check.ok_if_no_finding(
            "frames from and to the virtual MAC addresses pass the active node's ports",
        );
    } else {
        report_virtual_mac_probe_skipped(site, &mut check).await;
    }
}

/// Whether a failed check has `found` that frames of a virtual MAC address are lost. On a provider's line, the link check itself
/// uses that address.
fn shows_blocked_virtual_mac(site: &MachineConfig, found: &str) -> bool {
    let mut devices = site.node.iter().flat_map(|it| &it.device_interfaces);
    let is_failing_line = |device: &DeviceInterface| {
        let mut interfaces = device.network_interfaces.iter();
        interfaces.any(|it| provider_mac(device, it).is_some())
            && found.contains(&format!("({})", device.linux_device_name))
    };
    found.contains("virtual MAC address")
        || found.contains("neither the other node") && devices.any(is_failing_line)
}

/// Reports the findings of `show faults`, except those that a failed check of `ha` has too.
async fn check_network(socket: &Path, ha: &Value, check: &mut Check<'_>) {
    let reply = match run_show_as_json(socket, "faults").await {
        Ok(reply) => reply,
        Err(error) => return check.skip(error.to_string()),
    };
    for fault in json_array(&reply, "faults") {
        let [found, fix] = ["found", "next_step"].map(|key| json_string(fault, key));
        if !json_array(ha, "checks").any(|it| json_string(it, "found").contains(found)) {
            check.warn(found, fix);
        }
    }
    for note in json_array(&reply, "notes").filter_map(Value::as_str) {
        check.skip(note);
    }
    if json_array(&reply, "faults").len() == 0 {
        check.ok_if_no_finding("no fault of a gateway, port forward, VLAN tag or resolver");
    }
}

fn check_fast_path(interfaces: &Value, check: &mut Check<'_>) {
    let mut levels = Vec::new();
    for interface in json_array(interfaces, "interfaces") {
        let [device, level] = ["device", "fast_path"].map(|key| json_string(interface, key));
        match json_string(interface, "fast_path_missing") {
            "" => levels.push(format!("{device}: {level}")),
            reason => check.warn(
                format!("{device}: {reason}"),
                "remove this cause and restart the node, or set fast-path = \"off\" in node.toml",
            ),
        }
    }
    levels.sort();
    levels.dedup();
    check.ok_if_no_finding(levels.join(", "));
}

/// Reports the virtual MAC probe as skipped, and warns if a device's driver indicates a hypervisor that filters MAC
/// addresses.
async fn report_virtual_mac_probe_skipped(site: &MachineConfig, check: &mut Check<'_>) {
    check.skip("the probe needs an active node and a standby");
    for device in &site.data_plane_devices {
        let mut configured = site.node.iter().flat_map(|it| &it.device_interfaces);
        let configured = configured.find(|it| it.linux_device_name == *device);
        if configured.is_none_or(|it| it.virtual_mac_v4().is_some())
            && let Some(setting) = hypervisor_advice(device).await
        {
            check.warn(
                format!("the hypervisor of {device} blocks virtual MAC addresses by default"),
                format!("{setting}, or set 'vrrp use-physical-address true'"),
            );
        }
    }
}

async fn run_show_as_json(socket: &Path, view: &str) -> anyhow::Result<Value> {
    #[derive(Parser)]
    struct ShowArguments {
        #[command(subcommand)]
        command: cli::ShowCommand,
    }
    let words = ["show", view, "--json", "--socket"].map(OsStr::new);
    let show = ShowArguments::try_parse_from(words.into_iter().chain([socket.as_os_str()]))?;
    let page = Box::pin(cli::show(&show.command)).await?;
    Ok(serde_json::from_str(&page.out)?)
}

fn json_array<'a>(object: &'a Value, key: &str) -> std::slice::Iter<'a, Value> {
    let list = object.get(key).and_then(Value::as_array);
    list.map_or_default(|it| it.iter())
}

fn json_string<'a>(object: &'a Value, key: &str) -> &'a str {
    object.get(key).and_then(Value::as_str).unwrap_or_default()
}
