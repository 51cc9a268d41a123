//! Converts between frames and adverts, adding local checks to the RFC 9568 receive checks in `wire`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use types::{MacAddr, Protocol, Vrid};
use vrrp_machine::{Advert, AdvertInterval, Family, Priority};
use wire::vrrp::{AdvertisementV2, ChecksumForm, Header, IpHeaderFields, ReceiveError};
use wire::{arp, build, ethernet, ipv4, ipv6, ndp, rewrite, vrrp};

use crate::plan::VirtualAddresses;

macro_rules! invalid_reasons {
    ($($variant:ident $text:literal $help:literal,)*) => {
        /// Why a received VRRP frame was discarded.
        #[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
        #[repr(u8)]
        pub enum Invalid { $(#[doc = $help] $variant,)* }

        impl Invalid {
            /// Every reason, in the order of the enum.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)*];

            /// The reason's name in operator output.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $text,)* }
            }
        }
    };
}

// A macro declares each variant together with its label, so that they stay in sync.
invalid_reasons! {
    Malformed "malformed" "The IP header is truncated or contradicts itself.",
    NotGroup "not-group" "Sent to another address than the VRRP group or this node's own.",
    Own "own" "The advertisement has the local source address: a loop, or two nodes with one address.",
    Ttl "ttl" "TTL or hop limit is not 255.",
    Version "version" "The version is not 3.",
    Kind "type" "The type is not ADVERTISEMENT.",
    Incomplete "incomplete" "The packet is truncated.",
    Checksum "checksum" "The checksum is wrong.",
    Vrid "vrid" "The VRID is not configured here.",
    NoAddress "no-address" "The advertisement lists no address.",
    NoInterval "no-interval" "The advertised interval is zero.",
    NotLinkLocal "not-link-local" "The advertisement's first IPv6 address is not link-local.",
}

impl From<ReceiveError> for Invalid {
    fn from(error: ReceiveError) -> Self {
        match error {
            ReceiveError::Ttl(_) => Self::Ttl,
            ReceiveError::Version(_) => Self::Version,
            ReceiveError::Type(_) => Self::Kind,
            ReceiveError::Incomplete { .. } => Self::Incomplete,
            ReceiveError::Checksum => Self::Checksum,
            ReceiveError::Vrid(_) => Self::Vrid,
            ReceiveError::NoAddress => Self::NoAddress,
            ReceiveError::NoInterval => Self::NoInterval,
            ReceiveError::NotLinkLocal(_) => Self::NotLinkLocal,
        }
    }
}

/// A valid received VRRP advertisement, with diagnostic details.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ReceivedAdvert {
    /// The advertisement's fields that the state machine uses.
    pub advert: Advert,
    /// The form in which the sender computed the checksum.
    pub checksum_form: ChecksumForm,
    /// Whether the advertised address list equals the local one. A list that only overlaps is accepted too.
    pub address_list_matches: bool,
    /// Whether the advertisement lists none of the local virtual addresses, which means that another virtual router
    /// uses the same VRID.
    pub is_from_other_virtual_router: bool,
}

/// Builds and parses the frames of one virtual router.
#[derive(Clone, Debug)]
pub struct FrameCodec {
    vrid: Vrid,
    mac: MacAddr,
    source: IpAddr,
    addresses: VirtualAddresses,
    checksum: ChecksumForm,
    /// Local addresses at which unicast advertisements are accepted, in addition to `source`.
    unicast_addresses: Vec<IpAddr>,
}

impl FrameCodec {
    /// Creates the framer of a virtual router with the MAC address `mac`, whose advertisements come from `source` (for
    /// IPv6, the device's link-local address).
    pub fn new(
        (vrid, mac): (Vrid, MacAddr),
        source: IpAddr,
        addresses: VirtualAddresses,
        checksum: ChecksumForm,
    ) -> Self {
        Self {
            vrid,
            mac,
            source,
            addresses: addresses.into_advertisement_order(vrid),
            checksum,
            unicast_addresses: Vec::new(),
        }
    }

    /// Also accepts advertisements that are sent to these local `addresses`.
    #[must_use]
    pub fn with_unicast_addresses(mut self, addresses: Vec<IpAddr>) -> Self {
        self.unicast_addresses = addresses;
        self
    }

    fn accepts_destination(&self, dst: IpAddr) -> bool {
        dst == vrrp::GROUP_V4
            || dst == vrrp::GROUP_V6
            || dst == self.source
            || self.unicast_addresses.contains(&dst)
    }

    /// The source address of the local advertisements.
    pub const fn source(&self) -> IpAddr {
        self.source
    }

    /// Parses and validates a frame that carries VRRP (IP protocol 112).
    pub fn parse(&self, frame: &[u8]) -> Result<ReceivedAdvert, Invalid> {
        let (_, packet) = ethernet::Header::parse(frame).ok_or(Invalid::Malformed)?;
        match self.addresses.family() {
            Family::V4 => self.parse_v4(packet),
            Family::V6 => self.parse_v6(packet),
        }
    }

    fn parse_v4(&self, packet: &[u8]) -> Result<ReceivedAdvert, Invalid> {
        let ip = ipv4::Header::parse(packet).map_err(|_| Invalid::Malformed)?;
        let message = packet
            .get(ip.header_len..ip.total_len)
            .filter(|_| ip.protocol == Protocol::VRRP && !ip.more_fragments)
            .ok_or(Invalid::Malformed)?;
        if !self.accepts_destination(ip.dst.into()) {
            return Err(Invalid::NotGroup);
        }
        let ip_header = IpHeaderFields {
            src: ip.src,
            dst: ip.dst,
            ttl: ip.ttl,
        };
        let read = vrrp::parse_v4(ip_header, message, |vrid| vrid == self.vrid)?;
        let comparison = match &self.addresses {
            VirtualAddresses::V4 { addresses, .. } => (
                is_same_address_set(addresses, &read.addresses),
                !read.addresses.iter().any(|it| addresses.contains(it)),
            ),
            VirtualAddresses::V6 { .. } => (false, true),
        };
        self.to_received_advert(read.header, ip.src.into(), read.checksum_form, comparison)
    }

