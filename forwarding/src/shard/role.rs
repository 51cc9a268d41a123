//! A shard follows the gates.

use types::{GroupId, Part, PerGroup};

use super::Shard;

impl Shard {
    /// From now on this node has these parts. Touches no session.
    pub(super) fn change_roles(&mut self, parts: PerGroup<Part>) {
        let before = std::mem::replace(&mut self.env.parts, parts);
        let mut has_gained = false;
        for group in GroupId::ALL {
            match (before[group].epoch(), parts[group].epoch()) {
                (then, now) if then == now => {}
                (then, Some(epoch)) => {
                    has_gained |= then.is_none();
                    self.state.last_epochs[group] = Some(epoch);
                    self.state.table.adopt(group, self.env.now);
                }
                (_, None) => self.state.table.pause(group),
            }
        }
        if has_gained && before.forwards() {
            self.modify_inherited();
        }
        if has_gained || !parts.forwards() {
            self.take_up_modifying();
        }
    }
}
