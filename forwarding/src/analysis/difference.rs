//! Computes who gains and who loses access between two sites.

use std::collections::{BTreeMap, BTreeSet};

use session::policy::RangeSet;
use types::Name;

use super::Analysis;
use super::diagram::{Diagrams, FlowBox, Node};
use super::reach::Reach;
use super::target::Target;

/// How the access of some flows changes.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum ChangeKind {
    /// No path delivered them, and now one does.
    Gains,
    /// Some path delivered them, and now none does.
    Loses,
    /// Only some paths delivered them, and now all do.
    GainsOtherPaths,
    /// All paths delivered them, and now only some do.
    LosesSomePaths,
}

/// Flows of one tenant on one interface whose access changes.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Change {
    /// How it changes.
    pub kind: ChangeKind,
    /// The ingress interface.
    pub ingress: Name,
    /// `None` is the global tenant.
    pub tenant: Option<Name>,
    /// All source addresses of that tenant on that interface.
    pub tenant_sources: RangeSet,
    /// Whether the tenant has senders on other interfaces too.
    pub has_other_interfaces: bool,
    /// Where the flows are or were delivered.
    pub target: Target,
    /// The flows as they arrive.
    pub flows: FlowBox,
}

/// The flows of one ingress interface and target.
#[derive(Clone, Copy)]
struct Access {
    /// Some path delivers them.
    allowed: Node,
    /// Some path does not.
    denied: Node,
}

/// The source addresses of each tenant, by ingress interface.
type Tenants<'a> = BTreeMap<&'a Name, BTreeMap<Option<&'a Name>, RangeSet>>;

impl Analysis {
    /// The changes from `old` to `new`: at most `limit` for each kind, interface, tenant and target.
    ///
    /// Addresses that move between the router and hosts, or between an uplink and the site, are not changes of policy and are left out.
    pub fn difference(&mut self, old: &Reach<'_>, new: &Reach<'_>, limit: usize) -> Vec<Change> {
        let diagrams = &mut self.diagrams;
        let (before, after) = (access(diagrams, old), access(diagrams, new));
        let (old_tenants, new_tenants) = (tenants(old), tenants(new));
        let special = [old, new].map(|it| it.site.own_addresses().union(&it.site.ignored()));
        let hostless =
            diagrams.sent_to(&special.iter().flat_map(RangeSet::ranges).copied().collect());
        let mut changes = Vec::new();
        for key @ (ingress, target) in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
            let none = Access {
                allowed: Node::NONE,
                denied: Node::NONE,
            };
            let [was, is] = [&before, &after].map(|it| it.get(key).copied().unwrap_or(none));
            let mut compared = Node::ALL;
            if *target == Target::PLAIN {
                compared = diagrams.without(compared, hostless);
            }
            if let (Some(one), Some(other)) = (old_tenants.get(ingress), new_tenants.get(ingress))
                && is_uplink(new, ingress)
            {
                let [one, other] = [one, other]
                    .map(|it| it.values().flat_map(RangeSet::ranges).copied().collect());
                let common = diagrams.sent_by(&RangeSet::intersection(&one, &other));
                compared = diagrams.restrict(compared, common);
            }
            for (kind, flows) in changed(diagrams, was, is) {
                let flows = diagrams.restrict(flows, compared);
                let all = if kind == ChangeKind::Loses {
                    &old_tenants
                } else {
                    &new_tenants
                };
                for (tenant, sources) in all
                    .get(ingress)
                    .into_iter()
                    .flatten()
                    .filter(|_| flows != Node::NONE)
                {
                    let senders = diagrams.sent_by(sources);
                    let flows = diagrams.restrict(flows, senders);
                    let has_other_interfaces =
                        all.values().filter(|it| it.contains_key(tenant)).count() > 1;
                    changes.extend(
                        diagrams
                            .boxes(flows, limit)
                            .into_iter()
                            .map(|flows| Change {
                                kind,
                                ingress: (*ingress).clone(),
                                tenant: tenant.cloned(),
                                tenant_sources: sources.clone(),
                                has_other_interfaces,
                                target: *target,
                                flows,
                            }),
                    );
                }
            }
        }
        changes
    }
}

fn changed(diagrams: &mut Diagrams, was: Access, is: Access) -> [(ChangeKind, Node); 4] {
    let kept = diagrams.restrict(was.allowed, is.allowed);
    let [was_partial, is_partial] = [was, is].map(|it| diagrams.restrict(kept, it.denied));
    [
        (ChangeKind::Gains, diagrams.without(is.allowed, was.allowed)),
        (ChangeKind::Loses, diagrams.without(was.allowed, is.allowed)),
        (
            ChangeKind::GainsOtherPaths,
            diagrams.without(was_partial, is_partial),
        ),
        (
            ChangeKind::LosesSomePaths,
            diagrams.without(is_partial, was_partial),
        ),
    ]
}

fn access<'a>(diagrams: &mut Diagrams, reach: &Reach<'a>) -> BTreeMap<(&'a Name, Target), Access> {
    let mut parts = BTreeMap::<_, (Vec<_>, Vec<_>)>::new();
    for (sender, region) in reach.regions().filter(|(_, it)| it.outcome.is_deliverable) {
        let (allowed, denied) = parts
            .entry((&sender.interface.plan.name, region.outcome.target))
            .or_default();
        allowed.push(region.allowed);
        denied.push(diagrams.without(region.flows, region.allowed));
    }
    let union = |(key, (allowed, denied)): (_, (Vec<_>, Vec<_>))| {
        let [allowed, denied] = [allowed, denied].map(|it| diagrams.first_of(&it));
        (key, Access { allowed, denied })
    };
    parts.into_iter().map(union).collect()
}

fn tenants<'a>(reach: &Reach<'a>) -> Tenants<'a> {
    let mut all = Tenants::new();
    for sender in &reach.senders {
        let sources = all
            .entry(&sender.interface.plan.name)
            .or_default()
            .entry(sender.tenant)
            .or_default();
        *sources = sources.union(&sender.sources);
    }
    all
}

/// Whether `interface` receives from the addresses that have no route of their own.
fn is_uplink(reach: &Reach<'_>, interface: &Name) -> bool {
    let mut senders = reach
        .senders
        .iter()
        .filter(|it| it.interface.plan.name == *interface);
    senders.any(|it| {
        reach.site.is_unrouted(it.sample) || reach.site.decider().is_uplink(it.interface.plan.giid)
    })
}
