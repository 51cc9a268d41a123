//! The sample node's diagnostics: every probe gets one reply, and every file holds "abc".

use ops::{DiagnosticsPort, ReplyFuture};
use proto::ops::{
    CaptureReply, ClearNeighborsReply, ClearNeighborsRequest, EchoResult, PingReply, PingRequest,
    ReadCaptureRequest, ServicePingRequest, StartCaptureRequest, SupportBundleReply, TracerouteHop,
    TracerouteReply, TracerouteRequest,
};

use super::flows::ready;

const FILE_BASE64: &str = "YWJj";

fn answered(destination: String) -> PingReply {
    PingReply {
        source: "203.0.113.1".to_owned(),
        interface: "wan".to_owned(),
        next_hop: destination.clone(),
        probes: vec![EchoResult {
            outcome: "reply".to_owned(),
            from: Some(destination.clone()),
            rtt_us: Some(250),
            ttl: Some(64),
            mtu: None,
        }],
        destination,
        received: 1,
        ..PingReply::default()
    }
}

impl DiagnosticsPort for super::SampleNode {
    fn start_capture(&self, _: StartCaptureRequest) -> ReplyFuture<'_, CaptureReply> {
        ready(CaptureReply::default())
    }

    fn read_capture(&self, _: ReadCaptureRequest) -> ReplyFuture<'_, CaptureReply> {
        ready(CaptureReply {
            data: FILE_BASE64.to_owned(),
            packets: 2,
            done: true,
            ended_by: "count".to_owned(),
            ..CaptureReply::default()
        })
    }

    fn ping(&self, request: PingRequest) -> ReplyFuture<'_, PingReply> {
        ready(answered(request.destination))
    }

    fn service_ping(&self, request: ServicePingRequest) -> ReplyFuture<'_, PingReply> {
        ready(answered(request.destination))
    }

    fn traceroute(&self, request: TracerouteRequest) -> ReplyFuture<'_, TracerouteReply> {
        let ping = answered(request.destination);
        ready(TracerouteReply {
            source: ping.source,
            destination: ping.destination,
            interface: ping.interface,
            next_hop: ping.next_hop,
            hops: vec![TracerouteHop {
                ttl: 1,
                probes: ping.probes,
            }],
            reached: true,
            ..TracerouteReply::default()
        })
    }

    fn clear_neighbors(&self, _: ClearNeighborsRequest) -> ReplyFuture<'_, ClearNeighborsReply> {
        ready(ClearNeighborsReply {
            cleared: 2,
            ..ClearNeighborsReply::default()
        })
    }

    fn support_bundle(&self) -> ReplyFuture<'_, SupportBundleReply> {
        ready(SupportBundleReply {
            data: FILE_BASE64.to_owned(),
            ..SupportBundleReply::default()
        })
    }
}
