//! Aggregates session counts, rates and bandwidth by service, tenant, service-route and interface.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use config::valid::{Authority, Node, Router};
use forwarding::stats::sessions::Transport;
use runtime::actor::{Actor, Event};
use runtime::{Clock, watch};
use session::SessionBreakdown;
use types::stat::Family;
use types::{Giid, Instant, Name, Protocol};

use crate::configuration::running::RunningConfig;
use crate::process::format::count_to_f64;
use crate::process::site::NodeIdentity;

/// How often the session processors' traffic counters are polled. Rates are averaged over `AVERAGED_SAMPLES` polls.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const AVERAGED_SAMPLES: usize = 5;
/// The tenant name shown for sessions without a tenant.
const GLOBAL_TENANT: &str = "<global>";

/// A key by which traffic is aggregated: an `aggregate-session` metric family, and the name of a service, tenant, route
/// or interface.
type AggregateKey = (Family, Name);

/// Bandwidth in bits per second: in total, for TCP and for UDP.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Bandwidth {
    pub(crate) all: f64,
    pub(crate) tcp: f64,
    pub(crate) udp: f64,
}

impl Bandwidth {
    fn add(&mut self, protocol: Protocol, bits: f64) {
        self.all += bits;
        self.tcp += if protocol == Protocol::TCP { bits } else { 0.0 };
        self.udp += if protocol == Protocol::UDP { bits } else { 0.0 };
    }
}

/// Session counts and rates of one service, tenant, service-route or interface.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct TrafficStats {
    /// The number of sessions in the tables, including replicas of the peer's sessions.
    pub(crate) sessions: u64,
    /// Sessions opened on this node per second.
    pub(crate) arrivals: f64,
    /// Sessions ended on this node per second.
    pub(crate) departures: f64,
    /// Bandwidth received from the service, tenant, route or interface.
    pub(crate) received: Bandwidth,
    /// Bandwidth sent to the service, tenant, route or interface.
    pub(crate) transmitted: Bandwidth,
    /// Packets per second, in both directions.
    pub(crate) packets: f64,
}

/// The side of a session on which a service, tenant, route or interface lies.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum SessionSide {
    Initiator,
    Responder,
    /// An interface that is both the ingress and the egress of the session.
    Both,
}

/// The weight of one sample in the averaged rates.
#[derive(Clone, Copy, Debug)]
struct SampleWeight {
    is_newest: bool,
    /// The total duration of all samples, in seconds.
    seconds: f64,
    /// This sample's fraction of the total duration.
    fraction: f64,
}

impl TrafficStats {
    fn add(&mut self, share: &SessionBreakdown, end: SessionSide, weight: SampleWeight) {
        self.sessions += if weight.is_newest { share.sessions } else { 0 };
        self.arrivals += count_to_f64(share.opened) / weight.seconds;
        self.departures += count_to_f64(share.ended) / weight.seconds;
        let (traffic, span) = share.traffic;
        let rate =
            |count| count_to_f64(count) / span.max(POLL_INTERVAL).as_secs_f64() * weight.fraction;
        let [forward, reverse] =
            [traffic.forward_bytes, traffic.reverse_bytes].map(|bytes| 8.0 * rate(bytes));
        let (received, transmitted, passes) = match end {
            SessionSide::Initiator => (forward, reverse, 1.0),
            SessionSide::Responder => (reverse, forward, 1.0),
            SessionSide::Both => (forward + reverse, forward + reverse, 2.0),
        };
        self.received.add(share.protocol, received);
        self.transmitted.add(share.protocol, transmitted);
        self.packets += passes * rate(traffic.packets);
    }
}

/// Maps sessions to the configured names of their service-routes and interfaces.
#[derive(Debug, Default)]
struct ConfiguredNames {
    /// The first service-route of each service, by service name.
    routes: BTreeMap<Name, Name>,
    /// The first route of each service by egress interface, which takes precedence.
    routes_by_egress: BTreeMap<(Name, Giid), Name>,
    /// The device-interface and network-interface keys of each interface.
    interfaces: BTreeMap<Giid, [AggregateKey; 2]>,
    all: BTreeSet<AggregateKey>,
}

fn routes_by_egress(router: &Router) -> BTreeMap<(Name, Giid), Name> {
    let mut all = BTreeMap::new();
    for route in router.service_routes.iter().rev() {
        if let config::valid::Delivery::NextHops(hops) = &route.delivery {
            for hop in hops {
                all.insert((route.service.clone(), hop.via.giid), route.name.clone());
            }
        }
    }
    all
}

