//! Computes who gains and who loses access between two sites.

use std::collections::{BTreeMap, BTreeSet};

use session::policy::RangeSet;
use types::Name;

use super::Analysis;
use super::classes::lowest;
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
    /// If only some paths change, their egress interfaces.
    pub egress: BTreeSet<Name>,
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

impl Access {
    const NONE: Self = Self {
        allowed: Node::NONE,
        denied: Node::NONE,
    };
}

/// The source addresses of each tenant, by ingress interface.
type Tenants<'a> = BTreeMap<&'a Name, BTreeMap<Option<&'a Name>, RangeSet>>;

impl Analysis {
    /// The changes from `old` to `new`: at most `limit` for each kind, interface, tenant and target.
    pub fn difference(&mut self, old: &Reach<'_>, new: &Reach<'_>, limit: usize) -> Vec<Change> {
        let diagrams = &mut self.diagrams;
        let (before, after) = (access(diagrams, old, new), access(diagrams, new, old));
        let (old_tenants, new_tenants) = (tenants(old), tenants(new));
        // On an uplink, a source that moves into or out of the site changes only what counts as spoofed.
        let left = old.inner.difference(&new.inner);
        let moved = diagrams.sent_by(&left.union(&new.inner.difference(&old.inner)));
        let hostless = diagrams.sent_by(&old.site.hostless().union(&new.site.hostless()));
        let moved = diagrams.first_of(&[moved, hostless]);
        let mut changes = Vec::new();
        for key @ (ingress, target) in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
            let [was, is] =
                [&before, &after].map(|it| it.get(key).copied().unwrap_or(Access::NONE));
            let is_uplink = is_uplink(old, ingress) && is_uplink(new, ingress);
            for (kind, flows) in changed(diagrams, was, is) {
                let flows = diagrams.without(flows, if is_uplink { moved } else { hostless });
                if flows == Node::NONE {
                    continue;
                }
                let all = if kind == ChangeKind::Loses {
                    &old_tenants
                } else {
                    &new_tenants
                };
                let denying = if kind == ChangeKind::LosesSomePaths {
                    new
                } else {
                    old
                };
                let is_partial = matches!(
                    kind,
                    ChangeKind::LosesSomePaths | ChangeKind::GainsOtherPaths
                );
                for (tenant, sources) in all.get(ingress).into_iter().flatten() {
                    let senders = diagrams.sent_by(sources);
                    let flows = diagrams.restrict(flows, senders);
                    let has_other_interfaces =
                        all.values().filter(|it| it.contains_key(tenant)).count() > 1;
                    for flows in diagrams.boxes(flows, limit) {
                        let egress =
                            is_partial.then(|| closed_paths(diagrams, denying, *key, &flows));
                        changes.push(Change {
                            kind,
                            ingress: (*ingress).clone(),
                            tenant: tenant.cloned(),
                            tenant_sources: sources.clone(),
                            has_other_interfaces,
                            target: *target,
                            egress: egress.unwrap_or_default(),
                            flows,
                        });
                    }
                }
            }
        }
        changes
    }
}

/// The egress interfaces on which `reach` refuses the first of `flows`.
fn closed_paths(
    diagrams: &Diagrams,
    reach: &Reach<'_>,
    (ingress, target): (&Name, Target),
    flows: &FlowBox,
) -> BTreeSet<Name> {
    let sets = [
        &flows.destinations,
        &flows.transports,
        &flows.sources,
        &flows.source_ports,
    ];
    let flow = sets.map(|it| lowest(it).unwrap_or_default());
    let closed = reach.regions().filter(|(sender, region)| {
        (&sender.interface.plan.name, region.outcome.target) == (ingress, target)
            && diagrams.leaf(region.flows, flow) != Node::NONE
            && diagrams.leaf(region.allowed, flow) == Node::NONE
    });
    let interfaces = closed.filter_map(|(_, it)| reach.site.topology.by_giid(it.outcome.egress?));
    interfaces.map(|it| it.plan.name.clone()).collect()
}

fn changed(diagrams: &mut Diagrams, was: Access, is: Access) -> [(ChangeKind, Node); 4] {
    let kept = diagrams.restrict(was.allowed, is.allowed);
    let [was_partial, is_partial] = [was, is].map(|it| diagrams.restrict(kept, it.denied));
    [
        (ChangeKind::Gains, is.allowed, was.allowed),
        (ChangeKind::Loses, was.allowed, is.allowed),
        (ChangeKind::GainsOtherPaths, was_partial, is_partial),
        (ChangeKind::LosesSomePaths, is_partial, was_partial),
    ]
    .map(|(kind, flows, except)| (kind, diagrams.without(flows, except)))
}

/// The access that `reach` gives, as far as it can be compared with `other`.
///
/// An address is left out if it is a host here and the router's own there, or outside here and inner there: it names another machine.
fn access<'a>(
    diagrams: &mut Diagrams,
    reach: &Reach<'a>,
    other: &Reach<'_>,
) -> BTreeMap<(&'a Name, Target), Access> {
    let hostless = other.site.hostless();
    let left_out = diagrams.sent_to(&other.inner.difference(&reach.inner).union(&hostless));
    let mut parts = BTreeMap::<_, (Vec<_>, Vec<_>)>::new();
    for (sender, region) in reach.regions().filter(|(_, it)| it.outcome.is_deliverable) {
        let (allowed, denied) = parts
            .entry((&sender.interface.plan.name, region.outcome.target))
            .or_default();
        allowed.push(region.allowed);
        denied.push(diagrams.without(region.flows, region.allowed));
    }
    let union = |(key, (allowed, denied)): ((_, Target), (Vec<_>, Vec<_>))| {
        let left_out = if key.1 == Target::PLAIN {
            left_out
        } else {
            Node::NONE
        };
        let [allowed, denied] = [allowed, denied].map(|parts| {
            let flows = diagrams.first_of(&parts);
            diagrams.without(flows, left_out)
        });
        (key, Access { allowed, denied })
    };
    parts.into_iter().map(union).collect()
}

fn tenants<'a>(reach: &Reach<'a>) -> Tenants<'a> {
    let mut all = Tenants::new();
    for sender in &reach.senders {
        let by_tenant = all.entry(&sender.interface.plan.name).or_default();
        let sources = by_tenant.entry(sender.tenant).or_default();
        *sources = sources.union(&sender.sources);
    }
    all
}

/// Whether `interface` receives from the addresses that have no route of their own.
fn is_uplink(reach: &Reach<'_>, interface: &Name) -> bool {
    let senders = reach.senders.iter();
    let mut senders = senders.filter(|it| it.interface.plan.name == *interface);
    senders.any(|it| {
        reach.site.is_unrouted(it.sample) || reach.site.decider().is_uplink(it.interface.plan.giid)
    })
}
