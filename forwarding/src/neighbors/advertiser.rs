//! Decides when one interface sends router advertisements, and what they withdraw (RFC 4861 §6.2, RFC 9096 §3.5).
//!
//! A node that loses the role just stops: a final advertisement would remove the default route that the other node now
//! serves (RFC 9568 §8.2.3).

use std::net::Ipv6Addr;
use std::time::Duration;

use types::{Instant, MacAddr};
use wire::build::{PrefixInformation, RouterAdvertisement, router_advertisement};
use wire::ndp::{ALL_NODES, Station};

const MAX_INITIAL_RTR_ADVERTISEMENTS: u8 = 3;
const MIN_DELAY_BETWEEN_RAS: Duration = Duration::from_secs(3);
const MAX_RA_DELAY_TIME: Duration = Duration::from_millis(500);
/// Pending unicast replies. Further hosts share a multicast one.
const MAX_REPLIES: usize = 64;
/// How long removed options are advertised with a lifetime of 0. Hosts keep an address this long (RFC 4862 §5.5.3).
const WITHDRAWAL_TIME: Duration = Duration::from_hours(2);
/// How long a router lifetime of 0 is advertised: enough for three advertisements.
const FINAL_TIME: Duration = Duration::from_secs(12);

/// The advertisement settings of an interface.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct AdvertiserPlan {
    /// The link-local and MAC address that hosts use as their router.
    pub source: Station,
    /// `MaxRtrAdvInterval`.
    pub max_interval: Duration,
    /// The contents.
    pub advertisement: RouterAdvertisement,
}

/// An advertised value that hosts keep until it expires or is withdrawn.
#[derive(Clone, Debug, PartialEq)]
enum Item {
    Router(Ipv6Addr),
    Prefix(Ipv6Addr, u8),
    Server(Ipv6Addr),
    Domain(String),
}

impl AdvertiserPlan {
    fn items(&self) -> Vec<Item> {
        let contents = &self.advertisement;
        let mut items = vec![Item::Router(self.source.ip)];
        let (prefixes, domains) = (contents.prefixes.iter(), contents.search_domains.iter());
        items.extend(prefixes.map(|it| Item::Prefix(it.network, it.length)));
        items.extend(contents.dns_servers.iter().map(|it| Item::Server(it.0)));
        items.extend(domains.map(|it| Item::Domain(it.0.clone())));
        items
    }

    /// An advertisement that removes the default route and offers nothing.
    fn final_advertisement(&self) -> RouterAdvertisement {
        RouterAdvertisement {
            lifetime_s: 0,
            preference: std::cmp::Ordering::Equal,
            prefixes: Vec::new(),
            dns_servers: Vec::new(),
            search_domains: Vec::new(),
            ..self.advertisement
        }
    }
}

/// The advertisement state of one interface. The standby keeps it too, and so knows what to withdraw after a takeover.
#[derive(Debug)]
pub struct Advertiser {
    plan: AdvertiserPlan,
    withdrawn: Vec<(Item, Instant)>,
    /// When the final advertisements of a disabled interface end.
    stops_at: Option<Instant>,
    initial_left: u8,
    next_multicast: Instant,
    earliest_multicast: Instant,
    replies: Vec<(Station, Instant)>,
}

impl Advertiser {
    /// An advertiser whose first advertisement is due at once.
    pub const fn new(plan: AdvertiserPlan) -> Self {
        Self {
            plan,
            withdrawn: Vec::new(),
            stops_at: None,
            initial_left: MAX_INITIAL_RTR_ADVERTISEMENTS,
            next_multicast: Instant::START,
            earliest_multicast: Instant::START,
            replies: Vec::new(),
        }
    }

    /// Applies new settings, and withdraws what they no longer contain.
    pub fn update(&mut self, plan: AdvertiserPlan, now: Instant) {
        self.stops_at = None;
        if plan == self.plan {
            return;
        }
        let (old, new) = (self.plan.items(), plan.items());
        self.withdrawn.extend(old.into_iter().map(|item| {
            // Another router may take the old VRID, and with it the link-local address.
            let time = if matches!(item, Item::Router(_)) {
                FINAL_TIME
            } else {
                WITHDRAWAL_TIME
            };
            (item, now + time)
        }));
        self.withdrawn.retain(|(item, _)| !new.contains(item));
        self.plan = plan;
        self.restart();
    }

