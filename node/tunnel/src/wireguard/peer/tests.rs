use config::key_pair::PublicKey;
use config::valid::TunnelHost;

use super::*;

const STEP: Duration = Duration::from_millis(100);

fn endpoint(host: u8) -> SocketAddr {
    ([198, 51, 100, host], 51_820).into()
}

fn site() -> PeerSettings {
    PeerSettings {
        name: "branch".into(),
        public_key: PublicKey::from_bytes([9; 32]).unwrap(),
        pre_shared_key: None,
        allowed_ips: vec!["198.19.2.0/24".parse().unwrap()],
        keepalive_s: 25,
        host: Some((TunnelHost::Name("branch.example".to_owned()), 51_820)),
        configured_endpoints: vec![endpoint(1)],
        replicated_endpoint: None,
        local_addresses: vec![[203, 0, 113, 1].into()],
    }
}

fn user() -> PeerSettings {
    PeerSettings {
        keepalive_s: 0,
        host: None,
        configured_endpoints: Vec::new(),
        ..site()
    }
}

/// An active peer, and a model of its device and of the remote end.
struct Model {
    peer: Peer,
    device: PeerSample,
    keepalive_s: u16,
    last_initiation_at: Option<Instant>,
    answers_at: Option<SocketAddr>,
    now: Instant,
}

impl Model {
    fn new(settings: PeerSettings, answers_at: Option<SocketAddr>) -> Self {
        let mut peer = Peer::new(settings);
        peer.activate();
        let device = PeerSample::default();
        Self {
            peer,
            device,
            keepalive_s: 0,
            last_initiation_at: None,
            answers_at,
            now: Instant::START,
        }
    }

    fn connected(settings: PeerSettings) -> Self {
        let mut model = Self::new(settings, Some(endpoint(1)));
        assert_eq!(model.run_ms(100), None);
        model
    }

    fn run_ms(&mut self, span: u64) -> Option<DownReason> {
        for _ in 0..span / 100 {
            for change in std::mem::take(&mut self.peer.changes) {
                self.apply(&change);
            }
            if self.peer.take_due_probe(self.now) {
                self.exchange(160, 32);
            }
            self.now += STEP;
            self.peer.observe(self.device, &[], self.now);
        }
        self.peer.status().down
    }

    fn apply(&mut self, change: &Change) {
        match *change {
            Change::Remove => {
                (self.device, self.keepalive_s, self.last_initiation_at) = Default::default();
            }
            Change::Add { endpoint, .. } => self.device.endpoint = endpoint,
            Change::Endpoint(endpoint) => self.device.endpoint = Some(endpoint),
            Change::AllowedIps(_) => {}
            Change::KeepaliveSeconds(new) => {
                let is_turned_on = std::mem::replace(&mut self.keepalive_s, new) == 0 && new > 0;
                let may_initiate = self
                    .last_initiation_at
                    .is_none_or(|it| (self.now - it).as_secs() >= 5);
                if is_turned_on && may_initiate && self.device.handshake_unix_s == 0 {
                    self.last_initiation_at = Some(self.now);
                    self.device.handshake_unix_s = self.exchange(148, 92).into();
                }
            }
        }
    }

    fn exchange(&mut self, sent: u64, reply: u64) -> bool {
        let is_answered = self.answers_at.is_some() && self.answers_at == self.device.endpoint;
        self.device.sent_bytes += sent;
        self.device.received_bytes += reply * u64::from(is_answered);
        is_answered
    }
}

#[test]
fn a_lost_initiation_is_repeated_within_half_a_second() {
    let mut model = Model::new(
        PeerSettings {
            replicated_endpoint: Some(endpoint(7)),
            ..user()
        },
        None,
    );
    assert_eq!(model.run_ms(100), Some(DownReason::Connecting));
    model.answers_at = Some(endpoint(7));
    assert_eq!(model.run_ms(400), None);
    assert_eq!(
        (model.keepalive_s, model.peer.status().sent_bytes),
        (0, 2 * 148)
    );
    assert_eq!(model.run_ms(180_000), Some(DownReason::Idle));
}

#[test]
fn a_stale_last_endpoint_gives_way_to_the_configured_one() {
    let settings = PeerSettings {
        replicated_endpoint: Some(endpoint(7)),
        ..site()
    };
    assert_eq!(Model::new(settings, Some(endpoint(1))).run_ms(1_600), None);
}

#[test]
fn a_silent_site_stays_up_while_it_answers_probes() {
    let mut model = Model::connected(site());
    assert_eq!(model.run_ms(100_000), None);
    model.answers_at = None;
    assert_eq!(model.run_ms(34_000), Some(DownReason::NoReply));
    model.answers_at = Some(endpoint(1));
    assert_eq!(model.run_ms(6_200), None);
}

