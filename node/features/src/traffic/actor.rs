//! Aggregates session counts, rates and bandwidth by service, tenant, service-route and interface.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use config::valid::{Authority, Node, Router};
use context::format::count_to_f64;
use context::identity::NodeIdentity;
use context::running::RunningConfig;
use forwarding::stats::sessions::Transport;
use runtime::actor::{Actor, Event};
use runtime::{Clock, watch};
use session::PerServiceSessionStats;
use types::stat::MetricFamily;
use types::{Giid, Instant, Name, Protocol};

use super::clients::{ClientMeter, ClientTrafficTable};

/// How often the session processors' traffic counters are polled. Rates are averaged over `SAMPLES_PER_RATE_AVERAGE` polls.
const COUNTER_POLL_INTERVAL: Duration = Duration::from_secs(1);
const SAMPLES_PER_RATE_AVERAGE: usize = 5;
const NO_TENANT_LABEL: &str = "<global>";

/// A key by which traffic is aggregated: an `aggregate-session` metric family, and the name of a service, tenant, route
/// or interface.
type AggregateKey = (MetricFamily, Name);

/// Bandwidth in bits per second: in total, for TCP and for UDP.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Bandwidth {
    pub total: f64,
    pub tcp: f64,
    pub udp: f64,
}

impl Bandwidth {
    fn add(&mut self, protocol: Protocol, bits: f64) {
        self.total += bits;
        self.tcp += if protocol == Protocol::TCP { bits } else { 0.0 };
        self.udp += if protocol == Protocol::UDP { bits } else { 0.0 };
    }
}

/// Session counts and rates of one service, tenant, service-route or interface.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct TrafficStats {
    /// The number of sessions in the tables, including replicas of the peer's sessions.
    pub sessions: u64,
    /// Sessions opened on this node per second.
    pub opened_per_s: f64,
    /// Sessions ended on this node per second.
    pub ended_per_s: f64,
    /// Bandwidth received from the service, tenant, route or interface.
    pub received: Bandwidth,
    /// Bandwidth sent to the service, tenant, route or interface.
    pub transmitted: Bandwidth,
    /// Packets per second, in both directions.
    pub packets_per_s: f64,
}

/// The side of a session on which a service, tenant, route or interface lies.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum SessionSide {
    Initiator,
    Responder,
    /// An interface that is both the session's ingress and its egress.
    Both,
}

/// The weight of one traffic sample in the averaged rates.
#[derive(Clone, Copy, Debug)]
struct SampleWeight {
    is_newest: bool,
    /// The total duration of all averaged samples, in seconds.
    total_seconds: f64,
    /// This sample's share of the total duration of all averaged samples.
    fraction: f64,
}

impl TrafficStats {
    fn add(&mut self, share: &PerServiceSessionStats, end: SessionSide, weight: SampleWeight) {
        self.sessions += if weight.is_newest { share.sessions } else { 0 };
        self.opened_per_s += count_to_f64(share.opened_since_last_take) / weight.total_seconds;
        self.ended_per_s += count_to_f64(share.ended_since_last_take) / weight.total_seconds;
        let (traffic, span) = share.last_scan_traffic_and_duration;
        let rate = |count| {
            count_to_f64(count) / span.max(COUNTER_POLL_INTERVAL).as_secs_f64() * weight.fraction
        };
        let [forward, reverse] =
            [traffic.forward_bytes, traffic.reverse_bytes].map(|bytes| 8.0 * rate(bytes));
        let (received, transmitted, passes) = match end {
            SessionSide::Initiator => (forward, reverse, 1.0),
            SessionSide::Responder => (reverse, forward, 1.0),
            SessionSide::Both => (forward + reverse, forward + reverse, 2.0),
        };
        self.received.add(share.protocol, received);
        self.transmitted.add(share.protocol, transmitted);
        self.packets_per_s += passes * rate(traffic.packets);
    }
}

#[derive(Debug, Default)]
struct RouteAndInterfaceNames {
    /// The first service-route of each service, by service name.
    routes_by_service: BTreeMap<Name, Name>,
    /// The first service-route for each pair of service and egress interface. It takes precedence over
    /// `routes_by_service`.
    routes_by_egress: BTreeMap<(Name, Giid), Name>,
    /// The aggregate keys of each interface: its device-interface and its network-interface.
    interfaces: BTreeMap<Giid, [AggregateKey; 2]>,
    configured_keys: BTreeSet<AggregateKey>,
}

