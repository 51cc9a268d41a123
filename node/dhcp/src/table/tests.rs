//! A seeded model of two active nodes with reboots, partitions, clock steps, failing disks and
//! delayed messages. No host answers probes, so only the table's rules prevent duplicates.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use types::MacAddr;

use super::*;
use crate::file;

const ADDRESS_COUNT: u8 = 4;
const HOST_COUNT: u8 = 3;
const START_MS: u64 = 1 << 40;

fn pool_address(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(192, 0, 2, 100 + number)
}

fn numbered_host(number: u8) -> Host {
    Host {
        id: vec![number],
        mac: MacAddr([2, 0, 0, 0, 0, number]),
        name: String::new(),
    }
}

fn table_pair() -> [LeaseTable; 2] {
    [OwnedPoolShare::Even, OwnedPoolShare::Odd].map(|share| {
        LeaseTable::new(
            PersistentLeases {
                share,
                ..PersistentLeases::default()
            },
            0,
        )
    })
}

/// Encodes and decodes `message` with postcard, which drops the sender's monotonic timers.
fn round_trip<T: Serialize + serde::de::DeserializeOwned>(message: &T) -> T {
    postcard::from_bytes(&postcard::to_vec(message).unwrap()).unwrap()
}

fn exchange_update(tables: &mut [LeaseTable; 2], from: usize, now: [Now; 2]) {
    let update = round_trip(&tables[from].next_update(Vec::new(), now[from].monotonic_ms));
    let answer = tables[1 - from]
        .receive_update(&update, now[1 - from])
        .unwrap();
    tables[from].record_ack(&update, round_trip(&answer), now[from]);
}

fn synchronize_tables(tables: &mut [LeaseTable; 2], now: [Now; 2]) {
    for from in [0, 1].repeat(5) {
        exchange_update(tables, from, now);
    }
}

/// A rule that decides whether a node grants a host's request for an address.
type GrantRule = fn(&LeaseTable, Ipv4Addr, &Host, Now) -> bool;

fn production_grant_rule(table: &LeaseTable, address: Ipv4Addr, host: &Host, now: Now) -> bool {
    matches!(
        table.availability(address, &host.id, now.monotonic_ms),
        Availability::Assigned | Availability::Free
    )
}

struct PairModel {
    rng: StdRng,
    now_ms: u64,
    /// The simulated time at which each node last booted.
    boots_ms: [u64; 2],
    /// The offset of each node's wall clock from the true time.
    clock_offsets_ms: [i64; 2],
    tables: [LeaseTable; 2],
    lease_files: [Vec<u8>; 2],
    is_disk_full: [bool; 2],
    is_partitioned: bool,
    /// The messages in transit: the sending node, its incarnation, its update, and the acknowledgement once there is
    /// one.
    in_flight: Vec<(usize, u64, LeaseUpdate, Option<Acknowledgement>)>,
    /// The host that uses each address, and until when.
    address_users: BTreeMap<Ipv4Addr, (Host, u64)>,
    reassignments: u32,
}

impl PairModel {
    /// Runs 1,500 random steps from `seed`, granting leases by `rule`. Returns `None` if two hosts got the same
    /// address.
    fn run(seed: u64, rule: GrantRule) -> Option<Self> {
        let mut model = Self {
            boots_ms: [START_MS; 2],
            clock_offsets_ms: [0; 2],
            rng: StdRng::seed_from_u64(seed),
            now_ms: START_MS,
            tables: table_pair(),
            lease_files: table_pair()
                .map(|mut it| file::encode(&mut it.durable, Now::at(START_MS), None).unwrap()),
            is_disk_full: [false; 2],
            is_partitioned: false,
            in_flight: Vec::new(),
            address_users: BTreeMap::new(),
            reassignments: 0,
        };
        (0..1_500).try_for_each(|_| model.step(rule))?;
        Some(model)
    }

    fn step(&mut self, rule: GrantRule) -> Option<()> {
        let node = self.rng.random_range(0..2);
        let (address, mut host) = (
            pool_address(self.rng.random_range(0..ADDRESS_COUNT)),
            numbered_host(self.rng.random_range(0..HOST_COUNT)),
        );
        host.name = "n".repeat(self.rng.random_range(0..3));
        let now = self.clocks()[node];
        match self.rng.random_range(0..103) {
            0..30 if rule(&self.tables[node], address, &host, now) => {
                let time_ms = self.rng.random_range(10_000..120_000);
                self.tables[node].grant(address, &host, now, time_ms);
                self.save(node);
                let id = host.id.clone();
                let before = self
                    .address_users
                    .insert(address, (host, self.now_ms + time_ms));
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
                self.address_users
                    .retain(|used, (user, _)| *used != address || user.id != host.id);
                if action == 30 {
                    self.tables[node].decline(address);
                } else {
                    self.tables[node].release(address);
                }
            }
            36..50 if !self.is_partitioned => {
                let claim = self.rng.random_bool(0.3).then_some((address, host));
                let table = &mut self.tables[node];
                let update = table.next_update(claim.into_iter().collect(), now.monotonic_ms);
                let message = (node, table.incarnation, round_trip(&update), None);
                self.save(node);
                self.in_flight.push(message);
            }
            50..85 if !self.is_partitioned && !self.in_flight.is_empty() => self.deliver_message(),
            85..97 => self.now_ms += self.rng.random_range(0..80_000),
            97 => self.reboot(node),
            98 => {
                self.is_disk_full[node] = self.rng.random_bool(0.3);
                self.save(node);
            }
            99..101 => {
                let errors_ms = [0, 70_000, 3_600_000, -3_600_000, 1 << 38, -(1 << 40)];
                self.clock_offsets_ms[node] = errors_ms[self.rng.random_range(0..errors_ms.len())];
            }
            101.. => self.is_partitioned = self.rng.random_bool(0.4),
            _ => {}
        }
        Some(())
    }

