//! Renders the replies of `tandem request`.

use proto::ops::{
    DrillReply, DropCandidatesReply, FailedCheck, LineageReply, MaintenanceReply, SwitchoverReply,
};

use crate::render::{format_micros, format_timestamp};
use crate::view::{View, ViewOptions};

impl View for LineageReply {
    fn render_body(&self, _: ViewOptions) -> String {
        format!(
            "Generation {} of the control group was started by {} with configuration {}.\n\
             The peer will rejoin when it returns; its divergent configurations are kept as candidates.\n",
            self.generation, self.founder, self.config_revision
        )
    }
}

impl View for SwitchoverReply {
    fn render_body(&self, _: ViewOptions) -> String {
        let (node, to, count) = (&self.node, &self.to, self.sessions);
        let groups = match self.groups.as_slice() {
            [] => String::new(),
            groups => format!(" for {}", groups.join(" and ")),
        };
        let noun = if count == 1 { "session" } else { "sessions" };
        let done = match self.taken_after_us {
            Some(after) => format!(
                "Node {to} is active{groups}: it took over {after} us after node {node} released the active \
                 role, with {count} {noun}.\n\
                 Node {node} kept forwarding during the switchover.\n"
            ),
            None => format!(
                "Node {to} could take over{groups} now, with {count} {noun}. Nothing was done.\n"
            ),
        };
        done + &failed_checks_text(&self.checks)
    }
}

impl View for MaintenanceReply {
    fn render_body(&self, _: ViewOptions) -> String {
        let node = &self.node;
        let Some(until) = self.until_unix_ms else {
            return format!("Node {node} has left maintenance.\n");
        };
        let role = match (&self.to, self.taken_after_us) {
            (Some(to), Some(after)) if !self.still_active => {
                format!(
                    "Node {to} took over after {after} us; forwarding was not interrupted.\n"
                )
            }
            _ if self.still_active => {
                "It is still the active node, because the peer could not take over: do not stop it yet.\n".to_owned()
            }
            _ => String::new(),
        };
        format!(
            "Node {node} is in maintenance until {} UTC at the latest.\n\
             {role}Run 'tandem request ha maintenance --end' when the work is done.\n\
             {}",
            format_timestamp(until),
            failed_checks_text(&self.checks)
        )
    }
}

impl View for DrillReply {
    fn render_body(&self, _: ViewOptions) -> String {
        let (node, to) = (&self.node, &self.to);
        let (before, after) = (self.sessions_before, self.sessions_after);
        let away = format!("{}.{} s", self.away_ms / 1_000, self.away_ms % 1_000 / 100);
        let taken = format_micros(self.taken_after_us);
        let returned = format_micros(self.returned_after_us);
        let went = if self.played_dead {
            format!(
                "Node {node} simulated a failure, and node {to} took over after {taken}: this is the \
                 expected outage if its process hangs.\n\
                 Forwarding was not interrupted. Node {to} was active for {away}; failback took {returned}.\n"
            )
        } else {
            format!(
                "Node {to} was active for {away}, and node {node} is active again.\n\
                 Takeover took {taken}; failback took {returned}.\n"
            )
        };
        let link = self.lost_link.as_ref();
        let why = link.map(|link| format!("Node {node} simulated a link failure on {link}.\n"));
        let why = why.unwrap_or_default();
        let loss = match self.loss_percent {
            Some(0) => format!("Node {to} received as many packets as node {node} before."),
            Some(loss) => {
                format!("Node {to} received up to {loss} % fewer packets than node {node} before.")
            }
            None => {
                "Loss was not measured: at least 50 packets per second are required.".to_owned()
            }
        };
        format!(
            "{why}{went}{loss}\nSessions: {before} before, {after} now.\n{}",
            failed_checks_text(&self.checks)
        )
    }
}

pub(super) fn failed_checks_text(checks: &[FailedCheck]) -> String {
    checks.iter().fold(String::new(), |text, check| {
        let next = &check.next_step;
        text + &format!("Failed check: {}. Next: {next}.\n", check.found)
    })
}

impl View for DropCandidatesReply {
    fn render_body(&self, _: ViewOptions) -> String {
        self.names.iter().fold(String::new(), |text, name| {
            text + "Candidate " + name + " is deleted.\n"
        })
    }
}