    /// Withdraws everything in three final advertisements.
    pub fn disable(&mut self, now: Instant) {
        if self.stops_at.is_none() {
            let last = AdvertiserPlan {
                advertisement: self.plan.final_advertisement(),
                ..self.plan
            };
            self.update(last, now);
            self.stops_at = Some(now + FINAL_TIME);
        }
    }

    /// Whether the final advertisements are over.
    pub fn has_stopped(&self, now: Instant) -> bool {
        self.stops_at.is_some_and(|end| now >= end)
    }

    /// Schedules the reply to a solicitation, by unicast if `host` has an address (RFC 7772).
    pub fn solicited(&mut self, host: Station, now: Instant) {
        let delay = MAX_RA_DELAY_TIME.mul_f64(rand::random());
        let is_unicast =
            !(host.ip.is_unspecified() || host.ip.is_multicast() || host.mac.is_group());
        if !is_unicast || self.replies.len() >= MAX_REPLIES {
            self.next_multicast = self
                .next_multicast
                .min(now.max(self.earliest_multicast) + delay);
        } else if self.replies.iter().all(|(pending, _)| *pending != host) {
            self.replies.push((host, now + delay));
        }
    }

    /// When the next frame is due, or the final advertisements end.
    pub fn next_deadline(&self, is_active: bool) -> Option<Instant> {
        let replies = self.replies.iter().map(|(_, at)| *at);
        let frames = replies.chain(is_active.then_some(self.next_multicast));
        frames.chain(self.stops_at).min()
    }

    /// Passes the frames that are due to `send`.
    pub fn poll(&mut self, is_active: bool, now: Instant, mut send: impl FnMut(&[u8])) {
        self.withdrawn.retain(|(_, until)| now < *until);
        if !is_active {
            self.replies.clear();
            return self.restart();
        }
        let due = self.replies.extract_if(.., |(_, at)| *at <= now);
        let mut receivers: Vec<_> = due.map(|(host, _)| host).collect();
        if now >= self.next_multicast {
            receivers.push(Station {
                mac: MacAddr::multicast_v6(ALL_NODES),
                ip: ALL_NODES,
            });
            self.initial_left = self.initial_left.saturating_sub(1);
            self.earliest_multicast = now + MIN_DELAY_BETWEEN_RAS;
            self.next_multicast = self.earliest_multicast;
            if self.initial_left == 0 {
                let share = rand::random_range(0.33..1.0);
                let interval = self.plan.max_interval.mul_f64(share);
                self.next_multicast = now + interval.max(MIN_DELAY_BETWEEN_RAS);
            }
        }
        for receiver in receivers {
            self.advertise(receiver, &mut send);
        }
    }

    const fn restart(&mut self) {
        self.initial_left = MAX_INITIAL_RTR_ADVERTISEMENTS;
        self.next_multicast = self.earliest_multicast;
    }

