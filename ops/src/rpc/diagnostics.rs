//! The `Diagnostics` gRPC service. Every call is audited, except the reads of a capture.

use std::time::Duration;

use proto::ops::diagnostics_server::Diagnostics;
use proto::ops::{
    CaptureReply, ClearNeighborsReply, ClearNeighborsRequest, PingReply, PingRequest,
    ReadCaptureRequest, ServicePingRequest, StartCaptureRequest, SupportBundleReply,
    SupportBundleRequest, TracerouteReply, TracerouteRequest,
};
use tonic::{Request, Status};
use types::access::Capability;

use super::error;
use super::operator::{Api, Reply};
use crate::auth::audit::{audit_request, caller};
use crate::auth::authorize::Requirement;
use crate::backend::diagnostics::DiagnosticsPort;

/// Longer than the longest ping, and shorter than a relaying node waits.
const TIMEOUT: Duration = Duration::from_secs(28);

impl Api {
    fn diagnostics(&self) -> Result<&dyn DiagnosticsPort, Status> {
        let port = self.node()?.diagnostics_port();
        port.ok_or_else(|| Status::unimplemented("this process does not provide diagnostics"))
    }
}

#[tonic::async_trait]
impl Diagnostics for Api {
    async fn start_capture(&self, request: Request<StartCaptureRequest>) -> Reply<CaptureReply> {
        audit_request(&request)?;
        let reply = self.diagnostics()?.start_capture(request.into_inner());
        self.await_mutation(TIMEOUT, reply).await
    }

    async fn read_capture(&self, request: Request<ReadCaptureRequest>) -> Reply<CaptureReply> {
        let reply = self.diagnostics()?.read_capture(request.into_inner());
        self.await_mutation(TIMEOUT, reply).await
    }

    async fn ping(&self, request: Request<PingRequest>) -> Reply<PingReply> {
        audit_request(&request)?;
        let reply = self.diagnostics()?.ping(request.into_inner());
        self.await_mutation(TIMEOUT, reply).await
    }

    async fn service_ping(&self, request: Request<ServicePingRequest>) -> Reply<PingReply> {
        audit_request(&request)?;
        // The reply shows access rules.
        Requirement::One(Capability::ConfigRead)
            .check(&caller(&request)?)
            .map_err(|it| error::status(&it))?;
        let reply = self.diagnostics()?.service_ping(request.into_inner());
        self.await_mutation(TIMEOUT, reply).await
    }

    async fn traceroute(&self, request: Request<TracerouteRequest>) -> Reply<TracerouteReply> {
        audit_request(&request)?;
        let reply = self.diagnostics()?.traceroute(request.into_inner());
        self.await_mutation(TIMEOUT, reply).await
    }

    async fn clear_neighbors(
        &self,
        request: Request<ClearNeighborsRequest>,
    ) -> Reply<ClearNeighborsReply> {
        audit_request(&request)?;
        let reply = self.diagnostics()?.clear_neighbors(request.into_inner());
        self.await_mutation(TIMEOUT, reply).await
    }

    async fn create_support_bundle(
        &self,
        request: Request<SupportBundleRequest>,
    ) -> Reply<SupportBundleReply> {
        audit_request(&request)?;
        let reply = self.diagnostics()?.support_bundle();
        self.await_mutation(TIMEOUT, reply).await
    }
}
