//! The backend of the `Diagnostics` service.

use proto::ops::{
    CaptureReply, ClearNeighborsReply, ClearNeighborsRequest, PingReply, PingRequest,
    ReadCaptureRequest, ServicePingRequest, StartCaptureRequest, SupportBundleReply,
    TracerouteReply, TracerouteRequest,
};

use super::ports::ReplyFuture;

/// Packet capture, probes and the support bundle. The implementation validates the requests.
pub trait DiagnosticsPort: Send + Sync {
    /// Starts a capture.
    fn start_capture(&self, request: StartCaptureRequest) -> ReplyFuture<'_, CaptureReply>;
    /// Returns its next part.
    fn read_capture(&self, request: ReadCaptureRequest) -> ReplyFuture<'_, CaptureReply>;
    /// Pings from a router address.
    fn ping(&self, request: PingRequest) -> ReplyFuture<'_, PingReply>;
    /// Pings as a host.
    fn service_ping(&self, request: ServicePingRequest) -> ReplyFuture<'_, PingReply>;
    /// Probes each hop of a path.
    fn traceroute(&self, request: TracerouteRequest) -> ReplyFuture<'_, TracerouteReply>;
    /// Removes neighbour entries.
    fn clear_neighbors(
        &self,
        request: ClearNeighborsRequest,
    ) -> ReplyFuture<'_, ClearNeighborsReply>;
    /// Archives the node's state, without secrets.
    fn support_bundle(&self) -> ReplyFuture<'_, SupportBundleReply>;
}
