//! The host names of DHCP clients, and the choice of those that the DNS forwarder resolves.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use config::valid::DhcpServer;
use wire::dhcp::{Message, option};

use crate::plan::Plan;
use crate::status::GrantedLease;

/// Names that clients cannot claim, because other hosts look them up to find a proxy or a tunnel (CERT VU#598349).
const RESERVED_HOST_NAMES: [&str; 3] = ["wpad", "isatap", "localhost"];

/// The name that a client gives itself. Option 81 takes precedence over option 12 (RFC 4702 §3.1).
pub(crate) fn requested_name(message: &Message) -> Option<String> {
    let from_fqdn = message
        .client_fqdn()
        .and_then(|it| host_name_label(it.name));
    from_fqdn.or_else(|| host_name_label(message.get(option::HOST_NAME)?))
}

/// The first DNS label of a client's host name, in lower case, if it is safe to print and to publish in DNS.
fn host_name_label(name: &[u8]) -> Option<String> {
    let label = name.split(|byte| matches!(byte, b'.' | 0)).next()?;
    let is_allowed = |it: &u8| it.is_ascii_alphanumeric() || b"-_".contains(it);
    let is_valid =
        label.len() < 64 && label.first()?.is_ascii_alphanumeric() && label.iter().all(is_allowed);
    is_valid.then(|| String::from_utf8_lossy(label).to_ascii_lowercase())
}

/// `label` in the domain of `address`, in lower case and without a final dot; `None` without a domain.
pub(crate) fn qualified_name(
    server: &DhcpServer,
    address: Ipv4Addr,
    label: &str,
) -> Option<String> {
    let domain = server.domain_name_for(address)?.as_str();
    Some(format!("{label}.{}", domain.trim_end_matches('.')).to_ascii_lowercase())
}

/// The names that the DNS forwarder resolves, in the format of hosts(5).
///
/// A name goes to the first of: a static DNS record, the `host-name` of a static assignment, a host that has a static
/// assignment, and any other client. Among equals, the lease that ends last wins.
///
/// A name also resolves without its domain, unless the servers give out several domains. A client in one domain could
/// otherwise take the name of a host in another.
pub(crate) fn hosts_file(plan: &Plan, leases: &[GrantedLease]) -> String {
    let mut leases: Vec<_> = leases.iter().filter(|it| !it.is_declined).collect();
    leases.sort_by_key(|it| (it.is_static_assignment, it.expires_ms));
    let claim = |lease: &GrantedLease| {
        let (server, label) = (plan.servers.get(&lease.interface)?, &lease.host_name);
        let is_usable = !label.is_empty()
            && !RESERVED_HOST_NAMES.contains(&label.as_str())
            && server.host_name_for(lease.address).is_none();
        let name = qualified_name(server, lease.address, label).filter(|_| is_usable)?;
        Some((name, lease.address))
    };
    let mut claimed = BTreeMap::new();
    claimed.extend(leases.into_iter().filter_map(claim));
    let mut configured = Vec::new();
    for server in plan.servers.values() {
        for &address in server.static_assignments.keys() {
            let label = server.host_name_for(address);
            if let Some(name) = label.and_then(|it| qualified_name(server, address, it.as_str())) {
                claimed.remove(&name);
                configured.push((name, address));
            }
        }
    }
    let entries = configured.into_iter().chain(claimed);
    let has_one_domain = domain_names(plan).len() == 1;
    let is_free = |name: &str| !plan.static_dns_names.contains(name);
    let line = |(name, address): (String, Ipv4Addr)| match name.split_once('.') {
        Some((label, _)) if has_one_domain && is_free(label) => {
            format!("{address} {name} {label}\n")
        }
        Some(_) | None => format!("{address} {name}\n"),
    };
    let entries = entries.filter(|(name, _)| is_free(name));
    entries.map(line).collect()
}

/// The address of the DHCP client `name`: the one that the DNS forwarder gives, or else that of the latest lease with
/// this host name.
pub fn client_address(plan: &Plan, leases: &[GrantedLease], name: &str) -> Option<Ipv4Addr> {
    let served = hosts_file(plan, leases).lines().find_map(|line| {
        let (address, names) = line.split_once(' ')?;
        address
            .parse()
            .ok()
            .filter(|_| names.split(' ').any(|it| it == name))
    });
    let named = leases
        .iter()
        .filter(|it| !it.is_declined && it.host_name == name);
    served.or_else(|| {
        Some(
            named
                .max_by_key(|it| (it.is_static_assignment, it.expires_ms))?
                .address,
        )
    })
}

