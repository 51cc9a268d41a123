//! Tracks the control group generations of this member, and which generations it accepts from
//! others.

use std::sync::atomic::Ordering;

use proto::raft::HelloReply;
use raft_state::ControlLineage;
use types::{MemberKind, NodeId};

use super::Local;

impl Local {
    /// From now on this member takes part in `generation`, or waits to.
    pub(crate) fn enters(&self, generation: u64) {
        self.generation.store(generation, Ordering::Relaxed);
    }

    /// This life was a member of `lineage`, and gives up what it holds of it.
    pub(crate) fn leaves(&self, lineage: ControlLineage) {
        self.left.lock().insert(lineage);
    }

    /// Whether this life cannot become a member of `lineage` again: under its number it has acknowledged there what it has
    /// forgotten since, and the others would take its vote for that of the member that knew.
    pub(crate) fn has_left(&self, lineage: ControlLineage) -> bool {
        self.left.lock().contains(&lineage)
    }

    /// Whether `member` cannot mean well when it names `generation`, which began far later than anything that is known here.
    /// A witness leads nobody further than one leap, and nodes are met again where one has led them.
    pub(crate) fn is_out_of_reach(&self, generation: u64, member: NodeId) -> bool {
        let agreed = self.roster.now().edition().generation;
        let reach = match self.kind_of(member) {
            MemberKind::Node => {
                let known = agreed.max(self.generation.load(Ordering::Relaxed));
                known.saturating_add(2 * ControlLineage::LEAP)
            }
            MemberKind::Witness => agreed.saturating_add(ControlLineage::LEAP),
        };
        generation > reach
    }

    /// Whether this node has held something of a later generation than `lineage`, or of another lineage of the same one, as its
    /// disk or the list of members in node.toml says. What was agreed on there, perhaps by this node alone, would be lost
    /// without a word if it joined.
    pub(crate) fn has_been_beyond(&self, lineage: ControlLineage) -> bool {
        self.been_in().is_beyond(lineage)
    }

    /// Where this node has been. A witness holds nothing, and is nowhere.
    pub(crate) fn been_in(&self) -> ReachedLineage {
        if self.is_witness() {
            return ReachedLineage::default();
        }
        let held = *self.latest_lineage.lock();
        let listed = self.roster.now().edition().generation;
        ReachedLineage {
            generation: listed.max(held.map_or(0, |held| held.generation)),
            held,
        }
    }

    /// This node goes over from the lineage `from`, of which it `held` something or not, to `to`: its disk notes the latter if both
    /// are of one generation, since what it held is kept aside.
    pub(crate) fn goes_over(&self, (from, held): (ControlLineage, bool), to: ControlLineage) {
        let mut latest = self.latest_lineage.lock();
        let generation = |latest: &Option<ControlLineage>| latest.map_or(0, |it| it.generation);
        if held && from.generation >= generation(&latest) {
            *latest = Some(from);
        }
        if to.generation == generation(&latest) {
            *latest = Some(to);
        }
    }

    /// What is told of that, if this member holds nothing now.
    pub(crate) fn lost_here(&self, is_formed: bool) -> HelloReply {
        if is_formed {
            return HelloReply::default();
        }
        let been = self.been_in();
        HelloReply {
            lost_generation: been.generation,
            lost_lineage: been.held.map_or(0, ControlLineage::wire),
            ..HelloReply::default()
        }
    }

    /// Whether a node that lost what it held does not join `lineage`, because it has been beyond.
    pub(crate) fn is_too_early(&self, lineage: ControlLineage) -> bool {
        self.lost().any(|lost| lost.is_beyond(lineage))
    }

    /// The latest generation that a node has been in which is there and lost what it held: it joins no earlier one.
    pub(crate) fn lost_generation(&self) -> u64 {
        let generations = self.lost().map(|lost| lost.generation);
        generations.max().unwrap_or_default()
    }

    /// Where other nodes have been that are there and lost what they held.
    fn lost(&self) -> impl Iterator<Item = ReachedLineage> {
        let there = self.other_nodes().filter(|node| self.is_there(*node));
        let told = self.told.lock();
        let lost = there.filter_map(|node| Some((node, told.get(&node)?.lost)));
        let within_reach =
            lost.filter(|(node, lost)| !self.is_out_of_reach(lost.generation, *node));
        let lost: Vec<_> = within_reach.map(|(_, lost)| lost).collect();
        lost.into_iter()
    }
}

/// The lineage in which a node has held data.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct ReachedLineage {
    /// The latest generation; 0 for none.
    pub(crate) generation: u64,
    /// The latest lineage, as far as it is known.
    pub(crate) held: Option<ControlLineage>,
}

impl ReachedLineage {
    /// Whether something may have been agreed on there that `lineage` lacks.
    pub(crate) fn is_beyond(self, lineage: ControlLineage) -> bool {
        let is_rival =
            |held: ControlLineage| held.generation == lineage.generation && held != lineage;
        self.generation > lineage.generation || self.held.is_some_and(is_rival)
    }
}
