//! Commands that the tests propose.

use std::net::{IpAddr, Ipv4Addr};

use raft_state::ControlCommand;
use types::flow_key::{Endpoint, FlowKey, Protocol};
use types::{Epoch, Giid, Hop, Name, NodeId, Revision, SessionChange, SessionId, SessionRecord};

/// Builds a command that commits the configuration `text` on top of revision `base`.
pub(crate) fn set_config_command(base: u64, text: &str) -> ControlCommand {
    ControlCommand::SetConfig {
        base: Revision(base),
        text: text.to_owned(),
        author: "test".to_owned(),
        at_unix_ms: 1,
    }
}

/// A session change that creates or updates session `id` with this `version`.
pub(crate) fn put_session(id: u128, version: u32) -> SessionChange {
    let inside = Endpoint::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 9)), 4000);
    let outside = Endpoint::new(IpAddr::V4(Ipv4Addr::new(198, 51, 100, 9)), 53);
    let forward = FlowKey {
        src: inside,
        dst: outside,
        protocol: Protocol::UDP,
    };
    SessionChange::Put(SessionRecord {
        id: SessionId(id),
        owner: NodeId(1),
        epoch: Epoch(0x101),
        version,
        forward,
        reverse: forward.reversed(),
        ingress: Giid(1),
        forward_hop: Hop {
            interface: Giid(2),
            neighbor: outside.ip,
        },
        reverse_hop: Hop {
            interface: Giid(1),
            neighbor: inside.ip,
        },
        service: Name::from("dns"),
        tenant: None,
        tcp: None,
        established: true,
        initial_timeout_ms: 10_000,
        timeout_ms: 30_000,
        opened_unix_ms: 0,
        peering: None,
    })
}