    fn advertise(&self, to: Station, mut send: impl FnMut(&[u8])) {
        let (source, mut contents) = (self.plan.source, self.plan.advertisement.clone());
        let mut old_sources = Vec::new();
        for (item, _) in &self.withdrawn {
            match item.clone() {
                Item::Router(ip) => old_sources.push(Station { ip, ..source }),
                Item::Prefix(network, length) => contents.prefixes.push(PrefixInformation {
                    network,
                    length,
                    valid_s: 0,
                    preferred_s: 0,
                }),
                Item::Server(server) => contents.dns_servers.push((server, 0)),
                Item::Domain(name) => contents.search_domains.push((name, 0)),
            }
        }
        router_advertisement(source, to, &contents, &mut send);
        for old in old_sources {
            router_advertisement(old, to, &self.plan.final_advertisement(), &mut send);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Offsets in a frame.
    const ROUTER_LIFETIME: usize = 60;
    const FIRST_PREFIX: usize = 86;

    fn station(number: u8) -> Station {
        let mac = MacAddr([2, 0, 0, 0, 0, number]);
        Station {
            mac,
            ip: mac.link_local(),
        }
    }

    fn plan(subnet: u16) -> AdvertiserPlan {
        let network = Ipv6Addr::new(0x2001, 0xdb8, subnet, 0, 0, 0, 0, 0);
        AdvertiserPlan {
            source: station(1),
            max_interval: Duration::from_mins(10),
            advertisement: RouterAdvertisement {
                lifetime_s: 1_800,
                preference: std::cmp::Ordering::Equal,
                managed: false,
                other_config: false,
                mtu: 1_500,
                prefixes: vec![PrefixInformation {
                    network,
                    length: 64,
                    valid_s: 9,
                    preferred_s: 8,
                }],
                dns_servers: Vec::new(),
                search_domains: Vec::new(),
            },
        }
    }

    fn at(seconds: u64) -> Instant {
        Instant::START + Duration::from_secs(seconds)
    }

    fn run(
        advertiser: &mut Advertiser,
        is_active: bool,
        seconds: std::ops::Range<u64>,
    ) -> (Vec<u64>, Vec<Vec<u8>>) {
        let mut sent = Vec::new();
        for second in seconds {
            advertiser.poll(is_active, at(second), |frame| {
                sent.push((second, frame.to_vec()));
            });
        }
        sent.into_iter().unzip()
    }

    #[test]
    fn the_deadline_is_the_next_frame_and_a_standby_has_none() {
        let mut advertiser = Advertiser::new(plan(1));
        assert_eq!(advertiser.next_deadline(false), None);
        run(&mut advertiser, true, 0..1);
        assert_eq!(advertiser.next_deadline(true), Some(at(3)));
        advertiser.solicited(station(2), at(1));
        assert!(advertiser.next_deadline(true).unwrap() < at(2));
        advertiser.disable(at(1));
        run(&mut advertiser, false, 1..2);
        assert_eq!(advertiser.next_deadline(false), Some(at(13)));
    }

    #[test]
    fn only_the_active_node_advertises_and_each_takeover_starts_a_burst() {
        let mut advertiser = Advertiser::new(plan(1));
        assert_eq!(run(&mut advertiser, true, 0..100).0, [0, 3, 6]);
        advertiser.solicited(station(2), at(100));
        assert_eq!(run(&mut advertiser, false, 100..110).0.len(), 0);
        let (times, _) = run(&mut advertiser, true, 110..10_000);
        assert_eq!(times[..3], [110, 113, 116]);
        assert!(
            times.len() > 18
                && times[2..]
                    .windows(2)
                    .all(|it| (198..=600).contains(&(it[1] - it[0])))
        );
    }

    #[test]
    fn a_flood_of_solicitations_gets_a_bounded_reply() {
        let mut advertiser = Advertiser::new(plan(1));
        run(&mut advertiser, true, 0..10);
        for host in 2..200 {
            advertiser.solicited(station(host), at(10));
        }
        let (_, frames) = run(&mut advertiser, true, 11..100);
        assert_eq!(frames.len(), MAX_REPLIES + 1);
        assert_eq!(frames[0][..6], station(2).mac.0);
        assert_eq!(frames[MAX_REPLIES][..2], [0x33; 2]);
    }

    #[test]
    fn a_prefix_removed_on_standby_is_deprecated_after_the_takeover() {
        let mut advertiser = Advertiser::new(plan(1));
        advertiser.update(plan(2), at(0));
        run(&mut advertiser, false, 0..10);
        let (_, frames) = run(&mut advertiser, true, 10..8_000);
        let old = &frames[0][FIRST_PREFIX + 32..];
        assert_eq!((&old[4..12], old[21]), (&[0; 8][..], 1));
        assert_eq!(frames.last().unwrap().len(), FIRST_PREFIX + 32);
    }

    #[test]
    fn a_replaced_source_and_a_disabled_interface_withdraw_the_default_route() {
        let mut advertiser = Advertiser::new(plan(1));
        let is_final = |frame: &Vec<u8>| frame[ROUTER_LIFETIME..][..2] == [0, 0];
        advertiser.update(
            AdvertiserPlan {
                source: station(9),
                ..plan(1)
            },
            at(0),
        );
        let (_, frames) = run(&mut advertiser, true, 0..100);
        assert!(!is_final(&frames[0]) && is_final(&frames[1]));
        assert_eq!(frames[1][22..38], station(1).ip.octets());
        advertiser.disable(at(100));
        let (times, frames) = run(&mut advertiser, true, 100..112);
        assert_eq!(times, [100, 103, 106]);
        assert!(frames.iter().all(is_final) && advertiser.has_stopped(at(112)));
    }
}
