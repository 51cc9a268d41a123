//! Finds out whether programs listen on the ports of the host services.
//!
//! It reads the kernel's socket tables, because sshd and other daemons log or penalize a connection that sends no request.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::net::IpAddr;

use config::valid::HostServiceType;
use plan::host_services::HostServices;
use types::Protocol;

use super::inputs::ListenerStatus;

const MAX_PROC_NET_ROWS: usize = 65_536;
const MAX_CHECKED_SERVICES: usize = 64;
/// The state code of a listening TCP socket in `/proc/net/tcp` (`TCP_LISTEN`).
const TCP_LISTEN_STATE: &str = "0A";
const UDP_UNCONNECTED_STATE: &str = "07";

/// Finds out whether a program listens for each host service that has a single TCP or UDP port. The node's own web
/// server and SNMP agent are checked elsewhere.
pub(super) fn check_listeners(
    services: &HostServices,
    has_hooks: bool,
) -> BTreeMap<String, ListenerStatus> {
    let (mut tables, mut found) = (BTreeMap::new(), BTreeMap::new());
    for (kind, protocol, port) in services.single_port_services() {
        let table = match protocol {
            Protocol::TCP => "tcp",
            Protocol::UDP => "udp",
            _ => continue,
        };
        let name = match kind {
            HostServiceType::Web | HostServiceType::Snmp => continue,
            HostServiceType::Ssh => "ssh",
            HostServiceType::Dns => "dns",
            HostServiceType::Ntp => "ntp",
            HostServiceType::Custom => "custom",
        };
        let ports = tables.entry(table);
        let ports = ports.or_insert_with(|| listening_ports(table));
        let listener = ListenerStatus {
            is_listening: ports.contains(&port),
            may_stop_on_standby: has_hooks && kind != HostServiceType::Ssh,
        };
        found.insert(format!("{name} ({table} {port})"), listener);
    }
    found.into_iter().take(MAX_CHECKED_SERVICES).collect()
}

fn listening_ports(table: &str) -> BTreeSet<u16> {
    let state = if table == "tcp" {
        TCP_LISTEN_STATE
    } else {
        UDP_UNCONNECTED_STATE
    };
    let files =
        ["", "6"].map(|family| File::open(format!("/proc/thread-self/net/{table}{family}")));
    let readers = files.into_iter().flatten().map(BufReader::new);
    let lines = readers.flat_map(|it| it.lines().map_while(Result::ok).take(MAX_PROC_NET_ROWS));
    let ports = lines.filter_map(|line| parse_listening_port(&line, state));
    ports.collect()
}

/// The port in a line of `proc_net(5)`, if the socket has `state` and is not bound to a loopback address.
fn parse_listening_port(line: &str, state: &str) -> Option<u16> {
    let mut fields = line.split_whitespace();
    let (address, port) = fields.nth(1)?.split_once(':')?;
    // The kernel prints each 32-bit word of the address in host byte order.
    let mut octets = u128::from_str_radix(address, 16).ok()?.to_be_bytes();
    for word in octets.as_chunks_mut().0 {
        *word = u32::from_be_bytes(*word).to_ne_bytes();
    }
    let ip = if address.len() == 8 {
        IpAddr::from(*octets.last_chunk::<4>()?)
    } else {
        IpAddr::from(octets)
    };
    let is_open = fields.nth(1)? == state && !ip.to_canonical().is_loopback();
    u16::from_str_radix(port, 16).ok().filter(|_| is_open)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proc_net_parser_accepts_only_listening_non_loopback_sockets() {
        let word = |octets| format!("{:08X}", u32::from_ne_bytes(octets));
        for (address, state, expected) in [
            ("0".repeat(8), TCP_LISTEN_STATE, Some(22)),
            ("0".repeat(32), TCP_LISTEN_STATE, Some(22)),
            (word([192, 0, 2, 127]), TCP_LISTEN_STATE, Some(22)),
            (word([192, 0, 2, 1]), "01", None),
            (word([127, 0, 0, 53]), TCP_LISTEN_STATE, None),
            ("0".repeat(24) + &word([0, 0, 0, 1]), TCP_LISTEN_STATE, None),
        ] {
            let line = format!("  0: {address}:0016 00000000:0000 {state}");
            assert_eq!(
                parse_listening_port(&line, TCP_LISTEN_STATE),
                expected,
                "{line}"
            );
            assert!(
                (0..line.len())
                    .all(|end| parse_listening_port(&line[..end], TCP_LISTEN_STATE).is_none())
            );
        }
    }
}
