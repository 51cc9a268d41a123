//! A branch behind a NAT with two paths to its hub.

use proto::ops::{PathQuality, PeerPath, PeersReply};

pub(crate) fn reply() -> PeersReply {
    let up = PeerPath {
        peer: "hub".to_owned(),
        interface: "wan".to_owned(),
        destination: "198.51.100.2:1280".to_owned(),
        status: "up".to_owned(),
        status_ms: 90_061_000,
        seen_as: Some("198.51.100.1:4711".to_owned()),
        vector: Some("broadband".to_owned()),
        quality: Some(PathQuality {
            latency_us: 11_400,
            jitter_us: 310,
            loss_percent: 1.0,
            mos: 4.297,
        }),
    };
    let down = PeerPath {
        interface: "lte".to_owned(),
        status: "down".to_owned(),
        status_ms: 12_000,
        seen_as: None,
        vector: None,
        quality: None,
        ..up.clone()
    };
    PeersReply {
        paths: vec![up, down],
        ..PeersReply::default()
    }
}
