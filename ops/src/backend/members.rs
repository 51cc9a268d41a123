//! The backend of the `Members` service.

use std::time::Duration;

use proto::ops::{
    InvitationReply, MembersReply, RemovedReply, RevokedReply, RotatedReply, UpgradeReply,
};

use super::ports::ReplyFuture;

/// Cluster membership operations, as implemented by the node.
pub trait MembersPort: Send + Sync {
    /// Creates a join token for one new member of `kind`, valid for `ttl`.
    fn invite(&self, kind: String, ttl: Duration) -> ReplyFuture<'_, InvitationReply>;
    /// Creates a join token for the replacement of the member `leaving`, valid for `ttl`.
    fn replace(&self, leaving: Removal, ttl: Duration) -> ReplyFuture<'_, InvitationReply>;
    /// Revokes the unused join tokens `ids`, or all of them if `ids` is empty.
    fn revoke(&self, ids: Vec<String>) -> ReplyFuture<'_, RevokedReply>;
    /// Removes a member from the cluster on behalf of the user `by`.
    fn remove(&self, removal: Removal, by: String) -> ReplyFuture<'_, RemovedReply>;
    /// Renews this node's certificate.
    fn rotate(&self) -> ReplyFuture<'_, RotatedReply>;
    /// Lists all cluster members.
    fn members(&self) -> ReplyFuture<'_, MembersReply>;

    /// The cluster version and the versions that each member supports.
    fn upgrade_status(&self) -> ReplyFuture<'_, UpgradeReply>;

    /// Raises the cluster version.
    fn finalize_upgrade(&self) -> ReplyFuture<'_, UpgradeReply>;
}

/// The member to remove or replace.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Removal {
    /// The member's name.
    pub name: String,
    /// Whether to proceed even if the member is the active router.
    pub force: bool,
}
