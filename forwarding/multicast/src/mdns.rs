//! The mDNS relay, which repeats each message on the other interfaces of its relay groups.
//!
//! The relay caches no records, so a node that becomes active needs no state from its peer. To prevent loops through
//! another relay or a bridge, it does not send a message on a link that has just carried the same one.

use core::hash::{Hash, Hasher};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::DefaultHasher;
use std::net::IpAddr;

use types::{
    DropReason, Giid, Instant, LimitHits, MacAddr, Name, PacketSender, Resource, SenderLimiter,
};
use wire::mdns::Message;

use crate::plan::{Family, Link};

/// How long the relay suppresses further copies of an mDNS message on a link. It is less than the 1 s that hosts wait
/// before they repeat a message (RFC 6762 §5.2, §6).
const DUPLICATE_SUPPRESSION_TIME: Duration = Duration::from_millis(750);
/// How long the relay suppresses further copies of an mDNS probe on a link. It is less than the 250 ms after which
/// hosts repeat a probe (RFC 6762 §8.1).
const DUPLICATE_PROBE_SUPPRESSION_TIME: Duration = Duration::from_millis(150);
/// The rate (per second) and burst size of the relayed copies of one sender's messages. They are limited because they
/// share a queue with the packets of all other local services.
const PER_SENDER_COPY_RATE_AND_BURST: (u32, u32) = (1_000, 300);

/// The mDNS relay's settings for one interface and address family.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct MdnsLink {
    /// The relay groups. Messages pass between interfaces that have one in common.
    pub relay_groups: BTreeSet<Name>,
    /// The source MAC and IP address of relayed messages.
    pub source_addresses: (MacAddr, IpAddr),
    /// The interface's IP MTU.
    pub mtu: u16,
}

/// The state of the mDNS relay.
#[derive(Debug, Default)]
pub struct MdnsRelay {
    /// The interfaces and families on which the relay runs.
    pub links: BTreeMap<Link, MdnsLink>,
    /// For each link and hash of a message recently seen or sent on it, the time until which further copies are
    /// suppressed. The rate limits bound the map's size.
    carried: HashMap<(Link, u64), Instant>,
    next_purge_at: Instant,
    copies: SenderLimiter,
    limit_hits: LimitHits,
}

impl MdnsRelay {
    /// Creates a relay without links, which reports senders that exceed their rate to `limit_hits`.
    pub fn new(limit_hits: LimitHits) -> Self {
        Self {
            limit_hits,
            ..Self::default()
        }
    }

    /// Returns the frames that repeat the UDP `payload` of `sender`, or why there is none.
    ///
    /// Both nodes receive each message, and each repeats it only on the interfaces for which `is_active` is true.
    pub fn relay(
        &mut self,
        sender: PacketSender,
        payload: &[u8],
        is_active: impl Fn(Giid) -> bool,
        now: Instant,
    ) -> Result<Vec<(Giid, Vec<u8>)>, DropReason> {
        let ingress = (sender.interface, Family::of(sender.ip));
        let targets = self.egress_links(ingress, is_active)?;
        // The other node has relayed it, for an interface in another redundancy group.
        if (self.links.get(&ingress)).is_some_and(|it| it.source_addresses.1 == sender.ip) {
            return Err(DropReason::MdnsDuplicate);
        }
        let message = Message::parse(payload).ok_or(DropReason::MdnsMalformed)?;
        if now >= self.next_purge_at {
            self.next_purge_at = now + DUPLICATE_SUPPRESSION_TIME;
            self.carried.retain(|_, until| now < *until);
        }
        let (hash, until) = (
            hash_of(&message),
            now + duplicate_suppression_time(&message),
        );
        self.carried.insert((ingress, hash), until);
        let (mut frames, mut unsent) = (Vec::new(), DropReason::MdnsDuplicate);
        for link in targets {
            if self.carried.get(&(link, hash)).is_some_and(|it| now < *it) {
                continue;
            }
            if let Err(host) = self
                .copies
                .take(sender, PER_SENDER_COPY_RATE_AND_BURST, now)
            {
                self.limit_hits.record(Resource::MdnsMessages, host, now);
                unsent = DropReason::PuntRateLimited;
                break;
            }
            let Some(frame) = self.frame_for(link, &message) else {
                unsent = DropReason::TooBig;
                continue;
            };
            self.carried.insert((link, hash), until);
            frames.push((link.0, frame));
        }
        (!frames.is_empty()).then_some(frames).ok_or(unsent)
    }

