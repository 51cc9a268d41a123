//! Compares the answers that the DNS forwarder repeats with those of its dnsmasq.

use std::collections::BTreeSet;
use std::net::UdpSocket;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use integration::{Pair, wait};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, LAN_GATEWAY};
use nix::sys::signal::{Signal, kill};

use super::dns::wait_for_empty_answer;
use super::prepare_pair;
use super::programs::{start_dnsmasq, wait_for_dns_answer};
use super::server::{DNS_FORWARDER_CONFIG, POOL_CONFIG, STATIC_UPLINK_CONFIG, dnsmasq_pid};

const ZONE: &str = "--local-ttl=3 --local=/example/ --host-record=www.example,203.0.113.80 \
    --cname=cdn.example,www.example --address=/two.example/203.0.113.1 --address=/two.example/203.0.113.2";
const TTL: Duration = Duration::from_secs(3);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
const ROUND_INTERVAL: Duration = Duration::from_millis(3);

struct Client {
    socket: UdpSocket,
    id: u16,
}

impl Client {
    fn new(pair: &Pair, timeout: Duration) -> Result<Self> {
        let socket = pair.network.client.run(|| UdpSocket::bind((CLIENT, 0)))??;
        socket.set_read_timeout(Some(timeout))?;
        socket.connect((LAN_GATEWAY, 53))?;
        Ok(Self { socket, id: 0 })
    }

    /// Asks for the A records of `label`.example, which has three letters. Returns the answer without its ID.
    /// dnsmasq ignores the UDP payload size for so short an answer, but queries with different sizes are not equal.
    fn ask(&mut self, label: &str, payload_size: u16) -> Result<Vec<u8>> {
        self.id = self.id.wrapping_add(1);
        let header = [self.id, 0x0100, 1, 0, 0, 1].map(u16::to_be_bytes).concat();
        let question = format!("\x03{label}\x07example\0\0\x01\0\x01\0");
        let edns = [41, payload_size, 0, 0, 0].map(u16::to_be_bytes).concat();
        self.socket
            .send(&[header, question.into_bytes(), edns].concat())?;
        let mut answer = vec![0; 512];
        let length = self.socket.recv(&mut answer).context("no answer")?;
        answer.truncate(length);
        let after_id = answer.strip_prefix(&self.id.to_be_bytes());
        Ok(after_id.context("a wrong ID")?.to_vec())
    }

    fn ask_as_before(&mut self, label: &str) -> Result<Vec<u8>> {
        self.ask(label, 1_232)
    }

    fn ask_dnsmasq(&mut self, label: &str) -> Result<Vec<u8>> {
        self.ask(label, 2_000 + self.id % 60_000)
    }

    /// Puts a repeated query between two that only dnsmasq can answer. Returns the answer, if these two agree.
    fn compare(&mut self, label: &str) -> Result<Option<Vec<u8>>> {
        let started = wait::monotonic_now();
        let (before, repeated, after) = (
            self.ask_dnsmasq(label)?,
            self.ask_as_before(label)?,
            self.ask_dnsmasq(label)?,
        );
        let may_have_expired = wait::monotonic_now().saturating_sub(started) > TTL / 3;
        if before != after || may_have_expired {
            return Ok(None);
        }
        ensure!(
            repeated == before,
            "{label}: {repeated:?} instead of {before:?}"
        );
        Ok(Some(repeated))
    }
}

pub(super) fn repeated_answers_equal_those_of_dnsmasq_through_expiry_and_commits(
    sandbox: &Sandbox,
) -> Result<()> {
    let mut pair = prepare_pair(
        sandbox,
        &[STATIC_UPLINK_CONFIG, POOL_CONFIG, DNS_FORWARDER_CONFIG].concat(),
        "",
    )?;
    let _resolver = start_dnsmasq(&pair.network.server, pair.directory(), ZONE)?;
    let active = pair.start_and_wait()?;
    wait_for_dns_answer(
        &pair.network.client,
        LAN_GATEWAY,
        "www.example",
        "203.0.113.80",
    )?;
    check_answer_outlives_dnsmasq_for_less_than_a_second(&pair, active)?;

    let mut client = Client::new(&pair, ANSWER_TIMEOUT)?;
    wait::until_true("addresses that rotate with each query", || {
        let ends = (0..10).map(|_| Ok(client.ask_as_before("two")?.into_iter().rev().nth(11)));
        Ok(ends
            .collect::<Result<Vec<_>>>()?
            .array_windows()
            .all(|[a, b]| a != b))
    })?;

    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let comparing = scope.spawn(|| {
            let mut agreed = BTreeSet::new();
            while !is_done.load(Ordering::Relaxed) {
                agreed.extend(
                    [client.compare("www")?, client.compare("cdn")?]
                        .into_iter()
                        .flatten(),
                );
                std::thread::sleep(ROUND_INTERVAL);
            }
            ensure!(agreed.len() >= 6, "too few different answers: {agreed:?}");
            Ok(())
        });
        let changed = let_records_expire_and_commit_changes(&pair, active);
        is_done.store(true, Ordering::Relaxed);
        comparing
            .join()
            .map_err(|_| anyhow!("the client panicked"))??;
        changed
    })
}

/// Shows that the forwarder repeats answers at all, and that it stops.
fn check_answer_outlives_dnsmasq_for_less_than_a_second(pair: &Pair, active: Side) -> Result<()> {
    wait::until_true("an answer while dnsmasq is stopped", || {
        let (dnsmasq, mut client) = (
            dnsmasq_pid(pair, active)?,
            Client::new(pair, Duration::from_millis(300))?,
        );
        client.ask_as_before("www")?;
        kill(dnsmasq, Signal::SIGSTOP)?;
        let is_repeated = client.ask_as_before("www").is_ok();
        std::thread::sleep(Duration::from_secs(1));
        let late = client.ask_as_before("www");
        kill(dnsmasq, Signal::SIGCONT)?;
        Ok(is_repeated && late.is_err())
    })
}

fn let_records_expire_and_commit_changes(pair: &Pair, active: Side) -> Result<()> {
    std::thread::sleep(TTL * 2);
    let client = &pair.network.client;
    pair.commit_settings(
        active,
        &["router pair dns block-list ads domain cdn.example"],
    )?;
    wait_for_empty_answer(client, "cdn.example", "NXDOMAIN")?;
    pair.commit_settings(
        active,
        &["router pair dns record www.example address 192.0.2.20"],
    )?;
    wait_for_dns_answer(client, LAN_GATEWAY, "www.example", "192.0.2.20")
}