impl ConfiguredNames {
    fn of(authority: &Authority, router: &Router, node: &Node) -> Self {
        // If a service has several routes, the first one wins.
        let last_first = router.service_routes.iter().rev();
        let by_service: BTreeMap<_, _> = last_first
            .map(|it| (it.service.clone(), it.name.clone()))
            .collect();
        let mut interfaces = BTreeMap::new();
        for device in &node.device_interfaces {
            for it in &device.network_interfaces {
                let keys = [
                    (Family::ByDeviceInterface, device.name.clone()),
                    (Family::ByNetworkInterface, it.name.clone()),
                ];
                interfaces.insert(it.giid, keys);
            }
        }
        let mut all = BTreeSet::from([(Family::ByTenant, GLOBAL_TENANT.into())]);
        let (tenants, services) = (authority.tenants.iter(), authority.services.iter());
        all.extend(tenants.map(|it| (Family::ByTenant, it.name.clone())));
        all.extend(services.map(|it| (Family::ByService, it.name.clone())));
        all.extend(interfaces.values().flatten().cloned());
        let routes_by_egress = routes_by_egress(router);
        let used = by_service.values().chain(routes_by_egress.values());
        all.extend(used.map(|name| (Family::ByServiceRoute, name.clone())));
        Self {
            routes: by_service,
            routes_by_egress,
            interfaces,
            all,
        }
    }

    fn aggregate_keys(&self, share: &SessionBreakdown) -> Vec<(AggregateKey, SessionSide)> {
        let tenant = share.tenant.clone().unwrap_or_else(|| GLOBAL_TENANT.into());
        let service = &share.service;
        let mut keys = vec![
            ((Family::ByTenant, tenant), SessionSide::Initiator),
            ((Family::ByService, service.clone()), SessionSide::Responder),
        ];
        let by_egress = self.routes_by_egress.get(&(service.clone(), share.egress));
        let route = by_egress.or_else(|| self.routes.get(service));
        let route = route.map(|name| (Family::ByServiceRoute, name.clone()));
        keys.extend(route.map(|key| (key, SessionSide::Responder)));
        for (giid, end) in [
            (share.ingress, SessionSide::Initiator),
            (share.egress, SessionSide::Responder),
        ] {
            for key in self.interfaces.get(&giid).into_iter().flatten() {
                match keys.iter_mut().find(|(known, _)| known == key) {
                    Some((_, known)) => *known = SessionSide::Both,
                    None => keys.push((key.clone(), end)),
                }
            }
        }
        keys
    }
}

/// Traffic statistics, in total and per aggregate key. A key stays from its first session until it is unconfigured, so
/// that its history has zeros instead of gaps. Unused keys take no metric series.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct TrafficSummary {
    /// The totals of all sessions, from the initiators' side.
    pub(crate) all: TrafficStats,
    /// The number of sessions for each entry of [`Transport::ALL`].
    pub(crate) transports: [u64; Transport::ALL.len()],
    by_key: BTreeMap<AggregateKey, TrafficStats>,
}

impl TrafficSummary {
    /// The statistics of one metric family, by name.
    pub(crate) fn of(&self, family: Family) -> impl Iterator<Item = (&Name, &TrafficStats)> {
        let keys = self.by_key.iter();
        keys.filter_map(move |((of, name), it)| (*of == family).then_some((name, it)))
    }

    /// Computes the next summary from `samples`, which are ordered oldest first and each carry the time since the
    /// previous one.
    fn next(
        &self,
        samples: &VecDeque<(Duration, Vec<SessionBreakdown>)>,
        names: &ConfiguredNames,
    ) -> Self {
        let staying = self.by_key.keys().filter(|it| names.all.contains(it));
        let mut next = Self {
            all: TrafficStats::default(),
            transports: Transport::ALL.map(|transport| {
                let newest = samples.back().into_iter().flat_map(|(_, shares)| shares);
                let meant = newest.filter(|it| Transport::of(it.protocol) == transport);
                meant.map(|it| it.sessions).sum()
            }),
            by_key: staying
                .map(|it| (it.clone(), TrafficStats::default()))
                .collect(),
        };
        let whole: Duration = samples.iter().map(|(time, _)| *time).sum();
        let seconds = whole.max(POLL_INTERVAL).as_secs_f64();
        for (age, (time, shares)) in samples.iter().rev().enumerate() {
            let weight = SampleWeight {
                is_newest: age == 0,
                seconds,
                fraction: time.as_secs_f64() / seconds,
            };
            for share in shares {
                next.all.add(share, SessionSide::Initiator, weight);
                for (key, end) in names.aggregate_keys(share) {
                    let stats = next.by_key.entry(key).or_default();
                    stats.add(share, end, weight);
                }
            }
        }
        next
    }
}