    fn clocks(&self) -> [Now; 2] {
        [0, 1].map(|node| Now {
            monotonic_ms: START_MS + self.now_ms - self.boots_ms[node],
            unix_ms: self
                .now_ms
                .saturating_add_signed(self.clock_offsets_ms[node]),
        })
    }

    /// Restarts `node` from its lease file. A node with a full disk relies on its peer's copy, so it reboots only while
    /// connected.
    fn reboot(&mut self, node: usize) {
        if self.is_disk_full[node] {
            if self.is_partitioned {
                return;
            }
            self.synchronize();
        }
        self.boots_ms[node] = self.now_ms;
        let now = self.clocks()[node];
        let durable = file::decode(&self.lease_files[node], now, None).unwrap();
        self.tables[node] = LeaseTable::new(durable, self.rng.random());
        if self.is_disk_full[node] {
            self.tables[node].mark_file_outdated(now, 120_000);
            self.synchronize();
        }
    }

    fn synchronize(&mut self) {
        let now = self.clocks();
        synchronize_tables(&mut self.tables, now);
        self.save(0);
        self.save(1);
    }

    fn deliver_message(&mut self) {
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
                self.tables[from].record_ack(&update, answer, now[from]);
            }
        } else {
            let to = 1 - from;
            let answer = self.tables[to].receive_update(&update, now[to]);
            self.save(to);
            self.in_flight
                .push((from, incarnation, update, round_trip(&answer)));
        }
    }

    fn save(&mut self, node: usize) {
        if self.is_disk_full[node] {
            return;
        }
        let now = self.clocks()[node];
        if let Some(durable) = self.tables[node].unsaved_leases() {
            self.lease_files[node] = file::encode(durable, now, None).unwrap();
        }
        self.tables[node].set_saved_to_disk(true);
    }
}

#[test]
fn no_address_is_leased_twice_and_none_is_lost() {
    let mut reassignments = 0;
    for seed in 0..500 {
        let mut model =
            PairModel::run(seed, production_grant_rule).unwrap_or_else(|| panic!("seed {seed}"));
        reassignments += model.reassignments;
        model.now_ms += 1_000_000;
        model.synchronize();
        assert_eq!(
            model.tables[0].durable.bindings, model.tables[1].durable.bindings,
            "seed {seed}"
        );
        for number in 0..ADDRESS_COUNT {
            let later_ms = model.clocks()[usize::from(number % 2)].monotonic_ms;
            let owner = &model.tables[usize::from(number % 2)];
            assert_eq!(
                owner.availability(pool_address(number), b"new", later_ms),
                Availability::Free,
                "seed {seed}"
            );
        }
    }
    assert!(reassignments > 2_000, "{reassignments}");
}

