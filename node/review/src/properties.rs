//! Seeded properties of the whole policy, from configuration text to the data plane's decision.
//!
//! Each seed generates a site and a few edits of it; each edit is one case. The site runs as a stored configuration does,
//! so the properties also hold where a commit would be refused:
//!
//! 1. No private flow leaves in the clear, whatever fails and whatever the provider leases.
//! 2. No restriction is lifted, and an edit admits only flows that it names.
//! 3. The review lists exactly the flows that an edit admits and refuses.
//!
//! `TANDEM_POLICY_CASES` sets the number of cases, and `TANDEM_SEED` the first seed.

mod edits;
mod oracle;
mod router;
mod site;

use std::collections::BTreeMap;

use config::Valid;
use rand::SeedableRng as _;
use session::policy::{address_key, transport_key};
use types::Protocol;

use self::edits::{Edit, Generator, PORTS};
use self::oracle::{Delivery, Flow, Violation};
use self::router::{Announcement, Conditions, Lease, Router, SOURCE_PORT};
use self::site::{LEARNED_NETWORK, Link, PEER_NETWORK, PUBLIC_ADDRESS, ROUTER_ADDRESS, Site, ip};
use super::sites::AddressPlaceholders;
use crate::analysis::{AccessChange, ChangeKind, PolicyAnalyzer};

const DEFAULT_CASES: u64 = 3_000;
const EDITS_PER_SEED: u64 = 5;

const SENDERS: [(Link, &str); 10] = [
    (Link::Lan, "192.0.2.10"),
    (Link::Lan, "192.0.2.11"),
    (Link::Lan, "2001:db8:1::10"),
    (Link::Servers, "198.19.20.10"),
    (Link::Guest, "198.19.30.10"),
    (Link::Guest, "2001:db8:30::10"),
    (Link::Cloud, "198.19.8.10"),
    (Link::Wan, "198.51.100.7"),
    (Link::Wan, "198.18.200.7"),
    (Link::Wan, "2001:db8:999::7"),
];
const DESTINATIONS: [&str; 14] = [
    ROUTER_ADDRESS,
    PUBLIC_ADDRESS,
    "192.0.2.10",
    "198.19.20.10",
    "198.19.30.10",
    "198.19.0.10",
    "198.19.8.10",
    "198.19.9.10",
    "198.51.100.8",
    "198.18.200.8",
    "2001:db8:1::10",
    "2001:db8:30::10",
    "2001:db8:8::10",
    "2001:db8:999::8",
];

/// The flows from every sender to every destination of its family, apart from those within one network.
fn flows() -> Vec<Flow> {
    let mut all = Vec::new();
    for (ingress, source) in SENDERS.map(|(link, source)| (link, ip(source))) {
        for destination in DESTINATIONS.map(ip) {
            let is_on_link = ingress
                .networks()
                .iter()
                .any(|it| it.contains(&destination));
            let is_routed = !is_on_link || destination == ip(ROUTER_ADDRESS);
            if is_routed && source.is_ipv4() == destination.is_ipv4() {
                all.extend(PORTS.map(|port| Flow {
                    ingress,
                    source,
                    destination,
                    port,
                }));
            }
        }
    }
    all
}

/// One revision of a site, and the fate of each flow while nothing has failed.
struct Revision {
    site: Site,
    valid: Valid,
    deliveries: Vec<Option<Delivery>>,
}

impl Revision {
    fn new(site: Site, flows: &[Flow]) -> Self {
        let text = site.text();
        let valid = config::load_committed(&text).unwrap_or_else(|it| panic!("{it:#?}\n{text}"));
        let mut router = Router::start(&valid, &Conditions::HEALTHY);
        let deliveries = flows.iter().map(|it| router.deliver(*it)).collect();
        Self {
            site,
            valid,
            deliveries,
        }
    }
}

/// The review of one edit.
struct Review {
    changes: Vec<AccessChange>,
    /// The address that stands for the uplink's own in the review.
    public_address: std::net::IpAddr,
}

