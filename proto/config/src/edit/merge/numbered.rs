//! Merges the lists whose key is a position: firewall rules, NAT rules and the statements of a routing policy.
//!
//! A rule that moves gets another number, so rules are identified by their content first.

use std::collections::{HashMap, HashSet, VecDeque};

use super::effect::Effect;
use super::{BlockVersions, MergeSide, Merger, Versions, abbreviated_list};
use crate::candidate::Block;
use crate::edit::Path;
use crate::grammar::quote;
use crate::schema::{Branch, firewall, nat, policy};
use crate::secrets::mask_if_secret;

/// Whether the entries of the list `branch` are evaluated in the order of their keys.
pub(super) fn is_numbered(branch: &Branch) -> bool {
    branch.is_one_of(&[&firewall::RULE, &nat::NAT_RULE, &policy::STATEMENT])
}

/// The settings of `block`, without its own key, and with secrets hidden.
fn settings(block: &Block) -> Vec<String> {
    let mut lines = Vec::new();
    for leaf in block.branch.leaves() {
        let values = block
            .value_texts(leaf)
            .map(|it| quote(&mask_if_secret(leaf, it)));
        lines.extend(values.map(|it| format!("{} {it}", leaf.name)));
    }
    for child in block.children() {
        let keys = child.key_values.iter().map(|it| quote(&it.text));
        let words = [child.branch.name.to_owned()].into_iter().chain(keys);
        lines.push(words.chain(settings(child)).collect::<Vec<_>>().join(" "));
    }
    lines
}

pub(super) fn summary(block: &Block) -> String {
    abbreviated_list(settings(block).iter().map(String::as_str).collect(), "")
}

pub(super) fn has_same_settings(one: &Block, other: &Block) -> bool {
    settings(one) == settings(other)
}

/// Finds each rule of `old` in `new`: unchanged, else with the same settings, else with the same number.
pub(super) fn counterparts<'a>(old: &[&Block], new: &[&'a Block]) -> Vec<Option<&'a Block>> {
    let mut free: HashMap<_, _> = new.iter().map(|it| (it.key(), *it)).collect();
    let mut found = Vec::new();
    for rule in old {
        let is_unchanged = free.get(rule.key()) == Some(rule);
        found.push(is_unchanged.then(|| free.remove(rule.key())).flatten());
    }
    let mut by_settings = HashMap::<_, VecDeque<_>>::new();
    for rule in new.iter().filter(|it| free.contains_key(it.key())) {
        by_settings
            .entry(settings(rule))
            .or_default()
            .push_back(rule.key());
    }
    for (rule, slot) in old.iter().zip(&mut found).filter(|it| it.1.is_none()) {
        let moved = by_settings
            .get_mut(&settings(rule))
            .and_then(VecDeque::pop_front);
        *slot = moved.and_then(|number| free.remove(number));
    }
    for (rule, slot) in old.iter().zip(&mut found).filter(|it| it.1.is_none()) {
        *slot = free.remove(rule.key());
    }
    found
}

/// What one side has done to the rules of the base.
struct SideRules<'a> {
    /// This side's version of each rule of the base.
    kept: Vec<Option<&'a Block>>,
    added: Vec<&'a Block>,
    /// The actions of the deleted rules. A new rule with one of them may be that rule, moved and changed at once.
    deleted_actions: HashSet<Option<&'a str>>,
}

impl<'a> SideRules<'a> {
    fn new(base: &[&'a Block], side: &[&'a Block]) -> Self {
        let kept = counterparts(base, side);
        let numbers: HashSet<_> = kept.iter().flatten().map(|it| it.key()).collect();
        let deleted = base.iter().zip(&kept).filter(|it| it.1.is_none());
        Self {
            added: side
                .iter()
                .copied()
                .filter(|it| !numbers.contains(it.key()))
                .collect(),
            deleted_actions: deleted.map(|it| action(it.0)).collect(),
            kept,
        }
    }
}

/// The `action` of a firewall or NAT rule. A statement has none.
fn action(rule: &Block) -> Option<&str> {
    let leaf = rule.branch.leaves().find(|it| it.name == "action")?;
    rule.value_texts(leaf).next()
}

