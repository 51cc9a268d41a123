//! Divides all flows of a site into regions with one path, and computes which flows of each region are allowed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ahash::HashMap;
use session::Route;
use session::policy::{
    Access, Action, Egress, Range, RangeSet, Selection, interface_key, protocol_keys,
};
use types::{DropReason, FlowKey, Giid, Hop, Name, Protocol};

use super::classes::{Destination, Sender, flow_key, lowest, service_routes};
use super::diagram::{Diagrams, Node};
use super::findings::Observations;
use super::target::{Target, Translation};
use super::{Analysis, LocalService, Site};
use crate::model::plan::{AddressKind, OwnAddress};
use crate::pipeline::Delivery;

/// The steps that the routing of one class counts as.
const STEPS_PER_CLASS: usize = 4;

/// What a site does with every flow.
#[derive(Debug)]
pub struct Reach<'a> {
    pub(super) site: &'a Site,
    pub(super) senders: Vec<Sender<'a>>,
    /// The addresses with a route into the site.
    pub(super) inner: RangeSet,
    /// A flow with several paths is in several regions.
    pub(super) regions: Vec<Region>,
    pub(super) observations: Observations<'a>,
}

/// Flows of one sender class with one outcome.
#[derive(Clone, Copy, Debug)]
pub(super) struct Region {
    /// A position in [`Reach::senders`].
    pub(super) sender: usize,
    pub(super) outcome: Outcome,
    pub(super) flows: Node,
    /// The first matching firewall rule of any flow.
    pub(super) rules: Node,
    /// The part of `flows` that is delivered.
    pub(super) allowed: Node,
}

/// What services and routes do with a flow.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Outcome {
    pub(super) target: Target,
    /// Also `None` if no condition depends on it.
    pub(super) egress: Option<Giid>,
    /// Whether the flow arrives if policy allows it.
    pub(super) is_deliverable: bool,
    /// The flows that are allowed if no firewall rule matches.
    default: Node,
}

/// The destination addresses for each outcome and set of transport keys.
type Cells = BTreeMap<Outcome, BTreeMap<RangeSet, Vec<Range>>>;

struct Builder<'a, 'd> {
    site: &'a Site,
    diagrams: &'d mut Diagrams,
    has_egress_conditions: bool,
    local_services: BTreeMap<IpAddr, Vec<&'a LocalService>>,
    /// By the address of the access policy.
    admitted: HashMap<(*const Access, Option<&'a Name>), Node>,
    /// By the positions of the rules that apply.
    rule_lists: HashMap<(Target, Vec<usize>), Node>,
    observations: Observations<'a>,
}

impl Analysis {
    /// Analyses `site`.
    pub fn reach<'a>(&mut self, site: &'a Site) -> Reach<'a> {
        let mut rules = site.decider().policy().firewall().rules().iter();
        let mut builder = Builder {
            site,
            diagrams: &mut self.diagrams,
            has_egress_conditions: site.asserts_egress
                || rules.any(|it| !it.conditions.egress.is_any()),
            local_services: BTreeMap::new(),
            admitted: HashMap::default(),
            rule_lists: HashMap::default(),
            observations: Observations::default(),
        };
        for service in &site.local_services {
            let entry = builder.local_services.entry(service.address);
            entry.or_default().push(service);
        }
        let senders = site.senders();
        let mut cells = vec![Cells::new(); senders.len()];
        for class in site.destination_classes() {
            let destination = site.destination(class);
            let steps = destination.services.len() + senders.len() * destination.groups.len();
            if !builder.diagrams.spend(STEPS_PER_CLASS * steps) {
                break;
            }
            builder.observations.note_destination(site, &destination);
            for (sender, cells) in senders.iter().zip(&mut cells) {
                if sender.sample.is_ipv4() == destination.sample.is_ipv4() {
                    builder.add_destination(sender, &destination, cells);
                }
            }
        }
        let mut regions = Vec::new();
        for ((position, sender), cells) in senders.iter().enumerate().zip(cells) {
            builder.add_regions((position, sender), cells, &mut regions);
        }
        Reach {
            site,
            inner: site.inner_addresses(),
            senders,
            regions,
            observations: builder.observations,
        }
    }
}

