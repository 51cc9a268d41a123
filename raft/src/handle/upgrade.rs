//! Raises the cluster version once every member supports a newer one.

use std::ops::RangeInclusive;
use std::time::Duration;

use proto::raft::HelloReply;
use raft_state::ControlCommand;
use types::{ClusterVersion, MemberKind, Name};

use super::ControlGroupHandle;
use crate::error::ProposeError;
use crate::network::send_hello_to_all_members;
use crate::protocol::version::SOFTWARE_VERSION;

const VERSION_QUERY_TIMEOUT: Duration = Duration::from_secs(1);
const LOCAL_APPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// The software version of a member, and the cluster versions that it supports.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct SoftwareBuild {
    /// The member's software version.
    pub software_version: String,
    /// The cluster versions that the member's build supports.
    pub supported_cluster_versions: RangeInclusive<ClusterVersion>,
}

impl SoftwareBuild {
    fn local() -> Self {
        Self {
            software_version: SOFTWARE_VERSION.to_owned(),
            supported_cluster_versions: ClusterVersion::OLDEST_SUPPORTED
                ..=ClusterVersion::NEWEST_SUPPORTED,
        }
    }

    fn from_hello(reply: &HelloReply) -> Self {
        Self {
            software_version: reply.software.clone(),
            supported_cluster_versions: ClusterVersion(reply.oldest_protocol)
                ..=ClusterVersion(reply.protocol),
        }
    }
}

/// A member's name, kind and software build, as listed in an [`UpgradeStatus`].
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct MemberBuild {
    /// The member's name.
    pub name: Name,
    /// Whether the member is a node or a witness.
    pub kind: MemberKind,
    /// The member's build; `None` if the member did not reply.
    pub build: Option<SoftwareBuild>,
}

/// The cluster version and each member's build.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct UpgradeStatus {
    /// The committed cluster version.
    pub cluster_version: ClusterVersion,
    /// All members, by ID.
    pub members: Vec<MemberBuild>,
}

impl UpgradeStatus {
    /// The newest version that any member supports.
    pub fn target_version(&self) -> ClusterVersion {
        let builds = self.members.iter().filter_map(|it| it.build.as_ref());
        let newest = builds.map(|build| *build.supported_cluster_versions.end());
        newest.fold(self.cluster_version, Ord::max)
    }

    /// The operator actions that must precede finalizing the upgrade: one for each member that is not known to support
    /// the target version.
    fn actions_needed_to_finalize(&self) -> Vec<String> {
        let target = self.target_version();
        let blocker = |MemberBuild { name, build, .. }: &MemberBuild| match build {
            Some(build) if build.supported_cluster_versions.contains(&target) => None,
            Some(_) => Some(format!("upgrade member {name}")),
            None => Some(format!(
                "start or remove member {name}, which does not answer"
            )),
        };
        self.members.iter().filter_map(blocker).collect()
    }

    /// Whether every member supports a version above the committed one.
    pub fn can_finalize(&self) -> bool {
        self.target_version() > self.cluster_version && self.actions_needed_to_finalize().is_empty()
    }

    /// The next action for the operator; `None` if no upgrade is in progress.
    pub fn next_operator_action(&self) -> Option<String> {
        let mut steps = self.actions_needed_to_finalize();
        steps.push("run 'tandem cluster upgrade finalize'".to_owned());
        (self.target_version() > self.cluster_version).then(|| steps.join(", then "))
    }
}

/// Why the cluster version was not raised.
#[derive(Debug, thiserror::Error)]
pub enum FinalizeError {
    /// A member is too old or did not answer. Nothing was proposed.
    #[error("cannot finalize the upgrade: first {}", .0.join(" and "))]
    Blocked(Vec<String>),
    /// The control group did not commit the command, or the outcome is unknown.
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

impl ControlGroupHandle {
    /// Queries every member for its build. Earlier replies are not reused, because a member may have been rolled back
    /// since.
    pub async fn upgrade_status(&self) -> UpgradeStatus {
        let local = &self.local;
        let replies = send_hello_to_all_members(
            local,
            &self.transport,
            VERSION_QUERY_TIMEOUT + local.timing.max_member_rtt,
        )
        .await;
        let view = local.member_list.current();
        let members = view.members().iter().map(|member| {
            let reply = replies.iter().find(|it| it.node == u32::from(member.id.0));
            let own = (member.id == local.member.id).then(SoftwareBuild::local);
            MemberBuild {
                name: member.name.clone(),
                kind: member.kind,
                build: own.or_else(|| reply.map(SoftwareBuild::from_hello)),
            }
        });
        UpgradeStatus {
            cluster_version: self.state().cluster_version(),
            members: members.collect(),
        }
    }

    /// Commits the newest cluster version. This is one log entry, and repeating it is safe.
    pub async fn finalize_upgrade(&self) -> Result<UpgradeStatus, FinalizeError> {
        let status = self.upgrade_status().await;
        let cluster_version = status.target_version();
        if cluster_version == status.cluster_version {
            return Ok(status);
        }
        if !status.can_finalize() {
            return Err(FinalizeError::Blocked(status.actions_needed_to_finalize()));
        }
        self.propose(ControlCommand::RaiseClusterVersion(cluster_version))
            .await?;
        let mut committed = self.watch_committed_state();
        let applied = committed.wait_for(|state| state.cluster_version() >= cluster_version);
        // The version is committed even if this member applies it late.
        drop(tokio::time::timeout(LOCAL_APPLY_TIMEOUT, applied).await);
        Ok(UpgradeStatus {
            cluster_version,
            ..status
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn upgrade_status_with(version: u32, newest: [Option<u32>; 2]) -> UpgradeStatus {
        let member = |(name, newest): (&str, Option<u32>)| MemberBuild {
            name: name.into(),
            kind: MemberKind::Node,
            build: newest.map(|protocol| {
                SoftwareBuild::from_hello(&HelloReply {
                    oldest_protocol: version,
                    protocol,
                    ..HelloReply::default()
                })
            }),
        };
        UpgradeStatus {
            cluster_version: ClusterVersion(version),
            members: ["a", "b"].into_iter().zip(newest).map(member).collect(),
        }
    }

    #[test]
    fn outdated_or_unreachable_member_blocks_upgrade_finalization_and_is_named() {
        for (b, step) in [
            (Some(17), "upgrade member b"),
            (None, "start or remove member b"),
        ] {
            let status = upgrade_status_with(17, [Some(18), b]);
            assert!(!status.can_finalize());
            assert!(status.next_operator_action().unwrap().starts_with(step));
        }
        assert!(upgrade_status_with(17, [Some(18); 2]).can_finalize());
        assert_eq!(
            upgrade_status_with(18, [Some(18); 2]).next_operator_action(),
            None
        );
    }
}
