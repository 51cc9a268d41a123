//! A sample service path reply: two uplinks, of which the preferred one fails its probe.

use proto::ops::{PathProbe, ServicePath, ServicePathsReply};

pub(crate) fn service_paths_reply() -> ServicePathsReply {
    let path = |name: &str, gateway: &str, priority, is_up: bool| ServicePath {
        service: "internet".into(),
        service_route: name.into(),
        delivery: "next-hop".into(),
        family: Some("ipv4".into()),
        interface: Some(name.into()),
        gateway: Some(gateway.into()),
        priority: Some(priority),
        weight: Some(1),
        state: if is_up { "up" } else { "down" }.into(),
        reason: (!is_up).then(|| "probe-failed".into()),
        selected: is_up,
        probes: vec![PathProbe {
            address: "198.18.0.1".into(),
            misses: Some(if is_up { 0 } else { 7 }),
            round_trip_us: is_up.then_some(12_400),
        }],
        ..ServicePath::default()
    };
    ServicePathsReply {
        paths: vec![
            path("fibre", "203.0.113.2", 10, false),
            path("cable", "198.51.100.1", 20, true),
        ],
        ..ServicePathsReply::default()
    }
}
