//! `tandem request cluster force-quorum` and `unfreeze`, with their safety checks.

use std::time::Duration;

use ha::quorum_policy::QuorumDecision;
use ha::verdict::Quorum;
use ops::{ApiError, CallContext, Handler};
use proto::ops::{LineageReply, SurviveClusterRequest, ThawClusterRequest};
use raft_state::ForcedQuorumReason;
use types::Name;

use crate::api::Api;
use crate::health::HealthSnapshot;
use crate::quorum::QuorumStatus;
use crate::status::NodeView;
use crate::status::quorum::{describe_missing_log_entries, has_quorum, unreachable_witness};

/// Maximum wait, after a forced quorum, for both Raft groups to have a leader and for the status to show that.
const LEADER_WAIT_TIMEOUT: Duration = Duration::from_secs(2);

/// How an operator recovers from a lost quorum.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum QuorumRecovery {
    /// Force a quorum, provided that the peer is unreachable on all paths.
    ForceQuorum,
    /// Force a quorum even if the peer is reachable.
    ForceQuorumDespitePeer,
    /// Force a quorum on a node that refuses commits under the `freeze` policy. The operator confirms the peer is off.
    Unfreeze,
}

impl Handler<SurviveClusterRequest> for Api {
    async fn handle(
        &self,
        request: SurviveClusterRequest,
        call: &CallContext,
    ) -> Result<LineageReply, ApiError> {
        let recovery = if request.force {
            QuorumRecovery::ForceQuorumDespitePeer
        } else {
            QuorumRecovery::ForceQuorum
        };
        force_quorum(self, recovery, call.caller.to_string()).await
    }
}

impl Handler<ThawClusterRequest> for Api {
    async fn handle(
        &self,
        _: ThawClusterRequest,
        call: &CallContext,
    ) -> Result<LineageReply, ApiError> {
        force_quorum(self, QuorumRecovery::Unfreeze, call.caller.to_string()).await
    }
}

/// Forces quorum on this node, unless a safety check fails that the operator has not overridden.
async fn force_quorum(
    ctx: &Api,
    request: QuorumRecovery,
    by: String,
) -> Result<LineageReply, ApiError> {
    let reason = check_force_quorum(&ctx.view, request)?;
    let mut verdict = ctx.view.health.clone();
    verdict.mark_unchanged();
    let cluster_generation = ctx.view.cluster.control.force_quorum(reason, by).await;
    let cluster_generation = cluster_generation.map_err(ApiError::refused)?;
    // Wait for the status to update, so that the next query shows the result.
    let is_settled = |verdict: &HealthSnapshot| {
        let pair = verdict.pair.as_ref();
        pair.is_some_and(|pair| [&pair.local.control, &pair.local.state] == [&Quorum::Ok; 2])
    };
    let settles = async {
        let _closed = verdict.changed().await;
        drop(verdict.wait_for(is_settled).await);
        let has_resumed =
            |view: &Option<QuorumStatus>| view.as_ref().is_none_or(|view| !view.is_stalled());
        drop(ctx.view.quorum.clone().wait_for(has_resumed).await);
    };
    let _or_later = tokio::time::timeout(LEADER_WAIT_TIMEOUT, settles).await;
    Ok(LineageReply {
        generation: cluster_generation.generation,
        founder: ctx.view.identity.name(cluster_generation.bootstrap_node),
        config_revision: ctx.view.cluster.control.state().revision().0,
        ..LineageReply::default()
    })
}

fn check_force_quorum(
    ctx: &NodeView,
    request: QuorumRecovery,
) -> Result<ForcedQuorumReason, ApiError> {
    let Some(view) = ctx.quorum.cloned() else {
        return check_recovery_without_peer(ctx, request);
    };
    let discards_peer_commits =
        request != QuorumRecovery::Unfreeze && ctx.cluster.control.has_peer_lost_newer_commits();
    if has_quorum(ctx) && !discards_peer_commits {
        return Err(if request == QuorumRecovery::Unfreeze {
            ApiError::refused("this node is not frozen: the control group has a quorum")
        } else {
            ApiError::refused(raft::ForceQuorumError::HasQuorum)
        });
    }
    let peer_seen: Vec<_> = view
        .links_with_peer_contact
        .iter()
        .map(Name::as_str)
        .collect();
    let peer_seen =
        (!peer_seen.is_empty()).then(|| format!("the peer is heard on {}", peer_seen.join(", ")));
    let majority = overridden_commits_warning(ctx);
    let is_on = peer_seen.is_some();
    let lost = discards_peer_commits.then(|| {
        "the other node forced a quorum and then lost its store: its commits since then are lost permanently, \
         unless its data directory is restored from a backup"
            .to_owned()
    });
    match (request, lost.or(peer_seen).or(majority)) {
        (QuorumRecovery::ForceQuorumDespitePeer, _) | (QuorumRecovery::ForceQuorum, None) => {
            Ok(ForcedQuorumReason::Operator)
        }
        (QuorumRecovery::ForceQuorum, Some(reason)) => Err(ApiError::NeedsForce { reason }),
        (QuorumRecovery::Unfreeze, Some(peer_seen)) if is_on => Err(ApiError::refused(format!(
            "{peer_seen}: it is still running"
        ))),
        (QuorumRecovery::Unfreeze, Some(majority)) => Err(ApiError::refused(format!(
            "{majority}. If you are sure that the others are down, run 'tandem request cluster force-quorum \
                 --force'"
        ))),
        (QuorumRecovery::Unfreeze, None) => match &view.verdict {
            QuorumDecision::Frozen => Ok(ForcedQuorumReason::Unfreeze),
            other @ (QuorumDecision::HasQuorum
            | QuorumDecision::Waiting(_)
            | QuorumDecision::Forcing) => Err(ApiError::refused(format!(
                "this node is not frozen: it is {other}. If the other node is down, run 'tandem request cluster \
                     force-quorum'"
            ))),
        },
    }
}

/// Checks whether quorum may be forced on a single-node router, whose only other member can be a witness.
fn check_recovery_without_peer(
    ctx: &NodeView,
    request: QuorumRecovery,
) -> Result<ForcedQuorumReason, ApiError> {
    let (members, _) = ctx.cluster.control.member_list();
    let has_others = members.iter().any(|member| member.id != ctx.identity.id);
    let refused = |reason: &str| Err(ApiError::refused(reason));
    match request {
        QuorumRecovery::ForceQuorum | QuorumRecovery::ForceQuorumDespitePeer if has_others => {
            Ok(ForcedQuorumReason::Operator)
        }
        QuorumRecovery::ForceQuorum | QuorumRecovery::ForceQuorumDespitePeer => {
            refused("cannot force quorum: this node is the only member")
        }
        QuorumRecovery::Unfreeze => refused("cannot unfreeze: a single-node router never freezes"),
    }
}

/// A warning about other members' commits that a forced quorum could override, or `None` if there are none.
fn overridden_commits_warning(ctx: &NodeView) -> Option<String> {
    let majority = unreachable_witness(ctx).map(|witness| {
        format!(
            "the witness ({witness}) does not answer either: it and the other node may still have a quorum, and \
             their commits would become candidates"
        )
    });
    let behind = ctx.cluster.control.member_with_newer_log();
    let behind = behind.map(|ahead_member| {
        let lacks = describe_missing_log_entries(ctx, ahead_member);
        format!("{lacks}: the missing configuration would become a candidate")
    });
    majority.or(behind)
}
