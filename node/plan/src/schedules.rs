//! Tells the rule compiler which scheduled rules do not apply now.
//!
//! Like the fetched addresses, this is an input that changes without a commit, so it is passed in the same map.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use config::valid::{Firewall, FirewallRule};
use session::policy::RangeSet;
use types::Name;

use crate::firewall::FetchedAddresses;

/// Starts the key of an inactive rule. No configured name has a space.
const KEY_PREFIX: &str = "inactive rule ";

static MARK: LazyLock<Arc<RangeSet>> = LazyLock::new(Arc::default);

/// Marks the scheduled rules that `is_inactive` selects, and only those.
pub fn mark_inactive_rules(
    fetched: &mut FetchedAddresses,
    firewall: &Firewall,
    is_inactive: impl Fn(&FirewallRule) -> bool,
) {
    fetched.retain(|key, _| !key.as_str().starts_with(KEY_PREFIX));
    let rules = firewall
        .rules
        .iter()
        .filter(|it| it.schedule.is_some() && is_inactive(it));
    fetched.extend(rules.map(|it| {
        (
            format!("{KEY_PREFIX}{}", it.number).into(),
            Arc::clone(&MARK),
        )
    }));
}

/// Returns `fetched` with the rules that are outside their schedule at this time.
pub fn at_time(fetched: &FetchedAddresses, firewall: &Firewall, unix_ms: u64) -> FetchedAddresses {
    let applies: BTreeMap<&Name, bool> = firewall
        .schedules
        .iter()
        .map(|it| (&it.name, it.applies_at(unix_ms)))
        .collect();
    let mut fetched = fetched.clone();
    mark_inactive_rules(&mut fetched, firewall, |rule| {
        rule.schedule.as_ref().and_then(|it| applies.get(it)) != Some(&true)
    });
    fetched
}

/// The numbers of the marked rules.
pub fn inactive_rules(fetched: &FetchedAddresses) -> impl Iterator<Item = u32> {
    fetched
        .keys()
        .filter_map(|it| it.as_str().strip_prefix(KEY_PREFIX)?.parse().ok())
}