#[test]
fn simulation_detects_duplicate_leases_under_weakened_grant_rules() {
    let ignores_ownership: GrantRule = |table, address, host, now| {
        table.availability(address, &host.id, now.monotonic_ms) != Availability::Taken
    };
    let ignores_unseen_renewals: GrantRule = |table, address, host, now| {
        let has_expired = table
            .get(address)
            .is_some_and(|it| !it.is_live(now.monotonic_ms));
        production_grant_rule(table, address, host, now)
            || has_expired && table.durable.share.owns(address)
    };
    let follows_the_wall_clock: GrantRule = |table, address, host, now| {
        let has_expired = table.get(address).is_some_and(|it| {
            it.grants
                .iter()
                .all(|grant| grant.expires_ms + LEASE_GRACE_MS < now.unix_ms)
        });
        production_grant_rule(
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
        assert!((0..20).any(|seed| PairModel::run(seed, rule).is_none()));
    }
}

#[test]
fn isolated_node_renews_leases_but_reassigns_only_those_its_peer_never_received() {
    let mut tables = table_pair();
    tables[0].grant(pool_address(0), &numbered_host(0), Now::at(START_MS), 1);
    synchronize_tables(&mut tables, [Now::at(START_MS); 2]);
    tables[0].grant(pool_address(2), &numbered_host(1), Now::at(START_MS), 1);
    let ask = |node: usize, number, id| {
        tables[node].availability(pool_address(number), &[id], 2 * START_MS)
    };
    assert_eq!([ask(0, 0, 0), ask(1, 0, 0)], [Availability::Assigned; 2]);
    assert_eq!(
        [ask(0, 0, 9), ask(0, 2, 9)],
        [Availability::Taken, Availability::Free]
    );
}

#[test]
fn either_node_renames_a_host_and_a_request_without_a_name_keeps_it() {
    let (mut tables, now) = (table_pair(), Now::at(START_MS));
    for (node, sent, expected) in [
        (0, "old", "old"),
        (1, "new", "new"),
        (1, "", "new"),
        (0, "a", "a"),
    ] {
        let host = Host {
            name: sent.to_owned(),
            ..numbered_host(0)
        };
        tables[node].grant(pool_address(0), &host, now, 60_000);
        synchronize_tables(&mut tables, [now; 2]);
        for table in &tables {
            assert_eq!(table.get(pool_address(0)).unwrap().host.name, expected);
        }
    }
}

#[test]
fn node_that_lost_its_lease_file_assigns_nothing_until_it_has_the_peers_table() {
    let mut tables = table_pair();
    let addresses = (0..1_200).map(|it| Ipv4Addr::from_bits(0xc612_0000 + 2 * it));
    for address in addresses.clone() {
        tables[0].grant(address, &numbered_host(0), Now::at(START_MS), 1);
    }
    synchronize_tables(&mut tables, [Now::at(START_MS); 2]);
    tables[0] = LeaseTable::new(PersistentLeases::default(), 1);
    tables[0].set_pool_share(OwnedPoolShare::Even);
    tables[0].mark_file_lost(Now::at(START_MS), 60_000);
    for _ in 0..4 {
        assert!(addresses.clone().all(|it| !production_grant_rule(
            &tables[0],
            it,
            &numbered_host(1),
            Now::at(START_MS)
        )));
        exchange_update(&mut tables, 1, [Now::at(START_MS); 2]);
    }
    assert!(production_grant_rule(
        &tables[0],
        pool_address(0),
        &numbered_host(1),
        Now::at(START_MS)
    ));
}

#[test]
fn lease_granted_after_file_loss_wins_over_an_old_binding_with_a_future_time() {
    let mut tables = table_pair();
    let fast = Now {
        monotonic_ms: START_MS,
        unix_ms: 2 * START_MS,
    };
    tables[0].grant(pool_address(0), &numbered_host(0), fast, 1);
    synchronize_tables(&mut tables, [fast; 2]);
    let now = Now::at(START_MS + 100_000);
    tables[0] = LeaseTable::new(PersistentLeases::default(), 1);
    tables[0].set_pool_share(OwnedPoolShare::Even);
    tables[0].grant(pool_address(0), &numbered_host(1), now, 60_000);
    synchronize_tables(&mut tables, [now; 2]);
    assert!(
        tables
            .iter()
            .all(|it| it.is_held_by(pool_address(0), &[1], now.monotonic_ms))
    );
}

#[test]
fn lease_updates_are_compatible_with_releases_that_lack_the_timer_extension() {
    type Bindings = Vec<(Ipv4Addr, Binding)>;
    type UpdateWithoutTimers = (
        OwnedPoolShare,
        Bindings,
        BTreeMap<Giid, ClientLeaseRecord>,
        Vec<(Ipv4Addr, Host)>,
        Option<u64>,
    );
    /// Checks that `message` decodes with the older layout `Old`, and returns it as decoded from the bytes of that
    /// layout alone.
    fn strip_extensions<
        Old: serde::de::DeserializeOwned,
        T: Serialize + serde::de::DeserializeOwned,
    >(
        message: &T,
    ) -> T {
        let bytes = postcard::to_vec(message).unwrap();
        let (_, rest) = postcard::take_from_bytes::<Old>(&bytes).unwrap();
        assert!(
            types::extensions::Extensions::parse(rest)
                .unwrap()
                .get(1)
                .is_some()
        );
        postcard::from_bytes(&bytes[..bytes.len() - rest.len()]).unwrap()
    }
    let ([mut a, mut b], now) = (table_pair(), Now::at(START_MS));
    for number in (0..100).step_by(2) {
        a.grant(pool_address(number), &numbered_host(number), now, 60_000);
    }
    let update = strip_extensions::<UpdateWithoutTimers, _>(
        &a.next_update(vec![(pool_address(1), numbered_host(1))], now.monotonic_ms),
    );
    let answer = b
        .receive_update(
            &update,
            Now {
                monotonic_ms: 1_000_000,
                ..now
            },
        )
        .unwrap();
    assert_eq!(b.get(pool_address(98)).unwrap().ends_ms(), 1_060_000);
    a.record_ack(
        &update,
        strip_extensions::<(u64, Bindings), _>(&answer),
        now,
    );
    assert!(a.is_held_by(pool_address(1), &[1], now.monotonic_ms));
}
