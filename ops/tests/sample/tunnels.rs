//! Sample replies of `show tunnels` and of the calls for objects.

use proto::ops::{
    ListObjectsRequest, ObjectsReply, PrepareObjectReply, PrepareObjectRequest,
    PrepareTunnelUserReply, PrepareTunnelUserRequest, ShowTunnelsRequest, Tunnel, TunnelPeer,
    TunnelsReply,
};

use super::MockHandlers;

pub(super) fn add_handlers(calls: &mut MockHandlers) {
    calls.register(|_: ShowTunnelsRequest, _| {
        let peer = TunnelPeer {
            name: "cloud".into(),
            state: "down".into(),
            reason: Some("wrong key".into()),
            endpoint: Some("198.51.100.7:500".into()),
            ..TunnelPeer::default()
        };
        let tunnel = Tunnel {
            name: "cloud".into(),
            protocol: "ipsec".into(),
            state: "down".into(),
            addresses: vec!["169.254.10.2/30".into()],
            implementation: "kernel".into(),
            peers: vec![peer],
            ..Tunnel::default()
        };
        Ok(TunnelsReply {
            tunnels: vec![tunnel],
            ..TunnelsReply::default()
        })
    });
    calls.register(|it: PrepareObjectRequest, _| {
        let notes = vec![format!(
            "{} {} {} {:?}",
            it.action, it.kind, it.name, it.fields
        )];
        Ok(PrepareObjectReply {
            name: it.name,
            notes,
            ..PrepareObjectReply::default()
        })
    });
    calls.register(|_: ListObjectsRequest, _| {
        let fields = [("vlan", "30"), ("address", "198.19.30.1/24")]
            .map(|(name, value)| (name.to_owned(), value.to_owned()));
        let objects = vec![proto::ops::Object {
            name: "guest".to_owned(),
            fields: fields.into(),
        }];
        Ok(ObjectsReply {
            objects,
            total: 1,
            ..ObjectsReply::default()
        })
    });
    calls.register(|it: PrepareTunnelUserRequest, _| {
        Ok(PrepareTunnelUserReply {
            tunnel: it.tunnel.unwrap_or_default(),
            ..PrepareTunnelUserReply::default()
        })
    });
}
