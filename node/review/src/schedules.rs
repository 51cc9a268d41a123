//! Describes the changes of scheduled rules, which the comparison of policies shows only in part.

use config::valid::{Firewall, FirewallRule, Schedule};

use crate::analysis::PolicyFinding;

fn scheduled_rules(firewall: &Firewall) -> impl Iterator<Item = (&FirewallRule, &Schedule)> {
    firewall.rules.iter().filter_map(|rule| {
        let name = rule.schedule.as_ref()?;
        Some((rule, firewall.schedules.iter().find(|it| it.name == *name)?))
    })
}

/// Returns a sentence for each scheduled rule that is new, has changed or is gone.
pub(super) fn changed_rules(old: &Firewall, new: &Firewall) -> Vec<String> {
    let by_number = |firewall| -> std::collections::BTreeMap<_, _> {
        scheduled_rules(firewall)
            .map(|it| (it.0.number, it))
            .collect()
    };
    let (old, new) = (by_number(old), by_number(new));
    let changed = new
        .iter()
        .filter(|(number, it)| old.get(number) != Some(it));
    let changed = changed.map(|(number, it)| {
        format!(
            "firewall rule {number} now changes access at the times of schedule {}",
            it.1.name
        )
    });
    let gone = old.iter().filter(|it| !new.contains_key(it.0));
    let gone = gone.map(|(number, it)| {
        format!(
            "firewall rule {number} no longer follows schedule {}",
            it.1.name
        )
    });
    changed.chain(gone).collect()
}

/// Whether `finding` is about a scheduled rule, and so holds only at some times.
pub(super) fn depends_on_time(finding: &PolicyFinding, firewall: &Firewall) -> bool {
    let numbers = match *finding {
        PolicyFinding::LiftedRule {
            rule,
            lifted_by: other,
        }
        | PolicyFinding::ShadowedRule {
            rule,
            shadowed_by: other,
        } => [rule, other],
        PolicyFinding::UnmatchedRule(rule) | PolicyFinding::IdleRateLimit(rule) => [rule; 2],
        PolicyFinding::UndeliverableRule(_)
        | PolicyFinding::UnallowedDestinationNat(_)
        | PolicyFinding::UnservedRedirect { .. }
        | PolicyFinding::ShadowedEntry { .. }
        | PolicyFinding::NoRoute(_)
        | PolicyFinding::RoutedToUplink(_)
        | PolicyFinding::EncryptedToWan(_) => return false,
    };
    firewall
        .rules
        .iter()
        .any(|it| it.schedule.is_some() && numbers.contains(&it.number))
}
