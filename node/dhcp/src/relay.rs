//! The relay agent (RFC 1542 §4). Relaying needs no state, so a failover copies nothing.

mod monitor;

use std::net::{Ipv4Addr, SocketAddrV4};

use config::valid::DhcpRelay;
use types::MacAddr;
use wire::dhcp::{Message, SERVER_PORT};

pub(crate) use self::monitor::ReplyMonitor;
use crate::datagram::OutgoingMessage;

const MAX_HOPS: u8 = 16;

/// A copy of `request` for each server, to be routed. Requests of other agents are not relayed,
/// because a host could name any subnet in `giaddr`.
pub(crate) fn relay_to_servers(relay: &DhcpRelay, request: &Message) -> Vec<OutgoingMessage> {
    if request.hops > MAX_HOPS || !request.giaddr.is_unspecified() {
        return Vec::new();
    }
    let copy = |server: &Ipv4Addr| OutgoingMessage {
        src: SocketAddrV4::new(relay.address, SERVER_PORT),
        dst: (MacAddr::ZERO, *server),
        message: Message {
            hops: request.hops + 1,
            giaddr: relay.address,
            ..request.clone()
        },
    };
    relay.servers.iter().map(copy).collect()
}

/// Builds the reply for the client from a server's `reply`; `None` unless a configured server sent it to this agent.
pub(crate) fn relay_to_client(
    relay: &DhcpRelay,
    src: Ipv4Addr,
    reply: &Message,
) -> Option<OutgoingMessage> {
    (reply.giaddr == relay.address && relay.servers.contains(&src))
        .then(|| OutgoingMessage::to_client(relay.address, reply.clone()))
}

#[cfg(test)]
mod tests {
    use wire::dhcp::MessageType;

    use super::*;

    #[test]
    fn relay_forwards_only_unrelayed_requests_and_replies_from_configured_servers() {
        let [address, one, two, other] = [1, 2, 3, 4].map(|last| Ipv4Addr::new(192, 0, 2, last));
        let relay = DhcpRelay {
            address,
            servers: vec![one, two],
        };
        let request = Message::new(MessageType::DISCOVER, 1, MacAddr([2; 6]));
        let sent = relay_to_servers(&relay, &request);
        assert_eq!(
            sent.iter()
                .map(|it| (it.dst.1, it.message.giaddr))
                .collect::<Vec<_>>(),
            [(one, address), (two, address)]
        );
        assert!(relay_to_servers(&relay, &sent[0].message).is_empty());
        assert!(
            relay_to_servers(
                &relay,
                &Message {
                    hops: 255,
                    ..request
                }
            )
            .is_empty()
        );
        let reply = Message {
            giaddr: address,
            ..Message::new(MessageType::OFFER, 1, MacAddr([2; 6]))
        };
        assert!(relay_to_client(&relay, two, &reply).is_some());
        assert!(relay_to_client(&relay, other, &reply).is_none());
    }
}
