//! Decides when one interface sends router advertisements, and what they withdraw (RFC 4861 §6.2, RFC 9096 §3.5).
//!
//! A node that loses the role just stops: a final advertisement would remove the default route that the other node now
//! serves (RFC 9568 §8.2.3).

use std::net::Ipv6Addr;
use std::time::Duration;

use types::{Instant, MacAddr};
use wire::build::{PrefixInformation, RouteInformation, RouterAdvertisement, router_advertisement};
use wire::ndp::{ALL_NODES, HostAddresses};

use super::prefix_lease::PrefixLease;

const MAX_INITIAL_RTR_ADVERTISEMENTS: u8 = 3;
const MIN_DELAY_BETWEEN_RAS: Duration = Duration::from_secs(3);
const MAX_RA_DELAY_TIME: Duration = Duration::from_millis(500);
/// The maximum number of pending unicast replies to router solicitations. Further hosts share a multicast reply.
const MAX_PENDING_UNICAST_RAS: usize = 64;
/// How long removed options are advertised with a lifetime of 0. Hosts keep an address this long (RFC 4862 §5.5.3).
const REMOVED_OPTION_ADVERTISE_TIME: Duration = Duration::from_hours(2);
/// How long a router lifetime of 0 is advertised: enough for three advertisements.
const FINAL_ADVERTISEMENTS_DURATION: Duration = Duration::from_secs(12);

/// The time between an advertisement with deprecated and preferred prefixes, and its repetition with only the latter.
///
/// Linux marks the address of every advertised prefix as preferred, and leaves it to a background task to deprecate it
/// again. With several prefixes, that task can miss one, and the host then sends from the deprecated address until the
/// next advertisement. The repetition runs the task again.
const PREFERRED_PREFIX_REPEAT_DELAY: Duration = Duration::from_millis(10);

/// The IPv6 router advertisement settings of an interface.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct AdvertiserPlan {
    /// The link-local and MAC address that hosts use as their router.
    pub source: HostAddresses,
    /// The maximum time between unsolicited advertisements (`MaxRtrAdvInterval` of RFC 4861).
    pub max_interval: Duration,
    /// The contents of each router advertisement.
    pub advertisement: RouterAdvertisement,
}

/// An advertised value that hosts keep until it expires or is withdrawn.
#[derive(Clone, Debug, PartialEq)]
enum AdvertisedItem {
    Router(Ipv6Addr),
    Prefix(Ipv6Addr, u8),
    Route(Ipv6Addr, u8),
    DnsServer(Ipv6Addr),
    SearchDomain(String),
}

impl AdvertiserPlan {
    /// The router's address, and the options whose lifetime is at least `min_lifetime_s`.
    fn advertised_items(&self, min_lifetime_s: u32) -> Vec<AdvertisedItem> {
        use AdvertisedItem::{DnsServer, Prefix, Route, Router, SearchDomain};
        let contents = &self.advertisement;
        let mut items = vec![(Router(self.source.ip), u32::MAX)];
        let (prefixes, routes) = (contents.prefixes.iter(), contents.routes.iter());
        items.extend(prefixes.map(|it| (Prefix(it.network, it.length), it.valid_lifetime_s)));
        items.extend(routes.map(|it| (Route(it.network, it.length), it.lifetime_s)));
        let (servers, domains) = (contents.dns_servers.iter(), contents.search_domains.iter());
        items.extend(servers.map(|it| (DnsServer(it.0), it.1)));
        items.extend(domains.map(|it| (SearchDomain(it.0.clone()), it.1)));
        items.retain(|(_, lifetime_s)| *lifetime_s >= min_lifetime_s);
        items.into_iter().map(|(item, _)| item).collect()
    }

    /// An advertisement that removes the default route and offers nothing.
    fn final_advertisement(&self) -> RouterAdvertisement {
        RouterAdvertisement {
            router_lifetime_s: 0,
            router_preference: std::cmp::Ordering::Equal,
            prefixes: Vec::new(),
            routes: Vec::new(),
            dns_servers: Vec::new(),
            search_domains: Vec::new(),
            ..self.advertisement
        }
    }
}

