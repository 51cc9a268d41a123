//! Alarm thresholds and alarm shelving.

use types::Name;
use types::alarm::{Category, Severity, Thresholds};
use types::retention::Retention;

use super::authority::NAME;
use super::declare::{choice, leaf, number};
use super::metrics::{retention_profiles_of, retention_tiers_of};
use super::{DESCRIPTION, Kind, Leaf};
use crate::candidate::Block;
use crate::problem::Problem;
use crate::valid::MetricsRetentionProfile;

const THRESHOLD_WINDOW_RANGE: Kind = Kind::Number {
    min: 5,
    max: 300,
    step: 5,
};

section! {
    /// A router's alarm thresholds and metric retention.
    #[non_exhaustive]
    pub struct Monitoring(block, authority: &Block);

    /// Thresholds of the session processor overload alarms.
    OVERLOAD_ALARM_THRESHOLDS = container("service-area-alarm-threshold-profile") {
        /// Average CPU utilization of the node's session processors at which the alarm triggers.
        TRIGGER_THRESHOLD = number("alarm-trigger-threshold", 0, 100).default("85").unit("%");
        /// How long utilization must stay at or above the trigger threshold to raise the alarm.
        TRIGGER_WINDOW = leaf("alarm-trigger-waiting-window", THRESHOLD_WINDOW_RANGE).default("180").unit("s");
        /// Average utilization at which the alarm clears; below alarm-trigger-threshold.
        CLEAR_THRESHOLD = number("alarm-clear-threshold", 0, 100).default("70").unit("%");
        /// How long utilization must stay at or below the clear threshold to clear the alarm.
        CLEAR_WINDOW = leaf("alarm-clear-waiting-window", THRESHOLD_WINDOW_RANGE).default("180").unit("s");
        /// Utilization at which the busiest of several session processors raises its own alarm, with the same windows;
        /// an average hides one large flow.
        BUSIEST_THREAD_CPU_THRESHOLD = number("max-thread-trigger-threshold", 0, 100).default("95").unit("%");
    }

    derived {
        /// Alarm thresholds for the average utilization of a node's session processors.
        average_load_thresholds: Thresholds = thresholds(block, &TRIGGER_THRESHOLD)?;
        /// Alarm thresholds for the utilization of the busiest session processor.
        busiest_thread_thresholds: Thresholds = thresholds(block, &BUSIEST_THREAD_CPU_THRESHOLD)?;
        /// The enabled metric retention tiers, the finest first.
        retention_tiers: Vec<Retention> = retention_tiers_of(block)?;
        /// Profiles of metrics that are retained beyond the short tier.
        profiles: Vec<MetricsRetentionProfile> = retention_profiles_of(block, authority)?;
    }
}

fn thresholds(router: &Block, trigger: &'static Leaf) -> Result<Thresholds, Problem> {
    let profile = router.child_or_self(&OVERLOAD_ALARM_THRESHOLDS);
    Ok(Thresholds {
        trigger_percent: profile.get(trigger)?,
        trigger_after: profile.get(&TRIGGER_WINDOW)?,
        clear_percent: profile.get(&CLEAR_THRESHOLD)?,
        clear_after: profile.get(&CLEAR_WINDOW)?,
    })
}

branches! {
    /// Hides alarms that need no action.
    ALARM_SUPPRESSION = container("alarm-shelving") {
        ALARM_SUPPRESSION_RULE;
    }
}

section! {
    /// A rule that shelves (hides) matching alarms. It has at least one criterion.
    #[non_exhaustive]
    pub struct AlarmSuppressionRule(block);

    /// Alarms that only 'show alarms shelved' shows. They are raised, cleared and recorded like all others.
    ALARM_SUPPRESSION_RULE = list("shelf") {
        NAME => name: Name;
        DESCRIPTION;
        /// Alarms of this category.
        CATEGORY = choice::<Category>("category") => category: Option<Category>;
        /// Alarms of this severity.
        SEVERITY = choice::<Severity>("severity") => severity: Option<Severity>;
        /// Alarms whose source is this node.
        NODE_NAME = leaf("node-name", Kind::Name) => node: Option<Name>;
        /// Alarms whose node name matches.
        NODE_NAME_REGEX = leaf("node-name-regex", Kind::Pattern) => node_pattern: Option<String>;
        /// Alarms of this router.
        ROUTER_NAME = leaf("router-name", Kind::Name) => router: Option<Name>;
        /// Alarms whose router name matches.
        ROUTER_NAME_REGEX = leaf("router-name-regex", Kind::Pattern) => router_pattern: Option<String>;
        /// Alarms whose message matches.
        MESSAGE_REGEX = leaf("message-regex", Kind::Pattern) => message_pattern: Option<String>;
        /// Whether an alarm must match all criteria of the shelf or any of them.
        MATCH_ALL_OR_ANY = choice::<MatchAllOrAny>("match-type").default("all") => match_all_or_any: MatchAllOrAny;
    }
}

keywords! {
    /// How the criteria of an alarm shelf are combined.
    pub enum MatchAllOrAny {
        /// All criteria must match.
        All = "all",
        /// At least one criterion must match.
        Any = "any",
    }
}
