use types::Giid;

use super::*;

const STEP_MS: u64 = 250;
const FIRST: Hop = hop(1);
const SECOND: Hop = hop(2);
/// Servers up to this number exist.
const LAST_SERVER: u8 = 9;

const fn hop(number: u8) -> Hop {
    Hop {
        interface: Giid(number as u16),
        neighbor: IpAddr::V4(std::net::Ipv4Addr::new(203, 0, 113, number)),
    }
}

fn server(number: u8, protocol: Protocol) -> Destination {
    ([198, 18, 0, number].into(), protocol, 443)
}

/// A site that prefers its first uplink, and carries out the trials.
struct Site {
    judge: UplinkJudge,
    conditions: BTreeMap<Hop, Condition>,
    dead_uplinks: Vec<Hop>,
    dead_server: u8,
    trials: Vec<Trial>,
    /// The uplink of each session.
    used: Vec<Hop>,
    now: Instant,
}

impl Site {
    fn new(uplinks: &[Hop]) -> Self {
        let mut site = Self {
            judge: UplinkJudge::default(),
            conditions: uplinks
                .iter()
                .map(|it| (*it, Condition::Reachable))
                .collect(),
            dead_uplinks: Vec::new(),
            dead_server: 0,
            trials: Vec::new(),
            used: Vec::new(),
            now: Instant::START + Duration::from_mins(1),
        };
        site.run(1_000, &[]);
        site
    }

    fn state(&self) -> State {
        let first = self.judge.failures().find(|(hop, _)| *hop == FIRST);
        first.map_or(State::Working, |(_, state)| state)
    }

    fn observe(&mut self, hop: Hop, destination: Destination, evidence: Evidence) {
        self.now += Duration::from_micros(1);
        let (host, at) = ([192, 0, 2, 10].into(), self.now);
        self.judge.observe(Sample {
            hop,
            host,
            destination,
            evidence,
            at,
        });
    }

    fn open(&mut self, number: u8, protocol: Protocol) {
        let destination = server(number, protocol);
        let mut is_on_first = self.state() != State::Left;
        let applies = |it: &Trial| it.hop == FIRST && it.destinations.contains(&destination);
        if let Some(index) = self.trials.iter().position(applies) {
            is_on_first = self.trials.remove(index).is_return;
            self.observe(FIRST, destination, Evidence::Trial);
        }
        let hop = if is_on_first { FIRST } else { SECOND };
        self.used.push(hop);
        self.observe(hop, destination, Evidence::Request);
        if number <= LAST_SERVER && number != self.dead_server && !self.dead_uplinks.contains(&hop)
        {
            self.observe(hop, destination, Evidence::Answer);
        }
    }

    /// Opens a TCP connection to each of `servers` in every step.
    fn run(&mut self, ms: u64, servers: &[u8]) -> State {
        for _ in 0..ms / STEP_MS {
            for number in servers {
                self.open(*number, Protocol::TCP);
            }
            self.now += Duration::from_millis(STEP_MS);
            self.judge.update(&self.conditions, self.now);
            self.trials = self.judge.trials(self.now);
        }
        self.state()
    }
}

#[test]
fn a_dead_uplink_is_left_within_four_seconds_and_returns_with_a_trial() {
    let loads: [(&[u8], &[u8]); 4] = [
        (&[1], &[1]),
        (&[1], &[20, 21, 22, 1]),
        (&[], &[20, 21, 22, 1]),
        (&[1, 2], &[1, 2]),
    ];
    for (before, after) in loads {
        let mut site = Site::new(&[FIRST, SECOND]);
        assert_eq!(site.run(1_000, before), State::Working);
        site.dead_uplinks = vec![FIRST];
        assert_eq!(site.run(4_000, after), State::Left, "{before:?} {after:?}");
        site.used.clear();
        for _ in 0..60 {
            assert_eq!(site.run(1_000, after), State::Left);
        }
        assert!((10..=12).contains(&site.used.iter().filter(|it| **it == FIRST).count()));
        site.dead_uplinks.clear();
        assert_eq!(site.run(5_500, after), State::Working);
    }
}