impl<'a> Builder<'a, '_> {
    fn add_destination(
        &mut self,
        sender: &Sender<'a>,
        destination: &Destination<'a>,
        cells: &mut Cells,
    ) {
        let mut add = |outcome, transports: &RangeSet| {
            let by_transport = cells.entry(outcome).or_default();
            let addresses = destination.addresses.ranges();
            if let Some(known) = by_transport.get_mut(transports) {
                known.extend_from_slice(addresses);
            } else if !transports.is_empty() {
                by_transport.insert(transports.clone(), addresses.to_vec());
            }
        };
        let own = self.site.topology.own_address(destination.sample);
        let mut local = Vec::new();
        for (transports, service) in &destination.groups {
            let transport = lowest(transports).unwrap_or_default();
            let key = flow_key(sender.sample, destination.sample, transport);
            if own.is_some() && !self.site.decider().policy().is_forwarded(&key) {
                local.extend_from_slice(transports.ranges());
                continue;
            }
            let selection = Selection {
                tenant: sender.tenant,
                service: *service,
            };
            for delivery in self.deliveries(selection, &key) {
                if let Some(outcome) = self.outcome(sender, &key, &delivery) {
                    add(outcome, transports);
                }
            }
        }
        if let Some(own) = own {
            let transports = local.into_iter().collect();
            self.add_local(sender, (destination.sample, own), transports, add);
        }
    }

    /// Every path that the flow `key` can take.
    fn deliveries(&self, selection: Selection<'a>, key: &FlowKey) -> Vec<Delivery<'a>> {
        let decider = self.site.decider();
        let seen = decider.service_key(key);
        let configured = decider.egresses(selection, &seen);
        let mut egresses: Vec<_> = configured.into_iter().map(Some).collect();
        let follows_fib = selection.service.is_none_or(|it| {
            let mut routes = service_routes(it.service).iter();
            it.service.route == Route::Learned
                || routes.any(|it| it.next_hops.is_none() && it.target.is_none())
        });
        let may_learn =
            follows_fib && !self.site.learning.is_empty() && self.site.is_unrouted(seen.dst.ip);
        let learning = self.site.learning.iter().filter(|_| may_learn);
        let learned = learning.map(|&interface| Egress {
            route: None,
            hop: Hop {
                interface,
                neighbor: seen.dst.ip,
            },
            destination: seen.dst,
            pool: None,
            is_live: true,
        });
        if selection.service.is_some() {
            egresses.extend(learned.clone().map(Some));
        }
        if egresses.is_empty() {
            egresses.push(None);
        }
        let mut all = Vec::new();
        for egress in egresses {
            let delivery = decider.delivery_by(selection, key, egress);
            let before = all.len();
            if delivery.bypass.is_some() {
                let routed = decider.fib_egresses(seen.dst).chain(learned.clone());
                all.extend(routed.map(|it| Delivery {
                    egress: Some(it),
                    ..delivery
                }));
            }
            if all.len() == before {
                all.push(delivery);
            }
        }
        all
    }

    /// `None` if the sender fails the reverse path check for this path.
    fn outcome(
        &mut self,
        sender: &Sender<'a>,
        key: &FlowKey,
        delivery: &Delivery<'a>,
    ) -> Option<Outcome> {
        let decider = self.site.decider();
        let path = if delivery.is_to_peer() {
            let back = decider.reverse_hop(sender.interface, key).map(drop);
            let carried = if key.protocol.is_portless() {
                Err(DropReason::UnsupportedProtocol)
            } else {
                Ok(())
            };
            back.or_else(|it| if sender.is_learned { Ok(()) } else { Err(it) })
                .and(carried)
        } else {
            match decider.session_path(sender.interface, key, delivery) {
                Err(DropReason::MartianSource) if sender.is_learned => Ok(()),
                result => result.map(drop),
            }
        };
        if path == Err(DropReason::MartianSource) {
            return None;
        }
        let seen = decider.service_key(key).dst;
        let translated = delivery.egress.map_or(seen, |it| it.destination);
        let address = if translated.ip != seen.ip {
            Translation::Fixed(translated.ip)
        } else if let Some(it) = decider.policy().nat().mapping_of(key.dst.ip) {
            Translation::Mapped {
                remote: it.remote,
                local: it.local,
            }
        } else {
            Translation::None
        };
        let admitted = delivery
            .service()
            .map(|it| self.admitted(&it.access, sender.tenant));
        let egress = delivery.egress.map(|it| it.hop.interface);
        let outcome = Outcome {
            target: Target::Host(address, Some(translated.port).filter(|it| *it != seen.port)),
            egress: egress.filter(|_| self.has_egress_conditions),
            is_deliverable: path.is_ok() && delivery.drop_reason.is_none(),
            default: admitted.unwrap_or(Node::NONE),
        };
        let is_open = outcome.is_deliverable && outcome.default != Node::NONE;
        self.observations
            .note_delivery(self.site, sender, (key, delivery), is_open);
        Some(outcome)
    }

    /// Divides the `transports` to one of the router's addresses among its services, ping, and closed ports.
    fn add_local(
        &mut self,
        sender: &Sender<'a>,
        (address, own): (IpAddr, OwnAddress),
        mut transports: RangeSet,
        mut add: impl FnMut(Outcome, &RangeSet),
    ) {
        let outcome = |default: Option<Node>| Outcome {
            target: Target::Router,
            egress: None,
            is_deliverable: default.is_some(),
            default: default.unwrap_or(Node::NONE),
        };
        let ingress = interface_key(Some(sender.interface.plan.giid));
        let services = self.local_services.get(&address).cloned();
        for service in services.unwrap_or_default() {
            let is_offered = service.interfaces.contains(ingress);
            if is_offered || !service.yields_elsewhere {
                let default = is_offered.then(|| self.admitted(&service.access, sender.tenant));
                let taken = transports.intersection(&service.transports);
                add(outcome(default), &taken);
                transports = transports.difference(&service.transports);
            }
        }
        let home = self.site.topology.interface(own.port);
        if own.kind == AddressKind::Local || home.is_some_and(|it| it.plan.accept_mode) {
            let icmp = [Protocol::ICMP, Protocol::ICMPV6].map(protocol_keys);
            let ping = icmp.into_iter().collect();
            let exposure = self.site.decider().check_exposure(sender.interface, own);
            let default = exposure.map_or(Node::NONE, |()| Node::ALL);
            add(outcome(Some(default)), &transports.intersection(&ping));
            transports = transports.difference(&ping);
        }
        add(outcome(None), &transports);
    }

    /// The flows of `tenant` that `access` admits.
    fn admitted(&mut self, access: &'a Access, tenant: Option<&'a Name>) -> Node {
        *self.admitted.entry((access, tenant)).or_insert_with(|| {
            let parts = access.partition(tenant);
            let numbered = parts.iter().enumerate();
            let allowed = numbered.filter(|(position, _)| access.allows(*position));
            self.diagrams
                .sent_by(&allowed.flat_map(|(_, it)| it.ranges()).copied().collect())
        })
    }

    fn add_regions(
        &mut self,
        (position, sender): (usize, &Sender<'a>),
        cells: Cells,
        regions: &mut Vec<Region>,
    ) {
        let ports = RangeSet::from((1, u16::MAX.into()));
        let paths: BTreeSet<_> = cells.keys().map(|it| (it.target, it.egress)).collect();
        let rules: BTreeMap<_, _> = paths
            .into_iter()
            .map(|it| (it, self.rules(sender, it)))
            .collect();
        for (outcome, by_transport) in cells {
            let boxes = by_transport.into_iter().map(|(transports, destinations)| {
                let destinations: RangeSet = destinations.into_iter().collect();
                let sets = [&destinations, &transports, &sender.sources, &ports];
                self.diagrams.product(sets.map(Some), Node::ALL)
            });
            let boxes: Vec<_> = boxes.collect();
            let flows = self.diagrams.first_of(&boxes);
            let rules = rules.get(&(outcome.target, outcome.egress));
            let rules = rules.copied().unwrap_or(Node::NONE);
            let allowed = if outcome.is_deliverable {
                let matched = self.diagrams.restrict(rules, flows);
                let default = self.diagrams.restrict(flows, outcome.default);
                self.diagrams.permitted(matched, default)
            } else {
                Node::NONE
            };
            regions.push(Region {
                sender: position,
                outcome,
                flows,
                rules,
                allowed,
            });
        }
    }

    /// The first matching rule for the flows of `sender` on one path.
    fn rules(&mut self, sender: &Sender<'a>, (target, egress): (Target, Option<Giid>)) -> Node {
        let all = self.site.decider().policy().firewall().rules();
        if !self.diagrams.spend(all.len() / 16) {
            return Node::NONE;
        }
        let applicable = all.iter().enumerate().filter(|(_, rule)| {
            rule.conditions
                .matches_sender(sender.interface.plan.giid, sender.tenant)
                && rule.conditions.egress.matches(interface_key(egress))
        });
        let positions = applicable.clone().map(|(position, _)| position).collect();
        let entry = self.rule_lists.entry((target, positions));
        *entry.or_insert_with(|| {
            let nodes = applicable.map(|(position, rule)| {
                let leaf = Node::rule(position, rule.action == Action::Allow);
                target.matching(self.diagrams, &rule.conditions, leaf)
            });
            let nodes: Vec<_> = nodes.collect();
            self.diagrams.first_of(&nodes)
        })
    }
}

impl<'a> Reach<'a> {
    /// Each region with its sender class.
    pub(super) fn regions(&self) -> impl Iterator<Item = (&Sender<'a>, &Region)> {
        self.regions
            .iter()
            .filter_map(|it| Some((self.senders.get(it.sender)?, it)))
    }
}

impl Region {
    /// The flows of the region that meet `conditions`, with the destination as `view` translates it.
    pub(super) fn matching(
        &self,
        diagrams: &mut Diagrams,
        sender: &Sender<'_>,
        (conditions, view): (&session::policy::FlowMatch, Target),
    ) -> Node {
        let egress = interface_key(self.outcome.egress);
        let applies = conditions.matches_sender(sender.interface.plan.giid, sender.tenant)
            && conditions.egress.matches(egress);
        if !applies || !diagrams.spend(STEPS_PER_CLASS) {
            return Node::NONE;
        }
        let matching = view.matching(diagrams, conditions, Node::ALL);
        diagrams.restrict(self.flows, matching)
    }
}
