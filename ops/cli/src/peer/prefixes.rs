//! Prefix arithmetic, and the default address ranges of a network of sites.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;

const fn v4(a: u8, b: u8, c: u8, length: u8) -> IpNet {
    IpNet::new_assert(IpAddr::V4(Ipv4Addr::new(a, b, c, 0)), length)
}

const fn v6(a: u16, b: u16, length: u8) -> IpNet {
    IpNet::new_assert(IpAddr::V6(Ipv6Addr::new(a, b, 0, 0, 0, 0, 0, 0)), length)
}

/// RFC 1918.
const PRIVATE_IPV4: &[IpNet] = &[v4(10, 0, 0, 8), v4(172, 16, 0, 12), v4(192, 168, 0, 16)];
/// RFC 4193.
const UNIQUE_LOCAL_IPV6: &[IpNet] = &[v6(0xfd00, 0, 8)];
/// The addresses behind a carrier's NAT (RFC 6598).
const CARRIER_NAT_IPV4: IpNet = v4(100, 64, 0, 10);

/// Groups of documentation and benchmarking ranges (RFC 5737, RFC 2544, RFC 3849). A lab uses some of them for its
/// sites, and others for its Internet.
const LAB_RANGES: [&[IpNet]; 3] = [
    &[v4(192, 0, 2, 24), v4(198, 19, 0, 16)],
    &[v4(198, 18, 0, 16)],
    &[v6(0x2001, 0xdb8, 32)],
];

pub(super) fn overlaps(a: &IpNet, b: &IpNet) -> bool {
    a.contains(b) || b.contains(a)
}

/// Whether one of `ranges` contains `prefix`.
pub(super) fn is_within(prefix: &IpNet, ranges: &[IpNet]) -> bool {
    ranges.iter().any(|it| it.contains(prefix))
}

/// Whether `address` cannot be reached from the Internet.
pub(super) fn is_private(address: IpAddr) -> bool {
    [PRIVATE_IPV4, UNIQUE_LOCAL_IPV6, &[CARRIER_NAT_IPV4]]
        .iter()
        .any(|ranges| is_within(&address.into(), ranges))
}

/// The ranges in which further sites like those with the prefixes `sites` are expected. Public prefixes have none.
pub(super) fn default_ranges(sites: &[IpNet], hub_addresses: &[IpAddr]) -> Vec<IpNet> {
    let has_site = |group: &&[IpNet]| sites.iter().any(|it| is_within(it, group));
    let private = [PRIVATE_IPV4, UNIQUE_LOCAL_IPV6].into_iter();
    let is_internet = |range: &IpNet| hub_addresses.iter().any(|it| range.contains(it));
    let of_labs = LAB_RANGES.into_iter().filter(has_site).flatten();
    let of_labs = of_labs.filter(|it| !is_internet(it));
    private
        .filter(has_site)
        .flatten()
        .chain(of_labs)
        .copied()
        .collect()
}

/// The fewest prefixes that cover `range` except `holes`.
pub(super) fn subtract(range: IpNet, holes: &[IpNet]) -> Vec<IpNet> {
    if is_within(&range, holes) {
        return Vec::new();
    }
    if !holes.iter().any(|it| range.contains(it)) {
        return vec![range];
    }
    let halves = range.subnets(range.prefix_len() + 1).into_iter().flatten();
    halves.flat_map(|half| subtract(half, holes)).collect()
}

/// `prefixes` in ascending order, without those that another one contains.
pub(super) fn outermost(prefixes: impl IntoIterator<Item = IpNet>) -> Vec<IpNet> {
    let mut sorted = super::sorted_set(prefixes);
    sorted.dedup_by(|later, earlier| earlier.contains(&*later));
    sorted
}
