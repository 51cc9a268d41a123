//! Schema of the choice among service-routes, and of their reachability probes.

use types::ClusterVersion;

use super::authority::NAME;
use super::{Branch, ChangeImpact, Item, Kind, Leaf};
use crate::keyword::{Keyword, words};
use crate::valid::FailureTrigger;

impl Keyword for FailureTrigger {
    const WORDS: &'static [(&'static str, Self)] = &[("all", Self::All), ("any", Self::Any)];
}

/// The rank of a route.
pub static ROUTE_PRIORITY: Leaf = Leaf::new(
    "priority",
    Kind::number(1, 999_999),
    "New sessions take the service's live route with the lowest value.",
)
.default("100")
.since(ClusterVersion::V16)
.disturbs(ChangeImpact::Flow);

/// The label of a route.
pub static ROUTE_VECTOR: Leaf = Leaf::new(
    "vector",
    Kind::DottedName,
    "Take the priority from this vector of the service's service-policy.",
)
.since(ClusterVersion::V16)
.disturbs(ChangeImpact::Flow);

/// The share of a route.
pub static ROUTE_WEIGHT: Leaf = Leaf::new(
    "weight",
    Kind::number(1, 10_000),
    "Its share of new sessions among routes of equal priority.",
)
.default("1")
.since(ClusterVersion::V16)
.disturbs(ChangeImpact::Flow);

/// The users of a route.
pub static ROUTE_TENANT: Leaf = Leaf::new("tenant", Kind::DottedName, "Reserve the route for this tenant and its children, which then use only routes that name them; repeat the line for several.").list().since(ClusterVersion::V16).disturbs(ChangeImpact::Flow);

/// The unit of load sharing.
pub static SOURCE_AFFINITY: Leaf = Leaf::new(
    "source-affinity",
    Kind::Flag,
    "Share load by host, so that all sessions of one source address take the same service-route.",
)
.default("false")
.since(ClusterVersion::V16)
.disturbs(ChangeImpact::Flow);

/// What a profile pings.
pub static PROBE_ADDRESS: Leaf = Leaf::new(
    "probe-address",
    Kind::Address,
    "A host to ping; repeat the line for up to 8. It tests only paths of its address family.",
)
.at_least_one()
.since(ClusterVersion::V16)
.disturbs(ChangeImpact::Flow);

/// How often a profile pings.
pub static PROBE_INTERVAL: Leaf = Leaf::new(
    "probe-interval",
    Kind::number(1, 3_600),
    "Time between probes. An unanswered probe is repeated after one second.",
)
.default("1")
.unit("s")
.since(ClusterVersion::V16)
.disturbs(ChangeImpact::Flow);

/// When an address is lost.
pub static ATTEMPTS: Leaf = Leaf::new(
    "number-of-attempts",
    Kind::number(1, 20),
    "Consecutive unanswered probes after which an address is lost.",
)
.default("3")
.since(ClusterVersion::V16)
.disturbs(ChangeImpact::Flow);

/// When a probe fails.
pub static FAILURE_TRIGGER: Leaf = Leaf::new(
    "probe-failure-trigger",
    Kind::Choice(words::<FailureTrigger>),
    "The probe fails when all of its addresses are lost, or when any is.",
)
.default("all")
.since(ClusterVersion::V16)
.disturbs(ChangeImpact::Flow);

/// Settings of a probe.
pub static PROBE_PROFILE: Branch = Branch {
    name: "icmp-probe-profile",
    keys: &[&NAME],
    items: &[
        Item::Leaf(&super::DESCRIPTION),
        Item::Leaf(&PROBE_ADDRESS),
        Item::Leaf(&PROBE_INTERVAL),
        Item::Leaf(&ATTEMPTS),
        Item::Leaf(&FAILURE_TRIGGER),
    ],
    since: ClusterVersion::V16,
    help: "Hosts that service-routes ping to test their paths.",
};

/// The profile of a probe.
pub static PROFILE_NAME: Leaf = Leaf::new(
    "icmp-probe-profile",
    Kind::Reference("icmp-probe-profile"),
    "What to ping.",
)
.required()
.since(ClusterVersion::V16)
.disturbs(ChangeImpact::Flow);

/// Whether probes run.
pub static PROBING_ENABLED: Leaf = Leaf::new("enabled", Kind::Flag, "Whether probes are sent.")
    .default("true")
    .since(ClusterVersion::V16)
    .disturbs(ChangeImpact::Flow);

/// One probe of a route.
pub static PROBE: Branch = Branch {
    name: "probe",
    keys: &[&NAME],
    items: &[
        Item::Leaf(&super::DESCRIPTION),
        Item::Leaf(&PROBING_ENABLED),
        Item::Leaf(&PROFILE_NAME),
    ],
    since: ClusterVersion::V16,
    help: "A probe through each next-hop of the route. One failed probe fails the path.",
};

/// Whether probes move traffic.
pub static ENFORCEMENT: Leaf = Leaf::new(
    "enforcement",
    Kind::Flag,
    "Take a path out of use while it fails; if false, only report it.",
)
.default("true")
.since(ClusterVersion::V16)
.disturbs(ChangeImpact::Flow);

/// When a path returns.
pub static HOLD_DOWN: Leaf = Leaf::new(
    "hold-down",
    Kind::number(0, 3_600),
    "How long a failed path must pass its probes before it is used again.",
)
.default("5")
.unit("s")
.since(ClusterVersion::V16)
.disturbs(ChangeImpact::Flow);

/// The probes of a route.
pub static REACHABILITY: Branch = Branch {
    name: "reachability-detection",
    keys: &[],
    items: &[
        Item::Leaf(&PROBING_ENABLED),
        Item::Leaf(&ENFORCEMENT),
        Item::Leaf(&HOLD_DOWN),
        Item::Branch(&PROBE),
    ],
    since: ClusterVersion::V16,
    help: "Detects a provider that has failed behind a live gateway, or a failed nat-target.",
};