/// The router advertisement state of one interface. The standby keeps it too, so that it can withdraw removed options
/// after a takeover.
#[derive(Debug)]
pub struct Advertiser {
    plan: AdvertiserPlan,
    leases: Vec<PrefixLease>,
    withdrawn: Vec<(AdvertisedItem, Instant)>,
    /// When the final advertisements of a disabled interface end.
    stops_at: Option<Instant>,
    initial_adverts_left: u8,
    next_multicast: Instant,
    earliest_multicast: Instant,
    replies: Vec<(HostAddresses, Instant)>,
    /// The receivers that are due a repetition of the preferred prefixes.
    repeats: Vec<(HostAddresses, Instant)>,
}

impl Advertiser {
    /// Creates an advertiser whose first router advertisement is due at once.
    pub const fn new(plan: AdvertiserPlan) -> Self {
        Self {
            plan,
            leases: Vec::new(),
            withdrawn: Vec::new(),
            stops_at: None,
            initial_adverts_left: MAX_INITIAL_RTR_ADVERTISEMENTS,
            next_multicast: Instant::START,
            earliest_multicast: Instant::START,
            replies: Vec::new(),
            repeats: Vec::new(),
        }
    }

    /// Applies new advertisement settings, and withdraws the prefixes, DNS servers, domains and router address that
    /// they no longer contain.
    pub fn update(&mut self, plan: AdvertiserPlan, now: Instant) {
        self.stops_at = None;
        if plan == self.plan {
            return;
        }
        let (old, new) = (self.plan.advertised_items(1), plan.advertised_items(0));
        self.withdrawn.extend(old.into_iter().map(|item| {
            // Another router may take the old VRID, and with it the link-local address.
            let time = if matches!(item, AdvertisedItem::Router(_)) {
                FINAL_ADVERTISEMENTS_DURATION
            } else {
                REMOVED_OPTION_ADVERTISE_TIME
            };
            (item, now + time)
        }));
        self.withdrawn.retain(|(item, _)| !new.contains(item));
        self.plan = plan;
        self.restart_initial_burst();
    }

    /// Sets the leases that limit the advertised lifetimes. A renewal is advertised at once, because the hosts'
    /// addresses could expire before the next periodic advertisement.
    pub fn set_prefix_leases(&mut self, leases: Vec<PrefixLease>) {
        let is_known = |new: &PrefixLease| self.leases.iter().any(|it| it.is_equivalent_to(new));
        if !leases.iter().all(is_known) {
            self.restart_initial_burst();
        }
        self.leases = leases;
    }

    /// Stops advertising, after three final advertisements that withdraw the default route and all options.
    pub fn disable(&mut self, now: Instant) {
        if self.stops_at.is_none() {
            let last = AdvertiserPlan {
                advertisement: self.plan.final_advertisement(),
                ..self.plan
            };
            self.update(last, now);
            self.stops_at = Some(now + FINAL_ADVERTISEMENTS_DURATION);
        }
    }

    /// Whether the advertiser was disabled and has finished its final advertisements.
    pub fn has_stopped(&self, now: Instant) -> bool {
        self.stops_at.is_some_and(|end| now >= end)
    }

    /// Schedules the reply to a solicitation, by unicast if `host` has an address (RFC 7772).
    pub fn on_solicitation(&mut self, host: HostAddresses, now: Instant) {
        let delay = MAX_RA_DELAY_TIME.mul_f64(rand::random());
        let is_unicast = !(host.ip.is_unspecified()
            || host.ip.is_multicast()
            || host.mac.is_multicast_or_broadcast());
        if !is_unicast || self.replies.len() >= MAX_PENDING_UNICAST_RAS {
            let due = now.max(self.earliest_multicast) + delay;
            self.next_multicast = self.next_multicast.min(due);
        } else if self.replies.iter().all(|(pending, _)| *pending != host) {
            self.replies.push((host, now + delay));
        }
    }

