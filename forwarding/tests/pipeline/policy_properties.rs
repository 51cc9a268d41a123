//! Seeded pairs of policies: the analysis and revalidation must agree with what the pipeline does to first packets.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use forwarding::model::plan::{PortIndex, Topology};
use forwarding::{NextHopLiveness, Outcome, Plan, Routing};
use review::analysis::{
    AccessChange, AnalysisInput, Assertion, AssertionResult, ChangeKind, DeliveryTarget,
    DestinationNat, ExpectedDelivery, PolicyAnalyzer, Reachability,
};
use session::policy::{
    AccessRule, Action, DefaultAccess, DestinationNatAction, FieldCondition, Firewall,
    FirewallRule, FlowMatch, InterfaceNatRules, NatPool, NatRule, NatRules, Policy, PolicyInput,
    PoolEntry, PortMode, RangeSet, RedirectAction, ServiceInput, SourceNatAction, SourceNatAddress,
    StaticMapping, TenantInput, TenantPrefixInput, Transport, address_key, interface_key,
    match_values_of_protocol, transport_key,
};
use types::digest::splitmix64;
use types::{Direction, Endpoint, FlowKey, Giid, Hop, NodeId, Protocol};

use crate::support::frames::FrameBuilder;
use crate::support::plan::{fib_with_routes, plan};
use crate::support::rules::{
    UNROUTED_HOST, multi_wan_rules, port_forward_service, public_service, uplink_route,
};
use crate::support::{
    CLIENT, CLIENT_MAC, CLIENT_V6, DMZ_DEVICE_MAC, DMZ_HOST, DMZ_HOST_V6, LAN_DEVICE_MAC,
    LAN_GATEWAY_IP, LAN_GATEWAY_IPV6, SERVER, SOURCE_NAT_IP, TestBench, WAN_DEVICE_MAC,
};

const SEED_COUNT: u64 = 48;
const TEST_FLOWS_PER_SEED: usize = 250;
const DEVICE_MACS: [types::MacAddr; 3] = [LAN_DEVICE_MAC, WAN_DEVICE_MAC, DMZ_DEVICE_MAC];

/// The test senders, as ingress port index and source address, including a spoofed one.
const INGRESS_PORTS_AND_SOURCE_IPS: [(usize, &str); 10] = [
    (0, CLIENT),
    (0, "192.0.2.200"),
    (0, "198.18.5.5"),
    (0, CLIENT_V6),
    (0, DMZ_HOST),
    (1, SERVER),
    (1, UNROUTED_HOST),
    (2, DMZ_HOST),
    (2, "198.19.9.9"),
    (2, DMZ_HOST_V6),
];
const DESTINATIONS: [&str; 13] = [
    "192.0.2.10",
    "192.0.2.201",
    "198.18.5.6",
    "198.51.100.10",
    "203.0.113.10",
    "203.0.113.70",
    "198.19.0.8",
    "198.19.7.7",
    SOURCE_NAT_IP,
    LAN_GATEWAY_IP,
    "2001:db8:1::a",
    "2001:db8:3::a",
    LAN_GATEWAY_IPV6,
];
const PREFIXES: [&str; 10] = [
    "0.0.0.0/0",
    "192.0.2.0/24",
    "192.0.2.0/28",
    "192.0.2.128/25",
    "198.18.0.0/15",
    "198.19.0.0/24",
    "198.51.100.0/24",
    "203.0.113.0/24",
    "::/0",
    "2001:db8:3::/64",
];
const DESTINATION_PORTS: [u16; 4] = [22, 53, 80, 8080];
const SOURCE_PORTS: [u16; 2] = [1_000, 2_000];
const TENANTS: [&str; 3] = ["staff", "admin.staff", "guest"];

/// A placeholder destination for packets that the router itself answers.
const ANSWERED_BY_ROUTER_MARKER: Endpoint =
    Endpoint::new(IpAddr::V4(std::net::Ipv4Addr::UNSPECIFIED), 0);

