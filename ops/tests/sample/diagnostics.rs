//! The sample node's diagnostics: every probe gets one reply, and every file holds "abc".

use proto::ops::{
    CaptureReply, ClearNeighborsReply, ClearNeighborsRequest, EchoResult, PingReply, PingRequest,
    ReadCaptureRequest, ServicePingRequest, StartCaptureRequest, SupportBundleReply,
    SupportBundleRequest, TracerouteHop, TracerouteReply, TracerouteRequest,
};

use super::Calls;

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

pub(super) fn add(calls: &mut Calls) {
    calls.on(|_: StartCaptureRequest, _| Ok(CaptureReply::default()));
    calls.on(|_: ReadCaptureRequest, _| Ok(read_capture()));
    calls.on(|it: PingRequest, _| Ok(answered(it.destination)));
    calls.on(|it: ServicePingRequest, _| Ok(answered(it.destination)));
    calls.on(|it: TracerouteRequest, _| Ok(traceroute(it)));
    calls.on(|_: ClearNeighborsRequest, _| Ok(clear_neighbors()));
    calls.on(|_: SupportBundleRequest, _| Ok(support_bundle()));
}

fn read_capture() -> CaptureReply {
    CaptureReply {
        data: FILE_BASE64.to_owned(),
        packets: 2,
        done: true,
        ended_by: "count".to_owned(),
        ..CaptureReply::default()
    }
}

fn traceroute(request: TracerouteRequest) -> TracerouteReply {
    let ping = answered(request.destination);
    TracerouteReply {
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
    }
}

fn clear_neighbors() -> ClearNeighborsReply {
    ClearNeighborsReply {
        cleared: 2,
        ..ClearNeighborsReply::default()
    }
}

fn support_bundle() -> SupportBundleReply {
    SupportBundleReply {
        data: FILE_BASE64.to_owned(),
        ..SupportBundleReply::default()
    }
}