/// Polls the session processors and publishes the traffic summary.
pub(crate) struct TrafficMeter {
    pub(crate) site: NodeIdentity,
    pub(crate) clock: Clock,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) running: watch::Receiver<RunningConfig>,
    pub(crate) summary: watch::Sender<TrafficSummary>,
    pub(crate) samples: VecDeque<(Duration, Vec<SessionBreakdown>)>,
    pub(crate) sampled_at: Instant,
}

impl Actor for TrafficMeter {
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        std::future::pending().await
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.clock.next_tick(POLL_INTERVAL))
    }

    async fn handle(&mut self, event: Event<()>, _: Instant) {
        if event == Event::Deadline
            && let Ok(sample) = self.data_plane.sessions().take_breakdown().await
        {
            let (now, samples) = (self.clock.now(), &mut self.samples);
            samples.push_back((now - std::mem::replace(&mut self.sampled_at, now), sample));
            samples.drain(..samples.len().saturating_sub(AVERAGED_SAMPLES));
            let valid = &self.running.get().valid;
            let names = self
                .site
                .locate(valid)
                .map(|(router, node)| ConfiguredNames::of(valid.authority(), router, node));
            let next = self.summary.get().next(samples, &names.unwrap_or_default());
            self.summary.send(next);
        }
    }
}

#[cfg(test)]
mod tests {
    use session::Traffic;

    use super::*;

    fn share(service: &str, sessions: u64, opened: u64, ended: u64) -> SessionBreakdown {
        SessionBreakdown {
            service: service.into(),
            tenant: None,
            protocol: Protocol::TCP,
            ingress: Giid(1),
            egress: Giid(2),
            sessions,
            opened,
            ended,
            traffic: Default::default(),
        }
    }

    #[test]
    fn traffic_is_summed_and_averaged_and_idle_keys_stay_while_configured() {
        let samples = VecDeque::from([
            (
                POLL_INTERVAL,
                vec![share("web", 6, 6, 0), share("dns", 0, 2, 2)],
            ),
            (
                POLL_INTERVAL,
                vec![share("web", 4, 0, 2), share("web", 2, 2, 0)],
            ),
        ]);
        let web = (Family::ByService, Name::from("web"));
        let names = ConfiguredNames {
            all: [web.clone()].into(),
            ..ConfiguredNames::default()
        };
        let busy = TrafficSummary::default().next(&samples, &names);
        let turnover = |sessions, arrivals, departures| TrafficStats {
            sessions,
            arrivals,
            departures,
            ..TrafficStats::default()
        };
        assert_eq!(busy.by_key[&web], turnover(6, 4.0, 1.0));
        assert_eq!(
            busy.by_key[&(Family::ByTenant, GLOBAL_TENANT.into())],
            turnover(6, 5.0, 2.0)
        );
        assert_eq!(busy.all, turnover(6, 5.0, 2.0));
        let idle = busy.next(&VecDeque::new(), &names);
        assert_eq!(
            idle.by_key,
            BTreeMap::from([(web, TrafficStats::default())])
        );
    }

    #[test]
    fn bandwidth_is_mirrored_between_sides_and_a_trunk_counts_each_session_once() {
        let traffic = Traffic {
            forward_bytes: 100,
            reverse_bytes: 1_000,
            packets: 4,
        };
        let download = SessionBreakdown {
            traffic: (traffic, 2 * POLL_INTERVAL),
            ..share("web", 1, 0, 0)
        };
        let vlan = |name: &str| {
            [
                (Family::ByDeviceInterface, "trunk".into()),
                (Family::ByNetworkInterface, name.into()),
            ]
        };
        let names = ConfiguredNames {
            routes: [("web".into(), "uplink".into())].into(),
            interfaces: [(Giid(1), vlan("lan")), (Giid(2), vlan("wan"))].into(),
            ..ConfiguredNames::default()
        };
        let shares =
            TrafficSummary::default().next(&[(POLL_INTERVAL, vec![download])].into(), &names);
        let line = |((_, name), it): (&AggregateKey, &TrafficStats)| {
            format!(
                "{name} {} {} {} {}",
                it.sessions, it.received.tcp, it.transmitted.all, it.received.udp
            )
        };
        let expected = [
            "web 1 4000 400 0",
            "<global> 1 400 4000 0",
            "uplink 1 4000 400 0",
            "trunk 1 4400 4400 0",
            "lan 1 400 4000 0",
            "wan 1 4000 400 0",
        ];
        assert_eq!(shares.by_key.iter().map(line).collect::<Vec<_>>(), expected);
    }
}