struct RandomGenerator(u64);

/// A test flow's first packet: the index of its ingress port, and its flow key.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
struct TestFlow(usize, FlowKey);

/// Where a packet was delivered: the egress interface and the translated destination, or `None` if the router itself
/// replied.
type EgressAndDestination = Option<(Giid, Endpoint)>;

impl RandomGenerator {
    fn next_below(&mut self, limit: usize) -> usize {
        self.0 = splitmix64(self.0.wrapping_add(1));
        usize::try_from(self.0 % limit as u64).unwrap()
    }

    fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.next_below(items.len())].clone()
    }

    fn one_in(&mut self, count: usize) -> bool {
        self.next_below(count) == 0
    }

    fn random_match_condition(
        &mut self,
        rarity: usize,
        set: impl Fn(&mut Self) -> RangeSet,
    ) -> FieldCondition {
        let mut sets = |rarity| Vec::from_iter(self.one_in(rarity).then(|| Arc::new(set(self))));
        FieldCondition {
            include: sets(rarity),
            exclude: sets(3 * rarity),
        }
    }

    fn flow_match(&mut self) -> FlowMatch {
        let prefix = |it: &mut Self| RangeSet::of_prefixes([it.pick(&PREFIXES).parse().unwrap()]);
        let interface =
            |it: &mut Self| singleton_set(interface_key(Some(Giid(it.pick(&[1, 2, 3])))));
        let mut conditions = FlowMatch {
            tenants: Vec::from_iter(self.one_in(4).then(|| self.pick(&TENANTS).into())),
            excluded_tenants: Vec::from_iter(self.one_in(8).then(|| self.pick(&TENANTS).into())),
            ingress: self.random_match_condition(4, interface),
            egress: self.random_match_condition(4, interface),
            source: self.random_match_condition(3, prefix),
            destination: self.random_match_condition(2, prefix),
            transport: self.random_match_condition(2, |it| it.transport().to_range_set()),
            ..FlowMatch::default()
        };
        if self.one_in(6) {
            conditions.transport =
                FieldCondition::matching_values_in(match_values_of_protocol(Protocol::UDP).into());
            conditions.source_port =
                FieldCondition::matching_values_in(singleton_set(SOURCE_PORTS[0].into()));
        }
        conditions
    }

    /// A rule that may name a port, a public address and the router, or have a rate limit that is never reached.
    fn rule(&mut self, number: u32, action: Action) -> FirewallRule {
        let mut rule = FirewallRule::new(number, action, self.flow_match(), "");
        if self.one_in(3) {
            let port = self.pick(&DESTINATION_PORTS);
            let keys = [Protocol::TCP, Protocol::UDP].map(|it| transport_key(it, port));
            rule.conditions.transport =
                FieldCondition::matching_values_in(keys.into_iter().map(|it| (it, it)).collect());
            rule.named.ports = FieldCondition::matching_values_in(singleton_set(port.into()));
        }
        rule.named.has_public_address = !rule.conditions.destination.include.is_empty();
        if self.one_in(2) {
            rule.named.router_addresses = vec![RangeSet::all().into()];
        }
        if action == Action::Allow && self.one_in(6) {
            let limit = session::policy::RateLimit::for_all_sources(1_000_000);
            rule.new_session_rate_limit = Some(Arc::new(limit));
        }
        rule
    }

    fn transport(&mut self) -> Transport {
        let (first, protocol) = (
            self.pick(&DESTINATION_PORTS),
            self.pick(&[6, 6, 17, 17, 1, 47]),
        );
        match Protocol(protocol) {
            protocol @ (Protocol::TCP | Protocol::UDP) => Transport {
                protocol,
                ports: first..=first + self.pick(&[0, 40]),
            },
            protocol => Transport::all_ports(protocol),
        }
    }

    fn service(&mut self, name: usize, has_two_uplinks: bool) -> ServiceInput {
        let prefix = if name == 0 {
            PREFIXES[0]
        } else {
            self.pick(&PREFIXES)
        };
        let mut service = match self.next_below(6) {
            0 | 1 => public_service(prefix, Vec::new()),
            2 if name > 0 => port_forward_service(SOURCE_NAT_IP, 8080, &["192.0.2.99"]),
            3 | 4 if has_two_uplinks => public_service(
                prefix,
                vec![uplink_route(SERVER, 1, 1), uplink_route(DMZ_HOST, 1, 1)],
            ),
            _ => public_service(prefix, vec![uplink_route(SERVER, 1, 1)]),
        };
        if service.transports.is_empty() && self.one_in(3) {
            let alike = ["198.19.0.0/24", "198.19.7.0/24", "198.51.100.0/24"];
            let alike = alike.into_iter().filter(|it| *it != prefix);
            service
                .prefixes
                .extend(alike.map(|it| it.parse::<ipnet::IpNet>().unwrap()));
        }
        service.name = format!("s{name}").into();
        service.default_access = self.pick(&[
            DefaultAccess::Public,
            DefaultAccess::Public,
            DefaultAccess::Private,
        ]);
        if service.transports.is_empty() && self.one_in(4) {
            service.transports.push(self.transport());
        }
        for _ in 0..self.next_below(3) {
            service.access.push(AccessRule {
                tenant: self.one_in(2).then(|| self.pick(&TENANTS).into()),
                prefix: self
                    .one_in(2)
                    .then(|| self.pick(&PREFIXES).parse().unwrap()),
                allow: self.one_in(2),
            });
        }
        service
    }

    /// Generates two random plans with the same interfaces, and with some services and rules in common.
    fn random_overlapping_plans(&mut self) -> [Plan; 2] {
        let (mut base, has_two_uplinks) = (plan(NodeId(1), 1), self.one_in(3));
        base.interfaces[2].tenant = (!has_two_uplinks).then(|| "guest".into());
        let more = [("198.18.5.0/24", 1, CLIENT), ("0.0.0.0/0", 2, SERVER)];
        let fib = fib_with_routes(&more[..=self.next_below(2)]);
        let nat = if has_two_uplinks {
            multi_wan_rules()
        } else {
            one_to_one_nat_rules()
        };
        let mut services: Vec<_> = (0..5).map(|it| self.service(it, has_two_uplinks)).collect();
        let mut rules = Vec::new();
        [8, 2].map(|new_rules| {
            let changed = self.next_below(services.len());
            services[changed] = self.service(changed, has_two_uplinks);
            rules.retain(|_| !self.one_in(4));
            for number in 0..self.next_below(new_rules) {
                let action =
                    self.pick(&[Action::Allow, Action::Allow, Action::Drop, Action::Reject]);
                let rule = self.rule(number.try_into().unwrap(), action);
                rules.insert(self.next_below(rules.len() + 1), rule);
            }
            let mut fib = fib.clone();
            if self.one_in(3) {
                let blackhole = fib::Path::new(fib::Origin::Static, 1, fib::Target::Blackhole);
                fib.insert_if_better("198.19.7.0/24".parse().unwrap(), blackhole);
            }
            let input = PolicyInput {
                services: services.clone(),
                tenants: lan_tenants(),
                ..PolicyInput::default()
            };
            let disabled = Vec::from_iter(self.one_in(3).then(|| self.service(9, false)));
            let policy = Policy::new(input)
                .with_disabled_services(&disabled)
                .with_nat(nat.clone())
                .with_firewall(Firewall::new(rules.clone()));
            Plan {
                policy: Arc::new(policy),
                fib: Arc::new(fib),
                ..base.clone()
            }
        })
    }

    /// Adds random NAT rules to `plan`, and a pool without which only the tenant `admin.staff` gets a source address on
    /// the WAN.
    fn with_nat_rules(&mut self, mut plan: Plan) -> Plan {
        let pool = NatPool(vec![PoolEntry {
            prefix: "203.0.113.96/28".parse().unwrap(),
            is_endpoint_independent: false,
            tenants: vec!["admin.staff".into()],
        }]);
        let nat = plan.policy.nat();
        let mut interfaces: BTreeMap<_, _> = [1, 2, 3]
            .map(|it| {
                (
                    Giid(it),
                    nat.interface(Giid(it)).cloned().unwrap_or_default(),
                )
            })
            .into();
        interfaces.get_mut(&Giid(2)).unwrap().default_pool = Some(Arc::new(pool));
        let nat = NatRules::new(
            interfaces,
            &nat.static_mappings().copied().collect::<Vec<_>>(),
        );
        let source_rules = (0..4).map(|number| {
            let address = self.pick(&[SourceNatAddress::Original, SourceNatAddress::Egress]);
            let port_mode = PortMode::Keep;
            NatRule::new(
                number,
                self.flow_match(),
                SourceNatAction { address, port_mode },
            )
        });
        let source_rules = source_rules.collect();
        let redirected = Transport {
            protocol: Protocol::UDP,
            ports: 53..=80,
        };
        let conditions = FlowMatch {
            egress: FieldCondition::default(),
            transport: FieldCondition::matching_values_in(redirected.to_range_set()),
            ..self.flow_match()
        };
        let port = self.pick(&[None, Some(22)]);
        let redirects = vec![NatRule::new(9, conditions, RedirectAction { port })];
        let policy = Policy::clone(&plan.policy).with_nat(nat);
        plan.policy = Arc::new(policy.with_source_nat_and_redirects(source_rules, redirects));
        plan
    }

    fn with_destination_nat(&mut self, mut plan: Plan) -> Plan {
        let rules = (0..3).map(|number| {
            let address = self
                .pick(&["192.0.2.6", "192.0.2.10", "198.51.100.10", "198.19.0.8"])
                .parse()
                .unwrap();
            let (port, mut conditions) = (self.pick(&[None, Some(80)]), self.flow_match());
            conditions.egress = FieldCondition::default();
            conditions
                .source
                .exclude
                .push(Arc::new(RangeSet::of_prefixes(["2000::/3"
                    .parse()
                    .unwrap()])));
            if port.is_some() {
                conditions.transport = FieldCondition::matching_values_in(
                    match_values_of_protocol(Protocol::UDP).into(),
                );
            }
            NatRule::new(number, conditions, DestinationNatAction { address, port })
        });
        plan.policy = Arc::new(Policy::clone(&plan.policy).with_destination_nat(rules.collect()));
        plan
    }

    fn random_test_flows(&mut self) -> BTreeSet<TestFlow> {
        let mut probes = BTreeSet::new();
        while probes.len() < TEST_FLOWS_PER_SEED {
            let ((port, source), destination) = (
                self.pick(&INGRESS_PORTS_AND_SOURCE_IPS),
                self.pick(&DESTINATIONS),
            );
            let [source, destination] =
                [source, destination].map(|it| it.parse::<IpAddr>().unwrap());
            let icmp = if source.is_ipv4() {
                Protocol::ICMP
            } else {
                Protocol::ICMPV6
            };
            let protocol = self.pick(&[
                Protocol::TCP,
                Protocol::UDP,
                Protocol::UDP,
                icmp,
                Protocol(47),
            ]);
            let (from, to) = match protocol {
                Protocol::TCP | Protocol::UDP => {
                    (self.pick(&SOURCE_PORTS), self.pick(&DESTINATION_PORTS))
                }
                _ => (0, 0),
            };
            let key = FlowKey {
                src: Endpoint::new(source, from),
                dst: Endpoint::new(destination, to),
                protocol,
            };
            // The router answers a ping without a reverse path check, and the analysis has no spoofed senders.
            let is_spoofed_ping = protocol.is_icmp()
                && [SOURCE_NAT_IP, LAN_GATEWAY_IP].contains(&destination.to_string().as_str())
                && ![(0, CLIENT), (1, SERVER), (2, DMZ_HOST)]
                    .contains(&(port, &source.to_string()));
            if source.is_ipv4() == destination.is_ipv4() && !is_spoofed_ping {
                probes.insert(TestFlow(port, key));
            }
        }
        probes
    }
}

