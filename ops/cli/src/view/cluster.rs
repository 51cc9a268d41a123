//! Renders `show cluster`: Raft groups, members, quorum-loss policy, forced quorums and candidate
//! configurations.

use proto::ops::{Candidate, ClusterReply, QuorumView, RaftGroup, RaftMember, Survival};

use crate::render::{Table, date_line, format_duration_ms, or_unknown};
use crate::view::{View, ViewOptions};

impl View for ClusterReply {
    fn body(&self, look: ViewOptions) -> String {
        let titles = [
            "Group",
            "Leader",
            "Generation",
            "Bootstrap node",
            "Term",
            "Last log",
            "Applied",
        ];
        let groups = Table::with_rows(titles, self.groups.iter().map(group_row)).render(look.rows);

        let members = self.groups.iter().flat_map(|group| {
            group
                .members
                .iter()
                .map(move |member| member_row(group, member))
        });
        let titles = [
            "Group",
            "Member",
            "Kind",
            "Vote",
            "Last heard",
            "Match index",
        ];
        let members = Table::with_rows(titles, members).render(look.rows);
        let mut body = format!("{groups}\nMembers\n{members}");
        if let Some(quorum) = &self.quorum {
            body.push_str(&quorum_lines(quorum));
        }
        if !self.survivals.is_empty() {
            let titles = [
                "Generation",
                "Bootstrap node",
                "Reason",
                "By",
                "Started",
                "Revision",
                "Outcome",
            ];
            let rows = self.survivals.iter().map(survival_row);
            let table = Table::with_rows(titles, rows).render(look.rows);
            body = body + "\nForced quorums\n" + &table;
        }
        if !self.candidates.is_empty() {
            let titles = [
                "Candidate",
                "Revision",
                "Author",
                "Committed",
                "Held by",
                "Generation",
                "Bytes",
            ];
            let rows = self.candidates.iter().map(candidate_row);
            let table = Table::with_rows(titles, rows).render(look.rows);
            body = body + "\nCandidates\n" + &table;
        }
        body
    }
}

fn group_row(group: &RaftGroup) -> [String; 7] {
    [
        group.name.clone(),
        or_unknown(group.leader.as_ref()),
        or_unknown(group.generation),
        or_unknown(group.founder.as_ref()),
        group.term.to_string(),
        or_unknown(group.last_log_index),
        or_unknown(group.applied_index),
    ]
}

fn member_row(group: &RaftGroup, member: &RaftMember) -> [String; 6] {
    [
        group.name.clone(),
        format!("{} ({})", member.name, member.id),
        member.kind.clone(),
        member.vote.clone(),
        or_unknown(member.last_heard_ms.map(format_duration_ms)),
        or_unknown(member.matched_index),
    ]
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

fn survival_row(forced_quorum: &Survival) -> [String; 7] {
    let outcome = if forced_quorum.gave_way {
        "superseded"
    } else {
        "retained"
    };
    [
        forced_quorum.generation.to_string(),
        forced_quorum.founder.clone(),
        forced_quorum.reason.clone(),
        forced_quorum.by.clone(),
        date_line(forced_quorum.at_unix_ms),
        forced_quorum.revision.to_string(),
        outcome.to_owned(),
    ]
}

fn candidate_row(candidate: &Candidate) -> [String; 7] {
    [
        candidate.name.clone(),
        candidate.revision.to_string(),
        candidate.author.clone(),
        date_line(candidate.at_unix_ms),
        candidate.held_by.clone(),
        candidate.lineage.clone(),
        candidate.text_bytes.clone(),
    ]
}
