//! `tandem cluster upgrade …`, and the version check of a commit.

use config::Candidate;
use context::format::refused;
use ops::{ApiError, CallContext, Handler};
use proto::ops::{FinalizeUpgradeRequest, ShowUpgradeRequest, UpgradeMember, UpgradeReply};
use raft::{ControlGroupHandle, FinalizeError, MemberBuild, UpgradeStatus};

use crate::api::Api;
use crate::api::error::proposal_error_to_api_error;
use crate::status::{NodeView, Query};

impl Query for ShowUpgradeRequest {
    async fn answer(self, ctx: &NodeView) -> Result<UpgradeReply, ApiError> {
        Ok(upgrade_reply(&ctx.cluster.control.upgrade_status().await))
    }
}

impl Handler<FinalizeUpgradeRequest> for Api {
    async fn handle(
        &self,
        _: FinalizeUpgradeRequest,
        _: &CallContext,
    ) -> Result<UpgradeReply, ApiError> {
        match self.view.cluster.control.finalize_upgrade().await {
            Ok(status) => Ok(upgrade_reply(&status)),
            Err(error @ FinalizeError::Blocked(_)) => Err(refused(&error.to_string())),
            Err(FinalizeError::Propose(error)) => Err(proposal_error_to_api_error(&error)),
        }
    }
}

fn upgrade_reply(status: &UpgradeStatus) -> UpgradeReply {
    let member = |MemberBuild { name, kind, build }: &MemberBuild| UpgradeMember {
        name: name.to_string(),
        kind: kind.as_str().to_owned(),
        software: build.as_ref().map(|build| build.software_version.clone()),
        oldest_version: build
            .as_ref()
            .map(|build| build.supported_cluster_versions.start().0),
        newest_version: build
            .as_ref()
            .map(|build| build.supported_cluster_versions.end().0),
    };
    UpgradeReply {
        cluster_version: status.cluster_version.0,
        target_version: status.target_version().0,
        can_finalize: status.can_finalize(),
        next_step: status.next_operator_action(),
        members: status.members.iter().map(member).collect(),
        ..UpgradeReply::default()
    }
}

/// Refuses a setting that is newer than the cluster version, because an older build could not start with it.
pub(crate) async fn check_cluster_supports_settings(
    control: &ControlGroupHandle,
    candidate: &Candidate,
) -> Result<(), ApiError> {
    let version = control.state().cluster_version();
    let Some((setting, required)) = candidate.first_setting_newer_than(version) else {
        return Ok(());
    };
    let next = control.upgrade_status().await.next_operator_action();
    Err(refused(&format!(
        "'{setting}' needs cluster version {required}, and the cluster is at {version}; nothing was changed. Next: {}",
        next.as_deref().unwrap_or("commit again")
    )))
}
