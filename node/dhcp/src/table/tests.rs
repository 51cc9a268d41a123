//! A seeded model of two active nodes with reboots, partitions, clock steps, failing disks and
//! delayed messages. No host answers probes, so only the table's rules prevent duplicates.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use types::MacAddr;

use super::*;
use crate::file;

const ADDRESSES: u8 = 4;
const HOSTS: u8 = 3;
const START_MS: u64 = 1 << 40;

fn address(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(192, 0, 2, 100 + number)
}

fn host(number: u8) -> Host {
    Host {
        id: vec![number],
        mac: MacAddr([2, 0, 0, 0, 0, number]),
        name: String::new(),
    }
}

fn pair() -> [Table; 2] {
    [Share::Even, Share::Odd].map(|share| {
        Table::new(
            Durable {
                share,
                ..Durable::default()
            },
            0,
        )
    })
}

/// A message as the peer decodes it, which is without the sender's timers.
fn sent<T: Serialize + serde::de::DeserializeOwned>(message: &T) -> T {
    postcard::from_bytes(&postcard::to_extend(message, Vec::new()).unwrap()).unwrap()
}

fn exchange(tables: &mut [Table; 2], from: usize, now: [Now; 2]) {
    let update = sent(&tables[from].update(Vec::new(), now[from].ms));
    let answer = tables[1 - from].receive(&update, now[1 - from]).unwrap();
    tables[from].acknowledged(&update, sent(&answer), now[from]);
}

fn synchronize(tables: &mut [Table; 2], now: [Now; 2]) {
    for from in [0, 1].repeat(5) {
        exchange(tables, from, now);
    }
}

/// Decides whether a node grants a request.
type Rule = fn(&Table, Ipv4Addr, &Host, Now) -> bool;

fn real_rule(table: &Table, address: Ipv4Addr, host: &Host, now: Now) -> bool {
    matches!(
        table.availability(address, &host.id, now.ms),
        Availability::Assigned | Availability::Free
    )
}

struct Model {
    rng: StdRng,
    now_ms: u64,
    /// The time of each node's boot.
    boots_ms: [u64; 2],
    /// The error of each wall clock.
    offsets_ms: [i64; 2],
    tables: [Table; 2],
    disks: [Vec<u8>; 2],
    is_full: [bool; 2],
    is_partitioned: bool,
    /// The sender and its incarnation, its update, and the answer once there is one.
    in_flight: Vec<(usize, u64, Update, Option<Acknowledgement>)>,
    /// The host that uses each address, and until when.
    users: BTreeMap<Ipv4Addr, (Host, u64)>,
    reassignments: u32,
}

impl Model {
    /// Returns `None` if two hosts got one address.
    fn run(seed: u64, rule: Rule) -> Option<Self> {
        let mut model = Self {
            boots_ms: [START_MS; 2],
            offsets_ms: [0; 2],
            rng: StdRng::seed_from_u64(seed),
            now_ms: START_MS,
            tables: pair(),
            disks: pair()
                .map(|mut it| file::encode(&mut it.durable, Now::at(START_MS), None).unwrap()),
            is_full: [false; 2],
            is_partitioned: false,
            in_flight: Vec::new(),
            users: BTreeMap::new(),
            reassignments: 0,
        };
        (0..1_500).try_for_each(|_| model.step(rule))?;
        Some(model)
    }

    fn step(&mut self, rule: Rule) -> Option<()> {
        let node = self.rng.random_range(0..2);
        let (address, mut host) = (
            address(self.rng.random_range(0..ADDRESSES)),
            host(self.rng.random_range(0..HOSTS)),
        );
        host.name = "n".repeat(self.rng.random_range(0..3));
        let now = self.clocks()[node];
        match self.rng.random_range(0..103) {
            0..30 if rule(&self.tables[node], address, &host, now) => {
                let time_ms = self.rng.random_range(10_000..120_000);
                self.tables[node].grant(address, &host, now, time_ms);
                self.save(node);
                let id = host.id.clone();
                let before = self.users.insert(address, (host, self.now_ms + time_ms));
                if let Some((_, until_ms)) = before.filter(|(user, _)| user.id != id) {
                    self.reassignments += 1;
                    return (until_ms <= self.now_ms).then_some(());
                }
            }
            action @ 30..36
                if self.tables[node]
                    .get(address)
                    .is_some_and(|it| it.host.id == host.id) =>
            {
                self.users
                    .retain(|used, (user, _)| *used != address || user.id != host.id);
                if action == 30 {
                    self.tables[node].decline(address);
                } else {
                    self.tables[node].release(address);
                }
            }
            36..50 if !self.is_partitioned => {
                let claim = self.rng.random_bool(0.3).then_some((address, host));
                let update = self.tables[node].update(claim.into_iter().collect(), now.ms);
                self.save(node);
                self.in_flight
                    .push((node, self.tables[node].incarnation, sent(&update), None));
            }
            50..85 if !self.is_partitioned && !self.in_flight.is_empty() => self.deliver(),
            85..97 => self.now_ms += self.rng.random_range(0..80_000),
            97 => self.reboot(node),
            98 => {
                self.is_full[node] = self.rng.random_bool(0.3);
                self.save(node);
            }
            99..101 => {
                let errors_ms = [0, 70_000, 3_600_000, -3_600_000, 1 << 38, -(1 << 40)];
                self.offsets_ms[node] = errors_ms[self.rng.random_range(0..errors_ms.len())];
            }
            101.. => self.is_partitioned = self.rng.random_bool(0.4),
            _ => {}
        }
        Some(())
    }

