//! The node's implementation of the `ops` backend traits.
//!
//! A call that only reads the [`NodeView`] implements [`Query`], usually in [`crate::status`]. For every other call,
//! [`Api`] implements [`Handler`].

mod config_calls;
pub(crate) mod configure;
mod diagnostics;
pub(crate) mod error;
mod event_stream;
mod flows;
mod management;
mod members;
pub(crate) mod peer_rpc;
pub(crate) mod request;
mod retention;
pub(crate) mod startup;
mod web;

use std::sync::Arc;

use ops::{ApiError, CallContext, Handler};
use runtime::MailboxSender;

use crate::peer::rpc::PeerClient;
use crate::records::Records;
use crate::status::{NodeView, Query};
use crate::telemetry::Telemetry;

pub(crate) use diagnostics::capture::CaptureSlot;

/// Implements the backend traits of `ops`, and owns the command senders. Clones share their state.
#[derive(Clone)]
pub(crate) struct Api {
    pub(crate) view: NodeView,
    pub(crate) records: Records,
    pub(crate) peer: PeerClient,
    pub(crate) telemetry: Telemetry,
    pub(crate) drills: MailboxSender<crate::redundancy::drill::DrillJob>,
    pub(crate) routing_requests: MailboxSender<crate::routing::RoutingCommand>,
    /// Held for the duration of a switchover or drill.
    pub(crate) role_change_lock: Arc<tokio::sync::Mutex<()>>,
    /// Password checks run one at a time, because each is memory-intensive and a failure must be counted before the
    /// next check. The Unix socket and the network have separate authenticators, so that a remote client cannot lock an
    /// operator out of the shell.
    pub(crate) authenticators: [Arc<tokio::sync::Mutex<access::Authenticator>>; 2],
    pub(crate) pair_key: wire::PairKey,
    pub(crate) capture: CaptureSlot,
}

impl<C: Query> Handler<C> for Api {
    async fn handle(&self, request: C, _: &CallContext) -> Result<C::Reply, ApiError> {
        request.answer(&self.view).await
    }
}
