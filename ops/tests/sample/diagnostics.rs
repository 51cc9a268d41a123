//! The sample node's diagnostics: every probe gets one reply, and every file holds "abc".

use proto::ops::{
    CaptureReply, ClearNeighborsReply, ClearNeighborsRequest, EchoResult, FaultsReply,
    NetworkFault, PingReply, PingRequest, ReadCaptureRequest, ServicePingRequest,
    ShowFaultsRequest, StartCaptureRequest, SupportBundleReply, SupportBundleRequest,
    TracerouteHop, TracerouteReply, TracerouteRequest,
};

use super::MockHandlers;

const SAMPLE_FILE_CONTENT_BASE64: &str = "YWJj";

fn successful_ping(destination: String) -> PingReply {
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

pub(super) fn add_handlers(calls: &mut MockHandlers) {
    calls.register(|_: StartCaptureRequest, _| Ok(CaptureReply::default()));
    calls.register(|_: ReadCaptureRequest, _| Ok(capture_reply()));
    calls.register(|it: PingRequest, _| Ok(successful_ping(it.destination)));
    calls.register(|it: ServicePingRequest, _| Ok(successful_ping(it.destination)));
    calls.register(|it: TracerouteRequest, _| Ok(traceroute_reply(it)));
    calls.register(|_: ShowFaultsRequest, _| Ok(faults_reply()));
    calls.register(|_: ClearNeighborsRequest, _| Ok(clear_neighbors_reply()));
    calls.register(|_: SupportBundleRequest, _| Ok(support_bundle_reply()));
}

fn faults_reply() -> FaultsReply {
    let fault = NetworkFault {
        kind: "nat-target-down".to_owned(),
        found: "nat-target 192.0.2.80 of service-route web does not answer on lan".to_owned(),
        next_step: "start the server".to_owned(),
    };
    FaultsReply {
        faults: vec![fault],
        ..FaultsReply::default()
    }
}

fn capture_reply() -> CaptureReply {
    CaptureReply {
        data: SAMPLE_FILE_CONTENT_BASE64.to_owned(),
        packets: 2,
        done: true,
        ended_by: "count".to_owned(),
        ..CaptureReply::default()
    }
}

fn traceroute_reply(request: TracerouteRequest) -> TracerouteReply {
    let ping = successful_ping(request.destination);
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

fn clear_neighbors_reply() -> ClearNeighborsReply {
    ClearNeighborsReply {
        cleared: 2,
        ..ClearNeighborsReply::default()
    }
}

fn support_bundle_reply() -> SupportBundleReply {
    SupportBundleReply {
        data: SAMPLE_FILE_CONTENT_BASE64.to_owned(),
        ..SupportBundleReply::default()
    }
}
