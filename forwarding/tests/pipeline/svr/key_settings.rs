//! Key pairs and permissions for the two test routers, and a network with delay and loss between them.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use forwarding::{KeyExchangeStatus, Plan};
use svr::{KeyBytes, SecurityPolicy, SessionUuidKey, StaticKeys, TrustedPeer};
use types::{DropReason, Endpoint, Instant, Name};
use wire::svr::key_exchange::MessageType;

use super::sites::SiteSettings;
use super::world::{
    ACK, InterRouterFrame, MUST_BE_ENCRYPTED_PAYLOAD, TestNetwork, client_segment, payload_of,
    server_segment,
};
use crate::support::{DMZ, LAN, TestBench};

pub(super) const CLIENT_PORT: u16 = 40_000;
pub(super) const ROUND_TRIP_MS: u64 = 60;
const STEP_MS: u64 = 10;

/// The key pairs are numbered.
pub(super) const fn private_key(number: u8) -> KeyBytes {
    [number; 32]
}

pub(super) fn public_key(number: u8) -> KeyBytes {
    StaticKeys::public_key_of(private_key(number)).unwrap()
}

/// What one router knows about its peer.
#[derive(Clone, Debug, Default)]
pub(super) struct TrustSettings {
    /// The router's private key; 0 for none.
    pub own_key: u8,
    /// The peer's public keys; empty for the shared key.
    pub peer_keys: Vec<u8>,
    pub invitation_expires_unix_s: Option<u64>,
    pub tenants: Vec<&'static str>,
    pub prefixes: Vec<&'static str>,
    /// Further peers with their keys. They have no path.
    pub other_peers: Vec<(&'static str, u8)>,
    /// Whether the router learns the peer's addresses from its hellos.
    pub learns_addresses: bool,
    /// Whether hellos are so rare that only traffic can reveal a lack of keys.
    pub has_slow_hellos: bool,
}

impl TrustSettings {
    pub(super) fn with_keys(own_key: u8, peer_key: u8) -> Self {
        Self {
            own_key,
            peer_keys: vec![peer_key],
            ..Self::default()
        }
    }

    pub(super) fn apply_to(&self, plan: &mut Plan) {
        let plan = Arc::make_mut(&mut plan.svr_peers);
        plan.trust.session_uuid_key =
            (self.own_key > 0).then(|| SessionUuidKey::derive(&private_key(self.own_key)));
        let with_keys = |numbers: &[u8]| TrustedPeer {
            keys: numbers
                .iter()
                .map(|it| StaticKeys::new(private_key(self.own_key), public_key(*it)).unwrap())
                .collect(),
            ..TrustedPeer::default()
        };
        let peer = TrustedPeer {
            invitation_expires_unix_s: self.invitation_expires_unix_s,
            tenants: self.tenants.iter().copied().map(Name::from).collect(),
            prefixes: self.prefixes.iter().map(|it| it.parse().unwrap()).collect(),
            ..with_keys(&self.peer_keys)
        };
        if !(peer.keys.is_empty() && peer.tenants.is_empty() && peer.prefixes.is_empty()) {
            plan.trust.peers.insert(plan.paths[0].peer.clone(), peer);
        }
        for (name, key) in &self.other_peers {
            plan.trust.peers.insert((*name).into(), with_keys(&[*key]));
        }
        for path in plan.paths.iter_mut().map(Arc::make_mut) {
            if !self.peer_keys.is_empty() {
                path.security = Arc::new(SecurityPolicy::for_key_pair("lab".into()));
            }
            if self.learns_addresses {
                path.remote_ip = match path.remote_ip {
                    IpAddr::V4(_) => IpAddr::from([0_u8; 4]),
                    IpAddr::V6(_) => IpAddr::from([0_u8; 16]),
                };
            }
            if self.has_slow_hellos {
                path.timers.desired_min_tx = Duration::from_secs(30);
                path.timers.probes_per_test = 0;
            }
        }
    }
}

/// The branch has key 1 and the hub key 2, and the services are encrypted.
pub(super) fn sites_with_key_pairs() -> SiteSettings {
    SiteSettings {
        branch_trust: TrustSettings::with_keys(1, 2),
        hub_trust: TrustSettings::with_keys(2, 1),
        payload_secrets: vec!["unused with a key pair"],
        ..SiteSettings::default()
    }
}

pub(super) fn key_status(router: &TestBench, peer: &str) -> KeyExchangeStatus {
    router.shared.svr_keys.status(&peer.into(), router.now)
}

pub(super) fn message_type_of(crossing: &InterRouterFrame) -> Option<MessageType> {
    MessageType::of_payload(payload_of(&crossing.frame))
}

/// The two routers with one open TCP connection, and links that delay each frame by half of [`ROUND_TRIP_MS`].
pub(super) struct DelayedNetwork {
    pub world: TestNetwork,
    pub client_seen_by_server: Endpoint,
    /// Returns `true` for each frame that the links lose.
    pub loses: Box<dyn FnMut(&InterRouterFrame) -> bool>,
    /// Every frame that a router has sent since the connection was opened.
    pub sent: Vec<InterRouterFrame>,
    intercepted: Rc<RefCell<Vec<InterRouterFrame>>>,
    in_flight: VecDeque<(Instant, InterRouterFrame)>,
}

impl DelayedNetwork {
    pub(super) fn new(sites: SiteSettings) -> Self {
        let mut world = TestNetwork::new(sites);
        let client_seen_by_server = world.connect(CLIENT_PORT);
        let intercepted = Rc::new(RefCell::new(Vec::new()));
        let sink = Rc::clone(&intercepted);
        world.drop_filter = Box::new(move |it| {
            sink.borrow_mut().push(it.clone());
            true
        });
        Self {
            world,
            client_seen_by_server,
            loses: Box::new(|_| false),
            sent: Vec::new(),
            intercepted,
            in_flight: VecDeque::new(),
        }
    }

