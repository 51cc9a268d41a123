//! Sets of addresses, ports or other numbers, stored as sorted ranges.

use std::net::{IpAddr, Ipv6Addr};

use ipnet::IpNet;
use types::Protocol;

/// An inclusive range of numbers, as its first and last value.
pub type Range = (u128, u128);

/// The range that represents IPv4 addresses in a `RangeSet`: the IPv4-mapped block (RFC 4291 §2.5.5.2), which no
/// forwarded IPv6 packet uses.
pub const IPV4_MAPPED_ADDRESS_RANGE: Range = (0xffff_0000_0000, 0xffff_ffff_ffff);

/// A set of numbers, stored as ascending ranges that neither overlap nor touch.
#[derive(Clone, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct RangeSet(Vec<Range>);

/// The number that represents an IP address in a [`RangeSet`].
pub const fn address_key(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(v4) => v4.to_ipv6_mapped().to_bits(),
        IpAddr::V6(v6) => v6.to_bits(),
    }
}

/// The IP address that the number `key` represents; the inverse of [`address_key`].
pub const fn address_from_key(key: u128) -> IpAddr {
    Ipv6Addr::from_bits(key).to_canonical()
}

/// The number that represents a protocol and destination port in a [`RangeSet`]. Only TCP and UDP have ports.
pub fn transport_key(protocol: Protocol, port: u16) -> u128 {
    let has_port = matches!(protocol, Protocol::TCP | Protocol::UDP);
    match_values_of_protocol(protocol).0 | u128::from(if has_port { port } else { 0 })
}

/// The range of numbers that represents a protocol with all its ports in a `RangeSet`.
pub fn match_values_of_protocol(Protocol(number): Protocol) -> Range {
    let first = u128::from(number) << 16;
    (first, first | 0xffff)
}

/// The `RangeSet` ranges that represent the addresses from `first` to `last`. An IPv6 range excludes
/// [`IPV4_MAPPED_ADDRESS_RANGE`], and so may have two parts.
pub fn address_ranges(first: IpAddr, last: IpAddr) -> impl Iterator<Item = Range> {
    let (low, high) = (address_key(first), address_key(last));
    let parts = if first.is_ipv4() {
        [(low, high), (1, 0)]
    } else {
        let (below, above) = (
            IPV4_MAPPED_ADDRESS_RANGE.0 - 1,
            IPV4_MAPPED_ADDRESS_RANGE.1 + 1,
        );
        [(low, high.min(below)), (low.max(above), high)]
    };
    parts.into_iter().filter(|(low, high)| low <= high)
}

/// The `RangeSet` ranges that represent the addresses of `prefix`.
pub fn prefix_ranges(prefix: IpNet) -> impl Iterator<Item = Range> {
    address_ranges(prefix.network(), prefix.broadcast())
}

impl RangeSet {
    /// The set of all numbers.
    pub fn all() -> Self {
        Self(vec![(0, u128::MAX)])
    }

    /// The set of all addresses in `prefixes`.
    pub fn of_prefixes(prefixes: impl IntoIterator<Item = IpNet>) -> Self {
        prefixes.into_iter().flat_map(prefix_ranges).collect()
    }

    /// The ranges, in ascending order.
    pub fn ranges(&self) -> &[Range] {
        &self.0
    }

    /// Whether the set has no member.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether `key` is a member.
    pub fn contains(&self, key: u128) -> bool {
        self.intersects_range((key, key))
    }

    /// Whether the set contains any number from `first` to `last`.
    pub fn intersects_range(&self, (first, last): Range) -> bool {
        let at = self.0.partition_point(|(_, end)| *end < first);
        self.0.get(at).is_some_and(|(start, _)| *start <= last)
    }

    /// Whether every key from `first` to `last` is a member.
    pub fn contains_range(&self, (first, last): Range) -> bool {
        let at = self.0.partition_point(|(_, end)| *end < last);
        self.0.get(at).is_some_and(|(start, _)| *start <= first)
    }

