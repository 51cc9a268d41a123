//! Generates a table with the Internet's prefix-length distribution, shifted by one byte into `127.0.0.0/8`
//! and by three into `2001:db8::/32`. The shift makes a trie one level deeper, never shallower.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;
use sim::random::Random;

/// The IPv4 prefix lengths on the Internet, each with its approximate share per thousand.
const V4_PREFIX_LENGTH_SHARES: [(u8, u64); 10] = [
    (24, 620),
    (23, 105),
    (22, 115),
    (21, 52),
    (20, 45),
    (19, 25),
    (18, 14),
    (17, 8),
    (16, 13),
    (14, 3),
];
const V6_PREFIX_LENGTH_SHARES: [(u8, u64); 7] = [
    (48, 500),
    (46, 50),
    (44, 110),
    (40, 110),
    (36, 50),
    (32, 150),
    (29, 30),
];
/// Number of address blocks, like registry allocations, that contain the generated IPv6 prefixes.
const IPV6_REGISTRY_BLOCK_COUNT: u64 = 30_000;

/// Generates `v4` IPv4 and `v6` IPv6 prefixes, unsorted and identical in every run.
pub(super) fn generate_prefixes(v4: usize, v6: usize) -> Vec<IpNet> {
    let (mut random, mut seen, mut all) = (Random::new(1), BTreeSet::new(), Vec::new());
    while all.len() < v4 + v6 {
        let (address, length) = if all.len() < v4 {
            (
                random_address_v4(&mut random),
                random_prefix_length(&V4_PREFIX_LENGTH_SHARES, &mut random) + 8,
            )
        } else {
            (
                random_address_v6(&mut random),
                random_prefix_length(&V6_PREFIX_LENGTH_SHARES, &mut random) + 24,
            )
        };
        let prefix = IpNet::new(address, length).map(|prefix| prefix.trunc());
        all.extend(prefix.ok().filter(|prefix| seen.insert(*prefix)));
    }
    all
}

/// A random IPv4 address in `127.0.0.0/8`, which holds the generated prefixes.
pub(super) fn random_address_v4(random: &mut Random) -> IpAddr {
    let [a, b, c, ..] = random.next_u64().to_le_bytes();
    Ipv4Addr::new(127, a, b, c).into()
}

/// A random IPv6 address in one of the address blocks that hold the generated prefixes.
pub(super) fn random_address_v6(random: &mut Random) -> IpAddr {
    let allocation = Random::new(random.below(IPV6_REGISTRY_BLOCK_COUNT)).next_u64() >> 40;
    let bits =
        0x2001_0db8 << 96 | u128::from(allocation) << 72 | u128::from(random.next_u64()) << 8;
    Ipv6Addr::from_bits(bits).into()
}

fn random_prefix_length(shares: &[(u8, u64)], random: &mut Random) -> u8 {
    let mut lot = random.below(shares.iter().map(|(_, share)| share).sum());
    let drawn = shares.iter().find(|(_, share)| {
        let is_it = lot < *share;
        lot = lot.saturating_sub(*share);
        is_it
    });
    drawn.map_or(0, |(length, _)| *length)
}
