//! Schema of the choice among service-routes, and of their reachability probes.

use types::ClusterVersion;

use super::authority::NAME;
use super::{Branch, DESCRIPTION, Item, Kind, Leaf};
use crate::keyword::{Keyword, keywords};
use crate::valid::FailureTrigger;

impl Keyword for FailureTrigger {
    const WORDS: &'static [(&'static str, Self)] = &[("all", Self::All), ("any", Self::Any)];
}

const fn service_path_leaf(name: &'static str, kind: Kind, help: &'static str) -> Leaf {
    Leaf::affecting_sessions(name, kind, help).since(ClusterVersion::V16)
}

/// The priority of a service-route; new sessions take the live route with the lowest value.
pub static ROUTE_PRIORITY: Leaf = service_path_leaf(
    "priority",
    Kind::number(1, 999_999),
    "New sessions take the service's live route with the lowest value.",
)
.default("100");

/// The vector of the service-policy from which a service-route takes its priority.
pub static ROUTE_VECTOR: Leaf = service_path_leaf(
    "vector",
    Kind::DottedName,
    "Take the priority from this vector of the service's service-policy.",
);

/// A service-route's share of new sessions among routes of equal priority.
pub static ROUTE_WEIGHT: Leaf = service_path_leaf(
    "weight",
    Kind::number(1, 10_000),
    "Its share of new sessions among routes of equal priority.",
)
.default("1");

/// The tenants for which a service-route is reserved.
pub static ROUTE_TENANT: Leaf = service_path_leaf("tenant", Kind::DottedName, "Reserve the route for this tenant and its children, which then use only routes that name them; repeat the line for several.").list();

/// Whether all sessions of one source address take the same service-route.
pub static SOURCE_AFFINITY: Leaf = service_path_leaf(
    "source-affinity",
    Kind::Flag,
    "Share load by host, so that all sessions of one source address take the same service-route.",
)
.default("false");

/// The hosts that an ICMP probe profile pings.
pub static PROBE_ADDRESS: Leaf = service_path_leaf(
    "probe-address",
    Kind::Address,
    "A host to ping; repeat the line for up to 8. It tests only paths of its address family.",
)
.at_least_one();

/// The interval between the pings of an ICMP probe profile.
pub static PROBE_INTERVAL: Leaf = service_path_leaf(
    "probe-interval",
    Kind::number(1, 3_600),
    "Time between probes. An unanswered probe is repeated after one second.",
)
.default("1")
.unit("s");

/// The number of consecutive unanswered pings after which a probed address counts as lost.
pub static PROBE_ATTEMPTS: Leaf = service_path_leaf(
    "number-of-attempts",
    Kind::number(1, 20),
    "Consecutive unanswered probes after which an address is lost.",
)
.default("3");

/// Whether a reachability probe fails when all of its addresses are lost, or when any is.
pub static FAILURE_TRIGGER: Leaf = service_path_leaf(
    "probe-failure-trigger",
    Kind::Choice(keywords::<FailureTrigger>),
    "The probe fails when all of its addresses are lost, or when any is.",
)
.default("all");

/// An `icmp-probe-profile` entry: the hosts that service-routes ping to test their paths.
pub static PROBE_PROFILE: Branch = Branch::list(
    "icmp-probe-profile",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&PROBE_ADDRESS),
        Item::Leaf(&PROBE_INTERVAL),
        Item::Leaf(&PROBE_ATTEMPTS),
        Item::Leaf(&FAILURE_TRIGGER),
    ],
    "Hosts that service-routes ping to test their paths.",
)
.since(ClusterVersion::V16);

/// The name of the `icmp-probe-profile` that a reachability probe uses.
pub static PROFILE_NAME: Leaf = service_path_leaf(
    "icmp-probe-profile",
    Kind::Reference("icmp-probe-profile"),
    "What to ping.",
)
.required();

/// Whether a service-route's reachability probes are sent.
pub static PROBING_ENABLED: Leaf =
    service_path_leaf("enabled", Kind::Flag, "Whether probes are sent.").default("true");

/// A reachability probe that is sent through each next-hop of a service-route.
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

/// Whether a path that fails its reachability probes is taken out of use, or only reported.
pub static PROBE_ENFORCEMENT: Leaf = service_path_leaf(
    "enforcement",
    Kind::Flag,
    "Take a path out of use while it fails; if false, only report it.",
)
.default("true");

/// How long a failed path must pass its reachability probes before it is used again.
pub static HOLD_DOWN: Leaf = service_path_leaf(
    "hold-down",
    Kind::number(0, 3_600),
    "How long a failed path must pass its probes before it is used again.",
)
.default("5")
.unit("s");

/// The `reachability-detection` container, which holds the probes of a service-route.
pub static REACHABILITY: Branch = Branch::container(
    "reachability-detection",
    &[
        Item::Leaf(&PROBING_ENABLED),
        Item::Leaf(&PROBE_ENFORCEMENT),
        Item::Leaf(&HOLD_DOWN),
        Item::Branch(&PROBE),
    ],
    "Detects a provider that has failed behind a live gateway, or a failed nat-target.",
)
.since(ClusterVersion::V16);
