//! Passes the data plane's samples of sessions to [`ha::uplink`], and applies its verdicts and trials.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::valid::{NetworkInterface, Node};
use forwarding::{NextHopLiveness, UplinkTrial};
use ha::uplink::{Condition, Sample, State, Trial, UplinkJudge};
use ipnet::IpNet;
use plan::interfaces_without_tunnels;
use plan::routes::ConfiguredRouting;
use session::table::{ObservedUplinks, UplinkSample, destination_of};
use types::digest::splitmix64;
use types::{Giid, Hop, Instant};

use super::RoutingContext;
use super::next_hops::with_recomputed_static_routes;
use super::peer_failures::gateway_id;

#[derive(Default)]
pub(super) struct UnansweredUplinks {
    observed: ObservedUplinks,
    /// The [`sources_of`] each observed next hop.
    sources: BTreeSet<(Hop, IpNet)>,
    /// The next hops that configured probes judge instead.
    probed: BTreeSet<Hop>,
    judge: UplinkJudge,
}

impl UnansweredUplinks {
    /// Selects the uplinks among the configured `hops`. Each comes with whether it is that of a default route.
    pub(super) fn configure(
        &mut self,
        node: &Node,
        hops: impl Iterator<Item = (Hop, bool)>,
        probed: BTreeSet<Hop>,
    ) {
        let interfaces = interfaces_without_tunnels(node).map(|it| (it.giid, it));
        let interfaces: BTreeMap<_, _> = interfaces.collect();
        let uplinks = hops.filter_map(|(hop, is_default)| {
            let interface = interfaces.get(&hop.interface)?;
            let is_uplink = is_default || interface.source_nat || interface.ipv6_client.is_some();
            (is_uplink && !hop.is_awaiting_route()).then(|| (hop, interface.subnets().collect()))
        });
        (self.observed, self.probed) = (uplinks.collect(), probed);
        let hops = self.observed.keys();
        let sources =
            hops.filter_map(|hop| Some(sources_of(*hop, interfaces.get(&hop.interface)?)));
        let sources: BTreeSet<_> = sources.flatten().collect();
        // A provider that renumbers a site drops its old addresses first. That silence says nothing about the new ones.
        for (hop, _) in sources.difference(&self.sources) {
            self.judge.forget(*hop);
        }
        self.sources = sources;
    }

    /// Judges the uplinks, and adds the result to `next`, which has the state of links and gateways.
    pub(super) fn update(
        &mut self,
        ctx: &RoutingContext,
        (standby, peer_failure_ids): (&BTreeSet<Giid>, &BTreeSet<u64>),
        next: &mut NextHopLiveness,
    ) {
        let routes = ctx.data_plane.routes();
        let mut samples = Vec::from(routes.take_uplink_samples());
        samples.sort_by_key(|it| it.at);
        for sample in samples {
            self.judge.observe(judged_sample(&sample));
        }
        let responsive = routes.responsive_gateways();
        let statuses = ctx.roles.statuses();
        let is_suspect = |hop: Hop| {
            let mut checks = statuses.iter().map(|it| &it.link_checks);
            checks.any(|it| it.suspect_networks.contains(&hop.interface))
        };
        let condition = |hop: Hop| {
            if self.probed.contains(&hop) || !next.is_live(hop) {
                Condition::JudgedOtherwise
            } else if standby.contains(&hop.interface) {
                let mut states = [State::Left, State::Unanswered].into_iter();
                let reported = states.find(|it| peer_failure_ids.contains(&failure_id(hop, *it)));
                Condition::OnPeer(reported.unwrap_or_default())
            } else if responsive.contains(&hop) && !is_suspect(hop) {
                Condition::Reachable
            } else {
                Condition::GatewaySilent
            }
        };
        let conditions = self.observed.keys().map(|it| (*it, condition(*it)));
        self.judge.update(&conditions.collect(), ctx.clock.now());
        let left = self.judge.failures().filter(|(_, it)| *it == State::Left);
        let left: BTreeSet<_> = left.map(|(hop, _)| hop).collect();
        let has_alternative = |hop: &Hop| {
            let mut others = self.others(*hop);
            others.any(|it| next.is_live(it) && !left.contains(&it))
        };
        next.avoided_uplinks = left.iter().copied().filter(has_alternative).collect();
        next.unanswered_uplinks = self.judge.failures().map(|(hop, _)| hop).collect();
        next.observed_uplinks.clone_from(&self.observed);
    }

    /// Gives the data plane the trials that are due, as variants of the next-hop state `state`.
    pub(super) fn publish_trials(
        &self,
        ctx: &RoutingContext,
        (intent, state): (&ConfiguredRouting, &NextHopLiveness),
        standby: &BTreeSet<Giid>,
        now: Instant,
    ) {
        let compile = |Trial {
                           hop,
                           is_return,
                           destinations,
                       }| {
            let mut variant = state.clone();
            let avoided = &mut variant.avoided_uplinks;
            if is_return {
                avoided.remove(&hop);
                avoided.extend(self.others(hop));
            } else {
                avoided.insert(hop);
                // This node would not see an answer on its peer's uplink.
                avoided.extend(
                    self.others(hop)
                        .filter(|it| standby.contains(&it.interface)),
                );
            }
            let next_hops = Arc::new(with_recomputed_static_routes(intent, &variant));
            UplinkTrial {
                hop,
                destinations,
                next_hops,
            }
        };
        let trials = self.judge.trials(now).into_iter().map(compile);
        ctx.data_plane.routes().set_uplink_trials(trials.collect());
    }

