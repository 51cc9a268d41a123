//! Schema of session processor alarm thresholds and alarm shelving.

use types::alarm::{Category, Severity};

use super::authority::NAME;
use super::{Branch, DESCRIPTION, Item, Kind, Leaf};
use crate::keyword::keywords;
use crate::valid::MatchAllOrAny;

const THRESHOLD_WINDOW_RANGE: Kind = Kind::Number {
    min: 5,
    max: 300,
    step: 5,
};

/// The CPU utilization at which the overload alarm is raised.
pub static TRIGGER_THRESHOLD: Leaf = Leaf::new(
    "alarm-trigger-threshold",
    Kind::number(0, 100),
    "Average CPU utilization of the node's session processors at which the alarm triggers.",
)
.default_with_unit("85", "%");

/// How long utilization must stay high before the overload alarm is raised.
pub static TRIGGER_WINDOW: Leaf = Leaf::new(
    "alarm-trigger-waiting-window",
    THRESHOLD_WINDOW_RANGE,
    "How long utilization must stay at or above the trigger threshold to raise the alarm.",
)
.default_with_unit("180", "s");

/// The CPU utilization at which the overload alarm clears.
pub static CLEAR_THRESHOLD: Leaf = Leaf::new(
    "alarm-clear-threshold",
    Kind::number(0, 100),
    "Average utilization at which the alarm clears; below alarm-trigger-threshold.",
)
.default_with_unit("70", "%");

/// How long utilization must stay low before the overload alarm clears.
pub static CLEAR_WINDOW: Leaf = Leaf::new(
    "alarm-clear-waiting-window",
    THRESHOLD_WINDOW_RANGE,
    "How long utilization must stay at or below the clear threshold to clear the alarm.",
)
.default_with_unit("180", "s");

/// The CPU utilization at which a single session processor raises an overload alarm.
pub static BUSIEST_THREAD_CPU_THRESHOLD: Leaf = Leaf::new("max-thread-trigger-threshold", Kind::number(0, 100), "Utilization at which the busiest of several session processors raises its own alarm, with the same windows; an average hides one large flow.").default_with_unit("95", "%");

/// Thresholds of the session processor overload alarms.
pub static OVERLOAD_ALARM_THRESHOLDS: Branch = Branch::container(
    "service-area-alarm-threshold-profile",
    &[
        Item::Leaf(&TRIGGER_THRESHOLD),
        Item::Leaf(&TRIGGER_WINDOW),
        Item::Leaf(&CLEAR_THRESHOLD),
        Item::Leaf(&CLEAR_WINDOW),
        Item::Leaf(&BUSIEST_THREAD_CPU_THRESHOLD),
    ],
    "Thresholds of the session processor overload alarms.",
);

/// Shelves (hides) alarms by category.
pub static CATEGORY: Leaf = Leaf::new(
    "category",
    Kind::Choice(keywords::<Category>),
    "Alarms of this category.",
);

/// Shelves (hides) alarms by severity.
pub static SEVERITY: Leaf = Leaf::new(
    "severity",
    Kind::Choice(keywords::<Severity>),
    "Alarms of this severity.",
);

/// Shelves (hides) the alarms of one node.
pub static NODE_NAME: Leaf =
    Leaf::new("node-name", Kind::Name, "Alarms whose source is this node.");

/// Shelves (hides) the alarms of one router.
pub static ROUTER_NAME: Leaf = Leaf::new("router-name", Kind::Name, "Alarms of this router.");

/// Shelves (hides) alarms whose node name matches a regular expression.
pub static NODE_NAME_REGEX: Leaf = Leaf::new(
    "node-name-regex",
    Kind::Pattern,
    "Alarms whose node name matches.",
);

/// Shelves (hides) alarms whose router name matches a regular expression.
pub static ROUTER_NAME_REGEX: Leaf = Leaf::new(
    "router-name-regex",
    Kind::Pattern,
    "Alarms whose router name matches.",
);

/// Shelves (hides) alarms whose message matches a regular expression.
pub static MESSAGE_REGEX: Leaf = Leaf::new(
    "message-regex",
    Kind::Pattern,
    "Alarms whose message matches.",
);

/// Whether an alarm must match all criteria of a shelf (a rule that hides alarms) or any of them.
pub static MATCH_ALL_OR_ANY: Leaf = Leaf::new(
    "match-type",
    Kind::Choice(keywords::<MatchAllOrAny>),
    "Whether an alarm must match all criteria of the shelf or any of them.",
)
.default("all");

/// A named set of criteria for alarms to hide from the default view.
pub static ALARM_SUPPRESSION_RULE: Branch = Branch::list(
    "shelf",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&CATEGORY),
        Item::Leaf(&SEVERITY),
        Item::Leaf(&NODE_NAME),
        Item::Leaf(&NODE_NAME_REGEX),
        Item::Leaf(&ROUTER_NAME),
        Item::Leaf(&ROUTER_NAME_REGEX),
        Item::Leaf(&MESSAGE_REGEX),
        Item::Leaf(&MATCH_ALL_OR_ANY),
    ],
    "Alarms that only 'show alarms shelved' shows. They are raised, cleared and recorded like all others.",
);

/// The `alarm-shelving` container, which holds the rules that hide alarms.
pub static ALARM_SUPPRESSION: Branch = Branch::container(
    "alarm-shelving",
    &[Item::Branch(&ALARM_SUPPRESSION_RULE)],
    "Hides alarms that need no action.",
);