fn routes_by_egress(router: &Router) -> BTreeMap<(Name, Giid), Name> {
    let mut all = BTreeMap::new();
    for route in router.service_routes.iter().rev() {
        if let config::valid::ForwardingMethod::NextHops(hops) = &route.forwarding_method {
            for hop in hops {
                all.insert((route.service.clone(), hop.via.giid), route.name.clone());
            }
        }
    }
    all
}

impl RouteAndInterfaceNames {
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
                    (MetricFamily::ByDeviceInterface, device.name.clone()),
                    (MetricFamily::ByNetworkInterface, it.name.clone()),
                ];
                interfaces.insert(it.giid, keys);
            }
        }
        let mut configured_keys =
            BTreeSet::from([(MetricFamily::ByTenant, NO_TENANT_LABEL.into())]);
        let (tenants, services) = (authority.tenants.iter(), authority.services.iter());
        configured_keys.extend(tenants.map(|it| (MetricFamily::ByTenant, it.name.clone())));
        configured_keys.extend(services.map(|it| (MetricFamily::ByService, it.name.clone())));
        configured_keys.extend(interfaces.values().flatten().cloned());
        let routes_by_egress = routes_by_egress(router);
        let used = by_service.values().chain(routes_by_egress.values());
        configured_keys.extend(used.map(|name| (MetricFamily::ByServiceRoute, name.clone())));
        Self {
            routes_by_service: by_service,
            routes_by_egress,
            interfaces,
            configured_keys,
        }
    }

    fn aggregate_keys(&self, share: &PerServiceSessionStats) -> Vec<(AggregateKey, SessionSide)> {
        let tenant = share
            .tenant
            .clone()
            .unwrap_or_else(|| NO_TENANT_LABEL.into());
        let service = &share.service;
        let by_service = (MetricFamily::ByService, service.clone());
        let mut keys = vec![
            ((MetricFamily::ByTenant, tenant), SessionSide::Initiator),
            (by_service, SessionSide::Responder),
        ];
        let by_egress = self.routes_by_egress.get(&(service.clone(), share.egress));
        let route = by_egress.or_else(|| self.routes_by_service.get(service));
        let route = route.map(|name| (MetricFamily::ByServiceRoute, name.clone()));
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
pub struct TrafficSummary {
    /// The totals of all sessions, from the initiators' side.
    pub total: TrafficStats,
    pub sessions_by_transport: [u64; Transport::ALL.len()],
    by_key: BTreeMap<AggregateKey, TrafficStats>,
    pub clients: Arc<ClientTrafficTable>,
}

impl TrafficSummary {
    /// The traffic statistics of one metric `family`, such as by tenant, with the name of each entry.
    pub fn stats_of_metric_family(
        &self,
        family: MetricFamily,
    ) -> impl Iterator<Item = (&Name, &TrafficStats)> {
        let keys = self.by_key.iter();
        keys.filter_map(move |((of, name), it)| (*of == family).then_some((name, it)))
    }

    /// Computes the next summary from `samples`, which are ordered oldest first and each carry the time since the
    /// previous one.
    fn updated_from_samples(
        &self,
        samples: &VecDeque<(Duration, Vec<PerServiceSessionStats>)>,
        names: &RouteAndInterfaceNames,
    ) -> Self {
        let keys = self.by_key.keys();
        let staying = keys.filter(|it| names.configured_keys.contains(it));
        let staying = staying.map(|it| (it.clone(), TrafficStats::default()));
        let mut next = Self {
            total: TrafficStats::default(),
            sessions_by_transport: Transport::ALL.map(|transport| {
                let newest = samples.back().into_iter().flat_map(|(_, shares)| shares);
                let meant = newest.filter(|it| Transport::of(it.protocol) == transport);
                meant.map(|it| it.sessions).sum()
            }),
            by_key: staying.collect(),
            clients: Arc::clone(&self.clients),
        };
        let whole: Duration = samples.iter().map(|(time, _)| *time).sum();
        let total_seconds = whole.max(COUNTER_POLL_INTERVAL).as_secs_f64();
        for (age, (time, shares)) in samples.iter().rev().enumerate() {
            let weight = SampleWeight {
                is_newest: age == 0,
                total_seconds,
                fraction: time.as_secs_f64() / total_seconds,
            };
            for share in shares {
                next.total.add(share, SessionSide::Initiator, weight);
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
pub(super) struct TrafficMeter {
    pub site: NodeIdentity,
    pub clock: Clock,
    pub data_plane: forwarding::Handle,
    pub running: watch::Receiver<RunningConfig>,
    pub summary: watch::Sender<TrafficSummary>,
    pub samples: VecDeque<(Duration, Vec<PerServiceSessionStats>)>,
    pub(crate) sampled_at: Instant,
    pub clients: ClientMeter,
}

impl Actor for TrafficMeter {
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        std::future::pending().await
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.clock.next_tick(COUNTER_POLL_INTERVAL))
    }

    async fn handle(&mut self, event: Event<()>, _: Instant) {
        let sessions = self.data_plane.sessions();
        if event == Event::Deadline
            && let Ok((sample, by_client)) = sessions.take_traffic_samples().await
        {
            let (now, samples) = (self.clock.now(), &mut self.samples);
            samples.push_back((now - std::mem::replace(&mut self.sampled_at, now), sample));
            samples.drain(..samples.len().saturating_sub(SAMPLES_PER_RATE_AVERAGE));
            let valid = &self.running.get().valid;
            let located = self.site.find_router_and_node(valid);
            let names = located
                .map(|(router, node)| RouteAndInterfaceNames::of(valid.authority(), router, node));
            let names = names.unwrap_or_default();
            let next = self.summary.get().updated_from_samples(samples, &names);
            self.clients.scope = Arc::clone(&self.data_plane.punt().topology().plan.client_scope);
            let clients = Arc::new(self.clients.update(by_client));
            self.summary.send(TrafficSummary { clients, ..next });
        }
    }
}

#[cfg(test)]
mod tests {
    use session::Traffic;

    use super::*;

    fn session_breakdown(
        service: &str,
        sessions: u64,
        opened_since_last_take: u64,
        ended_since_last_take: u64,
    ) -> PerServiceSessionStats {
        PerServiceSessionStats {
            service: service.into(),
            tenant: None,
            protocol: Protocol::TCP,
            ingress: Giid(1),
            egress: Giid(2),
            sessions,
            opened_since_last_take,
            ended_since_last_take,
            last_scan_traffic_and_duration: Default::default(),
        }
    }

    #[test]
    fn traffic_is_summed_and_averaged_and_idle_keys_stay_while_configured() {
        let samples = VecDeque::from([
            (
                COUNTER_POLL_INTERVAL,
                vec![
                    session_breakdown("web", 6, 6, 0),
                    session_breakdown("dns", 0, 2, 2),
                ],
            ),
            (
                COUNTER_POLL_INTERVAL,
                vec![
                    session_breakdown("web", 4, 0, 2),
                    session_breakdown("web", 2, 2, 0),
                ],
            ),
        ]);
        let web = (MetricFamily::ByService, Name::from("web"));
        let names = RouteAndInterfaceNames {
            configured_keys: [web.clone()].into(),
            ..RouteAndInterfaceNames::default()
        };
        let busy = TrafficSummary::default().updated_from_samples(&samples, &names);
        let turnover = |sessions, opened_per_s, ended_per_s| TrafficStats {
            sessions,
            opened_per_s,
            ended_per_s,
            ..TrafficStats::default()
        };
        assert_eq!(busy.by_key[&web], turnover(6, 4.0, 1.0));
        assert_eq!(
            busy.by_key[&(MetricFamily::ByTenant, NO_TENANT_LABEL.into())],
            turnover(6, 5.0, 2.0)
        );
        assert_eq!(busy.total, turnover(6, 5.0, 2.0));
        let idle = busy.updated_from_samples(&VecDeque::new(), &names);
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
        let download = PerServiceSessionStats {
            last_scan_traffic_and_duration: (traffic, 2 * COUNTER_POLL_INTERVAL),
            ..session_breakdown("web", 1, 0, 0)
        };
        let vlan = |name: &str| {
            [
                (MetricFamily::ByDeviceInterface, "trunk".into()),
                (MetricFamily::ByNetworkInterface, name.into()),
            ]
        };
        let names = RouteAndInterfaceNames {
            routes_by_service: [("web".into(), "uplink".into())].into(),
            interfaces: [(Giid(1), vlan("lan")), (Giid(2), vlan("wan"))].into(),
            ..RouteAndInterfaceNames::default()
        };
        let shares = TrafficSummary::default()
            .updated_from_samples(&[(COUNTER_POLL_INTERVAL, vec![download])].into(), &names);
        let line = |((_, name), it): (&AggregateKey, &TrafficStats)| {
            format!(
                "{name} {} {} {} {}",
                it.sessions, it.received.tcp, it.transmitted.total, it.received.udp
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
