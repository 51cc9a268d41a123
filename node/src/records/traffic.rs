//! Aggregates session counts, rates and bandwidth by service, tenant, service-route and interface.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use config::valid::{Authority, Node, Router};
use forwarding::stats::sessions::Transport;
use runtime::Clock;
use session::Share;
use tokio::sync::watch;
use types::stat::Family;
use types::{Giid, Instant, Name, Protocol};

use crate::configuration::running::Running;
use crate::plan;
use crate::process::format::exact;
use crate::process::site::Site;

/// Between two looks, and how many of them a rate is the mean of.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const SAMPLES: usize = 5;
/// What stands for sessions that are of no tenant.
const GLOBAL: &str = "<global>";

/// Who has a part in sessions: a name in one of the families of `aggregate-session`.
type Party = (Family, Name);

/// Bits a second.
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
    /// In the tables, copies of the other node's included.
    pub(crate) sessions: u64,
    /// Begin here in a second.
    pub(crate) arrivals: f64,
    /// Are ended here in a second.
    pub(crate) departures: f64,
    /// From the party.
    pub(crate) received: Bandwidth,
    /// To it.
    pub(crate) transmitted: Bandwidth,
    /// Both ways in a second.
    pub(crate) packets: f64,
}

/// At which end of its sessions a party is.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum End {
    Opener,
    Responder,
    /// An interface by which they come in and leave.
    Both,
}

/// What one look counts for.
#[derive(Clone, Copy, Debug)]
struct Weight {
    is_newest: bool,
    /// Of all looks together.
    seconds: f64,
    /// Its part of these.
    part: f64,
}

impl TrafficStats {
    fn add(&mut self, share: &Share, end: End, weight: Weight) {
        self.sessions += if weight.is_newest { share.sessions } else { 0 };
        self.arrivals += exact(share.opened) / weight.seconds;
        self.departures += exact(share.ended) / weight.seconds;
        let (traffic, span) = share.carried;
        let rate = |count| exact(count) / span.max(POLL_INTERVAL).as_secs_f64() * weight.part;
        let [forward, reverse] =
            [traffic.forward_bytes, traffic.reverse_bytes].map(|bytes| 8.0 * rate(bytes));
        let (received, transmitted, passes) = match end {
            End::Opener => (forward, reverse, 1.0),
            End::Responder => (reverse, forward, 1.0),
            End::Both => (forward + reverse, forward + reverse, 2.0),
        };
        self.received.add(share.protocol, received);
        self.transmitted.add(share.protocol, transmitted);
        self.packets += passes * rate(traffic.packets);
    }
}

/// What the configuration calls things.
#[derive(Debug, Default)]
struct Names {
    /// By service, the one that delivers it.
    routes: BTreeMap<Name, Name>,
    /// The first route of each service by egress interface, which takes precedence.
    routes_by_egress: BTreeMap<(Name, Giid), Name>,
    /// The device-interface and the network-interface.
    interfaces: BTreeMap<Giid, [Party; 2]>,
    all: BTreeSet<Party>,
}

fn routes_by_egress(router: &Router) -> BTreeMap<(Name, Giid), Name> {
    let mut all = BTreeMap::new();
    for route in router.service_routes.iter().rev() {
        if let config::valid::Delivery::NextHops(hops) = &route.delivery {
            all.extend(
                hops.iter()
                    .map(|hop| ((route.service.clone(), hop.via.giid), route.name.clone())),
            );
        }
    }
    all
}

impl Names {
    fn of(authority: &Authority, router: &Router, node: &Node) -> Self {
        // Of several for one service the first one counts.
        let last_first = router.service_routes.iter().rev();
        let by_service: BTreeMap<_, _> = last_first
            .map(|it| (it.service.clone(), it.name.clone()))
            .collect();
        let mut interfaces = BTreeMap::new();
        for device in &node.device_interfaces {
            for it in &device.network_interfaces {
                let parties = [
                    (Family::ByDeviceInterface, device.name.clone()),
                    (Family::ByNetworkInterface, it.name.clone()),
                ];
                interfaces.insert(it.giid, parties);
            }
        }
        let mut all = BTreeSet::from([(Family::ByTenant, GLOBAL.into())]);
        all.extend(
            authority
                .tenants
                .iter()
                .map(|it| (Family::ByTenant, it.name.clone())),
        );
        all.extend(
            authority
                .services
                .iter()
                .map(|it| (Family::ByService, it.name.clone())),
        );
        all.extend(
            by_service
                .values()
                .map(|name| (Family::ByServiceRoute, name.clone())),
        );
        all.extend(interfaces.values().flatten().cloned());
        let routes_by_egress = routes_by_egress(router);
        all.extend(
            routes_by_egress
                .values()
                .map(|name| (Family::ByServiceRoute, name.clone())),
        );
        Self {
            routes: by_service,
            routes_by_egress,
            interfaces,
            all,
        }
    }

    fn parties(&self, share: &Share) -> Vec<(Party, End)> {
        let tenant = share.tenant.clone().unwrap_or_else(|| GLOBAL.into());
        let mut parties = vec![
            ((Family::ByTenant, tenant), End::Opener),
            ((Family::ByService, share.service.clone()), End::Responder),
        ];
        let by_egress = self
            .routes_by_egress
            .get(&(share.service.clone(), share.egress));
        let route = by_egress.or_else(|| self.routes.get(&share.service));
        parties.extend(route.map(|name| ((Family::ByServiceRoute, name.clone()), End::Responder)));
        for (giid, end) in [(share.ingress, End::Opener), (share.egress, End::Responder)] {
            for party in self.interfaces.get(&giid).into_iter().flatten() {
                match parties.iter_mut().find(|(known, _)| known == party) {
                    Some((_, known)) => *known = End::Both,
                    None => parties.push((party.clone(), end)),
                }
            }
        }
        parties
    }
}

