//! Numbers firewall rules, and writes the firewall and NAT rules that an object needs on this site.
//!
//! A site from `tandem setup` needs few of them, because its services decide. An imported site ends with a rule that drops
//! everything. A rule belongs to an object by its description.

use config::Entry;
use config::schema::firewall::{
    DESTINATION, DESTINATION_PORT, EGRESS_INTERFACE, FIREWALL, INGRESS_INTERFACE, PROTOCOL, RULE,
    RULE_ACTION, RULE_ENABLED, SOURCE,
};
use config::schema::nat::{NAT_ACTION, NAT_RULE};
use config::schema::{DESCRIPTION, Leaf};

use crate::Site;
use crate::topology::{ALL_IPV4, ALL_IPV6};

const FIRST_NUMBER: u32 = 1_000;
const STEP: u32 = 10;
const MAX_NUMBER: u32 = 999_999;
pub(crate) const ROUTER: &str = "router";
pub(crate) const NOT_THE_ROUTER: &str = "!router";
/// The items of a rule that are no conditions.
pub(crate) const NOT_CONDITIONS: [&str; 6] = [
    "description",
    "enabled",
    "action",
    "log",
    "priority",
    "dscp",
];

/// How the descriptions of the rules begin that objects write.
const GENERATED: [&str; 10] = [
    "Block from ",
    "Block to ",
    "DNS for ",
    "Internet access of ",
    "Networks of ",
    "No Internet access for ",
    "Port forward ",
    "Port of tunnel ",
    "Traffic between the sites",
    "Users of tunnel ",
];

