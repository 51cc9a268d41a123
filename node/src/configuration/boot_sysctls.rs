//! Writes the sysctl file that closes the node's ports from boot, before the node starts and also if it cannot.
//!
//! The package links the file into `sysctl.d`. systemd applies it early in the boot, and again whenever udev adds a device.

use std::path::{Path, PathBuf};

use config::valid::Node;
use runtime::actor::Actor;
use runtime::files::Readers;
use runtime::watch;

use super::running::{RunningConfig, copy};
use crate::process::site::NodeIdentity;

const HEADER: &str = "# Closes Tandem's ports to this machine's IP stack. The node rewrites this file after a commit.\n";

/// The file of the node with this `node.toml`.
pub(crate) fn path(node_toml: &Path) -> PathBuf {
    node_toml.with_extension("sysctl")
}

/// Creates the actor that keeps the file up to date.
pub(crate) fn writer(
    file: PathBuf,
    site: NodeIdentity,
    running: watch::Receiver<RunningConfig>,
) -> impl Actor {
    let render = move |running: &RunningConfig| {
        let located = site.locate(&running.committed);
        let devices = located.into_iter().flat_map(|(_, node)| ports(node));
        let lines = devices.filter(|it| is_literal(it)).flat_map(lines);
        lines.fold(HEADER.to_owned(), |text, line| text + &line + "\n")
    };
    copy::FileWriter {
        file: (file, Readers::Everybody),
        what: "the sysctl file that closes the ports at boot",
        render,
        running,
        retry_at: None,
    }
}

/// The Linux devices of `node` that must be closed. Host interfaces exist only while the node runs.
pub(crate) fn ports(node: &Node) -> impl Iterator<Item = &str> {
    let enabled = node.device_interfaces.iter();
    let enabled = enabled.filter(|it| it.host_device.is_none());
    let disabled = node.disabled_devices.iter();
    enabled
        .map(|it| &it.interface_name)
        .chain(disabled.filter(|it| !forwarding::is_used_by_host(it)))
        .map(String::as_str)
}

/// The lines that close `device`. Their `-` prefix makes sysctl ignore a device that does not exist yet.
pub(crate) fn lines(device: &str) -> impl Iterator<Item = String> + use<> {
    let sysctls = forwarding::closing_sysctls(device).into_iter();
    sysctls.map(|(key, value)| format!("-{key} = {value}"))
}

/// Whether sysctl takes `device` for the name of one device, and not for a pattern or for all devices.
fn is_literal(device: &str) -> bool {
    !["all", "default"].contains(&device) && !device.contains(['*', '?', '[', '{', '\\', '='])
}
