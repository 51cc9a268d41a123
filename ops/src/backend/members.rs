//! The backend of the `Members` service.

use std::time::Duration;

use proto::ops::{
    InvitationReply, MembersReply, RemovedReply, RevokedReply, RotatedReply, UpgradeReply,
};

use super::ports::Answer;

/// Cluster membership operations, as implemented by the node.
pub trait MembersPort: Send + Sync {
    /// A token for one more machine of that kind.
    fn invite(&self, kind: String, life: Duration) -> Answer<'_, InvitationReply>;
    /// A token for the machine that takes the place of that member.
    fn replace(&self, leaving: Removal, life: Duration) -> Answer<'_, InvitationReply>;
    /// Makes the open tokens with these ids worthless; all of them if there is none.
    fn revoke(&self, ids: Vec<String>) -> Answer<'_, RevokedReply>;
    /// Lets a member go, in the name of `by`.
    fn remove(&self, removal: Removal, by: String) -> Answer<'_, RemovedReply>;
    /// Renews this node's certificate.
    fn rotate(&self) -> Answer<'_, RotatedReply>;
    /// Everybody.
    fn members(&self) -> Answer<'_, MembersReply>;

    /// The cluster version and the versions that each member supports.
    fn upgrade_status(&self) -> Answer<'_, UpgradeReply>;

    /// Raises the cluster version.
    fn finalize_upgrade(&self) -> Answer<'_, UpgradeReply>;
}

/// The member to remove or replace.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Removal {
    /// Its name.
    pub name: String,
    /// Although it is the active router.
    pub force: bool,
}