fn singleton_set(key: u128) -> RangeSet {
    (key, key).into()
}

fn lan_tenants() -> Vec<TenantInput> {
    let members = [
        ("staff", "0.0.0.0/0"),
        ("staff", "::/0"),
        ("admin.staff", "192.0.2.0/28"),
    ];
    let tenant = |(name, prefix): (&str, &str)| TenantInput {
        name: name.into(),
        source_prefixes: vec![TenantPrefixInput {
            interface: Some(Giid(1)),
            prefix: prefix.parse().unwrap(),
        }],
    };
    members.map(tenant).into()
}

fn one_to_one_nat_rules() -> NatRules {
    let public_prefix = "203.0.113.64/28".parse().unwrap();
    let wan = InterfaceNatRules {
        proxy_arp_and_ndp_prefixes: vec![public_prefix],
        gateways: vec![SERVER.parse().unwrap()],
        ..InterfaceNatRules::default()
    };
    let mapping = StaticMapping {
        inside_interface: Giid(1),
        outside_interface: Some(Giid(2)),
        inside_prefix: "192.0.2.0/28".parse().unwrap(),
        public_prefix,
    };
    NatRules::new([(Giid(2), wan)].into(), &[mapping])
}

impl TestFlow {
    fn frame(self) -> Vec<u8> {
        let FlowKey { src, dst, protocol } = self.1;
        let build = FrameBuilder::new(
            CLIENT_MAC,
            DEVICE_MACS[self.0],
            &src.ip.to_string(),
            &dst.ip.to_string(),
        );
        match protocol {
            Protocol::TCP => build.tcp((src.port, dst.port), 2, 1, 0, b""),
            Protocol::UDP => build.udp(src.port, dst.port, b""),
            Protocol::ICMP | Protocol::ICMPV6 => build.echo(true, 0, b""),
            Protocol(number) => build.ip_frame(number, &[0; 8]),
        }
    }

