//! Schema of the choice among service-routes, and of their reachability probes.

use types::ClusterVersion;

use super::authority::NAME;
use super::{Branch, DESCRIPTION, Item, Kind, Leaf};
use crate::keyword::{Keyword, keywords};
use crate::valid::FailOnAllOrAnyHost;

impl Keyword for FailOnAllOrAnyHost {
    const WORDS: &[(&str, Self)] = &[("all", Self::All), ("any", Self::Any)];
}

/// The priority of a service-route; new sessions take the live route with the lowest value.
pub static ROUTE_PRIORITY: Leaf = Leaf::new_affecting_sessions(
    "priority",
    Kind::number(1, 999_999),
    "New sessions take the service's live route with the lowest value.",
)
.default("100");

/// The vector of the service-policy from which a service-route takes its priority.
pub static ROUTE_PATH_LABEL: Leaf = Leaf::new_affecting_sessions(
    "vector",
    Kind::DottedName,
    "Take the priority from this vector of the service's service-policy.",
);

/// A service-route's share of new sessions among routes of equal priority.
pub static ROUTE_WEIGHT: Leaf = Leaf::new_affecting_sessions(
    "weight",
    Kind::number(1, 10_000),
    "Its share of new sessions among routes of equal priority.",
)
.default("1");

/// The tenants for which a service-route is reserved.
pub static ROUTE_TENANT: Leaf = Leaf::new_affecting_sessions("tenant", Kind::DottedName, "Reserve the route for this tenant and its children, which then use only routes that name them; repeat the line for several.").with_multiple_values();

/// Whether a service-route uses its uplinks although a tunnel or an encrypted peer could carry its sessions.
pub static ROUTE_DIRECT: Leaf = Leaf::new_affecting_sessions(
    "direct",
    Kind::Flag,
    "Use the next hops on uplinks, unencrypted, even beside a default route through a tunnel, or as the fallback of a tunnel or an encrypted peer. Private networks never use them.",
)
.default("false")
.min_cluster_version(ClusterVersion::V18);

/// Whether open sessions leave a service-route when a preferred path has returned.
pub static FAILBACK: Leaf = Leaf::new_affecting_sessions(
    "failback",
    Kind::Flag,
    "End the translated sessions on this route when a preferred path is up again, so that they reopen there. For metered uplinks.",
)
.default("false");

/// How long a preferred path must be up before sessions leave a service-route with `failback`.
pub static FAILBACK_DELAY: Leaf = Leaf::new_affecting_sessions(
    "failback-delay",
    Kind::number(0, 86_400),
    "With failback, how long the preferred path must have been up. New sessions do not wait.",
)
.default_with_unit("10", "s");

/// Whether all sessions of one source address take the same service-route.
pub static SOURCE_AFFINITY: Leaf = Leaf::new_affecting_sessions(
    "source-affinity",
    Kind::Flag,
    "Share load by host, so that all sessions of one source address take the same service-route.",
)
.default("false");

/// The hosts that an ICMP probe profile pings.
pub static PROBE_ADDRESS: Leaf = Leaf::new_affecting_sessions(
    "probe-address",
    Kind::Address,
    "A host to ping; repeat the line for up to 8. It tests only paths of its address family.",
)
.with_at_least_one_value();

/// The interval between the pings of an ICMP probe profile.
pub static PROBE_INTERVAL: Leaf = Leaf::new_affecting_sessions(
    "probe-interval",
    Kind::number(1, 3_600),
    "Time between probes. An unanswered probe is repeated after one second.",
)
.default_with_unit("1", "s");

/// The number of consecutive unanswered pings after which a probed address counts as lost.
pub static PROBE_ATTEMPTS: Leaf = Leaf::new_affecting_sessions(
    "number-of-attempts",
    Kind::number(1, 20),
    "Consecutive unanswered probes after which an address is lost.",
)
.default("3");

/// Whether a reachability probe fails when all of its addresses are lost, or when any is.
pub static PROBE_FAILS_ON_ALL_OR_ANY: Leaf = Leaf::new_affecting_sessions(
    "probe-failure-trigger",
    Kind::Choice(keywords::<FailOnAllOrAnyHost>),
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
        Item::Leaf(&PROBE_FAILS_ON_ALL_OR_ANY),
    ],
    "Hosts that service-routes ping to test their paths.",
);

/// The name of the `icmp-probe-profile` that a reachability probe uses.
pub static PROBE_PROFILE_NAME: Leaf = Leaf::new_affecting_sessions(
    "icmp-probe-profile",
    Kind::Reference("icmp-probe-profile"),
    "What to ping.",
)
.required();

/// Whether a service-route's reachability probes are sent.
pub static PROBING_ENABLED: Leaf =
    Leaf::new_affecting_sessions("enabled", Kind::Flag, "Whether probes are sent.").default("true");

/// A reachability probe that is sent through each next-hop of a service-route.
pub static PROBE: Branch = Branch::list(
    "probe",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&PROBING_ENABLED),
        Item::Leaf(&PROBE_PROFILE_NAME),
    ],
    "A probe through each next-hop of the route. One failed probe fails the path.",
);

/// Whether a path that fails its reachability probes is taken out of use, or only reported.
pub static DISABLE_PATH_ON_PROBE_FAILURE: Leaf = Leaf::new_affecting_sessions(
    "enforcement",
    Kind::Flag,
    "Take a path out of use while it fails; if false, only report it.",
)
.default("true");

/// How long a failed path must pass its reachability probes before it is used again.
pub static RECOVERED_PATH_HOLD_DOWN: Leaf = Leaf::new_affecting_sessions(
    "hold-down",
    Kind::number(0, 3_600),
    "How long a failed path must pass its probes before it is used again.",
)
.default_with_unit("5", "s");

/// The `reachability-detection` container, which holds the probes of a service-route.
pub static REACHABILITY_DETECTION: Branch = Branch::container(
    "reachability-detection",
    &[
        Item::Leaf(&PROBING_ENABLED),
        Item::Leaf(&DISABLE_PATH_ON_PROBE_FAILURE),
        Item::Leaf(&RECOVERED_PATH_HOLD_DOWN),
        Item::Branch(&PROBE),
    ],
    "Detects a provider that has failed behind a live gateway, or a failed nat-target.",
);
