//! `tandem request cluster force-quorum` and `unfreeze`, with their safety checks.

use std::time::Duration;

use ha::verdict::Quorum;
use ops::{ApiError, QuorumRecovery};
use proto::ops::LineageReply;
use raft_state::SurvivalReason;
use types::Name;

use crate::api::Api;
use crate::health::Verdict;
use crate::quorum::View;
use crate::status::NodeView;
use crate::status::quorum::{describe_missing_entries, has_quorum, silent_witness};

/// For both groups to have a leader again, and for the next look at them.
const SETTLING: Duration = Duration::from_secs(2);

/// Goes on alone, unless something speaks against it that the operator has not overruled.
pub(crate) async fn force_quorum(
    ctx: &Api,
    order: QuorumRecovery,
    by: String,
) -> Result<LineageReply, ApiError> {
    let reason = check_recovery(&ctx.view, order)?;
    let refused = |error: raft::ForceQuorumError| ApiError::Refused {
        reason: error.to_string(),
    };
    let mut verdict = ctx.view.verdict.clone();
    verdict.mark_unchanged();
    let lineage = ctx.view.cluster.control.survive(reason, by).await;
    let lineage = lineage.map_err(refused)?;
    // Whoever looks next sees what has come of it, not what was wrong before.
    let is_settled = |verdict: &Verdict| {
        let pair = verdict.pair.as_ref();
        pair.is_some_and(|pair| [&pair.here.control, &pair.here.state] == [&Quorum::Ok; 2])
    };
    let settles = async {
        drop(verdict.changed().await);
        drop(verdict.wait_for(is_settled).await);
        let goes_on = |view: &Option<View>| view.as_ref().is_none_or(|view| !view.stands_still());
        drop(ctx.view.survivor.clone().wait_for(goes_on).await);
    };
    let _or_later = tokio::time::timeout(SETTLING, settles).await;
    Ok(LineageReply {
        generation: lineage.generation,
        founder: ctx.view.site.name(lineage.founder),
        config_revision: ctx.view.cluster.control.state().revision().0,
        ..LineageReply::default()
    })
}

fn check_recovery(ctx: &NodeView, order: QuorumRecovery) -> Result<SurvivalReason, ApiError> {
    let Some(view) = ctx.survivor.borrow().clone() else {
        return check_recovery_without_peer(ctx, order);
    };
    let gives_up = order != QuorumRecovery::Thaw && ctx.cluster.control.is_outdone();
    if has_quorum(ctx) && !gives_up {
        let reason = match order {
            QuorumRecovery::Survive | QuorumRecovery::SurviveForced => {
                raft::ForceQuorumError::HasQuorum.to_string()
            }
            QuorumRecovery::Thaw => {
                "this node is not frozen: the control group has a quorum".to_owned()
            }
        };
        return Err(ApiError::Refused { reason });
    }
    let heard: Vec<_> = view.heard_on.iter().map(Name::as_str).collect();
    let heard = (!heard.is_empty()).then(|| format!("the peer is heard on {}", heard.join(", ")));
    let majority = commits_at_risk(ctx);
    let is_on = heard.is_some();
    let lost = gives_up.then(|| {
        "the other node forced a quorum and then lost its store: its commits since then are lost permanently, \
         unless its data directory is restored from a backup"
            .to_owned()
    });
    match (order, lost.or(heard).or(majority)) {
        (QuorumRecovery::SurviveForced, _) | (QuorumRecovery::Survive, None) => {
            Ok(SurvivalReason::Operator)
        }
        (QuorumRecovery::Survive, Some(reason)) => Err(ApiError::NeedsForce { reason }),
        (QuorumRecovery::Thaw, Some(heard)) if is_on => Err(ApiError::Refused {
            reason: format!("{heard}: it is still running"),
        }),
        (QuorumRecovery::Thaw, Some(majority)) => Err(ApiError::Refused {
            reason: format!(
                "{majority}. If you are sure that the others are down, run 'tandem request cluster force-quorum \
                 --force'"
            ),
        }),
        (QuorumRecovery::Thaw, None) => match &view.verdict {
            ha::survivor::Verdict::Frozen => Ok(SurvivalReason::Thaw),
            other @ (ha::survivor::Verdict::Settled
            | ha::survivor::Verdict::Waiting(_)
            | ha::survivor::Verdict::Surviving) => Err(ApiError::Refused {
                reason: format!(
                    "this node is not frozen: it is {other}. If the other node is down, run 'tandem request cluster \
                     force-quorum'"
                ),
            }),
        },
    }
}

/// There is no other node that could be heard anywhere; perhaps a witness.
fn check_recovery_without_peer(
    ctx: &NodeView,
    order: QuorumRecovery,
) -> Result<SurvivalReason, ApiError> {
    let (members, _) = ctx.cluster.control.roster();
    let has_others = members.iter().any(|member| member.id != ctx.site.id);
    let refused = |reason: &str| {
        Err(ApiError::Refused {
            reason: reason.to_owned(),
        })
    };
    match order {
        QuorumRecovery::Survive | QuorumRecovery::SurviveForced if has_others => {
            Ok(SurvivalReason::Operator)
        }
        QuorumRecovery::Survive | QuorumRecovery::SurviveForced => {
            refused("cannot force quorum: this node is the only member")
        }
        QuorumRecovery::Thaw => refused("cannot unfreeze: a single-node router never freezes"),
    }
}

/// Describes the commits of other members that a forced quorum would override.
fn commits_at_risk(ctx: &NodeView) -> Option<String> {
    let majority = silent_witness(ctx).map(|witness| {
        format!(
            "the witness ({witness}) does not answer either: it and the other node may still have a quorum, and \
             their commits would become candidates"
        )
    });
    let behind = ctx.cluster.control.knows_more();
    let behind = behind.map(|knowing| {
        let lacks = describe_missing_entries(ctx, knowing);
        format!("{lacks}: the missing configuration would become a candidate")
    });
    majority.or(behind)
}
