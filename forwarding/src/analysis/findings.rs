//! Finds rules and services that probably do not do what their author meant.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use session::Route;
use session::policy::{
    Action, FirewallRule, RangeSet, Service, address_key, protocol_keys, transport_key,
};
use types::{DropReason, Endpoint, FlowKey, Name};

use super::assertion::example;
use super::classes::{Destination, Sender, family, lowest, service_routes, transport_of};
use super::diagram::FlowBox;
use super::reach::Reach;
use super::target::{Target, Translation};
use super::{Analysis, Site};
use crate::pipeline::Delivery;

/// Maximum number of unused rules for which the cause is determined.
const MAX_EXPLAINED_RULES: usize = 100;

/// A likely mistake in a policy.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Finding {
    /// Earlier firewall rules decide every flow that this one matches.
    ShadowedRule {
        /// The number of the shadowed rule.
        rule: u32,
        /// The number of one earlier rule that shadows it.
        by: u32,
    },
    /// No flow that can arrive meets the conditions of this rule.
    UnmatchedRule(u32),
    /// No flow that this rule allows has a route or a service of the router.
    UndeliverableRule(u32),
    /// A rule refuses the public address or port of a port forward, and so misses the translated flows.
    MissesForward {
        /// The number of the rule.
        rule: u32,
        /// The translated destination, which firewall rules match against.
        target: Endpoint,
    },
    /// An entry of an access policy never decides, because one with the opposite permission outranks it.
    ShadowedEntry {
        /// The service whose access policy has the entry.
        service: Name,
        /// The entry, such as `deny lan`.
        entry: Name,
        /// The entry that decides instead.
        by: Name,
    },
    /// A service admits senders that a wider one denies.
    LiftedDenial {
        /// The narrower service.
        service: Name,
        /// The wider service.
        wider: Name,
        /// The wider service's entry that denies the senders.
        entry: Name,
    },
    /// No destination of this service has a route.
    NoRoute(Name),
    /// All destinations of this service are internal networks, but its route leads to an uplink.
    RoutedToUplink(Name),
    /// A service for all destinations follows the FIB into the network of another tenant.
    JoinsTenants {
        /// The name of the service.
        service: Name,
        /// The tenant that the service admits.
        from: Name,
        /// The tenant whose network becomes reachable through the service.
        to: Name,
    },
}

/// Facts about a site's services, collected while its flow classes are evaluated.
#[derive(Debug, Default)]
pub(super) struct Observations<'a> {
    services: BTreeMap<&'a Name, ServiceUse<'a>>,
    /// Overlapping services, as (narrower, wider, whether only the wider one is limited to specific ports).
    overlaps: BTreeSet<(&'a Name, &'a Name, bool)>,
}

#[derive(Debug)]
struct ServiceUse<'a> {
    service: &'a Service,
    /// Whether the service has an IPv4 and an IPv6 destination.
    families: (bool, bool),
    has_route: bool,
    has_inner_destination: bool,
    /// The first pair of tenants found whose networks the service connects.
    joins: Option<(&'a Name, &'a Name)>,
}

impl<'a> Observations<'a> {
    pub(super) fn note_destination(&mut self, site: &Site, destination: &Destination<'a>) {
        let mut denying: Vec<_> = destination.services.iter().collect();
        denying.retain(|it| denials(it.service).next().is_some());
        for (transports, matched) in &destination.groups {
            let Some(matched) = matched else {
                continue;
            };
            let families = &mut self.usage_of(matched.service).families;
            families.0 |= destination.sample.is_ipv4();
            families.1 |= destination.sample.is_ipv6();
            let name = &matched.service.name;
            for wider in denying.iter().filter(|it| it.service.name != *name) {
                let keys = wider
                    .transport
                    .map_or_else(RangeSet::all, session::policy::Transport::keys);
                // A denial in an Internet service is not meant to cover internal networks or port forwards.
                let is_internet = wider.prefix_len == 0
                    && wider.transport.is_none()
                    && !service_routes(wider.service).is_empty();
                let is_inner = matched.service.is_port_forward()
                    || !site.decider().is_external(destination.sample);
                if keys.intersects(transports) && !(is_internet && is_inner) {
                    let is_about_ports = !transports.difference(&keys).is_empty();
                    self.usage_of(wider.service);
                    let overlap = (name, &wider.service.name, is_about_ports);
                    self.overlaps.insert(overlap);
                }
            }
        }
    }

