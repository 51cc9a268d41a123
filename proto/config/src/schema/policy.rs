//! `authority router routing policy`: route filters and attributes.

use super::authority::NAME;
use super::{Branch, DESCRIPTION, Item, Kind, Leaf};
use crate::keyword::keywords;
use crate::valid::Permission;

/// Key of a policy `statement`: its sequence number.
pub static SEQUENCE: Leaf = Leaf::new_affecting_sessions(
    "sequence",
    Kind::number(1, 9_999),
    "Statements are evaluated in ascending order.",
);

/// Whether a policy statement accepts or rejects matching routes.
pub static ACTION: Leaf = Leaf::new_affecting_sessions(
    "permission",
    Kind::Choice(keywords::<Permission>),
    "Whether matching routes are accepted.",
)
.default("allow");

/// Key of a `match` entry: a route prefix.
pub static PREFIX: Leaf =
    Leaf::new_affecting_sessions("prefix", Kind::Prefix, "The destination of a route.");

/// The maximum length of more specific prefixes that also match.
pub static MAX_PREFIX_LENGTH: Leaf = Leaf::new_affecting_sessions(
    "up-to",
    Kind::number(0, 128),
    "And all longer prefixes within it, up to this length.",
);

/// A prefix that a policy statement matches.
pub static MATCH: Branch = Branch::list(
    "match",
    &[&PREFIX],
    &[Item::Leaf(&DESCRIPTION), Item::Leaf(&MAX_PREFIX_LENGTH)],
    "The routes that the statement matches; without any match, all routes.",
);

/// The BGP `LOCAL_PREF` to set (RFC 4271 §5.1.5).
pub static LOCAL_PREFERENCE: Leaf = Leaf::new_affecting_sessions(
    "local-preference",
    Kind::number(0, 4_294_967_295),
    "Within the autonomous system the path with the higher one wins; BGP assumes 100.",
);

/// The BGP multi-exit discriminator to set (RFC 4271 §5.1.4).
pub static MED: Leaf = Leaf::new_affecting_sessions(
    "med",
    Kind::number(0, 4_294_967_295),
    "Multi-exit discriminator: of the paths from one autonomous system the one with the lower value wins.",
);

/// How many extra times the local AS number is prepended to the AS path.
pub static AS_PATH_PREPEND_COUNT: Leaf = Leaf::new_affecting_sessions(
    "prepend",
    Kind::number(1, 10),
    "Number of extra times that local-as is prepended to the AS path.",
);

/// BGP communities (RFC 1997) of which a route must have one to match.
pub static MATCH_COMMUNITY: Leaf = Leaf::new_affecting_sessions("match-community", Kind::Text, "Matches only routes with one of these communities: AS:NUMBER, no-export, no-advertise, local-AS, blackhole or graceful-shutdown.").with_multiple_values();

/// Regular expressions of which a route's BGP `AS_PATH` must match one.
pub static MATCH_AS_PATH: Leaf = Leaf::new_affecting_sessions("match-as-path", Kind::Pattern, "Matches only routes whose AS path matches one of these expressions. An underscore matches the boundary of an AS number.").with_multiple_values();

/// BGP communities (RFC 1997) to add to a route.
pub static ADD_COMMUNITY: Leaf = Leaf::new_affecting_sessions(
    "community",
    Kind::Text,
    "Communities that are added to those of the route.",
)
.with_multiple_values();

/// The BGP attributes that a policy statement sets.
pub static SET_ATTRIBUTES: Branch = Branch::container(
    "set",
    &[
        Item::Leaf(&LOCAL_PREFERENCE),
        Item::Leaf(&MED),
        Item::Leaf(&AS_PATH_PREPEND_COUNT),
        Item::Leaf(&ADD_COMMUNITY),
    ],
    "Attributes that the routes get.",
);

/// One rule of a route policy.
pub static STATEMENT: Branch = Branch::list(
    "statement",
    &[&SEQUENCE],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&ACTION),
        Item::Leaf(&MATCH_COMMUNITY),
        Item::Leaf(&MATCH_AS_PATH),
        Item::Branch(&MATCH),
        Item::Branch(&SET_ATTRIBUTES),
    ],
    "The first matching statement decides.",
);

/// A route policy, which filters received, advertised or redistributed routes.
pub static POLICY: Branch = Branch::list(
    "policy",
    &[&NAME],
    &[Item::Leaf(&DESCRIPTION), Item::Branch(&STATEMENT)],
    "Filters received, advertised or redistributed routes; routes that match no statement are denied.",
);
