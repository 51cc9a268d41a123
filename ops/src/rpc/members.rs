//! The `Members` gRPC service: join tokens, member removal, certificates and upgrades.

use std::time::Duration;

use proto::HasReplyHeader;
use proto::ops::members_server::Members;
use proto::ops::{
    FinalizeUpgradeRequest, InvitationReply, InviteRequest, MembersReply, RemoveRequest,
    RemovedReply, ReplaceRequest, RevokeRequest, RevokedReply, RotateRequest, RotatedReply,
    ShowMembersRequest, ShowUpgradeRequest, UpgradeReply,
};
use tonic::{Request, Response, Status};
use types::MAX_TOKEN_TTL;

use super::error;
use crate::auth::audit::audit_request;
use crate::backend::members::{MembersPort, Removal};
use crate::backend::ports::{ApiError, ReplyFuture};
use crate::backend::slot::NodeSlot;

/// Timeout of a membership change, which takes several consecutive rounds of consensus.
const TIMEOUT: Duration = Duration::from_secs(25);

/// Implements the `Members` service.
pub(crate) struct MembersApi {
    pub(crate) slot: NodeSlot,
}

impl MembersApi {
    fn port(&self) -> Result<&dyn MembersPort, Status> {
        self.slot.node()?.members_port().ok_or_else(|| {
            Status::unimplemented("this process does not provide the membership service")
        })
    }

    async fn await_query<T: HasReplyHeader>(
        &self,
        call: ReplyFuture<'_, T>,
    ) -> Result<Response<T>, Status> {
        let late = |_| ApiError::TimedOut {
            part: "cluster",
            waited: TIMEOUT,
        };
        let answered = tokio::time::timeout(TIMEOUT, call).await;
        self.reply(answered.map_err(late).flatten())
    }

    /// Awaits a mutating call. A timeout gives `OutcomeUnknown`, because the change may still complete.
    async fn await_mutation<T: HasReplyHeader>(
        &self,
        call: ReplyFuture<'_, T>,
    ) -> Result<Response<T>, Status> {
        let late = |_| ApiError::OutcomeUnknown {
            reason: format!("the cluster did not answer within {TIMEOUT:?}"),
        };
        let answered = tokio::time::timeout(TIMEOUT, call).await;
        self.reply(answered.map_err(late).flatten())
    }

    fn reply<T: HasReplyHeader>(
        &self,
        answered: Result<T, ApiError>,
    ) -> Result<Response<T>, Status> {
        let mut reply = answered.map_err(|error| error::status(&error))?;
        reply.set_stamp(self.slot.node()?.header().stamp());
        Ok(Response::new(reply))
    }
}

#[tonic::async_trait]
impl Members for MembersApi {
    async fn invite(
        &self,
        request: Request<InviteRequest>,
    ) -> Result<Response<InvitationReply>, Status> {
        audit_request(&request)?;
        let InviteRequest { kind, life_s } = request.into_inner();
        let incarnation = token_ttl(life_s)?;
        self.await_mutation(self.port()?.invite(kind, incarnation))
            .await
    }

    async fn replace(
        &self,
        request: Request<ReplaceRequest>,
    ) -> Result<Response<InvitationReply>, Status> {
        audit_request(&request)?;
        let ReplaceRequest {
            name,
            life_s,
            force,
        } = request.into_inner();
        let (leaving, incarnation) = (Removal { name, force }, token_ttl(life_s)?);
        self.await_mutation(self.port()?.replace(leaving, incarnation))
            .await
    }

    async fn revoke(
        &self,
        request: Request<RevokeRequest>,
    ) -> Result<Response<RevokedReply>, Status> {
        audit_request(&request)?;
        let RevokeRequest { ids } = request.into_inner();
        self.await_mutation(self.port()?.revoke(ids)).await
    }

    async fn remove(
        &self,
        request: Request<RemoveRequest>,
    ) -> Result<Response<RemovedReply>, Status> {
        let by = audit_request(&request)?;
        let RemoveRequest { name, force } = request.into_inner();
        self.await_mutation(self.port()?.remove(Removal { name, force }, by))
            .await
    }

    async fn rotate(
        &self,
        request: Request<RotateRequest>,
    ) -> Result<Response<RotatedReply>, Status> {
        audit_request(&request)?;
        self.await_mutation(self.port()?.rotate()).await
    }

    async fn show_upgrade(
        &self,
        _: Request<ShowUpgradeRequest>,
    ) -> Result<Response<UpgradeReply>, Status> {
        self.await_query(self.port()?.upgrade_status()).await
    }

    async fn finalize_upgrade(
        &self,
        request: Request<FinalizeUpgradeRequest>,
    ) -> Result<Response<UpgradeReply>, Status> {
        audit_request(&request)?;
        self.await_mutation(self.port()?.finalize_upgrade()).await
    }

    async fn show_members(
        &self,
        _: Request<ShowMembersRequest>,
    ) -> Result<Response<MembersReply>, Status> {
        self.await_query(self.port()?.members()).await
    }
}

/// Validates the TTL of a join token, given in seconds.
fn token_ttl(seconds: u64) -> Result<Duration, Status> {
    let life = Duration::from_secs(seconds);
    if life.is_zero() || life > MAX_TOKEN_TTL {
        return Err(error::invalid(&format!(
            "the token TTL must be 1 to {} seconds, not {seconds}",
            MAX_TOKEN_TTL.as_secs()
        )));
    }
    Ok(life)
}