    /// The links on which this node repeats the messages of `ingress`.
    fn egress_links(
        &self,
        ingress: Link,
        is_active: impl Fn(Giid) -> bool,
    ) -> Result<Vec<Link>, DropReason> {
        let groups = &self
            .links
            .get(&ingress)
            .ok_or(DropReason::Multicast)?
            .relay_groups;
        let others = self.links.iter().filter(|(link, it)| {
            link.0 != ingress.0 && link.1 == ingress.1 && !it.relay_groups.is_disjoint(groups)
        });
        let mut targets: Vec<_> = others.map(|(link, _)| *link).collect();
        if targets.is_empty() {
            return Err(DropReason::MulticastNoReceiver);
        }
        targets.retain(|link| is_active(link.0));
        let is_served = !targets.is_empty();
        is_served.then_some(targets).ok_or(DropReason::Standby)
    }

    /// The frame that carries `message` on `link`; `None` if it exceeds the MTU.
    fn frame_for(&self, link: Link, message: &Message) -> Option<Vec<u8>> {
        let (settings, mut frame) = (self.links.get(&link)?, Vec::new());
        wire::build::mdns_message(&mut frame, settings.source_addresses, message)?;
        (frame.len() <= wire::ethernet::HEADER_LEN + usize::from(settings.mtu)).then_some(frame)
    }
}

fn hash_of(message: &Message) -> u64 {
    let mut hasher = DefaultHasher::new();
    message.hash(&mut hasher);
    hasher.finish()
}

const fn duplicate_suppression_time(message: &Message) -> Duration {
    if message.is_probe() {
        DUPLICATE_PROBE_SUPPRESSION_TIME
    } else {
        DUPLICATE_SUPPRESSION_TIME
    }
}

#[cfg(test)]
mod tests {
    use types::Host;

    use super::*;

    const STAFF: u8 = 1;
    const PRINTER_INTERFACE: u8 = 2;
    const GUEST_INTERFACE: u8 = 3;
    const QUERY: &[u8] = b"\0\0\0\0\0\x01\0\0\0\0\0\0\x01a\x05local\0\0\x01\0\x01";
    const PROBE: &[u8] = b"\0\0\0\0\0\x01\0\0\0\x01\0\0\x01a\x05local\0\0\xff\x80\x01\
        \xc0\x0c\0\x01\0\x01\0\0\0\x78\0\x04\xc0\0\x02\x09";

    /// The host `number` on `interface`. Number 1 is the router.
    fn host(interface: u8, number: u8) -> PacketSender {
        PacketSender {
            interface: Giid(interface.into()),
            mac: MacAddr([2, 0, 0, 0, interface, number]),
            ip: [198, 19, interface, number].into(),
        }
    }

    /// A relay on which staff and guests see the printers, but not each other.
    fn office() -> MdnsRelay {
        let mut relay = MdnsRelay::default();
        for (interface, groups) in [
            (STAFF, "staff"),
            (PRINTER_INTERFACE, "staff guests"),
            (GUEST_INTERFACE, "guests"),
        ] {
            let router = host(interface, 1);
            let link = MdnsLink {
                relay_groups: groups.split(' ').map(Name::from).collect(),
                source_addresses: (router.mac, router.ip),
                mtu: 1500,
            };
            relay.links.insert((router.interface, Family::V4), link);
        }
        relay
    }

