//! Schema of the choice among service-routes, and of their reachability probes.

use types::ClusterVersion;

use super::authority::NAME;
use super::{Branch, DESCRIPTION, Item, Kind, Leaf};
use crate::keyword::{Keyword, words};
use crate::valid::FailureTrigger;

impl Keyword for FailureTrigger {
    const WORDS: &'static [(&'static str, Self)] = &[("all", Self::All), ("any", Self::Any)];
}

const fn leaf(name: &'static str, kind: Kind, help: &'static str) -> Leaf {
    Leaf::flow(name, kind, help).since(ClusterVersion::V16)
}

/// The rank of a route.
pub static ROUTE_PRIORITY: Leaf = leaf(
    "priority",
    Kind::number(1, 999_999),
    "New sessions take the service's live route with the lowest value.",
)
.default("100");

/// The label of a route.
pub static ROUTE_VECTOR: Leaf = leaf(
    "vector",
    Kind::DottedName,
    "Take the priority from this vector of the service's service-policy.",
);

/// The share of a route.
pub static ROUTE_WEIGHT: Leaf = leaf(
    "weight",
    Kind::number(1, 10_000),
    "Its share of new sessions among routes of equal priority.",
)
.default("1");

/// The users of a route.
pub static ROUTE_TENANT: Leaf = leaf("tenant", Kind::DottedName, "Reserve the route for this tenant and its children, which then use only routes that name them; repeat the line for several.").list();

/// The unit of load sharing.
pub static SOURCE_AFFINITY: Leaf = leaf(
    "source-affinity",
    Kind::Flag,
    "Share load by host, so that all sessions of one source address take the same service-route.",
)
.default("false");

/// What a profile pings.
pub static PROBE_ADDRESS: Leaf = leaf(
    "probe-address",
    Kind::Address,
    "A host to ping; repeat the line for up to 8. It tests only paths of its address family.",
)
.at_least_one();

/// How often a profile pings.
pub static PROBE_INTERVAL: Leaf = leaf(
    "probe-interval",
    Kind::number(1, 3_600),
    "Time between probes. An unanswered probe is repeated after one second.",
)
.default("1")
.unit("s");

/// When an address is lost.
pub static ATTEMPTS: Leaf = leaf(
    "number-of-attempts",
    Kind::number(1, 20),
    "Consecutive unanswered probes after which an address is lost.",
)
.default("3");

/// When a probe fails.
pub static FAILURE_TRIGGER: Leaf = leaf(
    "probe-failure-trigger",
    Kind::Choice(words::<FailureTrigger>),
    "The probe fails when all of its addresses are lost, or when any is.",
)
.default("all");

/// Settings of a probe.
pub static PROBE_PROFILE: Branch = Branch::list(
    "icmp-probe-profile",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&PROBE_ADDRESS),
        Item::Leaf(&PROBE_INTERVAL),
        Item::Leaf(&ATTEMPTS),
        Item::Leaf(&FAILURE_TRIGGER),
    ],
    "Hosts that service-routes ping to test their paths.",
)
.since(ClusterVersion::V16);

/// The profile of a probe.
pub static PROFILE_NAME: Leaf = leaf(
    "icmp-probe-profile",
    Kind::Reference("icmp-probe-profile"),
    "What to ping.",
)
.required();

/// Whether probes run.
pub static PROBING_ENABLED: Leaf =
    leaf("enabled", Kind::Flag, "Whether probes are sent.").default("true");

/// One probe of a route.
pub static PROBE: Branch = Branch::list(
    "probe",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&PROBING_ENABLED),
        Item::Leaf(&PROFILE_NAME),
    ],
    "A probe through each next-hop of the route. One failed probe fails the path.",
)
.since(ClusterVersion::V16);

/// Whether probes move traffic.
pub static ENFORCEMENT: Leaf = leaf(
    "enforcement",
    Kind::Flag,
    "Take a path out of use while it fails; if false, only report it.",
)
.default("true");

/// When a path returns.
pub static HOLD_DOWN: Leaf = leaf(
    "hold-down",
    Kind::number(0, 3_600),
    "How long a failed path must pass its probes before it is used again.",
)
.default("5")
.unit("s");

/// The probes of a route.
pub static REACHABILITY: Branch = Branch::container(
    "reachability-detection",
    &[
        Item::Leaf(&PROBING_ENABLED),
        Item::Leaf(&ENFORCEMENT),
        Item::Leaf(&HOLD_DOWN),
        Item::Branch(&PROBE),
    ],
    "Detects a provider that has failed behind a live gateway, or a failed nat-target.",
)
.since(ClusterVersion::V16);
