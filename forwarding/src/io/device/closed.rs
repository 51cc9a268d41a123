//! Keeps the host's IP stack off a device, whether or not the data plane uses it.

use nix::sys::socket::SockaddrStorage;

use super::setting::{ALWAYS, INHERITED, NO_ARP, Setting};

/// The scope and the flag of a manually configured global address in `if_inet6`.
const GLOBAL_SCOPE: &str = "00";
const PERMANENT: u32 = 0x80;

/// The sysctls that close a device to the host.
pub(super) fn settings() -> Vec<Setting> {
    let all = INHERITED.into_iter().chain(ALWAYS);
    all.filter(|it| matches!(it, Setting::Sysctl(..))).collect()
}

/// The sysctls that close `device` to the host, as pairs of a path below `/proc/sys` and a value.
pub fn closing_sysctls(device: &str) -> Vec<(String, &'static str)> {
    let entry = |setting| match setting {
        Setting::Sysctl(family, name, value) => {
            Some((format!("net/{family}/conf/{device}/{name}"), value))
        }
        Setting::Feature(_) | Setting::PrivateFlag(_) => None,
    };
    settings().into_iter().filter_map(entry).collect()
}

/// Whether the node has closed `device`, or a boot with its sysctl file has.
pub(super) fn was_closed(device: &str) -> bool {
    NO_ARP.read(device).is_ok_and(|it| it == NO_ARP.wanted())
}

/// Whether the operating system uses `device`: it is not closed, and has an IPv4 or a static global IPv6 address.
///
/// Closing such a device could cut off management access or an HA link. Link-local and autoconfigured IPv6 addresses
/// do not count, because the kernel assigns them to any device.
pub fn is_used_by_host(device: &str) -> bool {
    !was_closed(device) && (has_ipv4_address(device) || has_static_ipv6_address(device))
}

fn has_ipv4_address(device: &str) -> bool {
    super::entries().into_iter().flatten().any(|entry| {
        let address = entry.address.as_ref();
        // An address with a label is listed as DEVICE:LABEL.
        entry.interface_name.split(':').next() == Some(device)
            && address.and_then(SockaddrStorage::as_sockaddr_in).is_some()
    })
}

fn has_static_ipv6_address(device: &str) -> bool {
    let table = std::fs::read_to_string("/proc/thread-self/net/if_inet6").unwrap_or_default();
    table.lines().any(|line| {
        let [_, _, _, scope, flags, name] = *line.split_whitespace().collect::<Vec<_>>() else {
            return false;
        };
        name == device
            && scope == GLOBAL_SCOPE
            && u32::from_str_radix(flags, 16).is_ok_and(|flags| flags & PERMANENT != 0)
    })
}
