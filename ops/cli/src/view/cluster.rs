//! Renders `show cluster`: Raft groups, members, quorum-loss policy, forced quorums and candidate
//! configurations.

use std::iter::repeat;

use proto::ops::{Candidate, ClusterReply, QuorumView, RaftGroup, Survival};

use crate::args::Rows;
use crate::render::{Columns, date_line, format_duration_ms};
use crate::view::{View, ViewOptions};

impl View for ClusterReply {
    fn body(&self, options: ViewOptions) -> String {
        let groups = Columns::of(&self.groups)
            .column("Group", |it| &it.name)
            .optional("Leader", |it| it.leader.as_ref())
            .optional("Generation", |it| it.generation)
            .optional("Bootstrap node", |it| it.founder.as_ref())
            .column("Term", |it| it.term)
            .optional("Last log", |it| it.last_log_index)
            .optional("Applied", |it| it.applied_index)
            .render(options.rows);
        let members = members(&self.groups, options.rows);
        let mut body = format!("{groups}\nMembers\n{members}");
        if let Some(quorum) = &self.quorum {
            body.push_str(&quorum_lines(quorum));
        }
        if !self.survivals.is_empty() {
            body = body + "\nForced quorums\n" + &forced_quorums(&self.survivals, options.rows);
        }
        if !self.candidates.is_empty() {
            body = body + "\nCandidates\n" + &candidates(&self.candidates, options.rows);
        }
        body
    }
}

fn quorum_lines(quorum: &QuorumView) -> String {
    let mut lines = format!(
        "\nQuorum-loss policy: {}. State: {}\n",
        quorum.without_quorum, quorum.state
    );
    for reason in &quorum.reasons {
        lines = lines + "  " + reason + "\n";
    }
    lines
}

fn members(groups: &[RaftGroup], rows: Rows) -> String {
    let members = groups
        .iter()
        .flat_map(|group| repeat(group).zip(&group.members));
    Columns::of(members)
        .column("Group", |(group, _)| &group.name)
        .column("Member", |(_, it)| format!("{} ({})", it.name, it.id))
        .column("Kind", |(_, it)| &it.kind)
        .column("Vote", |(_, it)| &it.vote)
        .optional("Last heard", |(_, it)| {
            it.last_heard_ms.map(format_duration_ms)
        })
        .optional("Match index", |(_, it)| it.matched_index)
        .render(rows)
}

fn forced_quorums(all: &[Survival], rows: Rows) -> String {
    Columns::of(all)
        .column("Generation", |it| it.generation)
        .column("Bootstrap node", |it| &it.founder)
        .column("Reason", |it| &it.reason)
        .column("By", |it| &it.by)
        .column("Started", |it| date_line(it.at_unix_ms))
        .column("Revision", |it| it.revision)
        .column("Outcome", |it| {
            if it.gave_way {
                "superseded"
            } else {
                "retained"
            }
        })
        .render(rows)
}

fn candidates(all: &[Candidate], rows: Rows) -> String {
    Columns::of(all)
        .column("Candidate", |it| &it.name)
        .column("Revision", |it| it.revision)
        .column("Author", |it| &it.author)
        .column("Committed", |it| date_line(it.at_unix_ms))
        .column("Held by", |it| &it.held_by)
        .column("Generation", |it| &it.lineage)
        .column("Bytes", |it| &it.text_bytes)
        .render(rows)
}