    /// The sender and content of a VRRP version 2 advertisement for this VRID. Such a router uses the same virtual MAC
    /// address, and the two versions ignore each other's advertisements.
    pub fn parse_version_two(&self, frame: &[u8]) -> Option<(Ipv4Addr, AdvertisementV2)> {
        let (_, packet) = ethernet::Header::parse(frame)?;
        let ip = ipv4::Header::parse(packet).ok()?;
        let message = packet.get(ip.header_len..ip.total_len)?;
        let older = vrrp::parse_v2(message).filter(|older| older.vrid == self.vrid)?;
        (ip.protocol == Protocol::VRRP && self.accepts_destination(ip.dst.into()))
            .then_some((ip.src, older))
    }

    fn parse_v6(&self, packet: &[u8]) -> Result<ReceivedAdvert, Invalid> {
        let ip = ipv6::Header::parse(packet).ok_or(Invalid::Malformed)?;
        let message = packet
            .get(ipv6::HEADER_LEN..)
            .and_then(|payload| payload.get(..ip.payload_len))
            .filter(|_| Protocol(ip.next_header) == Protocol::VRRP)
            .ok_or(Invalid::Malformed)?;
        if !self.accepts_destination(ip.dst.into()) {
            return Err(Invalid::NotGroup);
        }
        let ip_header = IpHeaderFields {
            src: ip.src,
            dst: ip.dst,
            ttl: ip.hop_limit,
        };
        let read = vrrp::parse_v6(ip_header, message, |vrid| vrid == self.vrid)?;
        let comparison = match &self.addresses {
            VirtualAddresses::V6 { addresses } => (
                is_same_address_set(addresses, &read.addresses),
                self.are_v6_address_lists_disjoint(addresses, &read.addresses),
            ),
            VirtualAddresses::V4 { .. } => (false, true),
        };
        self.to_received_advert(read.header, ip.src.into(), read.checksum_form, comparison)
    }

    /// Whether two IPv6 address lists are disjoint. The link-local address derived from the VRID counts only if one
    /// list has no other address.
    fn are_v6_address_lists_disjoint(&self, ours: &[Ipv6Addr], theirs: &[Ipv6Addr]) -> bool {
        let counts = |ip| {
            ip != crate::plan::virtual_link_local(self.vrid) || ours.len().min(theirs.len()) == 1
        };
        !theirs.iter().any(|ip| counts(*ip) && ours.contains(ip))
    }

    fn to_received_advert(
        &self,
        header: Header,
        source: IpAddr,
        checksum_form: ChecksumForm,
        (address_list_matches, is_from_other_virtual_router): (bool, bool),
    ) -> Result<ReceivedAdvert, Invalid> {
        if source == self.source {
            return Err(Invalid::Own);
        }
        let interval = AdvertInterval::from_centiseconds(header.max_advertise_interval_cs)
            .ok_or(Invalid::NoInterval)?;
        Ok(ReceivedAdvert {
            advert: Advert {
                priority: Priority::from_advert(header.priority),
                interval,
                source,
            },
            checksum_form,
            address_list_matches,
            is_from_other_virtual_router,
        })
    }

    /// Writes an ADVERTISEMENT into `out`. Returns `false` if the address list does not fit, which validation of the
    /// settings rules out.
    #[must_use]
    pub fn write_advert(
        &self,
        priority: Priority,
        interval: AdvertInterval,
        out: &mut Vec<u8>,
    ) -> bool {
        let header = Header {
            vrid: self.vrid,
            priority: priority.get(),
            max_advertise_interval_cs: interval.centiseconds(),
        };
        let is_whole = match (&self.addresses, self.source) {
            (VirtualAddresses::V4 { addresses, .. }, IpAddr::V4(source)) => {
                build::vrrp_advertisement_v4(out, source, header, addresses, self.checksum).is_ok()
            }
            (VirtualAddresses::V6 { addresses }, IpAddr::V6(source)) => {
                build::vrrp_advertisement_v6(out, source, header, addresses).is_ok()
            }
            (VirtualAddresses::V4 { .. }, IpAddr::V6(_))
            | (VirtualAddresses::V6 { .. }, IpAddr::V4(_)) => false,
        };
        // Switches learn the virtual MAC address's port from this source address.
        rewrite::set_source_mac(out, self.mac);
        is_whole
    }
}

/// Writes the gratuitous ARP or unsolicited NA for `address` and `mac` into `out`.
pub(crate) fn write_announcement(mac: MacAddr, address: IpAddr, out: &mut Vec<u8>) {
    match address {
        IpAddr::V4(ip) => build::gratuitous_arp(out, arp::HostAddresses { mac, ip }),
        IpAddr::V6(ip) => build::unsolicited_na(out, ndp::HostAddresses { mac, ip }),
    }
}

/// Compares two address lists as sets, because routers list the same addresses in different orders.
fn is_same_address_set<A: Copy + Ord>(ours: &[A], theirs: &[A]) -> bool {
    let sorted = |list: &[A]| {
        let mut list = list.to_vec();
        list.sort_unstable();
        list.dedup();
        list
    };
    sorted(ours) == sorted(theirs)
}

#[cfg(test)]
mod tests;
