//! The `Flows` gRPC service: traces, recent drops, hit counts and session deletion.

use std::time::Duration;

use proto::ops::flows_server::Flows;
use proto::ops::{
    DeleteSessionsReply, DeleteSessionsRequest, FirewallReply, RecentDropsReply, ServicesReply,
    SessionRecordsReply, ShowFirewallRequest, ShowRecentDropsRequest, ShowServicesRequest,
    ShowSessionRecordsRequest, ShowSessionsRequest, ShowTenantsRequest, TenantsReply, TraceReply,
    TraceRequest,
};
use tonic::{Request, Status};
use types::access::Capability;

use super::error;
use super::operator::{Api, Reply};
use crate::auth::audit::{audit_request, caller};
use crate::auth::authorize::Requirement;
use crate::backend::flows::FlowsPort;
use crate::backend::ports::ApiError;
use crate::query::flows::{DropFilter, NameFilter, TracedFlow};
use crate::query::view::SessionFilter;

/// Enough to compile a large candidate, or to empty a full session table.
const LONG_TIMEOUT: Duration = Duration::from_secs(25);

impl Api {
    fn flows(&self) -> Result<&dyn FlowsPort, Status> {
        let port = self.node()?.flows_port();
        port.ok_or_else(|| Status::unimplemented("this process does not provide the flows service"))
    }
}

#[tonic::async_trait]
impl Flows for Api {
    async fn trace(&self, request: Request<TraceRequest>) -> Reply<TraceReply> {
        let (caller, request) = (caller(&request)?, request.into_inner());
        if request.candidate.is_some() || !request.edits.is_empty() {
            Requirement::One(Capability::ConfigWrite)
                .check(&caller)
                .map_err(|it| error::status(&it))?;
        }
        let flow = TracedFlow::try_from(&request).map_err(|it| error::invalid(&it))?;
        // The rate-limited audit, so that a script of traces cannot displace the record of a change.
        if let Some(port) = self.node()?.management_port() {
            port.audit_rate_limited(&caller.to_string(), &format!("Trace {}", flow.key), None);
        }
        self.await_mutation(
            LONG_TIMEOUT,
            self.flows()?.trace(flow, request.candidate, request.edits),
        )
        .await
    }

    async fn show_recent_drops(
        &self,
        request: Request<ShowRecentDropsRequest>,
    ) -> Reply<RecentDropsReply> {
        let filter = DropFilter::try_from(request.get_ref()).map_err(|it| error::invalid(&it))?;
        self.await_query(self.flows()?.recent_drops(filter)).await
    }

    async fn show_services(&self, request: Request<ShowServicesRequest>) -> Reply<ServicesReply> {
        let ShowServicesRequest { limit, name } = request.into_inner();
        self.await_query(self.flows()?.services(NameFilter::new(limit, name)))
            .await
    }

    async fn show_firewall(&self, request: Request<ShowFirewallRequest>) -> Reply<FirewallReply> {
        let filter = NameFilter::new(request.get_ref().limit.unwrap_or_default(), None);
        self.await_query(self.flows()?.firewall(filter.limit)).await
    }

    async fn show_tenants(&self, request: Request<ShowTenantsRequest>) -> Reply<TenantsReply> {
        let ShowTenantsRequest { limit, name } = request.into_inner();
        self.await_query(self.flows()?.tenants(NameFilter::new(limit, name)))
            .await
    }

    async fn show_session_records(
        &self,
        _: Request<ShowSessionRecordsRequest>,
    ) -> Reply<SessionRecordsReply> {
        self.await_query(self.flows()?.session_records()).await
    }

    async fn delete_sessions(
        &self,
        request: Request<DeleteSessionsRequest>,
    ) -> Reply<DeleteSessionsReply> {
        audit_request(&request)?;
        let request = request.into_inner();
        if request == DeleteSessionsRequest::default() {
            let reason =
                "without a filter, this deletes every session (the API confirms that with 'all')"
                    .to_owned();
            return Err(error::status(&ApiError::NeedsForce { reason }));
        }
        let filter = SessionFilter::try_from(ShowSessionsRequest {
            id: request.id,
            service: request.service,
            tenant: request.tenant,
            protocol: request.protocol,
            address: request.address,
            port: request.port,
            ..ShowSessionsRequest::default()
        });
        let filter = filter.map_err(|it| error::invalid(&it))?;
        self.await_mutation(LONG_TIMEOUT, self.flows()?.delete_sessions(filter))
            .await
    }
}
