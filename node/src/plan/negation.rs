//! Finds the address family that a negated condition leaves out.

use std::collections::BTreeSet;

use config::valid::{AddressMatch, Firewall, Negatable};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};

/// If `terms` only exclude, and their literal values are of one family: the default prefix of the other family.
pub(crate) fn unnamed_family(
    firewall: &Firewall,
    terms: &[Negatable<AddressMatch>],
) -> Option<IpNet> {
    if !terms.iter().all(|it| it.is_negated) {
        return None;
    }
    let mut pending: Vec<_> = terms.iter().map(|it| &it.value).collect();
    let (mut seen_sets, mut are_ipv4) = (BTreeSet::new(), BTreeSet::new());
    while let Some(value) = pending.pop() {
        // `!::/0` selects IPv4, and names no network.
        if let AddressMatch::Prefix(prefix) = value
            && prefix.prefix_len() > 0
        {
            are_ipv4.insert(prefix.addr().is_ipv4());
        } else if let AddressMatch::Range(first, _) = value {
            are_ipv4.insert(first.is_ipv4());
        } else if let AddressMatch::Set(name) = value
            && seen_sets.insert(name)
        {
            let set = firewall.address_sets.iter().find(|it| it.name == *name);
            pending.extend(set.into_iter().flat_map(|it| &it.addresses));
        }
    }
    match (are_ipv4.contains(&true), are_ipv4.contains(&false)) {
        (true, false) => Some(Ipv6Net::default().into()),
        (false, true) => Some(Ipv4Net::default().into()),
        (true, true) | (false, false) => None,
    }
}
