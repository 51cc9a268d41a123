//! Builds the client's DHCP messages (RFC 8415 §18.2.1 to §18.2.7).

use std::net::{Ipv6Addr, SocketAddrV6};

use ipnet::Ipv6Net;
use types::{Instant, MacAddr};
use wire::dhcpv6::{
    ALL_SERVERS, CLIENT_PORT, IaKind, IaLease, IdentityAssociation, Message, MessageType,
    OPTION_INF_MAX_RT, OPTION_REFRESH_TIME, OPTION_RESOLVERS, OPTION_SOL_MAX_RT, SERVER_PORT,
    Status,
};

use super::replies::best_lease;
use super::{Exchange, ExchangeKind};
use crate::{Checkpoint, Settings};

impl Exchange {
    pub(super) fn frame(
        &self,
        kinds: &[IaKind],
        settings: &Settings,
        known: &Checkpoint,
        now: Instant,
    ) -> Option<Vec<u8>> {
        let for_lease = vec![OPTION_RESOLVERS, OPTION_SOL_MAX_RT];
        let (kind, requested_options) = match self.kind {
            ExchangeKind::Solicit => (MessageType::SOLICIT, for_lease),
            ExchangeKind::Request => (MessageType::REQUEST, for_lease),
            ExchangeKind::Renew => (MessageType::RENEW, for_lease),
            ExchangeKind::Rebind | ExchangeKind::Verify => (MessageType::REBIND, for_lease),
            ExchangeKind::Information => (
                MessageType::INFORMATION_REQUEST,
                vec![OPTION_RESOLVERS, OPTION_REFRESH_TIME, OPTION_INF_MAX_RT],
            ),
            ExchangeKind::Release => (MessageType::RELEASE, Vec::new()),
        };
        let associations = kinds
            .iter()
            .map(|it| self.association(*it, settings, known));
        let elapsed_cs = (now - self.started_at).as_millis() / 10;
        let message = Message {
            kind,
            transaction_id: self.transaction_id,
            client_id: settings.duid.clone(),
            server_id: self.server_id(known).unwrap_or_default().to_vec(),
            requested_options,
            elapsed_cs: Some(u16::try_from(elapsed_cs).unwrap_or(u16::MAX)),
            associations: associations.collect(),
            ..Message::default()
        };
        let from = SocketAddrV6::new(settings.link_local, CLIENT_PORT, 0, 0);
        let to = SocketAddrV6::new(ALL_SERVERS, SERVER_PORT, 0, 0);
        let (to, mut frame) = ((MacAddr::multicast_v6(ALL_SERVERS), to), Vec::new());
        wire::build::udp_v6(&mut frame, (settings.mac, from), to, &message.encode())?;
        Some(frame)
    }

    /// The DUID of the server that must answer; `None` if any may.
    pub(super) fn server_id<'a>(&'a self, known: &'a Checkpoint) -> Option<&'a [u8]> {
        match self.kind {
            ExchangeKind::Request => Some(&self.offer.as_ref()?.server_id),
            ExchangeKind::Renew | ExchangeKind::Release => Some(&known.binding.server_id),
            ExchangeKind::Solicit
            | ExchangeKind::Rebind
            | ExchangeKind::Verify
            | ExchangeKind::Information => None,
        }
    }

    /// Names the offered lease, the current one or the previous prefix, and the desired length (RFC 8168 §3.1).
    fn association(
        &self,
        kind: IaKind,
        settings: &Settings,
        known: &Checkpoint,
    ) -> IdentityAssociation {
        let offer = self.offer.as_ref();
        let offered = offer.and_then(|it| best_lease(it, kind, settings, known).ok());
        let mut named = offered.or(known.binding.lease(kind)).map(|it| it.prefix);
        let mut hint = None;
        if kind == IaKind::Prefix {
            if self.kind == ExchangeKind::Solicit {
                named = known
                    .last_prefix
                    .filter(|it| settings.check_prefix(*it).is_ok());
            }
            let differs = |length: &u8| {
                named.is_none_or(|it| {
                    self.kind == ExchangeKind::Solicit && it.prefix_len() != *length
                })
            };
            let length = settings.prefix_length_hint.filter(differs);
            hint = length.and_then(|it| Ipv6Net::new(Ipv6Addr::UNSPECIFIED, it).ok());
        }
        let lease = |prefix| IaLease {
            prefix,
            preferred_lifetime_s: 0,
            valid_lifetime_s: 0,
        };
        IdentityAssociation {
            kind,
            iaid: settings.iaid,
            t1_s: 0,
            t2_s: 0,
            leases: named.into_iter().chain(hint).map(lease).collect(),
            status: Status::default(),
        }
    }
}