    /// The interfaces on which an active node repeats `payload`.
    fn egress_at_ms(
        relay: &mut MdnsRelay,
        sender: PacketSender,
        payload: &[u8],
        ms: u64,
    ) -> Result<Vec<u16>, DropReason> {
        let now = Instant::START + Duration::from_millis(ms);
        let frames = relay.relay(sender, payload, |_| true, now)?;
        Ok(frames.iter().map(|(interface, _)| interface.0).collect())
    }

    #[test]
    fn messages_pass_only_between_interfaces_with_a_common_group() {
        for (from, to) in [
            (STAFF, vec![2]),
            (PRINTER_INTERFACE, vec![1, 3]),
            (GUEST_INTERFACE, vec![2]),
        ] {
            assert_eq!(egress_at_ms(&mut office(), host(from, 9), QUERY, 0), Ok(to));
        }
    }

    #[test]
    fn a_node_sends_from_the_router_address_and_only_where_it_is_active() {
        let (mut relay, printer, now) = (office(), host(PRINTER_INTERFACE, 9), Instant::START);
        let on_standby = relay.relay(printer, QUERY, |_| false, now);
        assert_eq!(on_standby, Err(DropReason::Standby));
        let frames = relay.relay(printer, QUERY, |it| it == Giid(3), now);
        let [(egress, frame)] = <[_; 1]>::try_from(frames.unwrap()).unwrap();
        let Ok(wire::Frame::Ip(ip)) = wire::packet::parse(&frame) else {
            panic!("not an IP packet");
        };
        let router = host(GUEST_INTERFACE, 1);
        assert_eq!(
            (egress, ip.src_mac, ip.src),
            (router.interface, router.mac, router.ip)
        );
        assert_eq!((ip.ttl, ip.split_l4(&frame).1), (255, QUERY));
    }

    #[test]
    fn copies_from_another_relay_or_the_other_node_are_not_repeated() {
        let mut relay = office();
        relay.links.remove(&(Giid(3), Family::V4));
        assert!(egress_at_ms(&mut relay, host(STAFF, 9), QUERY, 0).is_ok());
        for (echo, ms) in [
            (host(PRINTER_INTERFACE, 7), 5),
            (host(STAFF, 7), 10),
            (host(PRINTER_INTERFACE, 1), 9_000),
        ] {
            let egress = egress_at_ms(&mut relay, echo, QUERY, ms);
            assert_eq!(egress, Err(DropReason::MdnsDuplicate));
        }
    }

    #[test]
    fn messages_that_a_host_retransmits_are_not_suppressed_as_duplicates() {
        for (payload, interval_ms) in [(QUERY, 1_000), (PROBE, 250)] {
            let mut relay = office();
            for ms in [0, interval_ms, 2 * interval_ms] {
                let egress = egress_at_ms(&mut relay, host(STAFF, 9), payload, ms);
                assert_eq!(egress, Ok(vec![2]));
            }
        }
    }

    #[test]
    fn malformed_and_oversized_messages_are_dropped() {
        let mut relay = office();
        let truncated = egress_at_ms(&mut relay, host(STAFF, 9), &QUERY[..20], 0);
        assert_eq!(truncated, Err(DropReason::MdnsMalformed));
        for link in relay.links.values_mut() {
            link.mtu = 52;
        }
        let oversized = egress_at_ms(&mut relay, host(STAFF, 9), QUERY, 0);
        assert_eq!(oversized, Err(DropReason::TooBig));
    }

    #[test]
    fn flooding_host_is_rate_limited_and_reported_while_other_hosts_are_relayed() {
        let (mut relay, greedy) = (office(), host(PRINTER_INTERFACE, 9));
        let query = |id: u16| [&id.to_be_bytes(), &QUERY[2..]].concat();
        let sent = (1..=1_000).flat_map(|id| egress_at_ms(&mut relay, greedy, &query(id), 0));
        assert_eq!(sent.flatten().count(), 300);
        assert!(egress_at_ms(&mut relay, host(PRINTER_INTERFACE, 10), QUERY, 0).is_ok());
        let hits = relay.limit_hits.recent_hits(Instant::START);
        assert_eq!((hits.len(), hits[0].host), (1, Host::Ip(greedy.ip)));
    }
}