    /// Whether the sets have a common member.
    pub fn intersects(&self, other: &Self) -> bool {
        let (few, many) = self.ordered_by_range_count(other);
        few.0.iter().any(|it| many.intersects_range(*it))
    }

    /// The members of either set.
    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        self.0.iter().chain(&other.0).copied().collect()
    }

    /// The members of both sets.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        let (few, many) = self.ordered_by_range_count(other);
        Self(few.0.iter().flat_map(|it| many.within(*it)).collect())
    }

    /// The members of this set that are not in `other`.
    #[must_use]
    pub fn difference(&self, other: &Self) -> Self {
        let mut kept = Vec::with_capacity(self.0.len());
        for &(first, last) in &self.0 {
            let mut next = Some(first);
            for (start, end) in other.within((first, last)) {
                kept.extend(next.filter(|it| *it < start).map(|it| (it, start - 1)));
                next = end.checked_add(1);
            }
            kept.extend(next.filter(|it| *it <= last).map(|it| (it, last)));
        }
        Self(kept)
    }

    /// The numbers that are not members.
    #[must_use]
    pub fn complement(&self) -> Self {
        Self::all().difference(self)
    }

    /// The members from `first` to `last`.
    pub(super) fn within(&self, (first, last): Range) -> impl Iterator<Item = Range> {
        let at = self.0.partition_point(|(_, end)| *end < first);
        let rest = self.0.get(at..).unwrap_or_default().iter();
        rest.take_while(move |(start, _)| *start <= last)
            .map(move |&(start, end)| (start.max(first), end.min(last)))
    }

    const fn ordered_by_range_count<'a>(&'a self, other: &'a Self) -> (&'a Self, &'a Self) {
        if self.0.len() <= other.0.len() {
            (self, other)
        } else {
            (other, self)
        }
    }
}

/// Collects ranges into a set. They may overlap and come in any order; a range whose end is below its start is empty.
impl FromIterator<Range> for RangeSet {
    fn from_iter<I: IntoIterator<Item = Range>>(ranges: I) -> Self {
        let ranges = ranges.into_iter();
        let mut all: Vec<_> = ranges.filter(|(first, last)| first <= last).collect();
        all.sort_unstable();
        all.dedup_by(|next, kept| {
            let touches = next.0 <= kept.1.saturating_add(1);
            if touches {
                kept.1 = kept.1.max(next.1);
            }
            touches
        });
        all.shrink_to_fit();
        Self(all)
    }
}

impl From<Range> for RangeSet {
    fn from(range: Range) -> Self {
        [range].into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn default_prefix_of_each_address_family_excludes_the_other_family() {
        let set = |text: &str| RangeSet::of_prefixes([text.parse().unwrap()]);
        assert_eq!(set("0.0.0.0/0").ranges(), [IPV4_MAPPED_ADDRESS_RANGE]);
        assert_eq!(set("::/0"), set("0.0.0.0/0").complement());
        for text in ["192.0.2.1", "2001:db8::1"] {
            let address = text.parse().unwrap();
            assert_eq!(address_from_key(address_key(address)), address);
        }
    }

    proptest! {
        #[test]
        fn range_set_operations_match_boolean_logic_on_membership(
            [one, other] in prop::array::uniform2(prop::collection::vec((0..40_u128, 0..40_u128), 0..6)),
        ) {
            let has = |ranges: &[Range], key| ranges.iter().any(|it| (it.0..=it.1).contains(&key));
            let [left, right] = [&one, &other].map(|it| it.iter().copied().collect::<RangeSet>());
            for key in 0..42 {
                let (in_left, in_right) = (has(&one, key), has(&other, key));
                prop_assert_eq!(left.complement().contains(key), !in_left);
                prop_assert_eq!(left.union(&right).contains(key), in_left || in_right);
                prop_assert_eq!(left.intersection(&right).contains(key), in_left && in_right);
                prop_assert_eq!(left.difference(&right).contains(key), in_left && !in_right);
            }
            prop_assert_eq!(left.intersects(&right), !left.intersection(&right).is_empty());
            prop_assert_eq!(left.complement().complement(), left);
        }
    }
}