    /// When the next frame is due, or the final advertisements end.
    pub fn next_deadline(&self, is_active: bool) -> Option<Instant> {
        let replies = self.replies.iter().chain(&self.repeats).map(|(_, at)| *at);
        let frames = replies.chain(is_active.then_some(self.next_multicast));
        frames.chain(self.stops_at).min()
    }

    /// Passes the router advertisement frames that are due to `send`. Sends nothing unless `is_active`.
    pub fn poll(&mut self, is_active: bool, now: Instant, mut send: impl FnMut(&[u8])) {
        self.withdrawn.retain(|(_, until)| now < *until);
        if !is_active {
            self.replies.clear();
            self.repeats.clear();
            return self.restart_initial_burst();
        }
        let repeats: Vec<_> = self.repeats.extract_if(.., |(_, at)| *at <= now).collect();
        for (receiver, _) in repeats {
            let mut contents = self.contents(now);
            contents.prefixes.retain(|it| it.preferred_lifetime_s > 0);
            router_advertisement(self.plan.source, receiver, &contents, &mut send);
        }
        let due = self.replies.extract_if(.., |(_, at)| *at <= now);
        let mut receivers: Vec<_> = due.map(|(host, _)| host).collect();
        if now >= self.next_multicast {
            receivers.push(HostAddresses {
                mac: MacAddr::multicast_v6(ALL_NODES),
                ip: ALL_NODES,
            });
            self.initial_adverts_left = self.initial_adverts_left.saturating_sub(1);
            self.earliest_multicast = now + MIN_DELAY_BETWEEN_RAS;
            self.next_multicast = self.earliest_multicast;
            if self.initial_adverts_left == 0 {
                let share = rand::random_range(0.33..1.0);
                let interval = self.plan.max_interval.mul_f64(share);
                self.next_multicast = now + interval.max(MIN_DELAY_BETWEEN_RAS);
            }
        }
        for receiver in receivers {
            self.advertise(receiver, now, &mut send);
        }
    }

    const fn restart_initial_burst(&mut self) {
        self.initial_adverts_left = MAX_INITIAL_RTR_ADVERTISEMENTS;
        self.next_multicast = self.earliest_multicast;
    }

    fn advertise(&mut self, to: HostAddresses, now: Instant, mut send: impl FnMut(&[u8])) {
        let (source, contents) = (self.plan.source, self.contents(now));
        router_advertisement(source, to, &contents, &mut send);
        let prefixes = contents.prefixes.iter();
        let preferred = prefixes.filter(|it| it.preferred_lifetime_s > 0).count();
        if (1..contents.prefixes.len()).contains(&preferred) {
            self.repeats.push((to, now + PREFERRED_PREFIX_REPEAT_DELAY));
        }
        for (item, _) in &self.withdrawn {
            if let AdvertisedItem::Router(ip) = *item {
                let old = HostAddresses { ip, ..source };
                router_advertisement(old, to, &self.plan.final_advertisement(), &mut send);
            }
        }
    }