    /// Records how a flow of a service is delivered. `is_open` means that the path works and the access policy admits
    /// some of the sender's addresses.
    pub(super) fn note_delivery(
        &mut self,
        site: &'a Site,
        sender: &Sender<'a>,
        (key, delivery): (&FlowKey, &Delivery<'a>),
        is_open: bool,
    ) {
        let Some(matched) = delivery.selection.service else {
            return;
        };
        let used = self.usage_of(matched.service);
        used.has_inner_destination |= delivery.bypass == Some(DropReason::InnerDestination);
        used.has_route |=
            delivery.bypass.is_none() && (delivery.egress.is_some() || delivery.is_to_peer());
        if is_open
            && matched.prefix_len == 0
            && matched.service.route == Route::Learned
            && let Some(hop) = delivery.egress.map(|it| it.hop)
            && !site.is_unrouted(key.dst.ip)
            && !site.decider().is_uplink(hop.interface)
            && let Some(egress) = site.topology.by_giid(hop.interface)
        {
            let tenants = sender.tenant.zip(egress.plan.tenant.as_ref());
            used.joins = used.joins.or(tenants.filter(|(from, to)| from != to));
        }
    }

    fn usage_of(&mut self, service: &'a Service) -> &mut ServiceUse<'a> {
        self.services.entry(&service.name).or_insert(ServiceUse {
            service,
            families: (false, false),
            has_route: false,
            has_inner_destination: false,
            joins: None,
        })
    }
}

/// The positions of the access entries of `service` that deny on purpose. The default entry counts if no entry allows
/// anything.
fn denials(service: &Service) -> impl Iterator<Item = usize> {
    let is_closed = service.rules.iter().all(|it| !it.allows);
    let entries = service.access.rules().len();
    (0..entries + usize::from(is_closed)).filter(|it| !service.access.allows(*it))
}

impl Analysis {
    /// The likely mistakes in the policy of a site.
    pub fn findings(&mut self, reach: &Reach<'_>) -> BTreeSet<Finding> {
        let mut all = self.unused_rules(reach);
        all.extend(self.missed_forwards(reach));
        let mut tenants = BTreeMap::<_, RangeSet>::new();
        for sender in &reach.senders {
            let sources = tenants.entry(sender.tenant).or_default();
            *sources = sources.union(&sender.sources);
        }
        let Observations { services, overlaps } = &reach.observations;
        let reachable = services
            .iter()
            .filter(|(_, it)| it.families != (false, false));
        for (name, used) in reachable {
            let service = (*name).clone();
            all.extend(used.shadowed_entries(&tenants));
            if let Some((from, to)) = used.joins {
                all.insert(Finding::JoinsTenants {
                    service,
                    from: from.clone(),
                    to: to.clone(),
                });
            } else if !used.has_route && used.service.rules.iter().any(|it| it.allows) {
                let finding = if used.has_inner_destination {
                    Finding::RoutedToUplink
                } else {
                    Finding::NoRoute
                };
                all.insert(finding(service));
            }
        }
        for (narrow, wide, is_about_ports) in overlaps {
            if let (Some(narrow), Some(wide)) = (services.get(narrow), services.get(wide))
                && self
                    .diagrams
                    .spend(tenants.len() * (narrow.service.rules.len() + wide.service.rules.len()))
            {
                all.extend(narrow.lifted_denial(wide.service, *is_about_ports, &tenants));
            }
        }
        all
    }

    fn unused_rules(&mut self, reach: &Reach<'_>) -> BTreeSet<Finding> {
        let rules = reach.site.decider().policy().firewall().rules();
        let [delivering, deciding] = [true, false].map(|needs_path| {
            let regions = reach.regions.iter();
            let regions = regions.filter(|it| it.outcome.is_deliverable || !needs_path);
            let nodes = regions
                .map(|it| self.diagrams.restrict(it.rules, it.flows))
                .collect();
            self.diagrams.rule_positions(nodes)
        });
        let mut findings = BTreeSet::new();
        for (position, rule) in rules.iter().enumerate() {
            if findings.len() == MAX_EXPLAINED_RULES {
                break;
            } else if !deciding.contains(&position) {
                let shadow = self.first_shadow(reach, rule).and_then(|it| rules.get(it));
                let rule = rule.number;
                findings.insert(match shadow.map(|it| it.number) {
                    Some(by) => Finding::ShadowedRule { rule, by },
                    None => Finding::UnmatchedRule(rule),
                });
            } else if rule.action == Action::Allow && !delivering.contains(&position) {
                // An earlier rule may have taken all the flows that do have a path.
                findings.insert(Finding::UndeliverableRule(rule.number));
            }
        }
        findings
    }

    fn missed_forwards(&mut self, reach: &Reach<'_>) -> Vec<Finding> {
        let (decider, mut findings) = (reach.site.decider(), Vec::new());
        let rules = decider.policy().firewall().rules().iter();
        let rules = rules.filter(|it| {
            it.action != Action::Allow && !it.conditions.destination.include.is_empty()
        });
        let rules: Vec<_> = rules
            .map(|it| (it, it.conditions.transport.to_set()))
            .collect();
        for (sender, region) in reach.regions() {
            let (ingress, Target::Host(Translation::Fixed(address), port)) =
                (sender.interface.plan.giid, region.outcome.target)
            else {
                continue;
            };
            if !decider.is_uplink(ingress) || !self.diagrams.spend(rules.len() / 8) {
                continue;
            }
            for flows in self.diagrams.boxes(region.allowed, MAX_EXPLAINED_RULES) {
                for (rule, transports) in rules
                    .iter()
                    .filter(|(it, _)| it.conditions.matches_sender(ingress, sender.tenant))
                {
                    let target = missed_target((rule, transports), &flows, (address, port));
                    findings.extend(target.map(|target| Finding::MissesForward {
                        rule: rule.number,
                        target,
                    }));
                }
            }
        }
        findings
    }

    /// The position of an earlier rule that decides one of the flows that `rule` matches.
    fn first_shadow(&mut self, reach: &Reach<'_>, rule: &FirewallRule) -> Option<usize> {
        reach.regions().find_map(|(sender, region)| {
            let conditions = (&rule.conditions, region.outcome.target);
            let flows = region.matching(&mut self.diagrams, sender, conditions);
            let flow = example(&self.diagrams, flows)?;
            self.diagrams.leaf(region.rules, flow).rule_position()
        })
    }
}

/// The translated destination of `flows`, if `rule` names their public port and either of their addresses but does not match.
fn missed_target(
    (rule, transports): (&FirewallRule, &RangeSet),
    flows: &FlowBox,
    (address, port): (IpAddr, Option<u16>),
) -> Option<Endpoint> {
    let (protocol, public_port) =
        transport_of(lowest(&transports.intersection(&flows.transports))?);
    let target = Endpoint::new(address, port.unwrap_or(public_port));
    let destination = &rule.conditions.destination;
    let names_ports = !RangeSet::from(protocol_keys(protocol))
        .difference(transports)
        .is_empty();
    let is_missed = if destination.matches(address_key(address)) {
        !transports.contains(transport_key(protocol, target.port))
    } else {
        let mut ranges = flows.destinations.ranges().iter();
        ranges.any(|(first, _)| destination.matches(*first))
    };
    (names_ports && is_missed).then_some(target)
}

impl ServiceUse<'_> {
    /// The addresses among `sources` that are in the service's families.
    fn senders(&self, sources: &RangeSet) -> RangeSet {
        match self.families {
            (true, true) => sources.clone(),
            (is_ipv4, _) => sources.intersection(&family(is_ipv4)),
        }
    }

    fn shadowed_entries(&self, tenants: &BTreeMap<Option<&Name>, RangeSet>) -> Vec<Finding> {
        let (access, rules) = (&self.service.access, &self.service.rules);
        let entries = access.rules();
        if entries.iter().all(|it| it.allow) || entries.iter().all(|it| !it.allow) {
            return Vec::new();
        }
        let (mut deciding, mut outranked) = (BTreeSet::new(), BTreeMap::new());
        for (tenant, sources) in tenants {
            let (sources, parts) = (self.senders(sources), access.partition(*tenant));
            for ((position, entry), part) in entries.iter().enumerate().zip(&parts) {
                if part.intersects(&sources) {
                    deciding.insert(position);
                    continue;
                }
                let wanted = entry.sources(*tenant).intersection(&sources);
                let earlier = parts.iter().zip(rules).take(position);
                let mut earlier = earlier.filter(|_| !wanted.is_empty());
                let opposite =
                    earlier.find(|(part, by)| by.allows != entry.allow && part.intersects(&wanted));
                outranked.extend(opposite.map(|(_, by)| (position, by)));
            }
        }
        let unused = outranked
            .into_iter()
            .filter(|(position, _)| !deciding.contains(position));
        let finding = |(position, by): (usize, &session::policy::Rule)| {
            let entry = rules.get(position)?.text.clone();
            Some(Finding::ShadowedEntry {
                service: self.service.name.clone(),
                entry,
                by: by.text.clone(),
            })
        };
        unused.filter_map(finding).collect()
    }

    /// Finds a denial of `wider` that this service overrides. An entry that names the same source is an intended
    /// exception, unless the denial is limited to specific ports.
    fn lifted_denial(
        &self,
        wider: &Service,
        is_about_ports: bool,
        tenants: &BTreeMap<Option<&Name>, RangeSet>,
    ) -> Option<Finding> {
        let access = &self.service.access;
        let specificity = |entry: &session::policy::AccessRule| {
            let tenant_len = entry.tenant.as_ref().map(|it| it.as_str().len());
            (entry.prefix.map(|it| it.prefix_len()), tenant_len)
        };
        tenants.iter().find_map(|(tenant, sources)| {
            let (sources, parts) = (self.senders(sources), access.partition(*tenant));
            let denied = wider.access.partition(*tenant);
            let position = denials(wider).find(|position| {
                let Some(denied) = denied.get(*position).map(|it| it.intersection(&sources)) else {
                    return false;
                };
                let least = wider.access.rules().get(*position).map(specificity);
                let is_intended =
                    |it| !is_about_ports && access.rules().get(it).map(specificity) >= least;
                parts.iter().enumerate().any(|(it, part)| {
                    access.allows(it) && !is_intended(it) && part.intersects(&denied)
                })
            })?;
            Some(Finding::LiftedDenial {
                service: self.service.name.clone(),
                wider: wider.name.clone(),
                entry: wider.rules.get(position)?.text.clone(),
            })
        })
    }
}
