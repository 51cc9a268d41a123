//! Asks a running node about its fast path, its HA checks and the probes of the virtual MAC addresses.

use std::ffi::OsStr;
use std::io::ErrorKind;
use std::path::Path;

use clap::Parser;
use config::bootstrap::FastPathChoice;
use serde_json::Value;

use super::drivers::hypervisor_setting;
use super::report::{Check, Report};
use super::site::Site;

/// The ID of a running node's process, or 0 if it is outside this PID namespace.
#[derive(Clone, Copy)]
pub(super) struct Process(pub(super) i32);

pub(super) async fn find(site: &Site, check: &mut Check<'_>) -> Option<Process> {
    let socket = &site.bootstrap.as_ref()?.api_socket;
    let connection = proto::socket_path::connect(socket).await;
    match connection.and_then(|it| it.peer_cred()) {
        Ok(peer) => return Some(Process(peer.pid().unwrap_or(0))),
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

pub(super) async fn check(site: &Site, node: Option<Process>, report: &mut Report) {
    let Some(bootstrap) = node.and(site.bootstrap.as_ref()) else {
        return untested_virtual_mac(site, &mut report.check("virtual-mac")).await;
    };
    let socket = &bootstrap.api_socket;
    let (ha, interfaces) = match tokio::try_join!(show(socket, "ha"), show(socket, "interfaces")) {
        Ok(replies) => replies,
        Err(error) => {
            let fix = "see the node's log: 'journalctl -u tandem'";
            return report.check("node").error(error.to_string(), fix);
        }
    };
    if bootstrap.fast_path == FastPathChoice::Off {
        report.check("fast-path").skip("node.toml turns it off");
    } else {
        fast_path(&interfaces, &mut report.check("fast-path"));
    }
    for failed in list(&ha, "checks") {
        let (found, fix) = (text(failed, "found"), text(failed, "next_step"));
        match text(failed, "name") {
            "virtual-mac" => report.check("virtual-mac").error(found, fix),
            "clocks" => report.check("clocks").warn(found, fix),
            "roles" | "devices" | "addresses" => report.check("node").error(found, fix),
            _ => report.check("node").warn(found, fix),
        }
    }
    report
        .check("node")
        .otherwise_ok(format!("{}, {}", text(&ha, "role"), text(&ha, "verdict")));
    let failed = |name| list(&ha, "checks").any(|it| text(it, "name") == name);
    let has_standby =
        bootstrap.peer().is_some() && !["peer", "roles", "standby"].into_iter().any(failed);
    let mut check = report.check("virtual-mac");
    if has_standby || failed("virtual-mac") {
        check.otherwise_ok("the standby reports no unreachable virtual MAC address");
    } else {
        untested_virtual_mac(site, &mut check).await;
    }
}

fn fast_path(interfaces: &Value, check: &mut Check<'_>) {
    let mut levels = Vec::new();
    for interface in list(interfaces, "interfaces") {
        let device = text(interface, "device");
        match text(interface, "fast_path_missing") {
            "" => levels.push(format!("{device}: {}", text(interface, "fast_path"))),
            reason => check.warn(
                format!("{device}: {reason}"),
                "remove this cause and restart the node, or set fast-path = \"off\" in node.toml",
            ),
        }
    }
    levels.sort();
    levels.dedup();
    check.otherwise_ok(levels.join(", "));
}

/// Without a standby's probes, only the driver indicates a hypervisor that filters MAC addresses.
async fn untested_virtual_mac(site: &Site, check: &mut Check<'_>) {
    check.skip("the probe needs an active node and a standby");
    for device in &site.devices {
        let mut configured = site.node.iter().flat_map(|it| &it.device_interfaces);
        let configured = configured.find(|it| it.interface_name == *device);
        if configured.is_none_or(|it| it.virtual_mac_v4().is_some())
            && let Some(setting) = hypervisor_setting(device).await
        {
            check.warn(
                format!("the hypervisor of {device} blocks virtual MAC addresses by default"),
                format!("{setting}, or set 'vrrp use-physical-address true'"),
            );
        }
    }
}

async fn show(socket: &Path, view: &str) -> anyhow::Result<Value> {
    #[derive(Parser)]
    struct Show {
        #[command(subcommand)]
        command: cli::ShowCommand,
    }
    let words = ["show", view, "--json", "--socket"].map(OsStr::new);
    let show = Show::try_parse_from(words.into_iter().chain([socket.as_os_str()]))?;
    let page = Box::pin(cli::show(&show.command)).await?;
    Ok(serde_json::from_str(&page.out)?)
}

fn list<'a>(object: &'a Value, key: &str) -> std::slice::Iter<'a, Value> {
    let list = object.get(key).and_then(Value::as_array);
    list.map(|it| it.iter()).unwrap_or_default()
}

fn text<'a>(object: &'a Value, key: &str) -> &'a str {
    object.get(key).and_then(Value::as_str).unwrap_or_default()
}