    /// The probe's destination, transport, source and source port as `RangeSet` values, in the order that the flow
    /// analysis uses.
    fn flow_fields_as_u128(self) -> [u128; 4] {
        let FlowKey { src, dst, protocol } = self.1;
        [
            address_key(dst.ip),
            transport_key(protocol, dst.port),
            address_key(src.ip),
            src.port.max(1).into(),
        ]
    }

    fn flow_match(self) -> FlowMatch {
        let [destination, transport, source, source_port] = self
            .flow_fields_as_u128()
            .map(|it| FieldCondition::matching_values_in(singleton_set(it)));
        let ingress = FieldCondition::matching_values_in(singleton_set(self.0 as u128 + 1));
        FlowMatch {
            ingress,
            source,
            destination,
            transport,
            source_port,
            ..FlowMatch::default()
        }
    }

    /// The probe's translated destination, if the probe is among the flows of `change`.
    fn translated_dst_if_in_access_change(self, change: &AccessChange) -> Option<Endpoint> {
        let (flows, dst) = (&change.flows, self.1.dst);
        let sets = [
            &flows.destinations,
            &flows.transports,
            &flows.sources,
            &flows.source_ports,
        ];
        let is_in = change.ingress.as_str() == ["lan", "wan", "dmz"][self.0]
            && sets
                .iter()
                .zip(self.flow_fields_as_u128())
                .all(|(set, key)| set.contains(key));
        is_in.then(|| match change.target {
            DeliveryTarget::Router | DeliveryTarget::Redirected(..) => ANSWERED_BY_ROUTER_MARKER,
            DeliveryTarget::Host(address, port) => {
                let ip = match address {
                    DestinationNat::None => dst.ip,
                    DestinationNat::Fixed(ip) => ip,
                    DestinationNat::Mapped { .. } => {
                        one_to_one_nat_rules().to_inside_address(dst.ip).unwrap().1
                    }
                };
                Endpoint::new(ip, port.unwrap_or(dst.port))
            }
        })
    }
}