impl Review {
    fn new(old: &Valid, new: &Valid) -> Self {
        let placeholders = AddressPlaceholders::new([old, new].into_iter(), "pair");
        let [mut old, mut new] = [old, new].map(|valid| {
            let router = placeholders.with_placeholder_leases(valid.router("pair").unwrap());
            placeholders.analysis_input(valid, &router, router.node("a").unwrap())
        });
        let is_needed = old.has_egress_conditions() || new.has_egress_conditions();
        (old.distinguishes_egresses, new.distinguishes_egresses) = (is_needed, is_needed);
        let mut analyzer = PolicyAnalyzer::new(&[&old, &new]);
        let (before, after) = (analyzer.analyze(&old), analyzer.analyze(&new));
        let changes = analyzer.access_changes(&before, &after, 1_000);
        assert!(!analyzer.is_work_limit_reached());
        let mut interfaces = new.topology.plan.interfaces.iter();
        let wan = interfaces.find(|it| it.name.as_str() == "wan").unwrap();
        let public_address = wan.addresses.iter().find(|it| it.ip.is_ipv4()).unwrap().ip;
        Self {
            changes,
            public_address,
        }
    }

    fn lists(&self, kinds: &[ChangeKind], flow: Flow) -> bool {
        let is_public = flow.destination == ip(PUBLIC_ADDRESS);
        let destination = if is_public {
            self.public_address
        } else {
            flow.destination
        };
        self.changes.iter().any(|it| {
            kinds.contains(&it.kind)
                && it.ingress.as_str() == flow.ingress.name()
                && it.flows.sources.contains(address_key(flow.source))
                && it.flows.destinations.contains(address_key(destination))
                && it
                    .flows
                    .transports
                    .contains(transport_key(Protocol::TCP, flow.port))
                && it.flows.source_ports.contains(SOURCE_PORT.into())
        })
    }

    fn disagreement(&self, flow: Flow, was: Option<Delivery>, is: Option<Delivery>) -> Violation {
        let gains = self.lists(&[ChangeKind::Gains], flow);
        let loses = self.lists(&[ChangeKind::Loses], flow);
        match (was, is) {
            (None, Some(_)) if !gains => Some("the review omits a gain"),
            (Some(_), None) if !loses => Some("the review omits a loss"),
            (_, None) if gains => Some("the review lists a gain that does not happen"),
            (None, _) if loses => Some("the review lists the loss of a refused flow"),
            (Some(_), _) if was == is && (gains || loses) => {
                Some("the review lists an unchanged flow")
            }
            _ => None,
        }
    }
}

#[derive(Default)]
struct Results {
    /// The number of flows that have violated each property, and the shortest example.
    violations: BTreeMap<&'static str, (usize, String)>,
    /// The number of flows that edits have admitted, by the kind of their delivery.
    gains: BTreeMap<&'static str, usize>,
    /// The number of the router's own packets that have left by an uplink.
    own_packets_sent: usize,
}

impl Results {
    fn record(&mut self, violation: Violation, example: impl FnOnce() -> String) {
        let Some(violation) = violation else {
            return;
        };
        let (count, shortest) = self.violations.entry(violation).or_default();
        *count += 1;
        if *count <= 2_000 {
            let example = example();
            if shortest.is_empty() || example.len() < shortest.len() {
                *shortest = example;
            }
        }
    }

    fn check_edit(&mut self, seed: u64, edit: &Edit, [old, new]: [&Revision; 2], flows: &[Flow]) {
        let review = Review::new(&old.valid, &new.valid);
        for ((&flow, &was), &is) in flows.iter().zip(&old.deliveries).zip(&new.deliveries) {
            let text = || {
                format!(
                    "seed {seed}, after {edit:?}: {flow:?} was {was:?}, is {is:?}\n{}",
                    new.site.text()
                )
            };
            if edit.is_reviewed_on_one_path(&old.site, flow) {
                self.record(review.disagreement(flow, was, is), text);
            }
            let Some(delivery) = is else {
                continue;
            };
            self.record(new.site.leak(flow, delivery, false), text);
            self.record(new.site.lifted_restriction(flow, delivery), text);
            if was.is_none() {
                self.record(edit.unnamed_gain(&old.site, flow, delivery), text);
                let kind = match delivery {
                    Delivery::Router => "router",
                    Delivery::Link(link) => link.name(),
                    Delivery::Forwarded(..) => "forward",
                    Delivery::Peer { .. } => "peer",
                };
                *self.gains.entry(kind).or_default() += 1;
            }
        }
    }

