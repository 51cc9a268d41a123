//! `show reachability`.

use std::sync::{Arc, Weak};

use context::format::refused;
use ops::{ApiError, CallContext, Handler};
use plan::Operational;
use proto::ops::{ReachabilityReply, ShowReachabilityRequest};
use review::matrix::reachability_matrix;
use tokio::sync::Mutex;

use super::Api;
use super::configure::queue::QUERIES;

/// The last analysed configuration and its result.
pub(crate) type ReachabilityCache = Arc<Mutex<(Weak<Operational>, Option<ReachabilityReply>)>>;

impl Handler<ShowReachabilityRequest> for Api {
    async fn handle(
        &self,
        _: ShowReachabilityRequest,
        _: &CallContext,
    ) -> Result<ReachabilityReply, ApiError> {
        let mut cache = Arc::clone(&self.reachability).lock_owned().await;
        let (valid, identity) = (self.view.valid_config(), self.view.identity.clone());
        let turn = QUERIES.take_turn().await;
        turn.run(move || {
            let (analyzed, reply) = &mut *cache;
            if !analyzed.ptr_eq(&Arc::downgrade(&valid)) {
                let (router, node) = identity
                    .find_router_and_node(&valid)
                    .map_err(|why| refused(&why.to_string()))?;
                *reply = reachability_matrix(valid.committed(), router, node);
                *analyzed = Arc::downgrade(&valid);
            }
            reply.clone().ok_or_else(|| {
                refused(
                    "the policy is too large to analyse: check single flows with 'tandem trace'",
                )
            })
        })
        .await
    }
}
