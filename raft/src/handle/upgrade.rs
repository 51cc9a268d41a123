//! Raises the cluster version once every member supports a newer one.

use std::ops::RangeInclusive;
use std::time::Duration;

use proto::raft::HelloReply;
use raft_state::ControlCommand;
use types::{ClusterVersion, MemberKind, Name};

use super::Control;
use crate::error::ProposeError;
use crate::network::hello;
use crate::protocol::version::SOFTWARE;

/// Time for a member to report its versions.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for a follower to apply a committed command.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// The build that a member runs.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Build {
    /// Its software version.
    pub software: String,
    /// The cluster versions that it supports.
    pub versions: RangeInclusive<ClusterVersion>,
}

impl Build {
    fn local() -> Self {
        Self {
            software: SOFTWARE.to_owned(),
            versions: ClusterVersion::OLDEST..=ClusterVersion::NEWEST,
        }
    }

    fn of(reply: &HelloReply) -> Self {
        let oldest = match reply.oldest_protocol {
            0 => reply.protocol,
            oldest => oldest,
        };
        Self {
            software: reply.software.clone(),
            versions: ClusterVersion(oldest)..=ClusterVersion(reply.protocol),
        }
    }
}

/// One member in an [`UpgradeStatus`].
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct MemberBuild {
    /// The member's name.
    pub name: Name,
    /// Whether the member is a node or a witness.
    pub kind: MemberKind,
    /// The member's build; `None` if the member did not reply.
    pub build: Option<Build>,
}

/// The cluster version and each member's build.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct UpgradeStatus {
    /// The committed cluster version.
    pub version: ClusterVersion,
    /// All members, by ID.
    pub members: Vec<MemberBuild>,
}

impl UpgradeStatus {
    /// The newest version that any member supports.
    pub fn target(&self) -> ClusterVersion {
        let builds = self.members.iter().filter_map(|it| it.build.as_ref());
        let newest = builds.map(|build| *build.versions.end());
        newest.fold(self.version, Ord::max)
    }

    /// The operator action for each member that is not known to support the target version.
    fn blockers(&self) -> Vec<String> {
        let target = self.target();
        let blocker = |MemberBuild { name, build, .. }: &MemberBuild| match build {
            Some(build) if build.versions.contains(&target) => None,
            Some(_) => Some(format!("upgrade member {name}")),
            None => Some(format!(
                "start or remove member {name}, which does not answer"
            )),
        };
        self.members.iter().filter_map(blocker).collect()
    }

    /// Whether every member supports a version above the committed one.
    pub fn can_finalize(&self) -> bool {
        self.target() > self.version && self.blockers().is_empty()
    }

    /// The next action for the operator; `None` if no upgrade is in progress.
    pub fn next_step(&self) -> Option<String> {
        let mut steps = self.blockers();
        steps.push("run 'tandem cluster upgrade finalize'".to_owned());
        (self.target() > self.version).then(|| steps.join(", then "))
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

impl Control {
    /// Queries every member for its build. Earlier replies are not reused, because a member may have been rolled back
    /// since.
    pub async fn upgrade_status(&self) -> UpgradeStatus {
        let local = &self.local;
        let replies = hello(local, &self.peers, QUERY_TIMEOUT + local.timing.rtt).await;
        let view = local.roster.current();
        let members = view.members().iter().map(|member| {
            let reply = replies.iter().find(|it| it.node == u32::from(member.id.0));
            let own = (member.id == local.member.id).then(Build::local);
            MemberBuild {
                name: member.name.clone(),
                kind: member.kind,
                build: own.or_else(|| reply.map(Build::of)),
            }
        });
        UpgradeStatus {
            version: self.state().cluster_version(),
            members: members.collect(),
        }
    }

    /// Commits the newest cluster version. This is one log entry, and repeating it is safe.
    pub async fn finalize_upgrade(&self) -> Result<UpgradeStatus, FinalizeError> {
        let status = self.upgrade_status().await;
        let version = status.target();
        if version == status.version {
            return Ok(status);
        }
        if !status.can_finalize() {
            return Err(FinalizeError::Blocked(status.blockers()));
        }
        self.propose(ControlCommand::RaiseClusterVersion(version))
            .await?;
        let mut committed = self.watch();
        let applied = committed.wait_for(|state| state.cluster_version() >= version);
        // The version is committed even if this member applies it late.
        drop(tokio::time::timeout(APPLY_TIMEOUT, applied).await);
        Ok(UpgradeStatus { version, ..status })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(version: u32, newest: [Option<u32>; 2]) -> UpgradeStatus {
        let member = |(name, newest): (&str, Option<u32>)| MemberBuild {
            name: name.into(),
            kind: MemberKind::Node,
            build: newest.map(|protocol| {
                Build::of(&HelloReply {
                    protocol,
                    ..HelloReply::default()
                })
            }),
        };
        UpgradeStatus {
            version: ClusterVersion(version),
            members: ["a", "b"].into_iter().zip(newest).map(member).collect(),
        }
    }

    #[test]
    fn outdated_or_unreachable_member_blocks_upgrade_finalization_and_is_named() {
        for (b, step) in [
            (Some(13), "upgrade member b"),
            (None, "start or remove member b"),
        ] {
            let status = status(13, [Some(14), b]);
            assert!(!status.can_finalize());
            assert!(status.next_step().unwrap().starts_with(step));
        }
        assert!(status(13, [Some(14); 2]).can_finalize());
        assert_eq!(status(14, [Some(14); 2]).next_step(), None);
    }
}
