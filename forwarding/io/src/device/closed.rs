//! Keeps the host's IP stack off a device, whether or not the data plane uses it.

use nix::sys::socket::SockaddrStorage;

use super::setting::{NO_ARP, REQUIRED_DEVICE_SETTINGS, SYSCTLS_RESET_BY_GLOBAL_WRITES, Setting};

const IF_INET6_GLOBAL_SCOPE: &str = "00";
const IFA_F_PERMANENT: u32 = 0x80;

pub(super) fn ip_stack_disabling_settings() -> Vec<Setting> {
    let all = SYSCTLS_RESET_BY_GLOBAL_WRITES
        .into_iter()
        .chain(REQUIRED_DEVICE_SETTINGS);
    all.filter(|it| matches!(it, Setting::Sysctl(..))).collect()
}

/// The sysctls that disable the host's IP stack on `device`, as pairs of a path below `/proc/sys` and a value.
pub fn ip_disabling_sysctls(device: &str) -> Vec<(String, &'static str)> {
    let entry = |setting| match setting {
        Setting::Sysctl(family, name, value) => {
            Some((format!("net/{family}/conf/{device}/{name}"), value))
        }
        Setting::Feature(_) | Setting::MinimumMtu(_) => None,
    };
    ip_stack_disabling_settings()
        .into_iter()
        .filter_map(entry)
        .collect()
}

/// Whether the host's IP stack is already disabled on `device`, by the node or by its sysctl file at boot.
pub(super) fn is_ip_stack_disabled(device: &str) -> bool {
    let value = NO_ARP.read(device);
    value.is_ok_and(|it| it == NO_ARP.required_value())
}

/// Whether the operating system uses `device`: its IP stack is enabled there, and it has an IPv4 or a static global
/// IPv6 address.
///
/// Disabling IP on such a device could cut off management access or an HA link. Link-local and autoconfigured IPv6
/// addresses do not count, because the kernel assigns them to any device.
pub fn is_used_by_host(device: &str) -> bool {
    !is_ip_stack_disabled(device) && (has_ipv4_address(device) || has_static_ipv6_address(device))
}

fn has_ipv4_address(device: &str) -> bool {
    let mut entries = super::kernel_addresses().into_iter().flatten();
    entries.any(|entry| {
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
            && scope == IF_INET6_GLOBAL_SCOPE
            && u32::from_str_radix(flags, 16).is_ok_and(|flags| flags & IFA_F_PERMANENT != 0)
    })
}
