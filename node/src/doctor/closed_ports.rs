//! Checks that the node's Linux cannot be reached through the ports, now and from the next boot.

use std::collections::BTreeSet;
use std::path::Path;

use super::report::Check;
use super::site::Site;
use crate::configuration::boot_sysctls;

/// The directories whose files apply at boot. An earlier one hides files of the same name in a later one.
const DIRECTORIES: [&str; 4] = [
    "/etc/sysctl.d",
    "/run/sysctl.d",
    "/usr/local/lib/sysctl.d",
    "/usr/lib/sysctl.d",
];

pub(super) fn check(site: &Site, check: &mut Check<'_>) {
    let (Some(node), Some(node_toml)) = (&site.node, &site.file) else {
        return check.skip("no port is configured");
    };
    for device in &node.disabled_devices {
        if forwarding::is_used_by_host(device) {
            check.warn(
                format!("{device} is disabled, but stays open because it has a kernel address"),
                "remove the address, or delete the device-interface if Linux is meant to use the device",
            );
        }
    }
    let ports: Vec<_> = boot_sysctls::ports(node).collect();
    for device in &ports {
        check_now(device, check);
    }
    check_boot(&ports, &boot_sysctls::path(node_toml), check);
    check.otherwise_ok(format!(
        "closed to this machine's Linux, also at boot: {}",
        ports.join(", ")
    ));
}

fn check_now(device: &str, check: &mut Check<'_>) {
    let is_wrong = |(key, wanted): &(String, &str)| {
        let value = std::fs::read_to_string(Path::new("/proc/sys").join(key));
        value.is_ok_and(|value| value.trim() != *wanted)
    };
    let wrong = forwarding::closing_sysctls(device).into_iter();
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

fn check_boot(ports: &[&str], file: &Path, check: &mut Check<'_>) {
    let open = not_closed_by(&boot_settings(), ports);
    if open.is_empty() {
        return;
    }
    let generated = std::fs::read_to_string(file).unwrap_or_default();
    let file = std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
    let fix = if not_closed_by(&generated, ports).is_empty() {
        format!("ln -sf {} /etc/sysctl.d/99-tandem.conf", file.display())
    } else {
        format!("start the node, and let it write {}", file.display())
    };
    check.warn(
        format!("open from boot until the node starts: {}", open.join(", ")),
        fix,
    );
}

fn not_closed_by<'a>(settings: &str, ports: &[&'a str]) -> Vec<&'a str> {
    let present: BTreeSet<_> = settings.lines().collect();
    let is_open = |port: &&str| !boot_sysctls::lines(port).all(|it| present.contains(it.as_str()));
    ports.iter().copied().filter(is_open).collect()
}

/// The text of all files that apply at boot.
fn boot_settings() -> String {
    let mut names = BTreeSet::new();
    let entries = DIRECTORIES.into_iter().flat_map(std::fs::read_dir);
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
