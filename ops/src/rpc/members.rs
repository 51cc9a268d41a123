//! The `Members` gRPC service: join tokens, member removal, certificates and upgrades.

use std::time::Duration;

use proto::Stamped;
use proto::ops::members_server::Members;
use proto::ops::{
    FinalizeUpgradeRequest, InvitationReply, InviteRequest, MembersReply, RemoveRequest,
    RemovedReply, ReplaceRequest, RevokeRequest, RevokedReply, RotateRequest, RotatedReply,
    ShowMembersRequest, ShowUpgradeRequest, UpgradeReply,
};
use tonic::{Request, Response, Status};
use types::MAX_TOKEN_LIFE;

use super::error;
use crate::auth::audit::order;
use crate::backend::members::{MembersPort, Removal};
use crate::backend::ports::{Answer, ApiError};
use crate::backend::slot::NodeSlot;

/// Longest that a change of members may take: several agreements, one after the other.
const TIMEOUT: Duration = Duration::from_secs(25);

/// Implements the `Members` service.
pub(crate) struct MembersApi {
    pub(crate) place: NodeSlot,
}

impl MembersApi {
    fn port(&self) -> Result<&dyn MembersPort, Status> {
        self.place.node()?.members_port().ok_or_else(|| {
            Status::unimplemented("this process does not provide the membership service")
        })
    }

    async fn answer<T: Stamped>(&self, asked: Answer<'_, T>) -> Result<Response<T>, Status> {
        let late = |_| ApiError::Late {
            part: "cluster",
            waited: TIMEOUT,
        };
        let answered = tokio::time::timeout(TIMEOUT, asked).await;
        self.reply(answered.map_err(late).flatten())
    }

    /// The answer to an order: too late is not too little.
    async fn follow<T: Stamped>(&self, order: Answer<'_, T>) -> Result<Response<T>, Status> {
        let late = |_| ApiError::OutcomeUnknown {
            reason: format!("the cluster did not answer within {TIMEOUT:?}"),
        };
        let answered = tokio::time::timeout(TIMEOUT, order).await;
        self.reply(answered.map_err(late).flatten())
    }

    fn reply<T: Stamped>(&self, answered: Result<T, ApiError>) -> Result<Response<T>, Status> {
        let mut reply = answered.map_err(|error| error::status(&error))?;
        reply.set_stamp(self.place.node()?.header().stamp());
        Ok(Response::new(reply))
    }
}

#[tonic::async_trait]
impl Members for MembersApi {
    async fn invite(
        &self,
        request: Request<InviteRequest>,
    ) -> Result<Response<InvitationReply>, Status> {
        order(&request)?;
        let InviteRequest { kind, life_s } = request.into_inner();
        let life = life(life_s)?;
        self.follow(self.port()?.invite(kind, life)).await
    }

    async fn replace(
        &self,
        request: Request<ReplaceRequest>,
    ) -> Result<Response<InvitationReply>, Status> {
        order(&request)?;
        let ReplaceRequest {
            name,
            life_s,
            force,
        } = request.into_inner();
        let (leaving, life) = (Removal { name, force }, life(life_s)?);
        self.follow(self.port()?.replace(leaving, life)).await
    }

    async fn revoke(
        &self,
        request: Request<RevokeRequest>,
    ) -> Result<Response<RevokedReply>, Status> {
        order(&request)?;
        let RevokeRequest { ids } = request.into_inner();
        self.follow(self.port()?.revoke(ids)).await
    }

    async fn remove(
        &self,
        request: Request<RemoveRequest>,
    ) -> Result<Response<RemovedReply>, Status> {
        let by = order(&request)?;
        let RemoveRequest { name, force } = request.into_inner();
        self.follow(self.port()?.remove(Removal { name, force }, by))
            .await
    }

    async fn rotate(
        &self,
        request: Request<RotateRequest>,
    ) -> Result<Response<RotatedReply>, Status> {
        order(&request)?;
        self.follow(self.port()?.rotate()).await
    }

    async fn show_upgrade(
        &self,
        _: Request<ShowUpgradeRequest>,
    ) -> Result<Response<UpgradeReply>, Status> {
        self.answer(self.port()?.upgrade_status()).await
    }

    async fn finalize_upgrade(
        &self,
        request: Request<FinalizeUpgradeRequest>,
    ) -> Result<Response<UpgradeReply>, Status> {
        order(&request)?;
        self.follow(self.port()?.finalize_upgrade()).await
    }

    async fn show_members(
        &self,
        _: Request<ShowMembersRequest>,
    ) -> Result<Response<MembersReply>, Status> {
        self.answer(self.port()?.members()).await
    }
}

/// For how long a token is good.
fn life(seconds: u64) -> Result<Duration, Status> {
    let life = Duration::from_secs(seconds);
    if life.is_zero() || life > MAX_TOKEN_LIFE {
        return Err(error::invalid(&format!(
            "the token TTL must be 1 to {} seconds, not {seconds}",
            MAX_TOKEN_LIFE.as_secs()
        )));
    }
    Ok(life)
}