/// Creates an active node with `plan`, on which the next hop `gateway` on interface `giid` is dead.
fn bench_with_dead_gateway(plan: &Plan, (giid, gateway): (u16, &str)) -> TestBench {
    let mut bench = TestBench::with_edited_plan(1, |it| *it = plan.clone());
    let dead_gateways = [Hop {
        interface: Giid(giid),
        neighbor: gateway.parse().unwrap(),
    }]
    .into();
    let next_hops = Arc::new(NextHopLiveness {
        dead_gateways,
        ..NextHopLiveness::default()
    });
    bench.shared.routing.store(Arc::new(Routing {
        next_hops,
        ..Routing::default()
    }));
    bench.start_batch();
    bench
}

/// Determines where flows are delivered by sending packets through two nodes, each with a different uplink dead.
struct DeliveryObserver([TestBench; 2]);

impl DeliveryObserver {
    fn new(plan: &Plan) -> Self {
        Self([(3, DMZ_HOST), (2, SERVER)].map(|dead| bench_with_dead_gateway(plan, dead)))
    }

    fn send_and_observe_deliveries(
        &mut self,
        probe: TestFlow,
    ) -> [Option<EgressAndDestination>; 2] {
        self.0.each_mut().map(|bench| {
            let outcome = bench.receive(PortIndex(probe.0), probe.frame());
            let table = bench.shards[0].table();
            let session = table
                .lookup(&probe.1)
                .and_then(|it| table.get(it.slot))
                // The test router has no service that could take a redirected flow.
                .filter(|it| it.service().as_str() != "<redirect>")
                .map(egress_and_destination);
            // Two hosts cannot share a portless mapping, so an empty policy ends the session.
            if session.is_some() && probe.1.protocol.is_portless() {
                let plan = bench.topology.plan.clone();
                bench.reconfigure(Plan {
                    policy: Arc::default(),
                    ..plan.clone()
                });
                bench.revalidate();
                bench.reconfigure(plan);
            }
            session
                .map(Some)
                .or((outcome == Ok(Outcome::Sent)).then_some(None))
        })
    }