#[test]
fn a_site_moves_to_a_new_address_once_the_old_one_is_unlisted_or_dead() {
    for (listed, delay_ms) in [(&[2][..], 100), (&[1, 2], 34_000)] {
        let mut model = Model::connected(site());
        let configured_endpoints = listed.iter().copied().map(endpoint).collect();
        model.peer.update(
            PeerSettings {
                configured_endpoints,
                ..site()
            },
            model.now,
        );
        assert_eq!(model.peer.changes.is_empty(), listed.contains(&1));
        model.answers_at = Some(endpoint(2));
        assert_eq!(
            (model.run_ms(delay_ms), model.device.endpoint),
            (None, model.answers_at)
        );
    }
}

#[test]
fn a_new_local_address_is_announced_with_the_same_keys() {
    let mut model = Model::connected(site());
    let local_addresses = vec![[203, 0, 113, 9].into()];
    model.peer.update(
        PeerSettings {
            local_addresses,
            ..site()
        },
        model.now,
    );
    assert_eq!(model.peer.changes, [0, 25].map(Change::KeepaliveSeconds));
    assert!(model.peer.next_deadline().is_some());
    model.run_ms(3_000);
    assert_eq!(model.peer.next_deadline(), None);
}

fn connected_user() -> (Model, PeerSettings) {
    let settings = PeerSettings {
        replicated_endpoint: Some(endpoint(1)),
        ..user()
    };
    (Model::connected(settings.clone()), settings)
}

#[test]
fn a_user_is_up_after_a_change_of_uplink_only_if_it_answers_there() {
    for (answers_at, state) in [(Some(endpoint(1)), None), (None, Some(DownReason::Idle))] {
        let (mut model, settings) = connected_user();
        let local_addresses = vec![[198, 18, 0, 9].into()];
        model.answers_at = answers_at;
        model.peer.update(
            PeerSettings {
                local_addresses,
                ..settings
            },
            model.now,
        );
        assert_eq!(model.run_ms(100).is_none(), state.is_none());
        assert_eq!(model.run_ms(7_000), state);
    }
}

#[test]
fn a_user_is_up_only_while_its_packets_arrive() {
    let (mut model, _) = connected_user();
    for _ in 0..3 {
        assert_eq!(model.run_ms(25_000), None);
        model.device.received_bytes += 32;
    }
    assert_eq!(model.run_ms(36_000), Some(DownReason::Idle));
    model.device.received_bytes += 32;
    assert_eq!(model.run_ms(100), None);
}

#[test]
fn a_new_pre_shared_key_ends_the_session() {
    let mut model = Model::connected(site());
    let pre_shared_key = Some(PrivateKey::from_bytes([1; 32]));
    model.peer.update(
        PeerSettings {
            pre_shared_key,
            ..site()
        },
        model.now,
    );
    assert_eq!(model.peer.changes[0], Change::Remove);
}

#[test]
fn the_standby_has_no_keys_and_no_keepalive() {
    let mut model = Model::connected(site());
    model.peer.deactivate();
    model.run_ms(60_000);
    let unused = PeerSample {
        endpoint: Some(endpoint(1)),
        ..PeerSample::default()
    };
    assert_eq!((model.device, model.keepalive_s), (unused, 0));
}

#[test]
fn each_cause_of_a_failure_has_its_reason() {
    for (settings, reason) in [
        (user(), DownReason::Idle),
        (site(), DownReason::NoReply),
        (
            PeerSettings {
                configured_endpoints: Vec::new(),
                ..site()
            },
            DownReason::Unresolved,
        ),
        (
            PeerSettings {
                local_addresses: Vec::new(),
                ..site()
            },
            DownReason::NoUplink,
        ),
    ] {
        assert_eq!(Model::new(settings, None).run_ms(7_000), Some(reason));
    }
    let mut model = Model::new(site(), None);
    for (source, reason) in [(2, DownReason::NoReply), (1, DownReason::WrongKey)] {
        model.run_ms(100);
        model
            .peer
            .observe(model.device, &[endpoint(source)], model.now);
        assert_eq!(model.run_ms(7_000), Some(reason));
    }
    assert_eq!(model.run_ms(40_000), Some(DownReason::NoReply));
    let mut model = Model::new(user(), None);
    model.run_ms(100);
    for reason in [DownReason::Idle, DownReason::WrongKey] {
        model.device.received_bytes += INITIATION_BYTES;
        assert_eq!(model.run_ms(5_000), Some(reason));
    }
}
