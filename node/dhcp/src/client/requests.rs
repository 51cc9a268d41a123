//! The messages that the DHCP client sends (RFC 2131 §4.4.1, table 5).

use std::net::{Ipv4Addr, SocketAddrV4};

use types::MacAddr;
use wire::dhcp::{CLIENT_PORT, Message, MessageType, option};

use super::{Client, ClientState, Lease};
use crate::datagram::{BROADCAST, OutgoingMessage};

/// The largest reply that the client accepts. It is the smallest MTU of an interface, as replies must not be fragmented.
const MAX_REPLY_BYTES: u16 = 1_280;

impl Client {
    /// The DISCOVER or REQUEST of the current state. `lease` is the one in use, and `last` may have ended.
    pub(super) fn next_request(
        &self,
        lease: Option<&Lease>,
        last: Option<&Lease>,
    ) -> OutgoingMessage {
        let kind = if self.is_discover_due() {
            MessageType::DISCOVER
        } else {
            MessageType::REQUEST
        };
        let mut message = self.new_message(kind, self.xid);
        message.secs = self.secs;
        message
            .options
            .extend(self.identity.settings.options.clone());
        message.set_option(option::PARAMETER_LIST, self.parameter_list());
        message.set_option(option::MAX_MESSAGE_SIZE, MAX_REPLY_BYTES.to_be_bytes());
        // While the interface has an address, the data plane does not deliver a unicast reply for another one.
        let has_address = last.is_some_and(|it| !it.is_withdrawn());
        match (self.state, lease) {
            (ClientState::Renewing, Some(lease)) => {
                message.ciaddr = lease.address.addr();
                return outgoing_message_to(message, (lease.next_hop, lease.server));
            }
            (ClientState::Rebinding, Some(lease)) => message.ciaddr = lease.address.addr(),
            (ClientState::Requesting { address, server }, _) => {
                message.broadcast = has_address;
                message.set_option(option::REQUESTED_ADDRESS, address.octets());
                message.set_option(option::SERVER_ID, server.octets());
            }
            (_, _) => {
                message.broadcast = has_address && kind == MessageType::DISCOVER;
                if let Some(last) = last.filter(|_| lease.is_some() || !self.has_declined) {
                    message.set_option(option::REQUESTED_ADDRESS, last.address.addr().octets());
                }
            }
        }
        outgoing_message_to(message, BROADCAST)
    }

    /// The DHCPDECLINE for `lease`, whose address another host uses.
    pub(super) fn decline_message(&self, lease: &Lease) -> OutgoingMessage {
        let mut message = self.new_message(MessageType::DECLINE, self.xid);
        message.set_option(option::REQUESTED_ADDRESS, lease.address.addr().octets());
        message.set_option(option::SERVER_ID, lease.server.octets());
        outgoing_message_to(message, BROADCAST)
    }

    pub(crate) fn release_message(&self, lease: &Lease, xid: u32) -> OutgoingMessage {
        let mut message = self.new_message(MessageType::RELEASE, xid);
        message.ciaddr = lease.address.addr();
        message.set_option(option::SERVER_ID, lease.server.octets());
        outgoing_message_to(message, (lease.next_hop, lease.server))
    }

    fn new_message(&self, kind: MessageType, xid: u32) -> Message {
        let mut message = Message::new(kind, xid, self.identity.mac);
        message.set_option(option::CLIENT_ID, self.identity.id.clone());
        message
    }

    /// The options to request. RFC 3442 requires the classless routes before the router.
    fn parameter_list(&self) -> Vec<u8> {
        let settings = &self.identity.settings;
        let mut codes = vec![option::SUBNET_MASK];
        codes.extend(
            settings
                .uses_classless_routes
                .then_some(option::CLASSLESS_ROUTES),
        );
        codes.extend([option::ROUTER, option::DOMAIN_SERVER, option::INTERFACE_MTU]);
        for code in &settings.requested_options {
            if !codes.contains(code) {
                codes.push(*code);
            }
        }
        codes
    }
}

fn outgoing_message_to(message: Message, dst: (MacAddr, Ipv4Addr)) -> OutgoingMessage {
    OutgoingMessage {
        src: SocketAddrV4::new(message.ciaddr, CLIENT_PORT),
        dst,
        message,
    }
}