    fn destinations(&mut self, probe: TestFlow) -> BTreeSet<Endpoint> {
        self.send_and_observe_deliveries(probe)
            .into_iter()
            .flatten()
            .map(|it| it.map_or(ANSWERED_BY_ROUTER_MARKER, |(_, to)| to))
            .collect()
    }
}

fn egress_and_destination(session: &session::Session) -> (Giid, Endpoint) {
    (
        session.hop(Direction::Forward).interface,
        session.key(Direction::Reverse).src,
    )
}

fn check(
    analysis: &mut PolicyAnalyzer,
    reach: &Reachability<'_>,
    conditions: FlowMatch,
    expectation: ExpectedDelivery,
) -> AssertionResult {
    let assertion = Assertion {
        conditions,
        expectation,
        includes_router: true,
    };
    analysis.check_assertions(reach, &[assertion]).remove(0)
}

fn analysis_input(plan: &Plan) -> AnalysisInput {
    AnalysisInput {
        topology: Topology::new(plan.clone(), &DEVICE_MACS),
        routing: Routing::default(),
        peer_node_addresses: RangeSet::default(),
        local_services: Vec::new(),
        dynamic_route_interfaces: Vec::new(),
        distinguishes_egresses: true,
    }
}

#[test]
fn computed_access_changes_between_two_policies_match_real_forwarding() {
    check_access_changes(RandomGenerator::random_overlapping_plans);
}

#[test]
fn computed_access_changes_with_nat_rules_match_real_forwarding() {
    check_access_changes(|random| {
        random
            .random_overlapping_plans()
            .map(|it| random.with_nat_rules(it))
    });
}

