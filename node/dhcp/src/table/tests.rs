//! A seeded model of two active nodes with crashes, partitions, clock offsets and delayed messages.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use types::MacAddr;

use super::*;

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

fn synchronize(tables: &mut [Table; 2], now_ms: u64) {
    for from in [0, 1].repeat(5) {
        let update = tables[from].update(Vec::new());
        let answer = tables[1 - from].receive(&update, now_ms).unwrap();
        tables[from].acknowledged(&update, &answer);
    }
}

/// Decides whether a node grants a request.
type Rule = fn(&Table, Ipv4Addr, &Host, u64) -> bool;

fn real_rule(table: &Table, address: Ipv4Addr, host: &Host, now_ms: u64) -> bool {
    matches!(
        table.availability(address, &host.id, now_ms),
        Availability::Assigned | Availability::Free
    )
}

struct Model {
    rng: StdRng,
    now_ms: u64,
    offsets_ms: [u64; 2],
    tables: [Table; 2],
    disks: [Durable; 2],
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
        let mut rng = StdRng::seed_from_u64(seed);
        let mut model = Self {
            offsets_ms: [(); 2].map(|()| rng.random_range(0..100_000)),
            rng,
            now_ms: START_MS,
            tables: pair(),
            disks: pair().map(|it| it.durable),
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
        let clock_ms = self.now_ms + self.offsets_ms[node];
        match self.rng.random_range(0..100) {
            0..30 if rule(&self.tables[node], address, &host, clock_ms) => {
                let time_ms = self.rng.random_range(10_000..120_000);
                self.tables[node].grant(address, &host, clock_ms, clock_ms + time_ms);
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
                let update = self.tables[node].update(claim.into_iter().collect());
                self.save(node);
                self.in_flight
                    .push((node, self.tables[node].incarnation, update, None));
            }
            50..85 if !self.is_partitioned && !self.in_flight.is_empty() => self.deliver(),
            85..97 => self.now_ms += self.rng.random_range(0..80_000),
            97 => self.tables[node] = Table::new(self.disks[node].clone(), self.rng.random()),
            98.. => self.is_partitioned = self.rng.random_bool(0.4),
            _ => {}
        }
        Some(())
    }

    fn deliver(&mut self) {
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
                self.tables[from].acknowledged(&update, &answer);
            }
        } else {
            let to = 1 - from;
            let answer = self.tables[to].receive(&update, self.now_ms + self.offsets_ms[to]);
            self.save(to);
            self.in_flight.push((from, incarnation, update, answer));
        }
    }

    fn save(&mut self, node: usize) {
        if let Some(durable) = self.tables[node].unsaved() {
            self.disks[node] = durable.clone();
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
        let later_ms = model.now_ms + 1_000_000;
        synchronize(&mut model.tables, later_ms);
        assert_eq!(
            model.tables[0].durable.bindings, model.tables[1].durable.bindings,
            "seed {seed}"
        );
        for number in 0..ADDRESSES {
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
    let ignores_ownership: Rule = |table, address, host, now_ms| {
        table.availability(address, &host.id, now_ms) != Availability::Taken
    };
    let ignores_unseen_renewals: Rule = |table, address, host, now_ms| {
        let has_expired = table.get(address).is_some_and(|it| !it.is_live(now_ms));
        real_rule(table, address, host, now_ms) || has_expired && table.durable.share.owns(address)
    };
    for rule in [ignores_ownership, ignores_unseen_renewals] {
        assert!((0..20).any(|seed| Model::run(seed, rule).is_none()));
    }
}

#[test]
fn a_node_alone_renews_every_known_lease_and_reuses_only_private_ones() {
    let mut tables = pair();
    tables[0].grant(address(0), &host(0), START_MS, START_MS + 1);
    synchronize(&mut tables, START_MS);
    tables[0].grant(address(2), &host(1), START_MS, START_MS + 1);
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
        tables[0].grant(address, &host(0), START_MS, START_MS + 1);
    }
    synchronize(&mut tables, START_MS);
    tables[0] = Table::new(Durable::default(), 1);
    tables[0].set_share(Share::Even);
    tables[0].mark_incomplete(2 * START_MS);
    for _ in 0..4 {
        assert!(
            addresses
                .clone()
                .all(|it| !real_rule(&tables[0], it, &host(1), START_MS))
        );
        let update = tables[1].update(Vec::new());
        let answer = tables[0].receive(&update, START_MS).unwrap();
        tables[1].acknowledged(&update, &answer);
    }
    assert!(real_rule(&tables[0], address(0), &host(1), START_MS));
}
