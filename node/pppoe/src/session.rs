//! One PPP session, which passes through link establishment, authentication and the network phase (RFC 1661 §3).

use core::time::Duration;

use types::Instant;

use crate::authentication::Authentication;
use crate::codec::{Frame, Packet, Payload, code, protocol, split_u16};
use crate::context::{Context, Failure, MALFORMED, UNEXPECTED};
use crate::discovery::Concentrator;
use crate::echo::Echo;
use crate::lcp::Lcp;
use crate::negotiation::{MAX_REJECTED_LEN, Negotiation};
use crate::network::{Family, Network};
use crate::{Action, AuthProtocol, Checkpoint, Error, ProviderText, State};

/// How long a session may be without an address, whatever the provider sends.
const SETUP_TIMEOUT: Duration = Duration::from_secs(45);

pub(crate) struct Session {
    pub(crate) concentrator: Concentrator,
    lcp: Negotiation<Lcp>,
    link: Option<Link>,
    /// When the session ends unless an address family comes up. `None` while one is up.
    setup_deadline: Option<Instant>,
    /// When an address family first came up.
    pub(crate) connected_at: Option<Instant>,
}

/// The protocols that run while LCP is open.
struct Link {
    authentication: Authentication,
    echo: Echo,
    /// `None` until the authentication is complete.
    network: Option<Network>,
}

impl Session {
    pub(crate) fn start(concentrator: Concentrator, cx: &mut Context) -> Self {
        let mut lcp = Negotiation::stopped(Lcp::new(concentrator.max_payload, cx));
        lcp.start(cx);
        Self {
            concentrator,
            lcp,
            link: None,
            setup_deadline: Some(cx.now + SETUP_TIMEOUT),
            connected_at: None,
        }
    }

    pub(crate) fn resume(stored: &Checkpoint, cx: &mut Context) -> Self {
        let lcp = Lcp::resume(stored, cx);
        let echo = Echo::new(lcp.magic_number, stored.mtu, cx);
        let mut session = Self {
            concentrator: stored.into(),
            lcp: Negotiation::opened(lcp),
            link: Some(Link {
                authentication: Authentication::completed(stored.authentication),
                echo,
                network: Some(Network::resume(stored, cx)),
            }),
            setup_deadline: None,
            connected_at: Some(cx.now),
        };
        session.confirm(cx.now);
        session
    }

    /// Tests within seconds whether the provider still has an established session.
    pub(crate) fn confirm(&mut self, now: Instant) {
        if let (Some(link), None) = (&mut self.link, self.setup_deadline) {
            link.echo.confirm_session(now);
        }
    }

    pub(crate) fn on_traffic(&mut self, cx: &Context) {
        if let Some(link) = &mut self.link {
            link.echo.record_sign_of_life(cx);
        }
    }

    pub(crate) fn owns(&self, frame: &Frame<'_>) -> bool {
        frame.src == self.concentrator.mac && frame.session_id == self.concentrator.session_id
    }

    pub(crate) fn network(&self) -> Option<&Network> {
        self.link.as_ref()?.network.as_ref()
    }

    pub(crate) fn round_trip(&self) -> Option<core::time::Duration> {
        self.link.as_ref()?.echo.round_trip
    }

    pub(crate) fn state(&self) -> State {
        match (&self.link, self.network()) {
            (None, _) => State::Negotiating,
            (_, None) => State::Authenticating,
            (_, Some(network)) if !network.is_up() => State::RequestingAddresses,
            (Some(link), _) if link.echo.is_confirming => State::Resuming,
            _ => State::Connected,
        }
    }

    pub(crate) fn checkpoint(&self, cx: &Context) -> Option<Checkpoint> {
        let network = self.network().filter(|it| it.is_up())?;
        Some(Checkpoint {
            session_id: self.concentrator.session_id,
            concentrator: self.concentrator.mac,
            concentrator_name: self.concentrator.name.clone(),
            mtu: self.link.as_ref()?.echo.mtu,
            authentication: self.lcp.options.authentication,
            ipv4: network.ipv4.addresses(),
            ipv6: network.ipv6.as_ref().and_then(Family::addresses),
            is_other_family_rejected: network.has_rejected_family(),
            magic_number: self.lcp.options.magic_number.unwrap_or(0),
            max_payload: self.concentrator.max_payload,
            echoed_tags: self.concentrator.echoed_tags.clone(),
            dialed_with: (&cx.settings).into(),
        })
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        let link = self.link.as_ref();
        let deadlines = [
            self.setup_deadline,
            self.lcp.deadline(),
            link.and_then(|it| it.authentication.retransmit_at),
            link.map(|it| it.echo.deadline()),
            self.network().and_then(Network::deadline),
        ];
        deadlines.into_iter().flatten().min()
    }

    pub(crate) fn on_timer(&mut self, cx: &mut Context) -> Result<(), Failure> {
        if cx.is_due(self.setup_deadline) {
            return Err(self.setup_error().into());
        }
        self.lcp.on_timer(cx);
        if let Some(link) = &mut self.link {
            link.echo.on_timer(cx)?;
            link.authentication.on_timer(cx);
            if let Some(network) = &mut link.network {
                network.on_timer(cx);
            }
        }
        self.update_phase(cx)
    }