    fn clocks(&self) -> [Now; 2] {
        [0, 1].map(|node| Now {
            ms: START_MS + self.now_ms - self.boots_ms[node],
            unix_ms: self.now_ms.saturating_add_signed(self.offsets_ms[node]),
        })
    }

    /// A node with a full disk relies on its peer's copy, so it reboots only while connected.
    fn reboot(&mut self, node: usize) {
        if self.is_full[node] {
            if self.is_partitioned {
                return;
            }
            self.synchronize();
        }
        self.boots_ms[node] = self.now_ms;
        let now = self.clocks()[node];
        let durable = file::decode(&self.disks[node], now, None).unwrap();
        self.tables[node] = Table::new(durable, self.rng.random());
        if self.is_full[node] {
            self.tables[node].mark_outdated(now, 120_000);
            self.synchronize();
        }
    }

    fn synchronize(&mut self) {
        let now = self.clocks();
        synchronize(&mut self.tables, now);
        self.save(0);
        self.save(1);
    }

    fn deliver(&mut self) {
        let now = self.clocks();
        let index = self.rng.random_range(0..self.in_flight.len());
        let (from, incarnation, update, answer) = self.in_flight[index].clone();
        if self.rng.random_bool(0.8) {
            self.in_flight.swap_remove(index);
        }
        if self.rng.random_bool(0.1) {
            return;
        }
        if let Some(answer) = answer {
            if self.tables[from].incarnation == incarnation {
                self.tables[from].acknowledged(&update, answer, now[from]);
            }
        } else {
            let to = 1 - from;
            let answer = self.tables[to].receive(&update, now[to]);
            self.save(to);
            self.in_flight
                .push((from, incarnation, update, sent(&answer)));
        }
    }

    fn save(&mut self, node: usize) {
        if self.is_full[node] {
            return;
        }
        let now = self.clocks()[node];
        if let Some(durable) = self.tables[node].unsaved() {
            self.disks[node] = file::encode(durable, now, None).unwrap();
        }
        self.tables[node].set_saved(true);
    }
}

#[test]
fn no_address_is_leased_twice_and_none_is_lost() {
    let mut reassignments = 0;
    for seed in 0..500 {
        let mut model = Model::run(seed, real_rule).unwrap_or_else(|| panic!("seed {seed}"));
        reassignments += model.reassignments;
        model.now_ms += 1_000_000;
        model.synchronize();
        assert_eq!(
            model.tables[0].durable.bindings, model.tables[1].durable.bindings,
            "seed {seed}"
        );
        for number in 0..ADDRESSES {
            let later_ms = model.clocks()[usize::from(number % 2)].ms;
            let owner = &model.tables[usize::from(number % 2)];
            assert_eq!(
                owner.availability(address(number), b"new", later_ms),
                Availability::Free,
                "seed {seed}"
            );
        }
    }
    assert!(reassignments > 2_000, "{reassignments}");
}

#[test]
fn the_model_finds_duplicates_under_weaker_rules() {
    let ignores_ownership: Rule = |table, address, host, now| {
        table.availability(address, &host.id, now.ms) != Availability::Taken
    };
    let ignores_unseen_renewals: Rule = |table, address, host, now| {
        let has_expired = table.get(address).is_some_and(|it| !it.is_live(now.ms));
        real_rule(table, address, host, now) || has_expired && table.durable.share.owns(address)
    };
    let follows_the_wall_clock: Rule = |table, address, host, now| {
        let has_expired = table.get(address).is_some_and(|it| {
            it.grants
                .iter()
                .all(|grant| grant.expires_ms + GRACE_MS < now.unix_ms)
        });
        real_rule(
            table,
            address,
            host,
            if has_expired { Now::at(u64::MAX) } else { now },
        )
    };
    for rule in [
        ignores_ownership,
        ignores_unseen_renewals,
        follows_the_wall_clock,
    ] {
        assert!((0..20).any(|seed| Model::run(seed, rule).is_none()));
    }
}

