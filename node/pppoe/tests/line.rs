//! A client on a line where the test plays the provider. Every event is checked against the client's invariants.

use std::time::Duration;

use pppoe::codec::protocol::{CHAP, IPCP, IPV6CP, LCP, PAP};
use pppoe::codec::{Frame, Packet, Payload, Tag, chap, code, discovery, tag};
use pppoe::{Action, Checkpoint, Client, Event, Password, Settings, State};
use types::{DropReason, Instant, MacAddr};

pub const CLIENT: MacAddr = MacAddr([0, 0, 0x5e, 0, 1, 2]);
pub const PROVIDER: MacAddr = MacAddr([2, 0, 0, 0, 0, 0xac]);
pub const SESSION_ID: u16 = 0x1234;
pub const PASSWORD: &str = "heron-7-quartz";
pub const ASK_CHAP: &[u8] = &[3, 5, 0xc2, 0x23, 5];
pub const ASK_PAP: &[u8] = &[3, 4, 0xc0, 0x23];
pub const PROVIDER_MAGIC: &[u8] = &[1, 2, 3, 4];
pub const PROVIDER_ADDRESS: &[u8] = &[3, 6, 203, 0, 113, 1];
pub const PROVIDER_INTERFACE_ID: &[u8] = &[1, 10, 0, 0, 0, 0, 0, 0, 0, 1];
pub const ASSIGNED: &[u8] = &[
    3, 6, 203, 0, 113, 100, 129, 6, 198, 51, 100, 53, 131, 6, 198, 51, 100, 54,
];

pub fn settings() -> Settings {
    Settings {
        mac: CLIENT,
        user_name: "office".into(),
        password: Password::new(PASSWORD),
        allows_pap: true,
        allows_chap: true,
        service_name: String::new(),
        access_concentrator: None,
        mtu: 1492,
        ipv6_interface_id: Some(7),
        echo_interval: Duration::from_secs(10),
        echo_failures: 6,
    }
}

pub struct Line {
    pub client: Client,
    pub now: Instant,
    /// The source address of the frames that the client receives.
    pub provider: MacAddr,
    pub sent: Vec<Vec<u8>>,
    pub drops: Vec<DropReason>,
    pub stored: Option<Checkpoint>,
}

impl Line {
    /// A client that has sent its first PADI.
    pub fn new(settings: Settings) -> Self {
        let mut line = Self {
            client: Client::new(settings, None, 1, Instant::START),
            now: Instant::START,
            provider: PROVIDER,
            sent: Vec::new(),
            drops: Vec::new(),
            stored: None,
        };
        line.advance_ms(0);
        line
    }

    pub fn connected() -> Self {
        let mut line = Self::new(settings());
        line.connect();
        assert_eq!(line.drops, []);
        line.sent.clear();
        line
    }

    pub fn take_over(&mut self, settings: Settings) {
        self.client = Client::new(settings, self.stored.clone(), self.now.as_nanos(), self.now);
        self.sent.clear();
        self.advance_ms(0);
    }

    pub fn handle(&mut self, event: Event<'_>) {
        let state = self.client.state();
        let actions = self.client.handle(event, self.now);
        let checkpoint = self.client.checkpoint();
        assert_eq!(actions.contains(&Action::Store), checkpoint != self.stored);
        for action in actions {
            match action {
                Action::Send(frame) => {
                    self.check_sent(&frame);
                    self.sent.push(frame);
                }
                Action::Drop(reason) => {
                    assert_eq!((self.client.state(), &checkpoint), (state, &self.stored));
                    self.drops.push(reason);
                }
                Action::Store => {}
            }
        }
        let state = self.client.state();
        assert_eq!(
            checkpoint.is_some(),
            matches!(state, State::Connected | State::Resuming)
        );
        if let Some(it) = &checkpoint {
            assert!(it.ipv4.is_some() || it.ipv6.is_some());
            assert!((576..=self.client.settings().mtu).contains(&it.mtu));
        }
        self.stored = checkpoint;
        assert_eq!(
            self.client.next_deadline() > Some(self.now),
            state != State::Closed
        );
        let error = self.error();
        assert!(error.bytes().all(|it| (b' '..=b'~').contains(&it)));
        assert!(error.len() < 200 && !error.contains(PASSWORD));
    }

    fn check_sent(&self, frame: &[u8]) {
        let settings = self.client.settings();
        assert!(frame.len() <= 22 + usize::from(settings.mtu.max(1492)));
        if let Payload::Session { protocol, data } = Frame::parse(frame).unwrap().payload {
            assert!(Packet::parse(data).is_some());
            assert!(protocol != PAP || settings.allows_pap);
        }
    }

    pub fn advance_ms(&mut self, time_ms: u64) {
        let end = self.now + Duration::from_millis(time_ms);
        while let Some(deadline) = self.client.next_deadline().filter(|it| *it <= end) {
            self.now = deadline;
            self.handle(Event::Timer);
        }
        self.now = end;
    }