#[test]
fn dead_addresses_and_dead_servers_move_nothing() {
    for servers in [&[20, 21, 22, 23][..], &[1], &[1, 2, 20, 21, 22]] {
        let mut site = Site::new(&[FIRST, SECOND]);
        site.run(1_000, &[1, 2]);
        site.dead_server = 1;
        for _ in 0..40 {
            assert_eq!(site.run(1_000, servers), State::Working, "{servers:?}");
        }
    }
}

#[test]
fn a_server_that_recovers_during_a_trial_does_not_count_against_the_uplink() {
    for outage_ms in (250..5_000).step_by(250) {
        let mut site = Site::new(&[FIRST, SECOND]);
        site.run(1_000, &[1]);
        site.dead_server = 1;
        site.run(outage_ms, &[1]);
        site.dead_server = 0;
        assert_eq!(site.run(250, &[1]), State::Working);
        assert_eq!(site.run(20_000, &[]), State::Working);
    }
}

#[test]
fn one_way_flows_and_keepalives_are_no_evidence() {
    let mut site = Site::new(&[FIRST, SECOND]);
    for number in 1..5 {
        site.open(number, Protocol::UDP);
    }
    site.run(20_000, &[]);
    for _ in 0..20 {
        for number in 1..5 {
            site.observe(FIRST, server(number, Protocol::UDP), Evidence::Stall);
            site.open(number + 20, Protocol::UDP);
        }
        assert_eq!(site.run(1_000, &[]), State::Working);
        assert_eq!(site.trials, []);
    }
}

#[test]
fn stalled_conversations_with_two_servers_suffice() {
    let mut site = Site::new(&[FIRST, SECOND]);
    let flows = [server(1, Protocol::UDP), server(2, Protocol::TCP)];
    let states = [
        Evidence::Answer,
        Evidence::Stall,
        Evidence::Stall,
        Evidence::Stall,
    ]
    .map(|it| {
        for flow in flows {
            site.observe(FIRST, flow, it);
        }
        site.run(1_000, &[])
    });
    assert_eq!(states[2..], [State::Working, State::Left]);
}

#[test]
fn an_uplink_without_a_better_one_is_reported_and_stays_in_use() {
    for uplinks in [&[FIRST][..], &[FIRST, SECOND]] {
        let mut site = Site::new(uplinks);
        site.run(1_000, &[1]);
        site.dead_uplinks = uplinks.to_vec();
        assert_eq!(site.run(4_000, &[1, 20, 21]), State::Unanswered);
        assert_eq!(site.run(900_000, &[1, 20, 21]), State::Unanswered);
        site.dead_uplinks.clear();
        assert_eq!(site.run(500, &[1]), State::Working);
    }
}

#[test]
fn an_uplink_that_fails_again_soon_waits_longer_for_its_trial() {
    let mut site = Site::new(&[FIRST, SECOND]);
    site.run(1_000, &[1, 2]);
    for hold_down_ms in [5_000, 10_000, 20_000, 40_000, 40_000] {
        site.dead_uplinks = vec![FIRST];
        assert!((0..20).any(|_| site.run(STEP_MS, &[1, 2]) == State::Left));
        site.dead_uplinks.clear();
        assert_eq!(site.run(hold_down_ms - 500, &[1, 2]), State::Left);
        assert_eq!(site.run(1_500, &[1, 2]), State::Working);
    }
}

#[test]
fn the_verdict_of_the_peer_outlasts_a_takeover_and_a_silent_gateway_is_not_judged() {
    let mut site = Site::new(&[FIRST, SECOND]);
    site.run(1_000, &[1, 2]);
    site.dead_uplinks = vec![FIRST];
    site.conditions.insert(FIRST, Condition::GatewaySilent);
    assert_eq!(site.run(10_000, &[1, 2]), State::Working);
    site.conditions
        .insert(FIRST, Condition::OnPeer(State::Left));
    site.run(1_000, &[]);
    site.conditions.insert(FIRST, Condition::Reachable);
    assert_eq!(site.run(60_000, &[1]), State::Left);
    site.dead_uplinks.clear();
    assert_eq!(site.run(5_500, &[1]), State::Working);
}