#[test]
fn a_node_alone_renews_every_known_lease_and_reuses_only_private_ones() {
    let mut tables = pair();
    tables[0].grant(address(0), &host(0), Now::at(START_MS), 1);
    synchronize(&mut tables, [Now::at(START_MS); 2]);
    tables[0].grant(address(2), &host(1), Now::at(START_MS), 1);
    let ask =
        |node: usize, number, id| tables[node].availability(address(number), &[id], 2 * START_MS);
    assert_eq!([ask(0, 0, 0), ask(1, 0, 0)], [Availability::Assigned; 2]);
    assert_eq!(
        [ask(0, 0, 9), ask(0, 2, 9)],
        [Availability::Taken, Availability::Free]
    );
}

#[test]
fn a_node_without_its_file_waits_for_the_whole_table() {
    let mut tables = pair();
    let addresses = (0..1_200).map(|it| Ipv4Addr::from_bits(0xc612_0000 + 2 * it));
    for address in addresses.clone() {
        tables[0].grant(address, &host(0), Now::at(START_MS), 1);
    }
    synchronize(&mut tables, [Now::at(START_MS); 2]);
    tables[0] = Table::new(Durable::default(), 1);
    tables[0].set_share(Share::Even);
    tables[0].mark_incomplete(Now::at(START_MS), 60_000);
    for _ in 0..4 {
        assert!(addresses.clone().all(|it| !real_rule(
            &tables[0],
            it,
            &host(1),
            Now::at(START_MS)
        )));
        exchange(&mut tables, 1, [Now::at(START_MS); 2]);
    }
    assert!(real_rule(
        &tables[0],
        address(0),
        &host(1),
        Now::at(START_MS)
    ));
}

#[test]
fn a_lease_granted_without_the_file_outranks_old_records_from_a_fast_clock() {
    let mut tables = pair();
    let fast = Now {
        ms: START_MS,
        unix_ms: 2 * START_MS,
    };
    tables[0].grant(address(0), &host(0), fast, 1);
    synchronize(&mut tables, [fast; 2]);
    let now = Now::at(START_MS + 100_000);
    tables[0] = Table::new(Durable::default(), 1);
    tables[0].set_share(Share::Even);
    tables[0].grant(address(0), &host(1), now, 60_000);
    synchronize(&mut tables, [now; 2]);
    assert!(
        tables
            .iter()
            .all(|it| it.is_held_by(address(0), &[1], now.ms))
    );
}

#[test]
fn builds_with_and_without_timers_read_each_others_messages() {
    type Bindings = Vec<(Ipv4Addr, Binding)>;
    type Released = (
        Share,
        Bindings,
        BTreeMap<Giid, Uplink>,
        Vec<(Ipv4Addr, Host)>,
        Option<u64>,
    );
    /// Decodes `message` with the layout `Old`, and then decodes that part alone.
    fn through<Old: serde::de::DeserializeOwned, T: Serialize + serde::de::DeserializeOwned>(
        message: &T,
    ) -> T {
        let bytes = postcard::to_extend(message, Vec::new()).unwrap();
        let (_, rest) = postcard::take_from_bytes::<Old>(&bytes).unwrap();
        assert!(
            types::extensions::Extensions::parse(rest)
                .unwrap()
                .get(1)
                .is_some()
        );
        postcard::from_bytes(&bytes[..bytes.len() - rest.len()]).unwrap()
    }
    let ([mut a, mut b], now) = (pair(), Now::at(START_MS));
    for number in (0..100).step_by(2) {
        a.grant(address(number), &host(number), now, 60_000);
    }
    let update = through::<Released, _>(&a.update(vec![(address(1), host(1))], now.ms));
    let answer = b
        .receive(
            &update,
            Now {
                ms: 1_000_000,
                ..now
            },
        )
        .unwrap();
    assert_eq!(b.get(address(98)).unwrap().ends_ms(), 1_060_000);
    a.acknowledged(&update, through::<(u64, Bindings), _>(&answer), now);
    assert!(a.is_held_by(address(1), &[1], now.ms));
}
