//! A sample reply of `show mroute`.

use proto::ops::{MulticastReply, MulticastRoute};

pub(super) fn multicast_reply() -> MulticastReply {
    MulticastReply {
        routes: vec![MulticastRoute {
            group: "233.252.0.1".into(),
            service: Some("tv".into()),
            outgoing: vec!["lan".into()],
            ..MulticastRoute::default()
        }],
        pim_state: "disabled".into(),
        ..MulticastReply::default()
    }
}
