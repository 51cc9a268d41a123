//! Records which hosts have reached a limit on a shared resource, for the metric and the alarm `host-limit`.

use core::fmt;
use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;
use std::net::IpAddr;
use std::sync::{Arc, PoisonError};

use crate::{Instant, MacAddr};

/// How long a host is reported after its last refused request.
const HIT_REPORTING_WINDOW: Duration = Duration::from_secs(30);
/// The number of hosts that are remembered for each resource.
const MAX_TRACKED_HOSTS_PER_RESOURCE: usize = 8;

/// A host, identified by one of its addresses.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub enum Host {
    /// The host with this IP address.
    Ip(IpAddr),
    /// The host with this MAC address, which may have no IP address or many.
    Mac(MacAddr),
}

impl From<IpAddr> for Host {
    fn from(ip: IpAddr) -> Self {
        Self::Ip(ip)
    }
}

impl From<MacAddr> for Host {
    fn from(mac: MacAddr) -> Self {
        Self::Mac(mac)
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ip(ip) => ip.fmt(f),
            Self::Mac(mac) => mac.fmt(f),
        }
    }
}

macro_rules! resources {
    ($($variant:ident $text:literal $help:literal,)*) => {
        /// A resource of the router, such as DNS queries, that all hosts share and whose use is limited per host.
        #[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
        pub enum Resource { $(#[doc = $help] $variant,)* }

        impl Resource {
            /// Every resource, in declaration order.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)*];

            /// The resource's name in metrics and alarms, such as `dns-queries`.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $text,)* }
            }
        }
    };
}

resources! {
    DhcpLeases "dhcp-leases" "The leases and offers of the DHCP server.",
    DhcpMessages "dhcp-messages" "The rate and queue of messages to the DHCP server or relay.",
    DnsConnections "dns-connections" "TCP connections to the DNS forwarder.",
    DnsQueries "dns-queries" "The rate of DNS queries, and the queries in progress.",
    Fragments "fragments" "Fragments that wait for the first fragment of their datagram.",
    IcmpErrors "icmp-errors" "The rate of ICMP errors and of the firewall's TCP resets.",
    MdnsMessages "mdns-messages" "The rate of relayed mDNS messages.",
    Memberships "memberships" "IGMP and MLD memberships.",
    NatPorts "nat-ports" "The ports of a source NAT address.",
    NeighborMessages "neighbor-messages" "The rate of ARP, Neighbor Discovery and membership queries that the neighbour actor handles.",
    NeighborResolution "neighbor-resolution" "Unresolved neighbours, and the packets that wait for them.",
    NeighborTable "neighbor-table" "The entries of the neighbour table.",
    NextHopSlots "next-hop-slots" "The next hops of the fast path.",
    PuntedPackets "punted-packets" "The rate and queue of packets to any other local service.",
    Sessions "sessions" "The session table.",
}

/// The recent refusals of one host for one resource.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct LimitHit {
    /// The resource whose limit the host has reached.
    pub resource: Resource,
    /// The host that uses too much of it.
    pub host: Host,
    /// The number of refusals since the host was first remembered.
    pub count: u64,
    /// The time of the last refusal.
    pub last_refused_at: Instant,
}

#[derive(Debug, Default)]
struct ResourceHits {
    total_hits: AtomicU64,
    #[expect(
        clippy::disallowed_types,
        reason = "a crate without I/O may not depend on parking_lot"
    )]
    hosts: std::sync::Mutex<Vec<LimitHit>>,
}

/// Counts refused requests by resource, and remembers the hosts with the most. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct LimitHits(Arc<[ResourceHits; Resource::ALL.len()]>);

impl LimitHits {
    /// Records that one request was refused because `host` uses too much of `resource`. Never blocks.
    pub fn record(&self, resource: Resource, host: impl Into<Host>, now: Instant) {
        self.add(resource, host.into(), 1, now);
    }

    /// Records `count` refusals at once.
    pub fn add(&self, resource: Resource, host: Host, count: u64, now: Instant) {
        let Some(hits) = self.0.get(resource as usize) else {
            return;
        };
        hits.total_hits.fetch_add(count, Ordering::Relaxed);
        // Under contention only the total is exact. A host that keeps exceeding its limit is still found.
        let Ok(mut hosts) = hits.hosts.try_lock() else {
            return;
        };
        hosts.retain(|it| now < it.last_refused_at + HIT_REPORTING_WINDOW);
        if let Some(known) = hosts.iter_mut().find(|it| it.host == host) {
            (known.count, known.last_refused_at) = (known.count + count, now);
            return;
        }
        if hosts.len() >= MAX_TRACKED_HOSTS_PER_RESOURCE {
            hosts.sort_unstable_by_key(|it| core::cmp::Reverse((it.count, it.last_refused_at)));
            hosts.pop();
        }
        hosts.push(LimitHit {
            resource,
            host,
            count,
            last_refused_at: now,
        });
    }

    /// The number of refusals for `resource` so far.
    pub fn total_hits(&self, resource: Resource) -> u64 {
        let hits = self.0.get(resource as usize);
        hits.map_or(0, |it| it.total_hits.load(Ordering::Relaxed))
    }

    /// The hosts that were refused in the last 30 s, at most eight per resource.
    pub fn recent_hits(&self, now: Instant) -> Vec<LimitHit> {
        let mut all = Vec::new();
        for hits in self.0.iter() {
            let hosts = hits.hosts.lock().unwrap_or_else(PoisonError::into_inner);
            all.extend(
                hosts
                    .iter()
                    .filter(|it| now < it.last_refused_at + HIT_REPORTING_WINDOW),
            );
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_with_the_most_limit_hits_stays_reported_until_its_hits_stop() {
        let (hits, now) = (LimitHits::default(), Instant::START);
        let greedy = IpAddr::from([192, 0, 2, 9]);
        for other in 0..=u8::MAX {
            hits.record(Resource::DnsQueries, greedy, now);
            hits.record(Resource::DnsQueries, IpAddr::from([198, 18, 0, other]), now);
        }
        let recent = hits.recent_hits(now);
        assert_eq!(recent.len(), MAX_TRACKED_HOSTS_PER_RESOURCE);
        let top = recent.iter().max_by_key(|it| it.count).unwrap();
        assert_eq!((top.host, top.count), (Host::Ip(greedy), 256));
        assert_eq!(hits.recent_hits(now + HIT_REPORTING_WINDOW), []);
        assert_eq!(hits.total_hits(Resource::DnsQueries), 512);
        assert_eq!(hits.total_hits(Resource::Sessions), 0);
    }
}
