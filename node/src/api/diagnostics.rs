//! Implements `DiagnosticsPort`.

mod arguments;
mod bundle;
pub(super) mod capture;
mod filter;
mod ping;
mod traceroute;

use ops::{ApiError, DiagnosticsPort, ReplyFuture};
use proto::ops::{
    CaptureReply, ClearNeighborsReply, ClearNeighborsRequest, PingReply, PingRequest,
    ReadCaptureRequest, ServicePingRequest, StartCaptureRequest, SupportBundleReply,
    TracerouteReply, TracerouteRequest,
};

use super::Api;

impl DiagnosticsPort for Api {
    fn start_capture(&self, request: StartCaptureRequest) -> ReplyFuture<'_, CaptureReply> {
        Box::pin(self.capture.start(&self.view, request))
    }

    fn read_capture(&self, request: ReadCaptureRequest) -> ReplyFuture<'_, CaptureReply> {
        Box::pin(self.capture.read(request))
    }

    fn ping(&self, request: PingRequest) -> ReplyFuture<'_, PingReply> {
        Box::pin(ping::from_router(&self.view, request))
    }

    fn service_ping(&self, request: ServicePingRequest) -> ReplyFuture<'_, PingReply> {
        Box::pin(ping::from_host(&self.view, request))
    }

    fn traceroute(&self, request: TracerouteRequest) -> ReplyFuture<'_, TracerouteReply> {
        Box::pin(traceroute::run(&self.view, request))
    }

    fn clear_neighbors(
        &self,
        request: ClearNeighborsRequest,
    ) -> ReplyFuture<'_, ClearNeighborsReply> {
        Box::pin(async move {
            let interface = request
                .interface
                .map(|it| arguments::interface(&self.view, &it))
                .transpose()?;
            let address = request
                .address
                .as_deref()
                .map(arguments::unicast)
                .transpose()?;
            let cleared = self
                .view
                .data_plane
                .neighbors()
                .clear(interface, address)
                .await;
            let cleared = cleared.map_err(|_| ApiError::NotRunning { part: "data plane" })?;
            Ok(ClearNeighborsReply {
                cleared: cleared as u64,
                ..ClearNeighborsReply::default()
            })
        })
    }

    fn support_bundle(&self) -> ReplyFuture<'_, SupportBundleReply> {
        Box::pin(bundle::create(self))
    }
}
