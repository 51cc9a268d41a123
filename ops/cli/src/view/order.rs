//! What a node has done: `tandem request …`.

use proto::ops::{
    DrillReply, DropCandidatesReply, FailedCheck, LineageReply, MaintenanceReply, SwitchoverReply,
};

use crate::render::{micros, moment};
use crate::view::{Look, View};

impl View for LineageReply {
    fn body(&self, _: Look) -> String {
        format!(
            "Generation {} of the control group has begun, founded by {} with configuration {}.\n\
             The other node will join it when it returns; what only it has is kept as candidates.\n",
            self.generation, self.founder, self.config_revision
        )
    }
}

impl View for SwitchoverReply {
    fn body(&self, _: Look) -> String {
        let Self {
            node, to, sessions, ..
        } = self;
        let groups = match self.groups.as_slice() {
            [] => String::new(),
            groups => format!(" for {}", groups.join(" and ")),
        };
        let done = match self.taken_after_us {
            Some(after) => format!(
                "Node {to} is active{groups}: it took over {after} us after node {node} had given the role away, with {sessions} \
                 sessions.\nPackets went on through node {node} meanwhile.\n"
            ),
            None => format!(
                "Node {to} could take over{groups} now, with {sessions} sessions. Nothing was done.\n"
            ),
        };
        done + &complaints(&self.checks)
    }
}

impl View for MaintenanceReply {
    fn body(&self, _: Look) -> String {
        let node = &self.node;
        let Some(until) = self.until_unix_ms else {
            return format!("Node {node} is not in maintenance any more.\n");
        };
        let role = match (&self.to, self.taken_after_us) {
            (Some(to), Some(after)) if !self.still_active => {
                format!(
                    "Node {to} took the role over after {after} us; packets went on meanwhile.\n"
                )
            }
            _ if self.still_active => {
                "It is still the active node, because no other one could take over: do not stop it yet.\n".to_owned()
            }
            _ => String::new(),
        };
        format!(
            "Node {node} is in maintenance until {} UTC at the latest.\n{role}'tandem request ha maintenance --end' when the \
             work is done.\n{}",
            moment(until),
            complaints(&self.checks)
        )
    }
}

impl View for DrillReply {
    fn body(&self, _: Look) -> String {
        let Self {
            node,
            to,
            sessions_before,
            sessions_after,
            ..
        } = self;
        let away = format!("{}.{} s", self.away_ms / 1_000, self.away_ms % 1_000 / 100);
        let (taken, returned) = (micros(self.taken_after_us), micros(self.returned_after_us));
        let went = if self.played_dead {
            format!(
                "Node {node} said nothing, and node {to} took over after {taken}: so long nobody would have forwarded if node \
                 {node} had died.\n\
                 Packets went on meanwhile. Node {to} had the role for {away}, and gave it back within {returned}.\n"
            )
        } else {
            format!(
                "Node {to} had the role for {away}, and node {node} has it again.\n\
                 It took it after {taken}, and gave it back within {returned}.\n"
            )
        };
        let why = self
            .lost_link
            .as_ref()
            .map(|link| format!("Node {node} said that its link on {link} was down.\n"));
        let why = why.unwrap_or_default();
        let loss = match self.loss_percent {
            Some(0) => format!("Node {to} got as many packets as node {node} before."),
            Some(loss) => {
                format!("Node {to} got up to {loss} % fewer packets than node {node} before.")
            }
            None => "Loss was not measured: that takes 50 packets a second.".to_owned(),
        };
        format!(
            "{why}{went}{loss}\nSessions: {sessions_before} before, {sessions_after} now.\n{}",
            complaints(&self.checks)
        )
    }
}

pub(super) fn complaints(checks: &[FailedCheck]) -> String {
    checks.iter().fold(String::new(), |text, check| {
        let next = &check.next_step;
        text + &format!("Not as it should be: {}. Next: {next}.\n", check.found)
    })
}

impl View for DropCandidatesReply {
    fn body(&self, _: Look) -> String {
        self.names.iter().fold(String::new(), |text, name| {
            text + "Candidate " + name + " is forgotten.\n"
        })
    }
}
