//! Renders `show cluster`: Raft groups, members, quorum-loss policy, forced quorums and candidate
//! configurations.

use std::iter::repeat;

use proto::ops::{Candidate, ClusterReply, QuorumView, RaftGroup, Survival};

use crate::args::RowLimit;
use crate::render::{TableBuilder, format_date, format_duration_ms};
use crate::view::{View, ViewOptions};

impl View for ClusterReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let groups = TableBuilder::new(&self.groups)
            .column("Group", |it| &it.name)
            .optional_column("Leader", |it| it.leader.as_ref())
            .optional_column("Generation", |it| it.generation)
            .optional_column("Bootstrap node", |it| it.founder.as_ref())
            .column("Term", |it| it.term)
            .optional_column("Last log", |it| it.last_log_index)
            .optional_column("Applied", |it| it.applied_index)
            .render(options.rows);
        let members = members_table(&self.groups, options.rows);
        let mut body = format!("{groups}\nMembers\n{members}");
        if let Some(quorum) = &self.quorum {
            body.push_str(&quorum_lines(quorum));
        }
        if !self.survivals.is_empty() {
            body += "\nForced quorums\n";
            body += &forced_quorums_table(&self.survivals, options.rows);
        }
        if !self.candidates.is_empty() {
            body =
                body + "\nCandidates\n" + &superseded_configs_table(&self.candidates, options.rows);
        }
        body
    }
}

fn quorum_lines(quorum: &QuorumView) -> String {
    let (policy, state) = (&quorum.without_quorum, &quorum.state);
    let mut lines = format!("\nQuorum-loss policy: {policy}. State: {state}\n");
    for reason in &quorum.reasons {
        lines = lines + "  " + reason + "\n";
    }
    lines
}

fn members_table(groups: &[RaftGroup], rows: RowLimit) -> String {
    let members = groups.iter().flat_map(|it| repeat(it).zip(&it.members));
    TableBuilder::new(members)
        .column("Group", |(group, _)| &group.name)
        .column("Member", |(_, it)| format!("{} ({})", it.name, it.id))
        .column("Kind", |(_, it)| &it.kind)
        .column("Vote", |(_, it)| &it.vote)
        .optional_column("Last heard", |(_, it)| {
            it.last_heard_ms.map(format_duration_ms)
        })
        .optional_column("Match index", |(_, it)| it.matched_index)
        .render(rows)
}

fn forced_quorums_table(all: &[Survival], rows: RowLimit) -> String {
    let outcome = |gave_way| if gave_way { "superseded" } else { "retained" };
    TableBuilder::new(all)
        .column("Generation", |it| it.generation)
        .column("Bootstrap node", |it| &it.founder)
        .column("Reason", |it| &it.reason)
        .column("By", |it| &it.by)
        .column("Started", |it| format_date(it.at_unix_ms))
        .column("Revision", |it| it.revision)
        .column("Outcome", |it| outcome(it.gave_way))
        .render(rows)
}

fn superseded_configs_table(all: &[Candidate], rows: RowLimit) -> String {
    TableBuilder::new(all)
        .column("Candidate", |it| &it.name)
        .column("Revision", |it| it.revision)
        .column("Author", |it| &it.author)
        .column("Committed", |it| format_date(it.at_unix_ms))
        .column("Held by", |it| &it.held_by)
        .column("Generation", |it| &it.lineage)
        .column("Bytes", |it| &it.text_bytes)
        .render(rows)
}