    /// Lets timers expire until the client is in `state`, and returns the time that has passed.
    pub fn run_until(&mut self, state: State) -> Duration {
        let start = self.now;
        while self.client.state() != state {
            self.now = self.client.next_deadline().unwrap();
            self.handle(Event::Timer);
            assert!(self.now - start <= Duration::from_mins(5));
        }
        self.now - start
    }

    pub fn error(&self) -> String {
        self.client.last_error().map_or_default(ToString::to_string)
    }

    pub fn session(&self) -> Checkpoint {
        self.stored.clone().unwrap()
    }

    /// The identifier and data of each such control packet that the client has sent.
    pub fn packets(
        &self,
        protocol: u16,
        code: u8,
    ) -> impl DoubleEndedIterator<Item = (u8, Vec<u8>)> {
        self.sent
            .iter()
            .filter(move |it| it[15] == 0 && it[20..22] == protocol.to_be_bytes() && it[22] == code)
            .map(|it| (it[23], it[26..].to_vec()))
    }

    pub fn last(&self, protocol: u16, code: u8) -> Option<(u8, Vec<u8>)> {
        self.packets(protocol, code).next_back()
    }

    pub fn last_data(&self, protocol: u16, code: u8) -> Vec<u8> {
        self.last(protocol, code).unwrap().1
    }

    /// The code and session ID of each discovery packet that the client has sent.
    pub fn discovery_packets(&self) -> Vec<(u8, u16)> {
        let frames = self.sent.iter().filter(|it| it[15] != 0);
        frames
            .map(|it| (it[15], u16::from_be_bytes([it[16], it[17]])))
            .collect()
    }

    /// A tag of the last discovery packet with this code.
    pub fn sent_tag(&self, code: u8, kind: u16) -> Option<Vec<u8>> {
        match Frame::parse(self.sent.iter().rfind(|it| it[15] == code)?)?.payload {
            Payload::Discovery { tags, .. } => Tag::find(&tags, kind).map(<[u8]>::to_vec),
            Payload::Session { .. } => None,
        }
    }

    fn receive_payload(&mut self, session_id: u16, payload: Payload<'_>) {
        let mut frame = Frame {
            dst: CLIENT,
            src: self.provider,
            session_id,
            payload,
        }
        .encode();
        frame.resize(frame.len().max(60), 0xee);
        self.handle(Event::Frame(&frame));
    }

    /// Delivers a discovery packet with these tags, followed by the client's Host-Uniq and PPP-Max-Payload.
    pub fn receive_discovery(&mut self, code: u8, session_id: u16, tags: &[Tag<'_>]) {
        let echoed =
            [tag::HOST_UNIQ, tag::MAX_PAYLOAD].map(|it| (it, self.sent_tag(discovery::PADI, it)));
        let mut tags = tags.to_vec();
        tags.extend(
            echoed
                .iter()
                .filter_map(|(kind, value)| Some(Tag::new(*kind, value.as_ref()?))),
        );
        self.receive_payload(session_id, Payload::Discovery { code, tags });
    }

    pub fn receive_in(&mut self, session_id: u16, protocol: u16, data: &[u8]) {
        self.receive_payload(session_id, Payload::Session { protocol, data });
    }

    pub fn receive(&mut self, protocol: u16, code: u8, id: u8, data: &[u8]) {
        self.receive_in(SESSION_ID, protocol, &Packet { code, id, data }.encode());
    }

    /// Answers the client's last Configure-Request or PAP request.
    pub fn reply(&mut self, protocol: u16, code: u8, data: &[u8]) {
        let (id, _) = self.last(protocol, code::CONFIGURE_REQUEST).unwrap();
        self.receive(protocol, code, id, data);
    }

    /// Requests these options, and acknowledges the client's.
    pub fn negotiate(&mut self, protocol: u16, options: &[u8]) {
        self.receive(protocol, code::CONFIGURE_REQUEST, 1, options);
        let requested = self.last_data(protocol, code::CONFIGURE_REQUEST);
        self.reply(protocol, code::CONFIGURE_ACK, &requested);
    }

    pub fn discover(&mut self) {
        let tags = [
            Tag::new(tag::AC_NAME, b"ac"),
            Tag::new(tag::AC_COOKIE, b"c"),
        ];
        self.receive_discovery(discovery::PADO, 0, &tags);
        self.receive_discovery(discovery::PADS, SESSION_ID, &[]);
    }

    pub fn open_link(&mut self, options: &[u8]) {
        self.discover();
        self.negotiate(LCP, options);
    }

    pub fn assign_ipv4(&mut self) {
        self.reply(IPCP, code::CONFIGURE_NAK, ASSIGNED);
        self.negotiate(IPCP, PROVIDER_ADDRESS);
    }

    pub fn connect(&mut self) {
        self.open_link(ASK_CHAP);
        self.receive(CHAP, chap::CHALLENGE, 1, &[1, 0xaa]);
        self.receive(CHAP, chap::SUCCESS, 1, &[]);
        self.assign_ipv4();
        self.negotiate(IPV6CP, PROVIDER_INTERFACE_ID);
        assert_eq!(self.client.state(), State::Connected);
        assert_eq!(self.error(), "");
    }
}