/// The values of some leaves of a rule.
pub(crate) type Settings = Vec<(&'static Leaf, Vec<String>)>;

/// Where a flow leaves the router.
#[derive(Clone, Copy)]
pub(crate) enum Exit<'a> {
    /// The flow is for the router itself.
    Router,
    /// The flow leaves by one of these interfaces.
    Via(&'a [String]),
}

pub(crate) fn words<const N: usize>(words: [&str; N]) -> Vec<String> {
    words.map(str::to_owned).into()
}

pub(crate) fn number_of(rule: &Entry) -> u32 {
    rule.name().parse().unwrap_or_default()
}

pub(crate) fn is_enabled(rule: &Entry) -> bool {
    rule.says(&RULE_ENABLED, "true")
}

pub(crate) fn denies(rule: &Entry) -> bool {
    !rule.says(&RULE_ACTION, "allow")
}

/// Whether an object has written `rule`.
pub(crate) fn is_generated(rule: &Entry) -> bool {
    let description = rule.value(&DESCRIPTION).unwrap_or_default();
    let blocked = description.strip_prefix("Block ");
    GENERATED.iter().any(|it| description.starts_with(it))
        || blocked.is_some_and(|host| rule.values_with_secrets(&SOURCE).eq([host]))
}

/// Whether `rule` has no conditions but those called `names`.
pub(crate) fn has_only_conditions(rule: &Entry, names: &[&str]) -> bool {
    rule.items()
        .all(|it| NOT_CONDITIONS.contains(&it.name()) || names.contains(&it.name()))
}

/// Whether a condition of interfaces or tenants matches `name`.
pub(crate) fn matches_name(rule: &Entry, condition: &'static Leaf, name: &str) -> bool {
    let mut plain = rule
        .values_with_secrets(condition)
        .filter(|it| !it.starts_with('!'))
        .peekable();
    (plain.peek().is_none() || plain.any(|it| it == name))
        && rule
            .values_with_secrets(condition)
            .all(|it| it.strip_prefix('!') != Some(name))
}

/// Whether `rule` refuses flows without naming an address, a protocol or a port.
fn is_general_denial(rule: &Entry) -> bool {
    let is_general = |leaf| {
        rule.values_with_secrets(leaf)
            .all(|it| [ALL_IPV4, ALL_IPV6, ROUTER, NOT_THE_ROUTER].contains(&it))
    };
    denies(rule)
        && is_enabled(rule)
        && has_only_conditions(
            rule,
            &[
                "ingress-interface",
                "egress-interface",
                "source",
                "destination",
            ],
        )
        && is_general(&SOURCE)
        && is_general(&DESTINATION)
}

/// Inserts a number at `index` of the ascending `numbers`. Without a gap, it shifts the shorter run of neighbours, because a
/// renumbered rule loses its hits.
fn insert_number(numbers: &[u32], index: usize) -> Vec<u32> {
    let (before, after) = numbers.split_at(index.min(numbers.len()));
    let (low, high) = (
        before.last().copied().unwrap_or(0),
        after.first().copied().unwrap_or(MAX_NUMBER + 1),
    );
    let step = STEP.min(high.saturating_sub(low) / 2);
    let free = match (before, after) {
        ([], []) => FIRST_NUMBER,
        ([], _) => high - step,
        _ => low + step,
    };
    if step > 0 {
        return [before, &[free], after].concat();
    }
    let mut down: Vec<_> = before
        .iter()
        .rev()
        .zip(1..)
        .map(|(it, by)| (*it).min(low.saturating_sub(by)))
        .collect();
    down.reverse();
    let up: Vec<_> = after
        .iter()
        .zip(1..)
        .map(|(it, by)| (*it).max(high + by))
        .collect();
    let cost = |new: &[u32], old: &[u32]| {
        let fits = !old.is_empty() && new.iter().all(|it| (1..=MAX_NUMBER).contains(it));
        if fits {
            new.iter().zip(old).filter(|(new, old)| new != old).count()
        } else {
            usize::MAX
        }
    };
    if cost(&down, before) < cost(&up, after) {
        [&down, &[low][..], after].concat()
    } else {
        [before, &[high], &up].concat()
    }
}

impl Site<'_> {
    /// The firewall rules in their order, including disabled ones.
    pub(crate) fn rules(&self) -> Vec<Entry> {
        self.authority().child(&FIREWALL, &[]).all(&RULE)
    }

    pub(crate) fn rule(&self, number: &str) -> Entry {
        self.authority()
            .child(&FIREWALL, &[])
            .child(&RULE, &[number])
    }

    /// The position of the first rule that refuses all flows from one of `ingress` to `exit`, if there is one.
    pub(crate) fn general_denial(&self, ingress: &[String], exit: Exit<'_>) -> Option<usize> {
        let names = |rule: &Entry, leaf, names: &[String]| {
            names.iter().any(|it| matches_name(rule, leaf, it))
        };
        self.rules().iter().position(|rule| {
            let has_destination = |wanted| {
                rule.values_with_secrets(&DESTINATION)
                    .any(|it| it == wanted)
            };
            is_general_denial(rule)
                && names(rule, &INGRESS_INTERFACE, ingress)
                && match exit {
                    Exit::Router => {
                        !rule.has(&EGRESS_INTERFACE) && !has_destination(NOT_THE_ROUTER)
                    }
                    Exit::Via(egress) => {
                        !has_destination(ROUTER) && names(rule, &EGRESS_INTERFACE, egress)
                    }
                }
        })
    }

    /// The position after all rules, but before those at the end that refuse everything else.
    pub(crate) fn last_position(rules: &[Entry]) -> usize {
        let is_final = |it: &Entry| {
            is_general_denial(it) && !it.has(&INGRESS_INTERFACE) && !it.has(&EGRESS_INTERFACE)
        };
        rules
            .iter()
            .rposition(|it| !is_final(it))
            .map_or(0, |it| it + 1)
    }

    /// Frees a number after the first `position` rules, and returns its entry. The rule `moved` does not count, and gets
    /// that number.
    pub(crate) fn place_rule(&mut self, position: usize, moved: Option<&Entry>) -> Entry {
        let mut others = self.rules();
        others.retain(|it| Some(it.name()) != moved.map(Entry::name));
        let (old, position): (Vec<_>, _) = (
            others.iter().map(number_of).collect(),
            position.min(others.len()),
        );
        let mut new = insert_number(&old, position);
        let own = new.remove(position);
        let mut shifts: Vec<_> = old
            .iter()
            .copied()
            .zip(new.iter().copied())
            .filter(|(old, new)| old != new)
            .collect();
        if shifts.first().is_some_and(|(old, new)| new > old) {
            shifts.reverse();
        }
        // Each move needs a free number, so the moved rule waits at one.
        let is_free = |it: &u32| {
            *it != own && old.binary_search(it).is_err() && new.binary_search(it).is_err()
        };
        let spare = (1..=MAX_NUMBER)
            .find(is_free)
            .filter(|_| !shifts.is_empty())
            .unwrap_or(own);
        let moved = moved.map(|it| self.rename(it, &[&spare.to_string()]));
        for (old, new) in shifts {
            self.rename(&self.rule(&old.to_string()), &[&new.to_string()]);
        }
        match moved {
            Some(rule) => self.rename(&rule, &[&own.to_string()]),
            None => self.rule(&own.to_string()),
        }
    }

    pub(crate) fn described_rule(&self, description: &str) -> Option<Entry> {
        self.rules()
            .into_iter()
            .find(|it| it.says(&DESCRIPTION, description))
    }

    /// Gives the rule with this `description` the `wanted` settings, and adds it at their position if there is none.
    /// Without settings, deletes it.
    pub(crate) fn set_rule(&mut self, description: &str, wanted: Option<(usize, Settings)>) {
        debug_assert!(GENERATED.iter().any(|it| description.starts_with(it)));
        match (self.described_rule(description), wanted) {
            (known, Some((position, settings))) => {
                let rule = known.unwrap_or_else(|| self.place_rule(position, None));
                self.set(&rule, &DESCRIPTION, [description]);
                for (leaf, values) in settings {
                    self.set(&rule, leaf, values);
                }
            }
            (Some(rule), None) => self.delete(&rule),
            (None, None) => {}
        }
    }

    /// The position and the settings of a rule that allows `conditions` for the flows from `ingress` to `exit`. `None`
    /// unless the rule `is_needed` anyway, or another one refuses all those flows.
    pub(crate) fn allowance(
        &self,
        (ingress, exit): (&[String], Exit<'_>),
        is_needed: bool,
        mut conditions: Settings,
    ) -> Option<(usize, Settings)> {
        let position = self
            .general_denial(ingress, exit)
            .or(is_needed.then_some(usize::MAX))?;
        conditions.extend([
            (&INGRESS_INTERFACE, ingress.to_vec()),
            (&RULE_ACTION, words(["allow"])),
        ]);
        Some((position, conditions))
    }

    /// Lets the hosts behind `interface` ask the DNS forwarder, if it `is_on`.
    pub(crate) fn set_dns_rule(&mut self, interface: &str, is_on: bool) {
        let conditions = vec![
            (&DESTINATION, words([ROUTER])),
            (&DESTINATION_PORT, words(["53"])),
        ];
        let wanted = self.allowance((&words([interface]), Exit::Router), false, conditions);
        self.set_rule(&format!("DNS for {interface}"), wanted.filter(|_| is_on));
    }

    /// Translates the IPv4 `sources` behind `interface` on the uplinks, if the NAT rules would leave them out. Without
    /// sources, deletes the rule with this `description`.
    pub(crate) fn set_translation(
        &mut self,
        description: &str,
        interface: &str,
        sources: &[String],
    ) {
        let mut rules = self.router().all(&NAT_RULE);
        rules.sort_by_key(number_of);
        if let Some(own) = rules.iter().find(|it| it.says(&DESCRIPTION, description)) {
            return if sources.is_empty() {
                self.delete(own);
            } else {
                self.set(own, &SOURCE, sources);
            };
        }
        let is_general = |it: &Entry| {
            is_enabled(it)
                && has_only_conditions(
                    it,
                    &["egress-interface", "source", "to-address", "port-mode"],
                )
                && it.values_with_secrets(&SOURCE).all(|it| it == ALL_IPV4)
        };
        let Some(exemption) = rules
            .iter()
            .find(|it| is_general(it))
            .filter(|it| it.says(&NAT_ACTION, "no-nat") && !sources.is_empty())
        else {
            return;
        };
        let high = number_of(exemption);
        let low = rules
            .iter()
            .map(number_of)
            .rfind(|it| *it < high)
            .unwrap_or(0);
        let Some(number) = Some(low + STEP.min((high - low) / 2)).filter(|it| *it > low) else {
            return self.note(format!("NAT rule {high} leaves this traffic untranslated, and there is no free number before it."));
        };
        let rule = self.router().child(&NAT_RULE, &[&number.to_string()]);
        self.set(&rule, &DESCRIPTION, [description]);
        self.set(&rule, &INGRESS_INTERFACE, [interface]);
        self.set(&rule, &EGRESS_INTERFACE, self.uplink_names());
        self.set(&rule, &SOURCE, sources);
        self.set(&rule, &NAT_ACTION, ["source-nat"]);
    }
}

/// Traffic between two sets of addresses.
pub struct Passage<'a> {
    /// The senders.
    pub sources: &'a [String],
    /// Their destinations.
    pub destinations: &'a [String],
    /// The only tenants of the senders.
    pub tenants: &'a [String],
}

