//! Sample peer paths: a branch behind NAT with two paths to its hub.

use proto::ops::{PathQuality, PeerPath, PeersReply};
use types::{Endpoint, SessionRecord, SvrRole, SvrSessionInfo};

pub(crate) fn peers_reply() -> PeersReply {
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
        mtu: Some(1_492),
        peer_interface: Some("wan".to_owned()),
        outbound_only: true,
        name: "wan/198.51.100.2:1280".to_owned(),
        ..PeerPath::default()
    };
    let down = PeerPath {
        interface: "lte".to_owned(),
        status: "down".to_owned(),
        status_ms: 12_000,
        seen_as: None,
        vector: None,
        quality: None,
        mtu: None,
        name: "lte/198.51.100.2:1280".to_owned(),
        ..up.clone()
    };
    PeersReply {
        paths: vec![up, down],
        ..PeersReply::default()
    }
}

/// A sample SVR session that has moved to another path once.
pub(crate) fn sample_svr_session() -> SessionRecord {
    let mut record = super::pages::sample_session(77, 7);
    record.reverse.src = Endpoint::new([198, 51, 100, 2].into(), 31_337);
    record.reverse.dst.port = 16_400;
    record.peering = Some(Box::new(SvrSessionInfo {
        encrypted: false,
        end: SvrRole::Initiator,
        peer: "hub".into(),
        uuid: 0x6f1c_2d3e_4a5b_4c7d_8e9f_a0b1_c2d3_e4f5,
        context: record.forward,
        moves: 1,
        remote: None,
        duplicate_path: None,
    }));
    record
}
