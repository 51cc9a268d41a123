//! Writes a sysctl file that disables the kernel's IP stack on the data-plane devices from boot, before the node starts
//! and also if it cannot.
//!
//! The package links the file into `sysctl.d`. systemd applies it early in the boot, and again whenever udev adds a
//! device.

use std::path::{Path, PathBuf};

use config::valid::Node;
use runtime::actor::Actor;
use runtime::files::ReadAccess;
use runtime::watch;

use super::running::{RunningConfig, copy};
use crate::process::site::NodeIdentity;

const SYSCTL_FILE_HEADER: &str = "# Closes Tandem's ports to this machine's IP stack. The node rewrites this file after a commit.\n";

pub(crate) fn sysctl_file_path(node_toml: &Path) -> PathBuf {
    node_toml.with_extension("sysctl")
}

/// Creates the actor that rewrites the boot-time sysctl `file` after each commit.
pub(crate) fn sysctl_file_writer(
    file: PathBuf,
    site: NodeIdentity,
    running: watch::Receiver<RunningConfig>,
) -> impl Actor {
    let render = move |running: &RunningConfig| {
        let located = site
            .find_router_and_node(&running.config_without_leases)
            .into_iter();
        let devices = located.flat_map(|(_, node)| data_plane_devices(node));
        let devices = devices.filter(|it| is_literal_device_name(it));
        let mut text = SYSCTL_FILE_HEADER.to_owned();
        text.extend(devices.flat_map(sysctl_lines).map(|line| line + "\n"));
        text
    };
    copy::ConfigFileWriter {
        file: (file, ReadAccess::Everybody),
        description: "the sysctl file that closes the ports at boot",
        render,
        running,
        retry_at: None,
    }
}

/// The Linux devices of `node` on which the kernel's IP stack is disabled at boot. Host interfaces and tunnels are
/// omitted, because they exist only while the node runs.
pub(crate) fn data_plane_devices(node: &Node) -> impl Iterator<Item = &str> {
    let enabled = node.device_interfaces.iter();
    let enabled = enabled.filter(|it| !it.is_created_by_node());
    let disabled = node.disabled_linux_devices.iter();
    enabled
        .map(|it| &it.linux_device_name)
        .chain(disabled.filter(|it| !forwarding::is_used_by_host(it)))
        .map(String::as_str)
}

/// The sysctl lines that disable the kernel's IP stack on `device`. Their `-` prefix makes sysctl ignore a device that
/// does not exist yet.
pub(crate) fn sysctl_lines(device: &str) -> impl Iterator<Item = String> + use<> {
    let sysctls = forwarding::ip_disabling_sysctls(device).into_iter();
    sysctls.map(|(key, value)| format!("-{key} = {value}"))
}

/// Whether sysctl reads `device` as the name of one device, and not as a pattern, `all` or `default`.
fn is_literal_device_name(device: &str) -> bool {
    !["all", "default"].contains(&device) && !device.contains(['*', '?', '[', '{', '\\', '='])
}
