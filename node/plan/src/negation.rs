//! Finds the address family that a negated condition leaves out.

use std::collections::BTreeMap;

use config::schema::firewall::MAX_SET_NESTING_DEPTH;
use config::valid::{AddressMatch, Firewall, Negatable};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use types::Name;

/// Whether some literal value is an IPv4 network, and whether one is an IPv6 network.
type Families = (bool, bool);

/// The families of the literal members of each address-set, also through the sets in it.
pub struct SetFamilies<'a>(BTreeMap<&'a Name, Families>);

impl<'a> SetFamilies<'a> {
    pub fn new(firewall: &'a Firewall) -> Self {
        let mut sets = Self(BTreeMap::new());
        for _ in 0..=MAX_SET_NESTING_DEPTH {
            let mut has_changed = false;
            for set in &firewall.address_sets {
                let families = sets.families_of(&set.addresses);
                has_changed |= sets.0.insert(&set.name, families) != Some(families);
            }
            if !has_changed {
                break;
            }
        }
        sets
    }

    /// If `terms` only exclude, and their literal values are of one family: the default prefix of the other family.
    pub fn unnamed_family(&self, terms: &[Negatable<AddressMatch>]) -> Option<IpNet> {
        if !terms.iter().all(|it| it.is_negated) {
            return None;
        }
        match self.families_of(terms.iter().map(|it| &it.value)) {
            (true, false) => Some(Ipv6Net::default().into()),
            (false, true) => Some(Ipv4Net::default().into()),
            (true, true) | (false, false) => None,
        }
    }

    fn families_of<'v>(&self, values: impl IntoIterator<Item = &'v AddressMatch>) -> Families {
        let of_value = |value: &AddressMatch| match value {
            // `!::/0` selects IPv4, and names no network.
            AddressMatch::Prefix(it) if it.prefix_len() > 0 => {
                (it.addr().is_ipv4(), it.addr().is_ipv6())
            }
            AddressMatch::Range(first, _) => (first.is_ipv4(), first.is_ipv6()),
            AddressMatch::Set(name) => self.0.get(name).copied().unwrap_or_default(),
            AddressMatch::Prefix(_) | AddressMatch::Subnets(_) | AddressMatch::Router => {
                (false, false)
            }
        };
        let all = values.into_iter().map(of_value);
        all.fold((false, false), |all, it| (all.0 || it.0, all.1 || it.1))
    }
}
