//! `authority router routing policy`: which routes of BGP are taken or given, and with which attributes.

use types::ClusterVersion;

use super::authority::NAME;
use super::{Branch, Disturbs, Item, Kind, Leaf};
use crate::keyword::words;
use crate::valid::Permission;

/// Key of a statement.
pub static SEQUENCE: Leaf = Leaf::new(
    "sequence",
    Kind::number(1, 9_999),
    "Statements are asked from the lowest number on.",
)
.disturbs(Disturbs::Flow);

/// What a statement says.
pub static ACTION: Leaf = Leaf::new(
    "permission",
    Kind::Choice(words::<Permission>),
    "What becomes of the routes that it is about.",
)
.default("allow")
.disturbs(Disturbs::Flow);

/// Key of a condition.
pub static PREFIX: Leaf =
    Leaf::new("prefix", Kind::Prefix, "The destination of a route.").disturbs(Disturbs::Flow);

/// How far a condition reaches.
pub static UP_TO: Leaf = Leaf::new(
    "up-to",
    Kind::number(0, 128),
    "And all longer prefixes within it, up to this length.",
)
.disturbs(Disturbs::Flow);

/// A condition.
pub static MATCH: Branch = Branch {
    name: "match",
    keys: &[&PREFIX],
    items: &[Item::Leaf(&UP_TO)],
    since: ClusterVersion::V13,
    help: "The statement is about these routes; without any match, about all.",
};

/// RFC 4271 §5.1.5.
pub static LOCAL_PREFERENCE: Leaf = Leaf::new(
    "local-preference",
    Kind::number(0, 4_294_967_295),
    "Within the autonomous system the path with the higher one wins; BGP assumes 100.",
)
.disturbs(Disturbs::Flow);

/// RFC 4271 §5.1.4.
pub static MED: Leaf = Leaf::new("med", Kind::number(0, 4_294_967_295), "Multi-exit discriminator: of the paths from one autonomous system the one with the lower value wins.").disturbs(Disturbs::Flow);

/// A longer AS path.
pub static PREPEND: Leaf = Leaf::new(
    "prepend",
    Kind::number(1, 10),
    "The local-as is put before the AS path so many more times.",
)
.disturbs(Disturbs::Flow);

/// What a statement changes.
pub static SET: Branch = Branch {
    name: "set",
    keys: &[],
    items: &[
        Item::Leaf(&LOCAL_PREFERENCE),
        Item::Leaf(&MED),
        Item::Leaf(&PREPEND),
    ],
    since: ClusterVersion::V13,
    help: "Attributes that the routes get.",
};

/// One rule.
pub static STATEMENT: Branch = Branch {
    name: "statement",
    keys: &[&SEQUENCE],
    items: &[
        Item::Leaf(&ACTION),
        Item::Branch(&MATCH),
        Item::Branch(&SET),
    ],
    since: ClusterVersion::V13,
    help: "The first statement that is about a route decides.",
};

/// A route policy.
pub static POLICY: Branch = Branch {
    name: "policy",
    keys: &[&NAME],
    items: &[Item::Branch(&STATEMENT)],
    since: ClusterVersion::V13,
    help: "Which routes are taken from a BGP neighbor or given to it; those that no statement is about are not.",
};
