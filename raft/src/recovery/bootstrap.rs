//! Bootstraps the control group or joins the existing one, and reports what the member is waiting
//! for.

use std::time::Duration;

use proto::raft::HelloReply;
use raft_state::{ControlCommand, ControlLineage};
use types::{ClusterVersion, Edition};

use super::data_loss::DataLossReporter;
use crate::consensus::instance::Running;
use crate::consensus::propose::Proposer;
use crate::consensus::voters::{QUERY_TIMEOUT, ask_in, found};
use crate::group::ControlGroup;
use crate::network::hello;
use crate::peers::local::Local;

/// Between two tries to take part.
pub(crate) const RETRY: Duration = Duration::from_millis(50);

/// Returns when this member's vote counts in the control group. `founding`: it is the one to begin it. `keeps`: it has kept
/// something of an earlier lineage.
pub(crate) async fn take_part(
    control: &Proposer<ControlGroup>,
    running: Running<ControlGroup>,
    (founding, keeps): (bool, bool),
) {
    let local = &control.local;
    let mut said = false;
    let mut reporter = DataLossReporter::new(local, keeps);
    while !running.is_voter() && running.fatal().is_none() {
        let answers = hello(local, &control.peers, QUERY_TIMEOUT).await;
        let lacks = (!running.is_formed())
            .then(|| reporter.hear(local, &answers))
            .flatten();
        *local.awaits.lock() = Some(lacks.unwrap_or_else(|| awaited(local, &answers)));
        if answers.iter().any(|answer| answer.control_formed) {
            // Cancel safe: a question that nobody waits for any more may be answered all the same.
            tokio::select! {
                biased;
                () = running.becomes_voter() => {}
                () = ask_in(control, &running) => {}
            }
        } else if founding && !running.is_formed() && may_found(local, answers.len()) {
            let founded = found(&running).await;
            tracing::info!(founded, "bootstrapping the control group");
            if founded {
                set_initial_version(control, &answers).await;
            }
        } else if !running.is_formed() && !said {
            said = true;
            tracing::info!("{}", awaited(local, &answers));
        }
        tokio::time::sleep(RETRY).await;
    }
    *local.awaits.lock() = None;
}

/// Only one member founds, and only when most of the members have said that there is nothing to join:
/// a node with an empty disk must not found a second cluster beside the one that it has forgotten. Where node.toml
/// has a list that was agreed on, there was one, and whoever is silent may have it still: then all must say so. And who
/// has held something itself never founds: what was agreed on is not given up without a person's word.
pub(crate) fn may_found(local: &Local, answers: usize) -> bool {
    let view = local.roster.now();
    let members = view.members().len();
    let needed = if view.edition() == Edition::default() {
        members / 2 + 1
    } else {
        members
    };
    view.founder() == Some(local.me.id) && !local.had_content && answers + 1 >= needed
}

/// What is missing before this member takes part, in an operator's words.
pub(crate) fn awaited(local: &Local, answers: &[HelloReply]) -> String {
    let inside = answers.iter().filter(|answer| answer.control_formed);
    let has_left = |answer: &HelloReply| {
        let lineage = ControlLineage::from_wire(answer.control_lineage);
        lineage.is_some_and(|lineage| local.has_left(lineage))
    };
    let (left, inside): (Vec<_>, Vec<_>) = inside.partition(|answer| has_left(answer));
    if let ([there, ..], []) = (left.as_slice(), inside.as_slice()) {
        return format!(
            "this member left the cluster generation of {} for a node that forced quorum and \
             is now unreachable: start that node, or run 'tandem request cluster \
             force-quorum' on the reachable node",
            there.name
        );
    }
    let inside: Vec<_> = inside.iter().map(|answer| answer.name.as_str()).collect();
    if !inside.is_empty() {
        return format!(
            "waiting to be added by {}: this takes seconds if there is a quorum without this \
             member; check with 'tandem show ha' there",
            inside.join(" and ")
        );
    }
    match local.founder().filter(|_| !local.had_content) {
        Some(founder) if founder == local.me.id => {
            "there is no cluster yet: this member bootstraps it once a majority of members \
             answers"
                .to_owned()
        }
        Some(founder) => format!(
            "there is no cluster yet: waiting for {}, the only member that can bootstrap it",
            local.name_of(founder)
        ),
        None => {
            "no reachable member is in a cluster or may bootstrap one: waiting for a member of \
         the existing cluster"
                .to_owned()
        }
    }
}

/// Starts a new cluster at the newest version that this member and those who sent `answers` support.
async fn set_initial_version(control: &Proposer<ControlGroup>, answers: &[HelloReply]) {
    let newest = answers.iter().map(|answer| ClusterVersion(answer.protocol));
    let version = newest.fold(ClusterVersion::NEWEST, Ord::min);
    if version > ClusterVersion::default()
        && let Err(error) = control
            .propose(&ControlCommand::RaiseClusterVersion(version))
            .await
    {
        tracing::warn!(%error, "cannot set the cluster version; run 'tandem cluster upgrade finalize'");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::NodeId;

    use crate::peers::local::tests::pair_with_witness;

    #[test]
    fn who_has_left_a_lineage_waits_for_the_other_one() {
        let a = pair_with_witness(NodeId(1));
        let lineage = ControlLineage::first(NodeId(2));
        let there = HelloReply {
            name: "b".to_owned(),
            control_formed: true,
            control_lineage: lineage.wire(),
            ..HelloReply::default()
        };
        assert!(awaited(&a, std::slice::from_ref(&there)).contains("to be added by b"));
        a.leaves(lineage);
        assert!(awaited(&a, &[there]).contains("left the cluster generation of b"));
    }

    #[test]
    fn who_waits_for_a_cluster_says_for_whom() {
        let [mut a, b] = [NodeId(1), NodeId(2)].map(pair_with_witness);
        let founder = a.name_of(a.me.id);
        let for_founder = format!("waiting for {founder}, the only member that can bootstrap it");
        assert!(awaited(&b, &[]).contains(&for_founder));
        assert!(awaited(&a, &[]).contains("this member bootstraps it"));
        a.had_content = true;
        assert!(awaited(&a, &[]).contains("or may bootstrap one"));
        let inside = HelloReply {
            control_formed: true,
            name: "b".to_owned(),
            ..HelloReply::default()
        };
        assert!(awaited(&a, &[inside]).contains("added by b:"));
    }
}
