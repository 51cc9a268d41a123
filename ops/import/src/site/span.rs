//! Inclusive ranges of addresses, ports and protocol numbers, and set operations on sorted lists of them.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};

/// The kind of the values in a [`Span`].
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Domain {
    Ipv4,
    Ipv6,
    Port,
    Protocol,
}

impl Domain {
    pub(crate) const FAMILIES: [Self; 2] = [Self::Ipv4, Self::Ipv6];

    pub(crate) const fn of(address: IpAddr) -> Self {
        if address.is_ipv4() {
            Self::Ipv4
        } else {
            Self::Ipv6
        }
    }

    pub(crate) fn default_route(self) -> IpNet {
        if self == Self::Ipv6 {
            Ipv6Net::default().into()
        } else {
            Ipv4Net::default().into()
        }
    }
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Span {
    pub(super) domain: Domain,
    pub(super) first: u128,
    pub(super) last: u128,
}

impl Span {
    pub(super) fn new<T: Into<u128>>(domain: Domain, first: T, last: T) -> Self {
        Self {
            domain,
            first: first.into(),
            last: last.into(),
        }
    }

    pub(super) fn between(first: IpAddr, last: IpAddr) -> Self {
        let bits = |address| match address {
            IpAddr::V4(it) => it.to_bits().into(),
            IpAddr::V6(it) => it.to_bits(),
        };
        Self::new::<u128>(Domain::of(first), bits(first), bits(last))
    }

    pub(super) fn of_prefix(prefix: IpNet) -> Self {
        Self::between(prefix.network(), prefix.broadcast())
    }

    fn format_value(self, value: u128) -> String {
        match (self.domain, u32::try_from(value)) {
            (Domain::Ipv4, Ok(bits)) => Ipv4Addr::from_bits(bits).to_string(),
            (Domain::Ipv6, _) => Ipv6Addr::from_bits(value).to_string(),
            (Domain::Protocol, Ok(1)) => "icmp".to_owned(),
            (Domain::Protocol, Ok(6)) => "tcp".to_owned(),
            (Domain::Protocol, Ok(17)) => "udp".to_owned(),
            (Domain::Protocol, Ok(58)) => "icmpv6".to_owned(),
            _ => value.to_string(),
        }
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (first, host_bits) = (self.format_value(self.first), self.first ^ self.last);
        let is_prefix = host_bits & host_bits.wrapping_add(1) == 0 && self.first & host_bits == 0;
        match (self.domain, host_bits.count_ones()) {
            (_, 0) => f.write_str(&first),
            (Domain::Ipv4, count) if is_prefix => write!(f, "{first}/{}", 32 - count),
            (Domain::Ipv6, count) if is_prefix => write!(f, "{first}/{}", 128 - count),
            _ => write!(f, "{first}-{}", self.format_value(self.last)),
        }
    }
}

/// Sorts `spans` and joins those that overlap.
pub(super) fn union(spans: impl IntoIterator<Item = Span>) -> Vec<Span> {
    let mut spans: Vec<_> = spans.into_iter().collect();
    spans.sort_unstable();
    spans.dedup_by(|next, kept| {
        let overlaps = next.domain == kept.domain && next.first <= kept.last;
        if overlaps {
            kept.last = kept.last.max(next.last);
        }
        overlaps
    });
    spans
}

/// The values of `spans` that are not in `removed`. Both are results of [`union`].
pub(super) fn difference(spans: &[Span], removed: &[Span]) -> Vec<Span> {
    let mut result = Vec::new();
    'spans: for mut rest in spans.iter().copied() {
        let start = removed.partition_point(|it| (it.domain, it.last) < (rest.domain, rest.first));
        for gap in removed.iter().skip(start) {
            if gap.domain != rest.domain || gap.first > rest.last {
                break;
            }
            if gap.first > rest.first {
                result.push(Span {
                    last: gap.first - 1,
                    ..rest
                });
            }
            if gap.last >= rest.last {
                continue 'spans;
            }
            rest.first = gap.last + 1;
        }
        result.push(rest);
    }
    result
}

pub(super) fn intersection(one: &[Span], other: &[Span]) -> Vec<Span> {
    difference(one, &difference(one, other))
}
