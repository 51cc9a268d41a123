//! How the DHCP client handles the replies of servers, and the answers to its ARP probes.

use ipnet::Ipv4Net;
use wire::arp::HostAddresses;
use wire::dhcp::{MessageType, option};

use super::lease::OfferError;
use super::{Client, ClientState, FIRST_RETRY_MS, Lease, UplinkHealth};
use crate::datagram::{IncomingMessage, OutgoingMessage};

/// The pause after a repeated DHCPDECLINE (RFC 2131 §3.1). The pause after the first one is shorter, because the site
/// may be offline until the client has a lease.
const DECLINE_PAUSE_MS: u64 = 10_000;

#[derive(Debug, Eq, PartialEq)]
pub(crate) enum ReplyOutcome {
    Ignored,
    /// The reply lacks a required option, or has an impossible value. The lease in use is unaffected.
    Malformed,
    /// The client requests the offer, or probes the granted address.
    Accepted,
    /// The server has refused its own offer. The lease in use is unaffected.
    OfferRetracted,
    Leased(Lease),
    Revoked,
}

impl Client {
    /// Handles a server's reply. `last` is the stored lease, and `subnets` are those of the other interfaces.
    pub(crate) fn receive(
        &mut self,
        incoming: &IncomingMessage,
        last: Option<&Lease>,
        subnets: &[Ipv4Net],
    ) -> ReplyOutcome {
        let reply = &incoming.message;
        if self.attempts == 0 || reply.xid != self.xid || reply.chaddr != self.identity.mac {
            return ReplyOutcome::Ignored;
        }
        let kind = reply.message_type();
        let is_offer = kind == Some(MessageType::OFFER);
        let is_answer = matches!(kind, Some(MessageType::ACK | MessageType::NAK));
        let sender = reply.option_address(option::SERVER_ID);
        if !is_offer && !is_answer || sender.is_none() && kind == Some(MessageType::NAK) {
            return ReplyOutcome::Malformed;
        }
        let is_expected = match self.state {
            ClientState::Selecting => is_offer,
            ClientState::Requesting { server, .. } => is_answer && sender == Some(server),
            ClientState::Rebooting => true,
            ClientState::Renewing | ClientState::Rebinding => is_answer,
            ClientState::Checking | ClientState::Bound | ClientState::Released => false,
        };
        if !is_expected {
            return ReplyOutcome::Ignored;
        }
        if kind == Some(MessageType::NAK) {
            // Another server on the link, such as a cable modem's, must not outrun the one that granted the lease.
            let is_premature = self.state == ClientState::Rebooting
                && self.health == UplinkHealth::Working
                && self.attempts == 1
                && last.is_some_and(|it| Some(it.server) != sender);
            if is_premature {
                return ReplyOutcome::Ignored;
            }
            return self.receive_nak(last);
        }
        let held =
            last.filter(|it| !it.is_withdrawn() && it.check_no_subnet_overlap(subnets).is_ok());
        let uses_routes = self.identity.settings.uses_classless_routes;
        let lease = Lease::from_reply(incoming, held, uses_routes, self.sent_ms)
            .and_then(|it| it.check_no_subnet_overlap(subnets).map(|()| it));
        self.last_offer_error = lease.as_ref().err().copied();
        match lease {
            Err(error) if error.is_malformed() => ReplyOutcome::Malformed,
            Err(_) => ReplyOutcome::Ignored,
            Ok(offer) if is_offer => self.receive_offer(&offer, held),
            Ok(lease) => self.receive_ack(lease, held),
        }
    }

    fn receive_offer(&mut self, offer: &Lease, held: Option<&Lease>) -> ReplyOutcome {
        // A lease whose gateway works is not traded for another server's address.
        let keeps = |held: &Lease| {
            held.gateway_to_monitor().is_some()
                && self.health != UplinkHealth::GatewayDown
                && held.server != offer.server
                && held.address != offer.address
        };
        if self.state == ClientState::Rebooting && held.is_some_and(keeps) {
            return ReplyOutcome::Ignored;
        }
        self.enter_state(ClientState::Requesting {
            address: offer.address.addr(),
            server: offer.server,
        });
        ReplyOutcome::Accepted
    }

    fn receive_ack(&mut self, mut lease: Lease, held: Option<&Lease>) -> ReplyOutcome {
        lease.details.has_cluster_id = self.identity.uses_cluster_client_id;
        let is_in_use = held.is_some_and(|it| it.address.addr() == lease.address.addr());
        if is_in_use || !self.identity.settings.arp_probes_new_address {
            self.enter_state(ClientState::Bound);
            return ReplyOutcome::Leased(lease);
        }
        self.enter_state(ClientState::Checking);
        self.granted = Some(lease);
        ReplyOutcome::Accepted
    }

    fn receive_nak(&mut self, last: Option<&Lease>) -> ReplyOutcome {
        let mut outcome = ReplyOutcome::Revoked;
        if let ClientState::Requesting { address, .. } = self.state {
            // A server that refuses its own offers must not cause a busy loop.
            self.paused_until_ms = self.sent_ms + FIRST_RETRY_MS;
            if last.is_none_or(|it| it.address.addr() != address) {
                outcome = ReplyOutcome::OfferRetracted;
            }
        }
        self.enter_state(ClientState::Selecting);
        outcome
    }

    /// Handles the `sender` of an ARP reply. Returns a DHCPDECLINE if that host has the address that is being probed.
    pub(crate) fn receive_arp(
        &mut self,
        sender: HostAddresses,
        now_ms: u64,
    ) -> Option<OutgoingMessage> {
        let lease = self.granted.as_ref()?;
        // The provider's router may answer for every address (proxy ARP), and the peer has the same virtual MAC.
        if sender.ip != lease.address.addr()
            || [lease.next_hop, self.identity.mac].contains(&sender.mac)
        {
            return None;
        }
        let decline = self.decline_message(lease);
        self.last_offer_error = Some(OfferError::AddressInUse(sender.ip, sender.mac));
        let pause_ms = if std::mem::replace(&mut self.has_declined, true) {
            DECLINE_PAUSE_MS
        } else {
            FIRST_RETRY_MS
        };
        self.paused_until_ms = now_ms + pause_ms;
        self.enter_state(ClientState::Selecting);
        Some(decline)
    }
}