    pub(crate) fn on_packet(
        &mut self,
        protocol: u16,
        data: &[u8],
        cx: &mut Context,
    ) -> Result<(), Failure> {
        if data.len() > usize::from(self.concentrator.max_payload) {
            return Err(MALFORMED);
        }
        if protocol == protocol::LCP {
            self.on_lcp(Packet::parse(data).ok_or(MALFORMED)?, cx)?;
        } else {
            self.link
                .as_mut()
                .ok_or(UNEXPECTED)?
                .on_packet(protocol, data, cx)?;
        }
        self.update_phase(cx)
    }

    /// Sends a Terminate-Request if LCP is open.
    pub(crate) fn terminate(&mut self, cx: &mut Context) {
        self.lcp.terminate(cx);
        self.flush(cx);
    }

    /// Sends the queued control packets in frames of this session.
    pub(crate) fn flush(&self, cx: &mut Context) {
        for (protocol, packet) in cx.packets.drain(..) {
            let frame = Frame {
                dst: self.concentrator.mac,
                src: cx.settings.mac,
                session_id: self.concentrator.session_id,
                payload: Payload::Session {
                    protocol,
                    data: &packet,
                },
            };
            cx.actions.push(Action::Send(frame.encode()));
        }
    }

    /// The error to report if the provider ends the session now, with this message.
    pub(crate) fn termination_error(&self, message: ProviderText) -> Error {
        match &self.lcp.options.authentication_error {
            Some(error) => error.clone(),
            None if self.state() == State::Authenticating => {
                Error::AuthenticationIncomplete(message)
            }
            None => Error::Terminated(message),
        }
    }

    /// The error to report if the current phase does not complete.
    fn setup_error(&self) -> Error {
        match (&self.lcp.options.authentication_error, self.state()) {
            (Some(error), _) => error.clone(),
            (None, State::Negotiating) => Error::LinkNegotiation,
            (None, State::Authenticating) => {
                Error::AuthenticationIncomplete(ProviderText::default())
            }
            (None, _) => Error::NoAddress,
        }
    }

    fn on_lcp(&mut self, packet: Packet<'_>, cx: &mut Context) -> Result<(), Failure> {
        match (packet.code, &mut self.link) {
            (code::PROTOCOL_REJECT..=code::ECHO_REPLY, None) => Err(UNEXPECTED),
            (code::DISCARD_REQUEST..=code::TIME_REMAINING, _) => Ok(()),
            (code::ECHO_REQUEST | code::ECHO_REPLY, Some(link)) => link.echo.on_packet(packet, cx),
            (code::PROTOCOL_REJECT, Some(link)) => {
                let (rejected, _) = split_u16(packet.data).ok_or(MALFORMED)?;
                link.network
                    .as_mut()
                    .ok_or(UNEXPECTED)?
                    .on_protocol_reject(rejected, cx);
                Ok(())
            }
            (code::TERMINATE_REQUEST, Some(_)) => {
                self.lcp.on_packet(packet, cx)?;
                Err(self.termination_error(cx.provider_text(packet.data)).into())
            }
            _ => self.lcp.on_packet(packet, cx),
        }
    }

    /// Starts each protocol whose lower layer has come up, and discards those whose lower layer has gone down.
    fn update_phase(&mut self, cx: &mut Context) -> Result<(), Failure> {
        if self.lcp.is_opened() {
            let options = &self.lcp.options;
            let link = self.link.get_or_insert_with(|| Link {
                authentication: Authentication::start(options.authentication, cx),
                echo: Echo::new(options.magic_number, options.mtu(cx), cx),
                network: None,
            });
            if link.authentication.is_complete && link.network.is_none() {
                link.echo.probe_mtu(cx);
                link.network = Some(Network::start(link.echo.mtu, cx));
            }
        } else {
            self.link = None;
        }
        let network_error = self.network().and_then(|it| it.error(cx));
        if self.lcp.is_stopped() || network_error == Some(Error::NoAddress) {
            return Err(self.setup_error().into());
        }
        if self.network().is_some_and(Network::is_up) {
            self.setup_deadline = None;
            self.connected_at.get_or_insert(cx.now);
            self.lcp.options.authentication_error = None;
        } else {
            self.setup_deadline.get_or_insert(cx.now + SETUP_TIMEOUT);
        }
        Ok(())
    }
}

impl Link {
    fn on_packet(&mut self, protocol: u16, data: &[u8], cx: &mut Context) -> Result<(), Failure> {
        let packet = Packet::parse(data).ok_or(MALFORMED);
        match (protocol, &mut self.network) {
            (protocol::PAP, _) => self
                .authentication
                .on_packet(AuthProtocol::Pap, packet?, cx),
            (protocol::CHAP, _) => self
                .authentication
                .on_packet(AuthProtocol::Chap, packet?, cx),
            (protocol::IPV4 | protocol::IPV6, _) | (_, None) => Err(UNEXPECTED),
            (protocol::IPCP, Some(network)) => network.ipv4.on_packet(packet?, cx),
            (
                protocol::IPV6CP,
                Some(Network {
                    ipv6: Some(ipv6), ..
                }),
            ) => ipv6.on_packet(packet?, cx),
            (_, Some(_)) => {
                let mut rejected = [&protocol.to_be_bytes(), data].concat();
                rejected.truncate(MAX_REJECTED_LEN);
                cx.send_with_new_id(protocol::LCP, code::PROTOCOL_REJECT, &rejected);
                Err(UNEXPECTED)
            }
        }
    }
}