/// All of them, and by party. One stays from its first session until it is configured no more, so that its history has zeros
/// and no gaps; one that nobody has used takes no series of the budget.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Shares {
    /// As their openers see them.
    pub(crate) all: TrafficStats,
    /// The sessions of each of [`Transport::ALL`].
    pub(crate) transports: [u64; Transport::ALL.len()],
    parties: BTreeMap<Party, TrafficStats>,
}

impl Shares {
    /// The parties of one family, by name.
    pub(crate) fn of(&self, family: Family) -> impl Iterator<Item = (&Name, &TrafficStats)> {
        let parties = self.parties.iter();
        parties.filter_map(move |((of, name), it)| (*of == family).then_some((name, it)))
    }

    /// What follows on `self`, from `looks` with the newest last, each with the time since the one before.
    fn next(&self, looks: &VecDeque<(Duration, Vec<Share>)>, names: &Names) -> Self {
        let staying = self.parties.keys().filter(|it| names.all.contains(it));
        let mut next = Self {
            all: TrafficStats::default(),
            transports: Transport::ALL.map(|transport| {
                let newest = looks.back().into_iter().flat_map(|(_, shares)| shares);
                let meant = newest.filter(|it| Transport::of(it.protocol) == transport);
                meant.map(|it| it.sessions).sum()
            }),
            parties: staying
                .map(|it| (it.clone(), TrafficStats::default()))
                .collect(),
        };
        let whole: Duration = looks.iter().map(|(time, _)| *time).sum();
        let seconds = whole.max(POLL_INTERVAL).as_secs_f64();
        for (age, (time, shares)) in looks.iter().rev().enumerate() {
            let weight = Weight {
                is_newest: age == 0,
                seconds,
                part: time.as_secs_f64() / seconds,
            };
            for share in shares {
                next.all.add(share, End::Opener, weight);
                for (party, end) in names.parties(share) {
                    next.parties
                        .entry(party)
                        .or_default()
                        .add(share, end, weight);
                }
            }
        }
        next
    }
}

/// Asks the session processors for as long as there are any.
pub(crate) async fn follow(
    site: &Site,
    clock: Clock,
    data_plane: &forwarding::Handle,
    running: &watch::Receiver<Running>,
    shares: &watch::Sender<Arc<Shares>>,
) {
    let (mut looks, mut last_at): (_, Instant) = (VecDeque::new(), clock.now());
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let Ok(look) = data_plane.sessions().take_shares().await else {
            return std::future::pending().await;
        };
        let now = clock.now();
        looks.push_back((now - std::mem::replace(&mut last_at, now), look));
        looks.drain(..looks.len().saturating_sub(SAMPLES));
        let valid = Arc::clone(&running.borrow().valid);
        let names = plan::locate(&valid, &site.router, &site.node)
            .map(|(router, node)| Names::of(valid.authority(), router, node));
        let next = shares.borrow().next(&looks, &names.unwrap_or_default());
        shares.send_replace(Arc::new(next));
    }
}

#[cfg(test)]
mod tests {
    use session::Traffic;

    use super::*;

    fn share(service: &str, sessions: u64, opened: u64, ended: u64) -> Share {
        Share {
            service: service.into(),
            tenant: None,
            protocol: Protocol::TCP,
            ingress: Giid(1),
            egress: Giid(2),
            sessions,
            opened,
            ended,
            carried: Default::default(),
        }
    }

    #[test]
    fn processors_are_summed_rates_are_means_and_an_idle_name_stays_while_it_is_configured() {
        let looks = VecDeque::from([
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
        let names = Names {
            all: [web.clone()].into(),
            ..Names::default()
        };
        let busy = Shares::default().next(&looks, &names);
        let turnover = |sessions, arrivals, departures| TrafficStats {
            sessions,
            arrivals,
            departures,
            ..TrafficStats::default()
        };
        assert_eq!(busy.parties[&web], turnover(6, 4.0, 1.0));
        assert_eq!(
            busy.parties[&(Family::ByTenant, GLOBAL.into())],
            turnover(6, 5.0, 2.0)
        );
        assert_eq!(busy.all, turnover(6, 5.0, 2.0));
        let idle = busy.next(&VecDeque::new(), &names);
        assert_eq!(
            idle.parties,
            BTreeMap::from([(web, TrafficStats::default())])
        );
    }

    #[test]
    fn what_one_end_sends_the_other_one_gets_and_a_port_with_both_ends_has_each_session_once() {
        let traffic = Traffic {
            forward_bytes: 100,
            reverse_bytes: 1_000,
            packets: 4,
        };
        let download = Share {
            carried: (traffic, 2 * POLL_INTERVAL),
            ..share("web", 1, 0, 0)
        };
        let vlan = |name: &str| {
            [
                (Family::ByDeviceInterface, "trunk".into()),
                (Family::ByNetworkInterface, name.into()),
            ]
        };
        let names = Names {
            routes: [("web".into(), "uplink".into())].into(),
            interfaces: [(Giid(1), vlan("lan")), (Giid(2), vlan("wan"))].into(),
            ..Names::default()
        };
        let shares = Shares::default().next(&[(POLL_INTERVAL, vec![download])].into(), &names);
        let line = |((_, name), it): (&Party, &TrafficStats)| {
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
        assert_eq!(
            shares.parties.iter().map(line).collect::<Vec<_>>(),
            expected
        );
    }
}
