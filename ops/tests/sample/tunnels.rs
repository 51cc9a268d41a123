//! Sample replies of `show tunnels` and `tunnel add-user`.

use proto::ops::{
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
    calls.register(|it: PrepareTunnelUserRequest, _| {
        Ok(PrepareTunnelUserReply {
            tunnel: it.tunnel.unwrap_or_default(),
            ..PrepareTunnelUserReply::default()
        })
    });
}