/// Allows `passage` before the rule that would refuse it with all other traffic, if the site has one. Without a passage,
/// deletes the rule with this `description`.
pub fn set_passage(site: &mut Site<'_>, description: &str, passage: Option<&Passage<'_>>) {
    let all = site.interface_names();
    let wanted = passage
        .zip(site.general_denial(&all, Exit::Via(&all)))
        .map(|(it, position)| {
            let leaves = [
                &SOURCE,
                &DESTINATION,
                &config::schema::firewall::TENANT,
                &RULE_ACTION,
            ];
            (
                position,
                leaves
                    .into_iter()
                    .zip([
                        it.sources.to_vec(),
                        it.destinations.to_vec(),
                        it.tenants.to_vec(),
                        words(["allow"]),
                    ])
                    .collect(),
            )
        });
    site.set_rule(description, wanted);
}

/// Lets UDP packets from the uplinks reach `port` of the router, if a rule would refuse them with all other traffic. Without
/// a port, deletes the rule with this `description`.
pub(crate) fn open_router_port(site: &mut Site<'_>, description: &str, ports: &[String]) {
    let wanted = Some(ports).filter(|it| !it.is_empty()).and_then(|ports| {
        let conditions = vec![
            (&DESTINATION, words([ROUTER])),
            (&PROTOCOL, words(["udp"])),
            (&DESTINATION_PORT, ports.to_vec()),
        ];
        site.allowance((&site.uplink_names(), Exit::Router), false, conditions)
    });
    site.set_rule(description, wanted);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_the_shorter_run_of_neighbours_is_renumbered() {
        assert_eq!(insert_number(&[], 0), [1_000]);
        assert_eq!(insert_number(&[10, MAX_NUMBER], 1), [10, 20, MAX_NUMBER]);
        assert_eq!(insert_number(&[1, 2, 30], 0), [1, 2, 3, 30]);
        assert_eq!(insert_number(&[5, 6, 7, 8], 1), [4, 5, 6, 7, 8]);
        assert_eq!(
            insert_number(&[MAX_NUMBER], 1),
            [MAX_NUMBER - 1, MAX_NUMBER]
        );
    }

    proptest! {
        #[test]
        fn numbers_stay_ascending_and_in_range(
            numbers in proptest::collection::btree_set(prop_oneof![1..12_u32, MAX_NUMBER - 9..=MAX_NUMBER], 0..20),
            index in 0..21_usize,
        ) {
            let new = insert_number(&Vec::from_iter(numbers.iter().copied()), index);
            assert_eq!(new.len(), numbers.len() + 1);
            assert!(new.is_sorted_by(|a, b| a < b) && new.iter().all(|it| (1..=MAX_NUMBER).contains(it)), "{new:?}");
        }
    }
}
