//! The classless static route option (RFC 3442).

use core::net::Ipv4Addr;

/// One route of the classless static route option.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ClasslessRoute {
    /// The destination network, without host bits.
    pub network: Ipv4Addr,
    /// The length of the destination's prefix, at most 32.
    pub prefix_len: u8,
    /// The next hop; unspecified if the destination is on the link.
    pub router: Ipv4Addr,
}

impl ClasslessRoute {
    /// Parses the value of option 121. Returns `None` if a route is truncated or its prefix is too long.
    pub fn parse_all(mut bytes: &[u8]) -> Option<Vec<Self>> {
        let mut routes = Vec::new();
        while let Some((&prefix_len, rest)) = bytes.split_first() {
            let host_bits = u32::BITS.checked_sub(prefix_len.into())?;
            let (significant, rest) = rest.split_at_checked(prefix_len.div_ceil(8).into())?;
            let (next_hop, rest) = rest.split_first_chunk::<4>()?;
            let mut network = [0; 4];
            for (octet, byte) in network.iter_mut().zip(significant) {
                *octet = *byte;
            }
            let mask = u32::MAX.checked_shl(host_bits).unwrap_or(0);
            routes.push(Self {
                network: Ipv4Addr::from_bits(u32::from_be_bytes(network) & mask),
                prefix_len,
                router: Ipv4Addr::from(*next_hop),
            });
            bytes = rest;
        }
        Some(routes)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn route_parsing_clears_host_bits_and_refuses_a_prefix_longer_than_32() {
        let route = ClasslessRoute {
            network: Ipv4Addr::new(198, 51, 100, 128),
            prefix_len: 25,
            router: Ipv4Addr::new(192, 0, 2, 1),
        };
        let mut bytes = [25, 198, 51, 100, 132, 192, 0, 2, 1];
        assert_eq!(ClasslessRoute::parse_all(&bytes), Some(vec![route]));
        bytes[0] = 33;
        assert_eq!(ClasslessRoute::parse_all(&bytes), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn routes_round_trip_and_truncation_is_refused(fields in vec((any::<u32>(), 0..=32_u8, any::<u32>()), 1..20)) {
            let (mut bytes, mut expected) = (Vec::new(), Vec::new());
            for (bits, prefix_len, router) in fields {
                let mask = !u32::MAX.checked_shr(prefix_len.into()).unwrap_or(0);
                let (network, router) = (Ipv4Addr::from_bits(bits & mask), Ipv4Addr::from_bits(router));
                bytes.push(prefix_len);
                bytes.extend(&network.octets()[..prefix_len.div_ceil(8).into()]);
                bytes.extend(router.octets());
                expected.push(ClasslessRoute { network, prefix_len, router });
            }
            prop_assert_eq!(ClasslessRoute::parse_all(&bytes), Some(expected));
            prop_assert_eq!(ClasslessRoute::parse_all(&bytes[..bytes.len() - 1]), None);
        }
    }
}
