//! Parses the router advertisements that an uplink receives (RFC 4861 §4.2, RFC 4191, RFC 8106).

use std::net::{IpAddr, Ipv6Addr};

use ipnet::Ipv6Net;
use types::Protocol;

use crate::bytes::{array_at, be16, be32, byte_at};
use crate::{IpPacket, Payload};

pub(crate) const ROUTER_ADVERTISEMENT: u8 = 134;
pub(crate) const OPTION_PREFIX: u8 = 3;
pub(crate) const OPTION_MTU: u8 = 5;
const OPTION_ROUTE: u8 = 24;
pub(crate) const OPTION_RDNSS: u8 = 25;
pub(crate) const FLAG_ON_LINK: u8 = 0x80;
pub(crate) const FLAG_AUTONOMOUS: u8 = 0x40;
const FLAG_MANAGED: u8 = 0x80;
const FLAG_OTHER_CONFIG: u8 = 0x40;
const HEADER_LEN: usize = 16;

/// A router advertisement that has passed the validity checks of RFC 4861 §6.1.2.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Advertisement {
    /// The sender's link-local address.
    pub router: Ipv6Addr,
    /// How long the sender is a default router, in seconds: by the header, or by a route to `::/0` if that lasts longer.
    pub router_lifetime_s: u16,
    /// The default router preference: -1 is low, 0 medium and 1 high.
    pub preference: i8,
    /// The M flag: addresses are available by DHCP.
    pub managed_address_flag: bool,
    /// The O flag: other settings are available by DHCP.
    pub other_config_flag: bool,
    /// The MTU of the link.
    pub mtu: Option<u32>,
    /// The Prefix Information options.
    pub prefixes: Vec<AdvertisedPrefix>,
    /// Recursive DNS servers, each with its lifetime in seconds.
    pub resolvers: Vec<(Ipv6Addr, u32)>,
}

/// A Prefix Information option (RFC 4861 §4.6.2).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct AdvertisedPrefix {
    /// The prefix, without host bits.
    pub prefix: Ipv6Net,
    /// The L flag: the prefix's addresses are on the link.
    pub is_on_link: bool,
    /// The A flag: hosts may form addresses in the prefix.
    pub is_autonomous: bool,
    /// The valid lifetime, in seconds.
    pub valid_lifetime_s: u32,
    /// The preferred lifetime, in seconds.
    pub preferred_lifetime_s: u32,
}

/// Whether the packet `ip` in `frame` has the ICMPv6 type of a router advertisement.
pub fn is_advertisement(frame: &[u8], ip: &IpPacket) -> bool {
    ip.payload == Payload::OtherIcmp
        && ip.protocol == Protocol::ICMPV6
        && ip.l4(frame).first() == Some(&ROUTER_ADVERTISEMENT)
}

impl Advertisement {
    /// Parses the packet `ip` in `frame`; `None` if it is not a valid advertisement. The caller verifies the checksum.
    pub fn parse(frame: &[u8], ip: &IpPacket) -> Option<Self> {
        let (IpAddr::V6(router), message) = (ip.src, ip.l4(frame)) else {
            return None;
        };
        // RFC 6980 forbids fragmented Neighbor Discovery messages.
        let is_valid = router.is_unicast_link_local()
            && ip.ttl == 255
            && ip.fragment.is_none()
            && array_at(message, 0)? == [ROUTER_ADVERTISEMENT, 0];
        let flags = byte_at(message, 5).filter(|_| is_valid)?;
        let mut advertisement = Self {
            router,
            router_lifetime_s: be16(message, 6)?,
            preference: match flags >> 3 & 0b11 {
                0b01 => 1,
                0b11 => -1,
                _ => 0,
            },
            managed_address_flag: flags & FLAG_MANAGED != 0,
            other_config_flag: flags & FLAG_OTHER_CONFIG != 0,
            mtu: None,
            prefixes: Vec::new(),
            resolvers: Vec::new(),
        };
        let mut options = message.get(HEADER_LEN..)?;
        while !options.is_empty() {
            let units = byte_at(options, 1).filter(|it| *it > 0)?;
            let (option, rest) = options.split_at_checked(usize::from(units) * 8)?;
            let _invalid_options_are_ignored = advertisement.add_option(option);
            options = rest;
        }
        Some(advertisement)
    }

    fn add_option(&mut self, option: &[u8]) -> Option<()> {
        match array_at(option, 0)? {
            [OPTION_MTU, 1] => self.mtu = be32(option, 4),
            [OPTION_PREFIX, 4] => {
                let [length, flags] = array_at(option, 2)?;
                let network = Ipv6Addr::from_octets(array_at(option, 16)?);
                self.prefixes.push(AdvertisedPrefix {
                    prefix: Ipv6Net::new(network, length).ok()?.trunc(),
                    is_on_link: flags & FLAG_ON_LINK != 0,
                    is_autonomous: flags & FLAG_AUTONOMOUS != 0,
                    valid_lifetime_s: be32(option, 4)?,
                    preferred_lifetime_s: be32(option, 8)?,
                });
            }
            [OPTION_ROUTE, 1..=3] if byte_at(option, 2)? == 0 => {
                let lifetime_s = u16::try_from(be32(option, 4)?).unwrap_or(u16::MAX);
                self.router_lifetime_s = self.router_lifetime_s.max(lifetime_s);
            }
            [OPTION_RDNSS, units] if units % 2 == 1 => {
                let lifetime_s = be32(option, 4)?;
                let (addresses, _) = option.get(8..)?.as_chunks();
                let addresses = addresses.iter().copied().map(Ipv6Addr::from_octets);
                self.resolvers.extend(addresses.map(|it| (it, lifetime_s)));
            }
            _ => {}
        }
        Some(())
    }
}
