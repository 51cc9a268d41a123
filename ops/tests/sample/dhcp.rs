//! Sample replies of `show dhcp` and `request dhcp`.

use proto::ops::{
    ClearDhcpLeasesReply, ClearDhcpLeasesRequest, DhcpClient, DhcpClientReply, DhcpInterface,
    DhcpLease, DhcpReply, ReleaseDhcpLeaseRequest, RenewDhcpLeaseRequest,
};

use super::MockHandlers;

pub(super) fn add_request_handlers(calls: &mut MockHandlers) {
    calls.register(|_: ClearDhcpLeasesRequest, _| {
        Ok(ClearDhcpLeasesReply {
            cleared: 1,
            replicated: Some(true),
            ..ClearDhcpLeasesReply::default()
        })
    });
    calls.register(|_: RenewDhcpLeaseRequest, _| {
        Ok(DhcpClientReply {
            client: dhcp_reply().clients.pop(),
            granted: true,
            ..DhcpClientReply::default()
        })
    });
    calls.register(|it: ReleaseDhcpLeaseRequest, _| {
        Ok(DhcpClientReply {
            client: Some(DhcpClient {
                interface: it.interface,
                state: "released".into(),
                ..DhcpClient::default()
            }),
            ..DhcpClientReply::default()
        })
    });
}

pub(super) fn dhcp_reply() -> DhcpReply {
    DhcpReply {
        replicated: Some(true),
        resolvers: vec!["203.0.113.53".into()],
        interfaces: vec![DhcpInterface {
            interface: "lan".into(),
            mode: "server".into(),
            pool_size: Some(100),
            pool_used: Some(1),
            received: 3,
            sent: 2,
            ignored: 1,
        }],
        clients: vec![DhcpClient {
            interface: "wan".into(),
            state: "bound".into(),
            address: Some("203.0.113.50/24".into()),
            gateway: Some("203.0.113.10".into()),
            server: Some("203.0.113.10".into()),
            expires_unix_ms: Some(1_795_300_000_000),
            ..DhcpClient::default()
        }],
        leases: vec![DhcpLease {
            interface: "lan".into(),
            address: "192.0.2.100".into(),
            mac: "02:00:00:00:00:64".into(),
            client_id: "01:02:00:00:00:00:64".into(),
            host_name: "desk".into(),
            kind: "dynamic".into(),
            expires_unix_ms: 1_795_340_000_000,
        }],
        ..DhcpReply::default()
    }
}