#[test]
fn computed_access_changes_with_destination_nat_match_real_forwarding() {
    check_access_changes(|random| {
        let plans = random
            .random_overlapping_plans()
            .map(|it| random.with_nat_rules(it));
        plans.map(|it| random.with_destination_nat(it))
    });
}

fn check_access_changes(plan_pair: impl Fn(&mut RandomGenerator) -> [Plan; 2]) {
    let mut differing = 0;
    for seed in 0..SEED_COUNT {
        let mut random = RandomGenerator(seed << 32);
        let plans = plan_pair(&mut random);
        let (sites, mut analysis) = (
            plans.each_ref().map(analysis_input),
            PolicyAnalyzer::default(),
        );
        let [old, new] = sites.each_ref().map(|it| analysis.analyze(it));
        let changes = analysis.access_changes(&old, &new, usize::MAX);
        assert_eq!(analysis.access_changes(&new, &new, usize::MAX), []);
        let limited = analysis.access_changes(&old, &new, 1);
        for kind in changes.iter().map(|it| it.kind) {
            assert!(limited.iter().any(|it| it.kind == kind));
        }
        assert!(limited.iter().all(|it| changes.contains(it)));
        let mut observers = plans.each_ref().map(DeliveryObserver::new);
        for probe in random.random_test_flows() {
            let [before, after] = observers.each_mut().map(|it| it.destinations(probe));
            let listed = |kind| -> BTreeSet<_> {
                changes
                    .iter()
                    .filter(|it| it.kind == kind)
                    .filter_map(|it| probe.translated_dst_if_in_access_change(it))
                    .collect()
            };
            assert_eq!(
                listed(ChangeKind::Gains),
                &after - &before,
                "seed {seed}: {probe:?}"
            );
            assert_eq!(
                listed(ChangeKind::Loses),
                &before - &after,
                "seed {seed}: {probe:?}"
            );
            differing += usize::from(before != after);
        }
    }
    assert!(differing > 400, "only {differing} flows changed");
}

#[test]
fn computed_source_nat_changes_match_real_forwarding() {
    let mut differing = 0;
    for seed in 0..SEED_COUNT {
        let mut random = RandomGenerator(seed << 32);
        let [plan, _] = random.random_overlapping_plans();
        let plans = [plan.clone(), plan].map(|it| random.with_nat_rules(it));
        let [old, new] = plans.each_ref().map(analysis_input);
        let changes = PolicyAnalyzer::default().source_nat_changes(&old, &new, usize::MAX);
        let dead = (3, DMZ_HOST);
        let mut benches = plans.each_ref().map(|it| bench_with_dead_gateway(it, dead));
        for probe in random.random_test_flows() {
            let sessions = benches.each_mut().map(|bench| {
                let _outcome = bench.receive(PortIndex(probe.0), probe.frame());
                let table = bench.shards[0].table();
                let session = table.get(table.lookup(&probe.1)?.slot)?;
                let is_translated = session.key(Direction::Reverse).dst.ip != probe.1.src.ip;
                Some((egress_and_destination(session), is_translated))
            });
            let [Some((old_path, was)), Some((path @ (egress, to), is))] = sessions else {
                continue;
            };
            // A reflected flow is translated whatever the rules say.
            if old_path != path || usize::from(egress.0) == probe.0 + 1 {
                continue;
            }
            let egress = &plans[1].interfaces[usize::from(egress.0) - 1].name;
            let is_listed = changes.iter().any(|it| {
                it.changed_egress_interfaces.contains(egress)
                    && probe.translated_dst_if_in_access_change(it) == Some(to)
            });
            assert_eq!(is_listed, was != is, "seed {seed}: {probe:?}");
            differing += usize::from(is_listed);
        }
    }
    assert!(differing > 20, "only {differing} flows changed");
}

