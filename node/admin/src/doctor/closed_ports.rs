//! Checks that the kernel's IP stack is disabled on the data-plane devices, now and from the next boot.

use std::collections::BTreeSet;
use std::path::Path;

use super::report::Check;
use super::site::MachineConfig;
use crate::boot_sysctls;

/// The directories of the sysctl files that apply at boot. A file in an earlier one hides a file of the same name in a
/// later one.
const SYSCTL_DIRECTORIES: [&str; 4] = [
    "/etc/sysctl.d",
    "/run/sysctl.d",
    "/usr/local/lib/sysctl.d",
    "/usr/lib/sysctl.d",
];

pub(super) fn check_kernel_ip_disabled(site: &MachineConfig, check: &mut Check<'_>) {
    let (Some(node), Some(node_toml)) = (&site.node, &site.node_toml_path) else {
        return check.skip("no port is configured");
    };
    for device in &node.disabled_linux_devices {
        if forwarding::is_used_by_host(device) {
            check.warn(
                format!("{device} is disabled, but stays open because it has a kernel address"),
                "remove the address, or delete the device-interface if Linux is meant to use the device",
            );
        }
    }
    let ports: Vec<_> = boot_sysctls::data_plane_devices(node).collect();
    for device in &ports {
        check_current_sysctls(device, check);
    }
    check_boot_sysctls(&ports, &boot_sysctls::sysctl_file_path(node_toml), check);
    let ports = ports.join(", ");
    check.ok_if_no_finding(format!(
        "closed to this machine's Linux, also at boot: {ports}"
    ));
}

fn check_current_sysctls(device: &str, check: &mut Check<'_>) {
    let is_wrong = |(key, wanted): &(String, &str)| {
        let value = std::fs::read_to_string(Path::new("/proc/sys").join(key));
        value.is_ok_and(|value| value.trim() != *wanted)
    };
    let wrong = forwarding::ip_disabling_sysctls(device).into_iter();
    let wrong: Vec<_> = wrong
        .filter(is_wrong)
        .map(|(key, value)| format!("{key}={value}"))
        .collect();
    if !wrong.is_empty() {
        check.warn(
            format!("{device} is open: hosts on its link can reach this machine's own services"),
            format!("start the node, or run 'sysctl -w {}'", wrong.join(" ")),
        );
    }
}

fn check_boot_sysctls(ports: &[&str], file: &Path, check: &mut Check<'_>) {
    let open = devices_with_kernel_ip_enabled(&boot_sysctl_text(), ports);
    if open.is_empty() {
        return;
    }
    let generated = std::fs::read_to_string(file).unwrap_or_default();
    let file = std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
    let fix = if devices_with_kernel_ip_enabled(&generated, ports).is_empty() {
        format!("ln -sf {} /etc/sysctl.d/99-tandem.conf", file.display())
    } else {
        format!("start the node, and let it write {}", file.display())
    };
    let found = format!("open from boot until the node starts: {}", open.join(", "));
    check.warn(found, fix);
}

fn devices_with_kernel_ip_enabled<'a>(settings: &str, ports: &[&'a str]) -> Vec<&'a str> {
    let present: BTreeSet<_> = settings.lines().collect();
    let is_open =
        |port: &&str| !boot_sysctls::sysctl_lines(port).all(|it| present.contains(it.as_str()));
    ports.iter().copied().filter(is_open).collect()
}

/// The concatenated text of all sysctl files that apply at boot.
fn boot_sysctl_text() -> String {
    let mut names = BTreeSet::new();
    let entries = SYSCTL_DIRECTORIES.into_iter().flat_map(std::fs::read_dir);
    let texts: Vec<_> = entries
        .flatten()
        .flatten()
        .filter(|it| names.insert(it.file_name()))
        .map(|it| it.path())
        .filter(|path| path.extension().is_some_and(|it| it == "conf"))
        .flat_map(std::fs::read_to_string)
        .collect();
    texts.join("\n")
}