    pub(super) fn is_undecided(&self, now: Instant) -> bool {
        self.judge.is_undecided(now)
    }

    /// The IDs of the verdicts, for the status message to the peer.
    pub(super) fn failure_ids(&self) -> impl Iterator<Item = u64> {
        self.judge
            .failures()
            .map(|(hop, state)| failure_id(hop, state))
    }

    /// The other uplinks of the address family of `hop`.
    fn others(&self, hop: Hop) -> impl Iterator<Item = Hop> {
        let hops = self.observed.keys().copied();
        hops.filter(move |it| *it != hop && it.neighbor.is_ipv4() == hop.neighbor.is_ipv4())
    }
}

/// The addresses and the delegated prefix of `uplink` from which sessions through `hop` can come.
fn sources_of(hop: Hop, uplink: &NetworkInterface) -> impl Iterator<Item = (Hop, IpNet)> {
    let addresses = uplink.addresses.iter().map(|it| it.interface.ip.into());
    let prefix = uplink.ipv6_lease.as_ref().and_then(|it| it.prefix);
    addresses
        .chain(prefix.map(IpNet::V6))
        .filter(move |it| it.addr().is_ipv4() == hop.neighbor.is_ipv4())
        .map(move |it| (hop, it))
}

/// Both nodes must use the same formula, so it must not change.
fn failure_id(hop: Hop, state: State) -> u64 {
    splitmix64(gateway_id(hop) ^ u64::from(state == State::Left))
}

fn judged_sample(sample: &UplinkSample) -> Sample {
    Sample {
        hop: sample.hop,
        host: sample.key.src.ip,
        destination: destination_of(&sample.key),
        evidence: sample.evidence,
        at: sample.at,
    }
}

#[cfg(test)]
mod tests {
    use config::valid::{Ipv6Lease, LeasedAddress, UplinkLeases};

    use super::*;

    const UPLINK: &str = "\
config authority name lab
config authority router pair node a device-interface wan
    interface-name wan0
    network-interface wan global-id 2
    network-interface wan dhcp v4
    network-interface wan ipv6-client enabled true
exit
";
    const WAN: Giid = Giid(2);

    /// The IPv4 address, the IPv6 address and the delegated prefix of the uplink.
    type Assigned = (&'static str, &'static str, Option<&'static str>);

    fn hops() -> [Hop; 2] {
        ["203.0.113.1", "fe80::1"].map(|it| Hop {
            interface: WAN,
            neighbor: it.parse().unwrap(),
        })
    }

    fn assign(uplinks: &mut UnansweredUplinks, (ipv4, ipv6, prefix): Assigned) {
        let ipv4 = LeasedAddress {
            address: ipv4.parse().unwrap(),
            ..LeasedAddress::default()
        };
        let ipv6 = Ipv6Lease {
            link_local: "fe80::2".parse().unwrap(),
            router: "fe80::1".parse().ok(),
            addresses: vec![ipv6.parse().unwrap()],
            prefix: prefix.map(|it| it.parse().unwrap()),
            stale_prefixes: Vec::new(),
            resolvers: Vec::new(),
            mtu: None,
        };
        let leases = UplinkLeases {
            dhcp: [(WAN, ipv4)].into(),
            ipv6: [(WAN, ipv6)].into(),
            ..UplinkLeases::default()
        };
        let router = config::check(UPLINK).unwrap().routers()[0].with_leases(&leases);
        let defaults = hops().into_iter().map(|it| (it, true));
        uplinks.configure(&router.nodes[0], defaults, BTreeSet::new());
    }

    #[test]
    fn new_address_or_prefix_ends_the_verdict_in_its_family() {
        let (ipv4, ipv6) = ("203.0.113.7/24", "2001:db8:2::7/64");
        let prefix = Some("2001:db8:100::/56");
        for (next, stays_left) in [
            ((ipv4, ipv6, prefix), [true, true]),
            ((ipv4, ipv6, None), [true, true]),
            ((ipv4, ipv6, Some("2001:db8:200::/56")), [true, false]),
            ((ipv4, "2001:db8:2::8/64", prefix), [true, false]),
            (("203.0.113.8/24", ipv6, prefix), [false, true]),
        ] {
            let mut uplinks = UnansweredUplinks::default();
            let all = |condition| hops().map(|it| (it, condition)).into();
            let now = Instant::START;
            assign(&mut uplinks, (ipv4, ipv6, prefix));
            let left = Condition::OnPeer(State::Left);
            uplinks.judge.update(&all(left), now);
            assign(&mut uplinks, next);
            uplinks.judge.update(&all(Condition::Reachable), now);
            let is_left = |hop| uplinks.judge.failures().any(|it| it == (hop, State::Left));
            assert_eq!(hops().map(is_left), stays_left, "{next:?}");
        }
    }
}