#[test]
fn policy_assertion_results_match_real_forwarding() {
    let (mut holding, mut broken) = (0, 0);
    for seed in 0..SEED_COUNT {
        let mut random = RandomGenerator((SEED_COUNT + seed) << 32);
        let [plan, _] = random.random_overlapping_plans();
        let (site, mut analysis, mut observer) = (
            analysis_input(&plan),
            PolicyAnalyzer::default(),
            DeliveryObserver::new(&plan),
        );
        let reach = analysis.analyze(&site);
        let is_broken = |it: &AssertionResult| matches!(it, AssertionResult::Violated(_));
        for probe in random.random_test_flows().into_iter().step_by(5) {
            let paths = observer
                .send_and_observe_deliveries(probe)
                .map(|it| it.is_some());
            let [never, always] = [ExpectedDelivery::Never, ExpectedDelivery::Always]
                .map(|it| check(&mut analysis, &reach, probe.flow_match(), it));
            // `never` also names the flows that are translated to the destination.
            let is_translated =
                matches!(&never, AssertionResult::Violated(it) if it.key.dst != probe.1.dst);
            assert!(
                is_translated || is_broken(&never) == paths.contains(&true),
                "seed {seed}: {probe:?}"
            );
            let holds = always == AssertionResult::Holds;
            assert!(!holds || paths.contains(&true), "seed {seed}: {probe:?}");
            assert!(holds || paths.contains(&false), "seed {seed}: {probe:?}");
            holding += usize::from(holds);
        }
        for expectation in [ExpectedDelivery::Never, ExpectedDelivery::Always].repeat(10) {
            if let AssertionResult::Violated(example) =
                check(&mut analysis, &reach, random.flow_match(), expectation)
            {
                let port = plan
                    .interfaces
                    .iter()
                    .position(|it| it.name == example.ingress)
                    .unwrap();
                let paths = observer
                    .send_and_observe_deliveries(TestFlow(port, example.key))
                    .map(|it| it.is_some());
                assert!(
                    paths.contains(&(expectation == ExpectedDelivery::Never)),
                    "seed {seed}: {example:?}"
                );
                broken += 1;
            }
        }
    }
    assert!(
        holding > 200 && broken > 200,
        "{holding} hold, {broken} are broken"
    );
}

#[test]
fn no_session_outlives_the_policy_that_allowed_it() {
    let (mut ended, mut kept) = (0, 0);
    for seed in 0..SEED_COUNT {
        let mut random = RandomGenerator((2 * SEED_COUNT + seed) << 32);
        let [old, new] = random.random_overlapping_plans();
        let mut running = bench_with_dead_gateway(&old, random.pick(&[(2, SERVER), (3, DMZ_HOST)]));
        for probe in random.random_test_flows() {
            let _any_outcome = running.receive(PortIndex(probe.0), probe.frame());
        }
        let opened = running.session_count();
        running.shared.routing.store(Arc::default());
        running.reconfigure(new.clone());
        running.start_batch();
        running.revalidate();
        ended += opened - running.session_count();
        let mut observer = DeliveryObserver::new(&new);
        for (_, session) in running.shards[0].table().iter() {
            // A session without a route carries nothing.
            if !session.hop(Direction::Forward).is_awaiting_route() {
                let port = usize::from(session.ingress_interface(Direction::Forward).0 - 1);
                let probe = TestFlow(port, session.key(Direction::Forward));
                let allowed = observer.send_and_observe_deliveries(probe);
                // With a route through one uplink, a session may stay on the other.
                let is_uplink = |giid| {
                    new.policy
                        .nat()
                        .interface(giid)
                        .is_some_and(|it| it.is_multi_wan)
                };
                let (egress, destination) = egress_and_destination(session);
                let is_allowed = allowed.iter().flatten().flatten().any(|(by, to)| {
                    *to == destination && (*by == egress || is_uplink(*by) && is_uplink(egress))
                });
                assert!(is_allowed, "seed {seed}: {probe:?}, {allowed:?}");
                kept += 1;
            }
        }
    }
    assert!(ended > 150 && kept > 800, "{ended} ended, {kept} kept");
}