    pub(super) fn run_for_ms(&mut self, ms: u64) {
        for _ in 0..ms / STEP_MS {
            self.world.deliver_all();
            let arrives_at = self.world.hub.now + Duration::from_millis(ROUND_TRIP_MS / 2);
            for crossing in self.intercepted.take() {
                self.sent.push(crossing.clone());
                if !(self.loses)(&crossing) {
                    self.in_flight.push_back((arrives_at, crossing));
                }
            }
            self.world.run_for_ms(STEP_MS);
            let now = self.world.hub.now;
            while let Some((_, crossing)) = self.in_flight.pop_front_if(|(at, _)| *at <= now) {
                let _counted = self.world.inject_frame(crossing);
            }
        }
        self.world.deliver_all();
    }

    /// Lets the client and the server each send a segment if their flag is set, and runs for one step.
    fn send_and_step(&mut self, [client_sends, server_sends]: [bool; 2]) {
        let data = MUST_BE_ENCRYPTED_PAYLOAD;
        if client_sends {
            let frame = client_segment(CLIENT_PORT, ACK, data);
            let _counted = self.world.branch.receive(LAN, frame);
        }
        if server_sends {
            let frame = server_segment(self.client_seen_by_server, ACK, data);
            let _counted = self.world.hub.receive(DMZ, frame);
        }
        self.run_for_ms(STEP_MS);
    }

    /// Takes the number of segments that the server and the client have received.
    fn take_delivered(&mut self) -> [usize; 2] {
        let world = &mut self.world;
        [&mut world.received_by_server, &mut world.received_by_client].map(|frames| {
            let frames = frames.drain(..);
            frames
                .filter(|it| it.ends_with(MUST_BE_ENCRYPTED_PAYLOAD))
                .count()
        })
    }

    /// Sends in both directions for `ms`, calling `meanwhile` before each step. Returns the number of lost segments.
    pub(super) fn segments_lost_in(
        &mut self,
        ms: u64,
        mut meanwhile: impl FnMut(&mut Self),
    ) -> usize {
        self.run_for_ms(ROUND_TRIP_MS);
        self.take_delivered();
        let mut sent = 0;
        for _ in 0..ms / STEP_MS {
            meanwhile(self);
            self.send_and_step([true; 2]);
            sent += 2;
        }
        self.run_for_ms(ROUND_TRIP_MS);
        sent - self.take_delivered().iter().sum::<usize>()
    }

    /// The time until the segments of each of the `senders` (client, server) arrive.
    #[track_caller]
    pub(super) fn ms_until_traffic_flows(&mut self, senders: [bool; 2]) -> u64 {
        self.take_delivered();
        let mut missing = senders;
        for step in 1..=1_000 {
            self.send_and_step(senders);
            for (is_missing, delivered) in missing.iter_mut().zip(self.take_delivered()) {
                *is_missing &= delivered == 0;
            }
            if missing == [false; 2] {
                return step * STEP_MS;
            }
        }
        let drops = [&self.world.branch, &self.world.hub].map(|router| {
            let counts = DropReason::ALL.iter();
            let counts = counts.map(|it| (it, router.drop_count(*it)));
            counts.filter(|(_, count)| *count > 0).collect::<Vec<_>>()
        });
        panic!("(client, server) without traffic: {missing:?}; drops of (branch, hub): {drops:?}");
    }

    /// Applies the current settings to both routers.
    pub(super) fn commit(&mut self) {
        let world = &mut self.world;
        world.hub.reconfigure(world.sites.hub_plan());
        world.branch.reconfigure(world.sites.branch_plan(1));
        world.hub.start_batch();
        world.branch.start_batch();
    }

    pub(super) fn count_sent(&self, message_type: MessageType) -> usize {
        let sent = self.sent.iter();
        sent.filter(|it| message_type_of(it) == Some(message_type))
            .count()
    }
}