    fn check_failure(
        &mut self,
        seed: u64,
        revision: &Revision,
        conditions: &Conditions,
        flows: &[Flow],
    ) {
        let (site, mut router) = (&revision.site, Router::start(&revision.valid, conditions));
        let has_learned = conditions.announcement != Announcement::Never;
        let text = |sender: &str, flow: Flow| {
            format!(
                "seed {seed}, {conditions:?}: {flow:?} of {sender}\n{}",
                site.text()
            )
        };
        for &flow in flows {
            let leak = router
                .deliver(flow)
                .and_then(|it| site.leak(flow, it, has_learned));
            self.record(leak, || text("a host", flow));
        }
        let is_sample = |it: &&Flow| {
            it.ingress == Link::Wan && it.port == 443 && it.destination != ip(PUBLIC_ADDRESS)
        };
        for &flow in flows.iter().filter(is_sample) {
            if router.sends_own_packet_to_uplink(flow) {
                self.own_packets_sent += 1;
                let leak = site.leak(flow, Delivery::Link(Link::Wan), has_learned);
                self.record(leak, || text("the router", flow));
            }
        }
    }
}

fn random_conditions(generator: &mut Generator, site: &Site) -> Conditions {
    let private = [
        "198.19.8.0/24",
        LEARNED_NETWORK,
        PEER_NETWORK,
        "198.19.30.0/24",
        "198.19.8.0/25",
        "198.19.0.0/16",
    ];
    let network = generator.pick(&private);
    let leases = [
        Lease::Usual,
        Lease::None,
        Lease::Subnet(network),
        Lease::Route(network),
    ];
    let announcements = [
        Announcement::Never,
        Announcement::Present,
        Announcement::Withdrawn,
    ];
    let announcement = generator.pick(&announcements);
    let links = site.links.keys().copied();
    Conditions {
        lease: generator.pick(&leases),
        announcement: if site.has(Link::Cloud) {
            announcement
        } else {
            Announcement::Never
        },
        links_down: links.filter(|_| generator.chance(25)).collect(),
    }
}

#[test]
fn no_edit_or_failure_leaks_or_lifts_a_restriction_and_the_review_is_exact() {
    let variable = |name| {
        std::env::var(name)
            .ok()
            .map(|it| it.parse::<u64>().unwrap())
    };
    let cases = variable("TANDEM_POLICY_CASES").unwrap_or(DEFAULT_CASES);
    let first = variable("TANDEM_SEED").unwrap_or_default();
    let (flows, mut results) = (flows(), Results::default());
    for seed in first..first + cases.div_ceil(EDITS_PER_SEED) {
        let mut generator = Generator(rand::rngs::StdRng::seed_from_u64(seed));
        let mut old = Revision::new(generator.site(), &flows);
        for _ in 0..EDITS_PER_SEED {
            let (edit, mut site) = (generator.edit(&old.site), old.site.clone());
            edit.apply(&mut site);
            let new = Revision::new(site, &flows);
            results.check_edit(seed, &edit, [&old, &new], &flows);
            let conditions = random_conditions(&mut generator, &new.site);
            results.check_failure(seed, &new, &conditions, &flows);
            old = new;
        }
    }
    for (violation, (count, example)) in &results.violations {
        println!("=== {violation} ({count} flows)\n{example}");
    }
    assert!(
        results.violations.is_empty(),
        "{:?}",
        results.violations.keys()
    );
    if cases >= DEFAULT_CASES {
        assert!(results.own_packets_sent > 0);
        for kind in [
            "router", "forward", "peer", "lan", "servers", "guest", "cloud", "wan",
        ] {
            assert!(
                results.gains.contains_key(kind),
                "no edit has admitted a flow to {kind}"
            );
        }
    }
}