impl<'a> Merger<'a> {
    pub(super) fn merge_numbered_list(
        &mut self,
        lists: Versions<Vec<&'a Block>>,
        path: &Path,
    ) -> Vec<Block> {
        if lists.ours == lists.theirs {
            return lists.theirs.into_iter().cloned().collect();
        }
        let [ours, theirs] = [&lists.ours, &lists.theirs].map(|it| SideRules::new(&lists.base, it));
        let (mut kept, mut deleted_by_both) = (Vec::new(), HashSet::new());
        for ((&base, &ours), &theirs) in lists.base.iter().zip(&ours.kept).zip(&theirs.kept) {
            let base = Some(base);
            let rules = Versions { base, ours, theirs };
            if ours == theirs {
                kept.extend(theirs);
                deleted_by_both.extend(base.filter(|_| theirs.is_none()).map(action));
                continue;
            }
            let author = rules.only_changed_side();
            let effect = Effect::of_changed_rule(base, *rules.of(author.unwrap_or(self.winner)));
            kept.extend(self.decide_rule(rules, author, effect, path));
        }
        let mut added = Vec::new();
        for (side, own, other) in [
            (MergeSide::Theirs, &theirs, &ours),
            (MergeSide::Ours, &ours, &theirs),
        ] {
            let twins: HashMap<_, _> = other.added.iter().map(|it| (it.key(), *it)).collect();
            for &rule in &own.added {
                if twins.get(rule.key()) == Some(&rule) {
                    kept.extend((side == MergeSide::Theirs).then_some(rule));
                    continue;
                }
                let effect = if own.deleted_actions.contains(&action(rule)) {
                    Effect::of_changed_rule(None, Some(rule))
                } else {
                    Effect::of_new_rule(rule)
                };
                // The rule may be one that the other side has deleted.
                let author = (!deleted_by_both.contains(&action(rule))).then_some(side);
                let taken = self.decide_rule(only_in(side, rule), author, effect, path);
                added.extend(taken.map(|it| (side, it, effect)));
            }
        }
        let mut merged = self.assign_numbers(kept, added, path);
        let positions: HashMap<_, _> = lists.theirs.iter().map(|it| it.key()).zip(0..).collect();
        merged.sort_by_key(|it| positions.get(it.key()).copied().unwrap_or(usize::MAX));
        merged
    }

    fn decide_rule(
        &mut self,
        rules: BlockVersions<'a>,
        author: Option<MergeSide>,
        effect: Effect<'a>,
        path: &Path,
    ) -> Option<&'a Block> {
        let first = rules.base.or(rules.ours).or(rules.theirs)?;
        let describe = |rule: Option<&Block>| match rule {
            None if rules.base.is_none() => "(not there)".to_owned(),
            None => "(deleted)".to_owned(),
            Some(rule) if rule.key() == first.key() => summary(rule),
            Some(rule) => format!("(moved to {})", rule.key()),
        };
        let conflict = || (path.child(first).to_string(), rules.map(describe));
        *rules.of(self.decide(author, effect, conflict))
    }

    /// Gives each rule a number of its own. Of two new rules with the same number, the later takes the next one, which
    /// keeps its place among the rules of its side.
    fn assign_numbers(
        &mut self,
        kept: Vec<&'a Block>,
        mut added: Vec<(MergeSide, &'a Block, Effect<'a>)>,
        path: &Path,
    ) -> Vec<Block> {
        let rules = kept.iter().copied().chain(added.iter().map(|it| it.1));
        let wanted: HashSet<_> = rules.map(Block::key).collect();
        let (mut taken, mut merged) = (HashSet::new(), Vec::new());
        for rule in kept {
            // Both sides have moved a rule to this number. The next pass takes all moves from the winner.
            self.has_policy_conflict |= !taken.insert(rule.key().to_owned());
            merged.push(rule.clone());
        }
        if self.is_policy_contested {
            added.sort_by_key(|it| it.0 != self.winner);
        }
        for (side, rule, effect) in added {
            if taken.insert(rule.key().to_owned()) {
                merged.push(rule.clone());
                continue;
            }
            let is_valid = |it: &String| rule.branch.keys.iter().all(|key| key.check(it).is_ok());
            let next = rule
                .key()
                .parse::<u32>()
                .ok()
                .and_then(|it| it.checked_add(1));
            let next = next.map(|it| it.to_string()).filter(is_valid);
            if let Some(next) = next.filter(|it| !wanted.contains(it.as_str())) {
                merged.push(rule.with_key(&next));
                taken.insert(next);
            } else {
                self.has_policy_conflict = true;
                // The next pass gives the winner's rules their numbers first, so the loser's rule is the one left out.
                let _winner = self.decide_rule(only_in(side, rule), None, effect, path);
            }
        }
        merged
    }
}

/// The versions of a rule that only `side` has.
fn only_in(side: MergeSide, rule: &Block) -> BlockVersions<'_> {
    let of = |own| (own == side).then_some(rule);
    Versions {
        base: None,
        ours: of(MergeSide::Ours),
        theirs: of(MergeSide::Theirs),
    }
}
