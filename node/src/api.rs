//! The node's implementation of the `ops` backend traits.
//!
//! A call that only reads the [`NodeView`] implements [`Query`], usually in [`crate::status`]. A feature answers its own calls.
//! For every other call, [`Api`] implements [`Handler`].

mod account;
mod config_calls;
pub(crate) mod configure;
mod diagnostics;
pub(crate) mod error;
mod event_stream;
mod flows;
mod login;
mod management;
mod members;
mod objects;
pub(crate) mod peer_calls;
mod reachability;
pub(crate) mod request;
mod retention;
pub(crate) mod startup;
mod web;
mod web_certificates;

use std::sync::Arc;

pub(crate) use diagnostics::capture::CurrentCapture;
use ops::{ApiError, CallContext, Handler};
use proto::call::Call;
use runtime::MailboxSender;

use crate::records::MonitoringStores;
use crate::status::{NodeView, Query};
use crate::telemetry::TelemetryContext;

/// Implements the backend traits of `ops`, and owns the command senders. Clones share their state.
#[derive(Clone)]
pub(crate) struct Api {
    pub(crate) view: NodeView,
    pub(crate) monitoring_stores: MonitoringStores,
    pub(crate) telemetry: TelemetryContext,
    pub(crate) drill_requests: MailboxSender<crate::redundancy::drill::DrillJob>,
    /// A lock that allows only one switchover or drill at a time.
    pub(crate) role_change_lock: Arc<tokio::sync::Mutex<()>>,
    /// The password checkers of the Unix socket and of the network, separate so that a remote client cannot lock an
    /// operator out of the shell. Each runs one check at a time, because a check is memory-intensive and a failure must
    /// be counted before the next.
    pub(crate) local_and_remote_authenticators: [Arc<tokio::sync::Mutex<access::Authenticator>>; 2],
    pub(crate) shared_hmac_key: wire::SharedHmacKey,
    pub(crate) packet_capture: CurrentCapture,
    pub(crate) reachability: reachability::ReachabilityCache,
}

impl<C: Query> Handler<C> for Api {
    async fn handle(&self, request: C, _: &CallContext) -> Result<C::Reply, ApiError> {
        request.answer(&self.view).await
    }
}

macro_rules! delegate_to_features {
    ($($request:ident $feature:ident)*) => {$(
        impl Handler<proto::ops::$request> for Api {
            fn handle(
                &self,
                request: proto::ops::$request,
                call: &CallContext,
            ) -> impl Future<Output = Result<<proto::ops::$request as Call>::Reply, ApiError>> + Send {
                self.view.features.$feature.handle(request, call)
            }
        }
    )*};
}

features::with_feature_calls!(delegate_to_features);
