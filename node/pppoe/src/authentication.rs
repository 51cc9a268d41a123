//! The client's side of PAP (RFC 1334 §2) and of CHAP with MD5 (RFC 1994).

use types::Instant;

use crate::codec::{Packet, chap, chap_md5, pap, protocol, push_field, split_field};
use crate::context::{Context, Failure, MALFORMED, UNEXPECTED};
use crate::negotiation::{MAX_CONFIGURE, RESTART_INTERVAL};
use crate::{AuthProtocol, Error};

pub(crate) struct Authentication {
    protocol: Option<AuthProtocol>,
    /// Whether the provider has accepted the client. A later challenge does not reset this.
    pub(crate) is_complete: bool,
    /// The identifier of each PAP request or CHAP response that was sent and has no result yet.
    pending_ids: Vec<u8>,
    /// The identifier and digest of the last CHAP response.
    response: Option<(u8, [u8; 16])>,
    pub(crate) retransmit_at: Option<Instant>,
}

impl Authentication {
    pub(crate) const fn completed(protocol: Option<AuthProtocol>) -> Self {
        Self {
            protocol,
            is_complete: true,
            pending_ids: Vec::new(),
            response: None,
            retransmit_at: None,
        }
    }

    pub(crate) fn start(protocol: Option<AuthProtocol>, cx: &mut Context) -> Self {
        let mut authentication = Self {
            is_complete: protocol.is_none(),
            ..Self::completed(protocol)
        };
        authentication.transmit(cx);
        authentication
    }

    pub(crate) fn on_timer(&mut self, cx: &mut Context) {
        if cx.is_due(self.retransmit_at) {
            self.transmit(cx);
        }
    }

    pub(crate) fn on_packet(
        &mut self,
        protocol: AuthProtocol,
        packet: Packet<'_>,
        cx: &mut Context,
    ) -> Result<(), Failure> {
        if self.protocol != Some(protocol) {
            return Err(UNEXPECTED);
        }
        let is_pending = self.pending_ids.contains(&packet.id);
        match (protocol, packet.code) {
            (AuthProtocol::Chap, chap::CHALLENGE) => self.on_challenge(packet, cx),
            // Like pppd, the client accepts a success with any identifier.
            (AuthProtocol::Chap, chap::SUCCESS) | (AuthProtocol::Pap, pap::ACK)
                if !self.pending_ids.is_empty() =>
            {
                *self = Self::completed(self.protocol);
                Ok(())
            }
            (AuthProtocol::Chap, chap::FAILURE) if is_pending => {
                Err(Error::PasswordRejected(cx.provider_text(packet.data)).into())
            }
            (AuthProtocol::Pap, pap::NAK) if is_pending => {
                let (message, _) = split_field(packet.data).unwrap_or_default();
                Err(Error::PasswordRejected(cx.provider_text(message)).into())
            }
            _ => Err(UNEXPECTED),
        }
    }

    fn on_challenge(&mut self, packet: Packet<'_>, cx: &mut Context) -> Result<(), Failure> {
        let (challenge, _name) = split_field(packet.data).ok_or(MALFORMED)?;
        if challenge.is_empty() {
            return Err(MALFORMED);
        }
        let digest = chap_md5(packet.id, cx.settings.password.as_bytes(), challenge);
        self.response = Some((packet.id, digest));
        self.pending_ids.clear();
        self.transmit(cx);
        Ok(())
    }

    /// Sends the PAP request or the CHAP response. Repeating it also makes the provider repeat a lost result.
    fn transmit(&mut self, cx: &mut Context) {
        let mut data = Vec::new();
        let id = match (self.protocol, self.response) {
            (Some(AuthProtocol::Pap), _) => {
                push_field(&mut data, cx.settings.user_name.as_bytes());
                push_field(&mut data, cx.settings.password.as_bytes());
                cx.send_with_new_id(protocol::PAP, pap::REQUEST, &data)
            }
            (Some(AuthProtocol::Chap), Some((id, digest))) => {
                push_field(&mut data, &digest);
                data.extend(cx.settings.user_name.as_bytes());
                cx.send(protocol::CHAP, chap::RESPONSE, id, &data);
                id
            }
            _ => return,
        };
        self.pending_ids.push(id);
        let may_repeat = self.pending_ids.len() < usize::from(MAX_CONFIGURE);
        self.retransmit_at = may_repeat.then(|| cx.now + RESTART_INTERVAL);
    }
}
