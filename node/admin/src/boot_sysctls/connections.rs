//! Finds the devices through which this machine has a TCP connection, such as the operator's login.

use std::net::IpAddr;

const TCP_ESTABLISHED: &str = "01";

/// Whether a connection with another host is established at an address of `device`.
pub(super) fn has_tcp_connection(device: &str) -> bool {
    let entries = nix::ifaddrs::getifaddrs().into_iter().flatten();
    // An address with a label is listed as DEVICE:LABEL.
    let entries = entries.filter(|it| it.interface_name.split(':').next() == Some(device));
    let addresses = entries.filter_map(|it| it.address).filter_map(|it| {
        let v4 = it.as_sockaddr_in().map(|it| IpAddr::V4(it.ip()));
        v4.or_else(|| it.as_sockaddr_in6().map(|it| IpAddr::V6(it.ip())))
    });
    let own: Vec<_> = addresses.flat_map(kernel_notation).collect();
    let is_own = |end: &str| {
        end.split_once(':')
            .is_some_and(|it| own.iter().any(|own| own == it.0))
    };
    ["tcp", "tcp6"].into_iter().any(|name| {
        let table = std::fs::read_to_string(format!("/proc/thread-self/net/{name}"));
        table.unwrap_or_default().lines().any(|line| {
            let fields: Vec<_> = line.split_whitespace().take(4).collect();
            matches!(fields[..], [_, local, remote, TCP_ESTABLISHED] if is_own(local) && !is_own(remote))
        })
    })
}

/// The forms of `address` in the kernel's socket tables: hexadecimal 32-bit words in the machine's byte order. An IPv6
/// socket shows an IPv4 address in its mapped form.
fn kernel_notation(address: IpAddr) -> Vec<String> {
    let text = |octets: &[u8]| {
        let words = octets.as_chunks().0.iter();
        let words = words.map(|it| format!("{:08X}", u32::from_ne_bytes(*it)));
        words.collect::<Vec<_>>().concat()
    };
    match address {
        IpAddr::V4(ip) => vec![text(&ip.octets()), text(&ip.to_ipv6_mapped().octets())],
        IpAddr::V6(ip) => vec![text(&ip.octets())],
    }
}
