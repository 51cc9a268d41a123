//! Validates `host` entries, and derives a static DHCP assignment from each reservation.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use ipnet::Ipv4Net;
use types::MacAddr;

use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::InvalidValue;
use crate::schema::dhcp::{
    ADDRESS_POOL, ASSIGNED_HOST_NAME, DHCP_SERVER, LINK_LAYER_ADDRESS, STATIC_ASSIGNMENT,
};
use crate::schema::firewall::ADDRESS_SET;
use crate::schema::host::{HOST, HOST_MAC_ADDRESS, HOST_RESERVATION};
use crate::schema::host_service::PER_ADDRESS_HOST_SERVICE;
use crate::schema::interface::{
    ADDRESS, DEVICE_INTERFACE, IP_ADDRESS, NETWORK_INTERFACE, PREFIX_LENGTH,
};
use crate::schema::kind::term::parse_set_name;
use crate::schema::node::NODE;
use crate::schema::router::ROUTER;
use crate::value::Value as _;

pub(super) fn check_hosts(authority: &Block, findings: &mut Findings) {
    let mut owners = BTreeMap::new();
    for host in authority.blocks(&HOST) {
        if parse_set_name(host.key()).is_none() || host.key().eq_ignore_ascii_case("router") {
            let reason = "a host's name must start with a letter, and cannot be 'router'";
            findings.error(host.block_problem(reason, "rename the host"));
        } else if authority.entry(&ADDRESS_SET, &host.key_values).is_some() {
            let reason = "an address-set has the same name";
            findings.error(host.block_problem(reason, "rename one of the two"));
        }
        for word in host.leaf_values(&HOST_MAC_ADDRESS) {
            let other = MacAddr::read(&word.text).and_then(|it| owners.insert(it, host.key()));
            if let Some(other) = other.filter(|it| *it != host.key()) {
                let reason = format!("host {other} has this address");
                let fault = InvalidValue::new(reason, "keep it in one of the two");
                findings.error(host.invalid_value_problem(&HOST_MAC_ADDRESS, word, fault));
            }
        }
    }
}

/// Adds a `static-assignment` for each host's reservation to the DHCP servers of its subnet.
pub(super) fn add_reservations(authority: &mut Block, findings: &mut Findings) {
    let reserved = |host: &Block| Some((host.get_if_valid(&HOST_RESERVATION)?, host.clone()));
    let hosts: Vec<(IpAddr, Block)> = authority.blocks(&HOST).filter_map(reserved).collect();
    if hosts.is_empty() {
        return;
    }
    let mut served = BTreeSet::new();
    let addresses = authority
        .child_blocks_mut(&ROUTER)
        .flat_map(|it| it.child_blocks_mut(&NODE))
        .flat_map(|it| it.child_blocks_mut(&DEVICE_INTERFACE))
        .flat_map(|it| it.child_blocks_mut(&NETWORK_INTERFACE))
        .flat_map(|it| it.child_blocks_mut(&ADDRESS));
    for address in addresses {
        let ip = address.get_if_valid::<Ipv4Addr>(&IP_ADDRESS);
        let subnet = ip.zip(address.get_if_valid(&PREFIX_LENGTH));
        let subnet = subnet.and_then(|(ip, length)| Ipv4Net::new(ip, length).ok());
        let is_inside =
            |ip| matches!((subnet, ip), (Some(net), IpAddr::V4(ip)) if net.contains(&ip));
        let services = address.child_blocks_mut(&PER_ADDRESS_HOST_SERVICE);
        for server in services.filter(|it| it.key() == DHCP_SERVER) {
            for (ip, host) in hosts.iter().filter(|it| is_inside(it.0)) {
                served.insert(*ip);
                add_assignment(server, host, findings);
            }
        }
    }
    for (_, host) in hosts.iter().filter(|it| !served.contains(&it.0)) {
        let reason = "no DHCP server has this address in its subnet";
        let next_step = "choose an IPv4 address of such a subnet, turn on DHCP for its network, or reserve none";
        findings.error(host.leaf_problem(&HOST_RESERVATION, reason, next_step));
    }
}

fn add_assignment(server: &mut Block, host: &Block, findings: &mut Findings) {
    let key: Vec<_> = host.leaf_values(&HOST_RESERVATION).cloned().collect();
    let is_taken = |parent: &Block| parent.entry(&STATIC_ASSIGNMENT, &key).is_some();
    if is_taken(server) || server.blocks(&ADDRESS_POOL).any(is_taken) {
        let reason = "another host or a static-assignment has this address";
        let problem = host.leaf_problem(&HOST_RESERVATION, reason, "choose a free address");
        return findings.error(problem);
    }
    let assignment = server.child_or_insert(&STATIC_ASSIGNMENT, &key, host.at);
    let values = [
        (&LINK_LAYER_ADDRESS, host.first_value(&HOST_MAC_ADDRESS)),
        (&ASSIGNED_HOST_NAME, host.key_values.first()),
    ];
    for (leaf, word) in values {
        if let Some(word) = word {
            assignment.add_value(leaf, word.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::valid::DhcpClientIdentity;
    use crate::{Problem, Valid};

    const HOST: &str = "host tv mac-address 02:00:00:00:00:07";

    fn check(lines: &[&str]) -> Result<Valid, Vec<Problem>> {
        let server = |node| {
            format!(
                "router pair node {node} device-interface lan network-interface lan address 192.0.2.1 \
                 host-service dhcp-server address-pool 192.0.2.100 end-address 192.0.2.199"
            )
        };
        let mut text = include_str!("../../examples/pair.conf").to_owned();
        for line in [server("a").as_str(), &server("b"), HOST]
            .iter()
            .chain(lines)
        {
            text.extend(["config authority ", line, "\n"]);
        }
        crate::check(&text)
    }

    #[test]
    fn reservation_becomes_a_static_assignment_on_both_nodes() {
        let valid = check(&["host tv reservation 192.0.2.150"]).unwrap();
        let interfaces = valid.routers()[0].all_interfaces();
        let servers: Vec<_> = interfaces.filter_map(|it| it.dhcp.server()).collect();
        assert_eq!(servers.len(), 2);
        for server in servers {
            let assignment = &server.static_assignments[&"192.0.2.150".parse().unwrap()];
            let mac = types::MacAddr([2, 0, 0, 0, 0, 7]);
            assert_eq!(assignment.host, DhcpClientIdentity::Mac(mac));
            assert_eq!(assignment.host_name, Some("tv".into()));
        }
    }

    #[test]
    fn ambiguous_hosts_and_unserved_reservations_are_refused() {
        let pc = "host pc mac-address 02:00:00:00:00:08";
        let twice = ["tv", "pc"].map(|it| format!("host {it} reservation 192.0.2.50"));
        for (lines, reason) in [
            (
                &["host pc mac-address 02:00:00:00:00:07"][..],
                "host tv has",
            ),
            (&["address-set tv address 192.0.2.9"], "the same name"),
            (&["host router mac-address 02:00:00:00:00:08"], "cannot be"),
            (&["host tv reservation 198.51.100.9"], "no DHCP server"),
            (&["host tv reservation 2001:db8:1::9"], "no DHCP server"),
            (&["host tv reservation 192.0.2.1"], "the router"),
            (&[pc, &twice[0], &twice[1]], "another host"),
        ] {
            let problems = format!("{:?}", check(lines).unwrap_err());
            assert!(problems.contains(reason), "{problems}");
        }
    }
}
