use super::Action::{AddChild, Initiate, Terminate};
use super::*;
use crate::ipsec::sa::{ChildSa, Totals};

const LOCAL: &str = "203.0.113.1";
const PEER: &str = "198.51.100.1:500";
const BEHIND_NAT: &str = "198.51.100.1:61000";

struct Fixture {
    negotiation: Negotiation,
    addresses: Addresses,
    stored: Option<SocketAddr>,
}

impl Fixture {
    fn new() -> Self {
        let Path { local, remote } = path(PEER);
        Self {
            negotiation: Negotiation::default(),
            addresses: Addresses {
                local: vec![local],
                remote: Some(vec![remote.ip()]),
            },
            stored: None,
        }
    }

    fn update(&mut self, second: u64, sas: &[IkeSa]) -> Vec<Action> {
        self.negotiation.update(
            self.addresses.clone(),
            self.stored,
            sas.to_vec(),
            at(second),
        )
    }

    fn reason(&self) -> Option<DownReason> {
        self.negotiation.state().0
    }
}

fn at(second: u64) -> Instant {
    Instant::START + Duration::from_secs(second)
}

fn path(remote: &str) -> Path {
    Path {
        local: LOCAL.parse().unwrap(),
        remote: remote.parse().unwrap(),
    }
}

fn sa(id: u32, phase: Phase) -> IkeSa {
    let Path { local, remote } = path(PEER);
    IkeSa {
        id,
        phase,
        local,
        remote,
        algorithms: String::new(),
        children: Vec::new(),
        user: String::new(),
        has_used_eap: false,
        assigned_addresses: Vec::new(),
    }
}

fn up(id: u32) -> IkeSa {
    let child = ChildSa {
        id,
        is_installed: true,
        sent_bytes: 100,
        remote_selectors: vec!["0.0.0.0/0".to_owned(), "::/0".to_owned()],
        ..ChildSa::default()
    };
    IkeSa {
        children: vec![child],
        ..sa(id, Phase::Established)
    }
}

#[test]
fn the_last_endpoint_is_tried_before_the_configured_one() {
    let mut it = Fixture::new();
    it.stored = BEHIND_NAT.parse().ok();
    let silent = [sa(1, Phase::Unanswered)];
    assert_eq!(it.update(0, &[]), [Initiate(path(BEHIND_NAT))]);
    assert_eq!(it.update(4, &silent), []);
    assert_eq!(it.update(5, &silent), [Terminate(1), Initiate(path(PEER))]);
    assert_eq!(it.reason(), Some(DownReason::Connecting));
    assert_eq!(
        it.update(10, &silent),
        [Terminate(1), Initiate(path(BEHIND_NAT))]
    );
    assert_eq!(it.reason(), Some(DownReason::NoReply));
}

#[test]
fn an_endpoint_at_another_address_than_the_configured_one_is_ignored() {
    let mut it = Fixture::new();
    it.stored = "198.51.100.2:4500".parse().ok();
    assert_eq!(it.update(0, &[]), [Initiate(path(PEER))]);
}

#[test]
fn refused_attempts_are_repeated_at_growing_intervals() {
    let mut it = Fixture::new();
    let mut attempts = Vec::new();
    for second in 0..60 {
        if !it.update(second, &[]).is_empty() {
            attempts.push(second);
            it.negotiation
                .record_refusal(DownReason::WrongKey, String::new(), at(second));
        }
        assert_eq!(it.reason(), Some(DownReason::WrongKey));
    }
    assert_eq!(attempts, [0, 1, 3, 7, 15, 25, 35, 45, 55]);
    it.update(90, &[]);
    assert_eq!(it.reason(), Some(DownReason::NoReply));
}

#[test]
fn an_sa_without_children_is_replaced_but_a_handshake_may_finish() {
    let mut it = Fixture::new();
    it.update(0, &[]);
    assert_eq!(it.update(8, &[sa(1, Phase::Authenticating)]), []);
    let sas = [sa(1, Phase::Established), sa(2, Phase::Responding)];
    assert_eq!(it.update(9, &sas), [Terminate(1), Initiate(path(PEER))]);
    assert_eq!(
        it.update(9, &[up(2), sa(3, Phase::Unanswered)]),
        [Terminate(3)]
    );
    assert_eq!(it.reason(), None);
}

#[test]
fn only_the_loss_of_an_address_in_use_replaces_the_sa() {
    let mut it = Fixture::new();
    it.addresses.local.push("2001:db8::1".parse().unwrap());
    assert_eq!(it.update(0, &[up(1)]), []);
    it.addresses.remote = Some(Vec::new());
    assert_eq!(it.update(0, &[up(1)]), []);
    let local = "203.0.113.2".parse().unwrap();
    it.addresses.local = vec![local];
    assert_eq!(
        it.update(0, &[up(1)]),
        [
            Terminate(1),
            Initiate(Path {
                local,
                ..path(PEER)
            })
        ]
    );

    let mut it = Fixture::new();
    it.update(0, &[up(1)]);
    let moved = path("198.51.100.2:500");
    it.addresses.remote = Some(vec![moved.remote.ip()]);
    assert_eq!(it.update(0, &[up(1)]), [Terminate(1), Initiate(moved)]);
}

#[test]
fn a_tunnel_without_a_path_says_what_is_missing() {
    for (remote, reason) in [
        (None, DownReason::Idle),
        (Some(Vec::new()), DownReason::Unresolved),
        (
            Some(vec!["2001:db8::2".parse().unwrap()]),
            DownReason::NoUplink,
        ),
    ] {
        let mut it = Fixture::new();
        it.addresses.remote = remote;
        assert_eq!(it.update(0, &[]), []);
        assert_eq!(it.reason(), Some(reason));
    }
}

#[test]
fn the_other_ip_version_is_requested_once() {
    let mut it = Fixture::new();
    let mut sas = [up(1)];
    sas[0].children[0].remote_selectors.pop();
    it.update(0, &[]);
    assert_eq!(it.update(0, &sas), [AddChild(Selectors::Ipv6)]);
    assert_eq!(it.update(1, &sas), []);
}

#[test]
fn totals_continue_across_rekeying() {
    let mut totals = Totals::default();
    totals.update(&[up(1)], 10);
    totals.update(&[up(1), up(2)], 20);
    totals.update(&[up(2)], 30);
    assert_eq!(
        (totals.sent_bytes, totals.last_handshake_unix_ms),
        (200, Some(20))
    );
}