    /// The planned contents within the lifetimes of the leases, followed by the withdrawn options.
    fn contents(&self, now: Instant) -> RouterAdvertisement {
        let mut contents = self.plan.advertisement.clone();
        for lease in &self.leases {
            lease.limit_lifetimes(&mut contents, now);
        }
        for (item, _) in &self.withdrawn {
            match item.clone() {
                AdvertisedItem::Router(_) => {}
                AdvertisedItem::Prefix(network, length) => {
                    contents.prefixes.push(PrefixInformation {
                        network,
                        length,
                        valid_lifetime_s: 0,
                        preferred_lifetime_s: 0,
                    });
                }
                AdvertisedItem::Route(network, length) => contents.routes.push(RouteInformation {
                    network,
                    length,
                    lifetime_s: 0,
                }),
                AdvertisedItem::DnsServer(server) => contents.dns_servers.push((server, 0)),
                AdvertisedItem::SearchDomain(name) => contents.search_domains.push((name, 0)),
            }
        }
        contents
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The byte offset of the router lifetime in a router advertisement frame.
    const ROUTER_LIFETIME_FRAME_OFFSET: usize = 60;
    const PREFIX_FRAME_OFFSET: usize = 86;

    fn numbered_host(number: u8) -> HostAddresses {
        let mac = MacAddr([2, 0, 0, 0, 0, number]);
        HostAddresses {
            mac,
            ip: mac.link_local(),
        }
    }

    fn plan_with_prefix(subnet: u16) -> AdvertiserPlan {
        let network = Ipv6Addr::new(0x2001, 0xdb8, subnet, 0, 0, 0, 0, 0);
        AdvertiserPlan {
            source: numbered_host(1),
            max_interval: Duration::from_mins(10),
            advertisement: RouterAdvertisement {
                router_lifetime_s: 1_800,
                router_preference: std::cmp::Ordering::Equal,
                managed_address_flag: false,
                other_config_flag: false,
                mtu: 1_500,
                prefixes: vec![PrefixInformation {
                    network,
                    length: 64,
                    valid_lifetime_s: 9,
                    preferred_lifetime_s: 8,
                }],
                routes: Vec::new(),
                dns_servers: Vec::new(),
                search_domains: Vec::new(),
            },
        }
    }

    fn at_second(seconds: u64) -> Instant {
        Instant::START + Duration::from_secs(seconds)
    }

    fn poll_each_second(
        advertiser: &mut Advertiser,
        is_active: bool,
        seconds: std::ops::Range<u64>,
    ) -> (Vec<u64>, Vec<Vec<u8>>) {
        let mut sent = Vec::new();
        for second in seconds {
            advertiser.poll(is_active, at_second(second), |frame| {
                sent.push((second, frame.to_vec()));
            });
        }
        sent.into_iter().unzip()
    }

    #[test]
    fn next_deadline_is_the_next_advertisement_and_none_on_a_standby() {
        let mut advertiser = Advertiser::new(plan_with_prefix(1));
        assert_eq!(advertiser.next_deadline(false), None);
        poll_each_second(&mut advertiser, true, 0..1);
        assert_eq!(advertiser.next_deadline(true), Some(at_second(3)));
        advertiser.on_solicitation(numbered_host(2), at_second(1));
        assert!(advertiser.next_deadline(true).unwrap() < at_second(2));
        advertiser.disable(at_second(1));
        poll_each_second(&mut advertiser, false, 1..2);
        assert_eq!(advertiser.next_deadline(false), Some(at_second(13)));
    }

    #[test]
    fn only_the_active_node_advertises_and_each_takeover_starts_a_burst() {
        let mut advertiser = Advertiser::new(plan_with_prefix(1));
        assert_eq!(poll_each_second(&mut advertiser, true, 0..100).0, [0, 3, 6]);
        advertiser.on_solicitation(numbered_host(2), at_second(100));
        assert_eq!(
            poll_each_second(&mut advertiser, false, 100..110).0.len(),
            0
        );
        let (times, _) = poll_each_second(&mut advertiser, true, 110..10_000);
        assert_eq!(times[..3], [110, 113, 116]);
        assert!(
            times.len() > 18
                && times[2..]
                    .windows(2)
                    .all(|it| (198..=600).contains(&(it[1] - it[0])))
        );
    }

    #[test]
    fn flood_of_solicitations_gets_limited_unicast_replies_and_one_multicast() {
        let mut advertiser = Advertiser::new(plan_with_prefix(1));
        poll_each_second(&mut advertiser, true, 0..10);
        for host in 2..200 {
            advertiser.on_solicitation(numbered_host(host), at_second(10));
        }
        let (_, frames) = poll_each_second(&mut advertiser, true, 11..100);
        assert_eq!(frames.len(), MAX_PENDING_UNICAST_RAS + 1);
        assert_eq!(frames[0][..6], numbered_host(2).mac.0);
        assert_eq!(frames[MAX_PENDING_UNICAST_RAS][..2], [0x33; 2]);
    }

    #[test]
    fn a_prefix_removed_on_standby_is_deprecated_after_the_takeover() {
        let mut advertiser = Advertiser::new(plan_with_prefix(1));
        advertiser.update(plan_with_prefix(2), at_second(0));
        poll_each_second(&mut advertiser, false, 0..10);
        let (_, frames) = poll_each_second(&mut advertiser, true, 10..8_000);
        let old = &frames[0][PREFIX_FRAME_OFFSET + 32..];
        assert_eq!((&old[4..12], old[21]), (&[0; 8][..], 1));
        assert_eq!(frames.last().unwrap().len(), PREFIX_FRAME_OFFSET + 32);
    }

    #[test]
    fn each_advertisement_of_a_deprecated_prefix_is_soon_repeated_without_it() {
        let mut advertiser = Advertiser::new(plan_with_prefix(1));
        advertiser.update(plan_with_prefix(2), at_second(0));
        advertiser.on_solicitation(numbered_host(2), at_second(0));
        let (_, complete) = poll_each_second(&mut advertiser, true, 1..2);
        let due = at_second(1) + PREFERRED_PREFIX_REPEAT_DELAY;
        assert_eq!(advertiser.next_deadline(true), Some(due));
        let (_, repeated) = poll_each_second(&mut advertiser, true, 2..4);
        assert_eq!((complete.len(), repeated.len()), (2, 2));
        for (complete, repeated) in complete.iter().zip(&repeated) {
            assert_eq!(repeated[..6], complete[..6]);
            assert_eq!(
                repeated[PREFIX_FRAME_OFFSET..],
                complete[PREFIX_FRAME_OFFSET..][..32]
            );
        }
    }

    #[test]
    fn lifetimes_count_down_with_the_lease_and_a_renewal_is_advertised_at_once() {
        let lease = |preferred_s, valid_s| {
            vec![PrefixLease {
                prefix: "2001:db8:1::/56".parse().unwrap(),
                preferred_until: at_second(preferred_s),
                valid_until: at_second(valid_s),
            }]
        };
        let lifetimes = |advertiser: &mut Advertiser, seconds| -> Vec<_> {
            let (_, frames) = poll_each_second(advertiser, true, seconds);
            frames
                .iter()
                .map(|it| (it[PREFIX_FRAME_OFFSET + 11], it[PREFIX_FRAME_OFFSET + 7]))
                .collect()
        };
        let mut advertiser = Advertiser::new(plan_with_prefix(1));
        advertiser.set_prefix_leases(lease(5, 11));
        assert_eq!(lifetimes(&mut advertiser, 0..9), [(5, 9), (2, 8), (0, 5)]);
        advertiser.set_prefix_leases(lease(6, 12));
        assert_eq!(lifetimes(&mut advertiser, 9..10), []);
        advertiser.set_prefix_leases(lease(100, 200));
        assert_eq!(lifetimes(&mut advertiser, 10..11), [(8, 9)]);
    }

    #[test]
    fn a_replaced_source_and_a_disabled_interface_withdraw_the_default_route() {
        let mut advertiser = Advertiser::new(plan_with_prefix(1));
        let is_final = |frame: &Vec<u8>| frame[ROUTER_LIFETIME_FRAME_OFFSET..][..2] == [0, 0];
        advertiser.update(
            AdvertiserPlan {
                source: numbered_host(9),
                ..plan_with_prefix(1)
            },
            at_second(0),
        );
        let (_, frames) = poll_each_second(&mut advertiser, true, 0..100);
        assert!(!is_final(&frames[0]) && is_final(&frames[1]));
        assert_eq!(frames[1][22..38], numbered_host(1).ip.octets());
        advertiser.disable(at_second(100));
        let (times, frames) = poll_each_second(&mut advertiser, true, 100..112);
        assert_eq!(times, [100, 103, 106]);
        assert!(frames.iter().all(is_final) && advertiser.has_stopped(at_second(112)));
    }
}