/// Every `domain-name` of the DHCP servers, their pools and their static assignments.
pub(crate) fn domain_names(plan: &Plan) -> BTreeSet<String> {
    let options = plan.servers.values().flat_map(|server| {
        let of_pools = server.pools.iter().map(|it| &it.options);
        let of_hosts = server.static_assignments.values().map(|it| &it.options);
        of_pools.chain(of_hosts).chain([&server.options])
    });
    let names = options.filter_map(|it| it.domain_name.as_ref());
    let names = names.map(|it| it.as_str().trim_end_matches('.').to_ascii_lowercase());
    names.collect()
}

#[cfg(test)]
mod tests {
    use config::valid::{DhcpAssignment, DhcpClientIdentity, DhcpOptions};
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};
    use types::{Giid, MacAddr};
    use wire::dhcp::MessageType;

    use super::*;
    use crate::server::tests::{server_with_pool, subnet_ip};

    fn name_from(host_name: &[u8], fqdn: &[u8]) -> Option<String> {
        let mut message = Message::new(MessageType::REQUEST, 1, MacAddr([2; 6]));
        message.set_option(option::HOST_NAME, host_name);
        message.set_option(option::CLIENT_FQDN, fqdn);
        requested_name(&message)
    }

    #[test]
    fn host_name_is_cut_to_its_first_label_and_invalid_names_are_rejected() {
        assert_eq!(host_name_label(b"Desk-1.example\0").unwrap(), "desk-1");
        for name in ["", "-a", "a b", "a\nb", "\x1b[2J", &"a".repeat(64)] {
            assert_eq!(host_name_label(name.as_bytes()), None);
        }
    }

    #[test]
    fn client_fqdn_in_either_encoding_precedes_the_host_name() {
        for (fqdn, expected) in [
            (&b"\x01\0\0New.example"[..], "new"),
            (b"\x05\0\0\x03New\x07example\0", "new"),
            (b"\x04\0\0\x03new", "new"),
            (b"\x05\0\0\x09new", "old"),
            (b"\x05\0\0\xc0\x0c", "old"),
            (b"\x05\0\0", "old"),
            (b"\x01", "old"),
        ] {
            assert_eq!(name_from(b"old", fqdn).unwrap(), expected, "{fqdn:?}");
        }
    }

    #[test]
    fn random_name_options_yield_only_plain_labels() {
        const ALPHABET: &[u8] = b"aZ9-_. #\n\0\x01\x02\x04\x05\xff";
        let mut accepted = 0;
        for seed in 0..5_000 {
            let mut rng = StdRng::seed_from_u64(seed);
            let [host_name, fqdn] = [4, 9].map(|max_len| {
                (0..rng.random_range(0..max_len))
                    .map(|_| ALPHABET[rng.random_range(0..ALPHABET.len())])
                    .collect::<Vec<_>>()
            });
            if let Some(name) = name_from(&host_name, &fqdn) {
                assert!(name.bytes().all(|it| b"az9-_".contains(&it)), "seed {seed}");
                accepted += 1;
            }
        }
        assert!(accepted > 100, "{accepted}");
    }

    #[test]
    fn names_of_static_assignments_win_over_those_of_dynamic_clients() {
        let mut server = server_with_pool(10, 19);
        server.options.domain_name = Some("Example".into());
        for (last, host_name) in [(5, Some("Printer")), (6, None), (7, Some("wpad"))] {
            let assignment = DhcpAssignment {
                host: DhcpClientIdentity::Mac(MacAddr([last; 6])),
                host_name: host_name.map(Into::into),
                options: DhcpOptions::default(),
            };
            server
                .static_assignments
                .insert(subnet_ip(last), assignment);
        }
        let mut plan = Plan::default();
        plan.servers.insert(Giid(1), server);
        plan.static_dns_names.insert("mail.example".to_owned());
        let names = [
            (5, "other"),
            (6, "files"),
            (10, "files"),
            (11, "printer"),
            (12, "mail"),
            (13, "isatap"),
            (14, "desk"),
            (15, "desk"),
        ];
        let leases = names.map(|(last, name)| GrantedLease {
            interface: Giid(1),
            address: subnet_ip(last),
            mac: MacAddr([last; 6]),
            client_id: vec![last],
            host_name: name.to_owned(),
            is_static_assignment: last == 6,
            is_declined: false,
            expires_ms: last.into(),
        });
        let expected = [
            "192.0.2.5 printer.example printer",
            "192.0.2.7 wpad.example wpad",
            "192.0.2.15 desk.example",
            "192.0.2.6 files.example files",
        ];
        plan.static_dns_names.insert("desk".to_owned());
        assert!(hosts_file(&plan, &leases).lines().eq(expected));

        let mut guests = server_with_pool(20, 29);
        guests.options.domain_name = Some("guests.example".into());
        plan.servers.insert(Giid(2), guests);
        let hosts = hosts_file(&plan, &leases);
        assert!(hosts.starts_with("192.0.2.5 printer.example\n"), "{hosts}");
    }
}
