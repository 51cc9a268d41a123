//! The handlers of the `Diagnostics` service.

mod arguments;
mod bundle;
pub(super) mod capture;
mod filter;
mod host_name;
mod ping;
mod traceroute;

use context::format::data_plane_stopped_error;
use ops::{ApiError, CallContext, Handler};
use proto::call::Requirement;
use proto::ops::{
    CaptureReply, ClearNeighborsReply, ClearNeighborsRequest, PingReply, PingRequest,
    ReadCaptureRequest, ServicePingRequest, StartCaptureRequest, TracerouteReply,
    TracerouteRequest,
};

use super::Api;

impl Handler<StartCaptureRequest> for Api {
    async fn handle(
        &self,
        request: StartCaptureRequest,
        _: &CallContext,
    ) -> Result<CaptureReply, ApiError> {
        self.packet_capture.start(&self.view, request).await
    }
}

impl Handler<ReadCaptureRequest> for Api {
    async fn handle(
        &self,
        request: ReadCaptureRequest,
        _: &CallContext,
    ) -> Result<CaptureReply, ApiError> {
        self.packet_capture.read(request).await
    }
}

impl Handler<PingRequest> for Api {
    async fn handle(&self, request: PingRequest, _: &CallContext) -> Result<PingReply, ApiError> {
        ping::ping_from_router(&self.view, request).await
    }
}

impl Handler<ServicePingRequest> for Api {
    async fn handle(
        &self,
        request: ServicePingRequest,
        call: &CallContext,
    ) -> Result<PingReply, ApiError> {
        // The reply shows access rules.
        call.require_capability(Requirement::ConfigRead)?;
        ping::ping_as_tenant_host(&self.view, request).await
    }
}

impl Handler<TracerouteRequest> for Api {
    async fn handle(
        &self,
        request: TracerouteRequest,
        _: &CallContext,
    ) -> Result<TracerouteReply, ApiError> {
        traceroute::run_traceroute(&self.view, request).await
    }
}

impl Handler<ClearNeighborsRequest> for Api {
    async fn handle(
        &self,
        request: ClearNeighborsRequest,
        _: &CallContext,
    ) -> Result<ClearNeighborsReply, ApiError> {
        let view = &self.view;
        let find = |name: String| arguments::find_interface(view, &name);
        let interface = request.interface.map(find).transpose()?;
        let address = request.address.as_deref().map(arguments::parse_unicast);
        let address = address.transpose()?;
        let cleared = view.data_plane.neighbors().clear(interface, address).await;
        Ok(ClearNeighborsReply {
            cleared: cleared.map_err(data_plane_stopped_error)? as u64,
            ..ClearNeighborsReply::default()
        })
    }
}
