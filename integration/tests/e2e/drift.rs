//! Session drift is detected, reported and repaired.
//!
//! The active node loses its quorum and overflows a small `replication-queue`, so some sessions exist only there.

use std::net::{IpAddr, TcpStream};
use std::sync::mpsc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::{Pair, memory, sockets, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::link::LinkFault;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use lab::traffic::EchoServer;
use serde_json::Value;

use crate::router;

pub(crate) const CASES: &[Case] = &[
    case!(session_changes_refused_by_a_full_replication_queue_are_sent_again),
    case!(sessions_present_only_on_the_standby_are_removed).mark_as_slow(),
    case!(standby_with_corrupted_session_state_restarts_and_resyncs).mark_as_slow(),
    case!(active_node_with_corrupted_session_state_hands_over_and_restarts).mark_as_slow(),
    case!(corrupted_session_state_is_detected_under_continuous_new_sessions).mark_as_slow(),
];

/// The ports of the echo servers.
const ECHO_PORTS: [u16; 4] = [7, 1007, 2007, 3007];
/// Time limit for one echo reply.
const ECHO_TIMEOUT: Duration = Duration::from_millis(500);
const ECHO_ATTEMPTS: usize = 20;
/// The capacity of the replication queue, smaller than one burst of changes.
const REPLICATION_QUEUE_CAPACITY: u32 = 400;
/// The number of session changes that must be pending before the quorum returns, so that they arrive in bursts larger
/// than the replication queue.
const MIN_QUEUED_SESSION_CHANGES: u64 = 1_200;
/// The number of UDP clients started between two checks of the number of pending session changes.
const NEW_CLIENTS_PER_QUEUE_POLL: usize = 25;
/// Interval between new sessions, short enough that every replication batch has one.
const NEW_SESSION_INTERVAL: Duration = Duration::from_millis(4);

fn session_changes_refused_by_a_full_replication_queue_are_sent_again(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, active, _servers) = start_pair_with_replication_backlog(sandbox)?;

    pair.network
        .restore(active, &pair.network.node(active).ha_switch_port)?;

    let own = |row: &ShowHaDriftRow| row.node == active.name();
    wait::until_true("refused changes to be told again", || {
        let drift = ShowHaDriftOutput::fetch(&pair, active)?;
        let refused = drift.counter_total(active, "refused");
        let repairs = drift.repair_counters_row(active)?;
        ensure!(
            refused > 0 && repairs.counter("told_again") > 0,
            "{refused} refused, {repairs:?}"
        );
        Ok(true)
    })?;
    wait_for_equal_session_tables(&pair)?;
    let drift = ShowHaDriftOutput::fetch(&pair, active)?;
    let found = drift.repair_counters_row.iter().find(|row| own(row));
    let found = found.context("its row")?;
    ensure!(
        found.counter("unknown") + found.counter("newer") > 0,
        "{found:?}"
    );
    // Everything is repaired, but the status must still report the refusals.
    let verdict = pair.show(active, "ha")?;
    ensure!(
        failed_check_names(&verdict).any(|check| check == "refusals"),
        "{verdict}"
    );
    Ok(())
}

fn sessions_present_only_on_the_standby_are_removed(sandbox: &Sandbox) -> Result<()> {
    let (pair, first, _servers) = start_pair_with_replication_backlog(sandbox)?;
    let second = first.other();
    let node = pair.network.node(first);

    // The peer takes over without having received those sessions.
    pair.network.cut(first, &node.lan, LinkFault::CarrierLoss)?;
    pair.wait_until_active(second)?;
    pair.network.restore(first, &node.lan)?;
    pair.network.restore(first, &node.ha_switch_port)?;

    wait::until_true("what nobody else knows to be removed", || {
        let drift = ShowHaDriftOutput::fetch(&pair, first)?;
        let removed = drift.repair_counters_row(first)?.counter("removed");
        let refused = drift.counter_total(first, "refused");
        ensure!(
            removed > 0,
            "{refused} refused, {removed} removed: {drift:?}"
        );
        Ok(true)
    })?;
    wait_for_equal_session_tables(&pair)?;
    ensure!(pair.wait_until_active(second).is_ok(), "the role has moved");
    Ok(())
}

fn standby_with_corrupted_session_state_restarts_and_resyncs(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::launch(sandbox, router())?;
    drop(corrupt_session_record(&pair, active.other())?);
    expect_restart_and_resync(pair, active.other())
}

/// Checks that corrupted session state is detected although, with continuous changes, the nodes never compare checksums
/// at the same log index.
fn corrupted_session_state_is_detected_under_continuous_new_sessions(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, active) = Pair::launch(sandbox, router())?;
    let client = sockets::bind_udp(&pair.network.client, IpAddr::from([0; 4]))?;
    let wrong = pair.process_id(Member::Node(active.other()))?;
    let connection = corrupt_session_record(&pair, active.other())?;
    let (_goes_on, ended) = mpsc::sync_channel::<()>(0);
    std::thread::spawn(move || {
        for port in 10_000..u16::MAX {
            let is_over =
                ended.recv_timeout(NEW_SESSION_INTERVAL) != Err(mpsc::RecvTimeoutError::Timeout);
            if is_over || has_restarted(wrong).unwrap_or(false) {
                return;
            }
            let _the_next_one_may_pass = client.send_to(b"news", (SERVER, port));
        }
    });
    drop(connection);
    expect_restart_and_resync(pair, active.other())
}

fn active_node_with_corrupted_session_state_hands_over_and_restarts(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, active) = Pair::launch(sandbox, router())?;
    drop(corrupt_session_record(&pair, active)?);
    expect_restart_and_resync(pair, active)
}

/// Opens a connection and corrupts its record in the memory of the node `wrong`. When the connection closes, that node
/// subtracts a different value from its table checksum than it added, and diverges from its peer.
fn corrupt_session_record(pair: &Pair, wrong: Side) -> Result<[TcpStream; 2]> {
    let (client, server, _) = sockets::connect_client_to_server(&pair.network, SERVER.into())?;
    pair.wait_for_replication(1)?;
    let process = pair.process_id(Member::Node(wrong))?;

    // The record stores both endpoints of the connection in network byte order.
    let ends = [client.local_addr()?, client.peer_addr()?].map(|end| match end.ip() {
        IpAddr::V4(ip) => [&ip.octets()[..], &end.port().to_be_bytes()].concat(),
        IpAddr::V6(_) => Vec::new(),
    });
    let original = ends.concat();
    let mut corrupted = original.clone();
    corrupted.reverse();
    let places = memory::replace_in_memory(process, &original, &corrupted)?;
    ensure!(places > 0, "the node does not know of the connection");
    Ok([client, server])
}

fn expect_restart_and_resync(mut pair: Pair, wrong: Side) -> Result<()> {
    let right = wrong.other();
    let process = pair.process_id(Member::Node(wrong))?;
    wait::until_true("the process to restart itself", || {
        ensure!(
            has_restarted(process)?,
            "{}",
            pair.log_tail(Member::Node(wrong), 20)
        );
        Ok(true)
    })?;
    ensure!(
        pair.wait_until_ready()? == right,
        "the corrupted node is active"
    );
    wait_for_equal_session_tables(&pair)?;
    wait::until_true("the drift check to pass", || {
        let verdict = pair.show(right, "ha")?;
        ensure!(
            !failed_check_names(&verdict).any(|check| check == "drift"),
            "{verdict}"
        );
        Ok(true)
    })
}

fn has_restarted(process: u32) -> Result<bool> {
    let environment = std::fs::read(format!("/proc/{process}/environ"))?;
    Ok(String::from_utf8_lossy(&environment).contains("TANDEM_BEGAN_ANEW="))
}

/// Starts a pair whose active node has no quorum and more new sessions than its replication queue holds. The direct HA
/// link stays up, so there is no failover.
fn start_pair_with_replication_backlog(sandbox: &Sandbox) -> Result<(Pair, Side, Vec<EchoServer>)> {
    let spec = router().node_keys(&format!("replication-queue = {REPLICATION_QUEUE_CAPACITY}"));
    let (mut pair, active) = Pair::launch(sandbox, spec)?;
    let mut servers = Vec::new();
    for port in ECHO_PORTS {
        servers.push(EchoServer::start(&pair.network.server, port)?);
    }
    wait::until_true("both nodes to have verified their tables", || {
        let [a, b] = Side::BOTH.map(|side| show_ha_overall_status(&pair, side));
        let (a, b) = (a?, b?);
        ensure!(a == "protected" && b == "protected", "a: {a}, b: {b}");
        Ok(true)
    })?;

    let node = pair.network.node(active);
    pair.network
        .cut(active, &node.ha_switch_port, LinkFault::SilentDrop)?;
    wait::until_true("the active node to have no quorum", || {
        Ok(show_ha_overall_status(&pair, active)? == "no-quorum")
    })?;
    open_sessions_until_backlogged(&pair, active)?;
    pair.check_running()?;
    let view = pair.ha_status(active)?;
    ensure!(view.is_active(), "the active node is {}", view.role);
    Ok((pair, active, servers))
}

/// Opens sessions until enough changes are pending. The counter lags by a second, so a few thousand extra sessions are
/// opened.
fn open_sessions_until_backlogged(pair: &Pair, active: Side) -> Result<()> {
    wait::until_true("changes to wait", || {
        for _ in 0..NEW_CLIENTS_PER_QUEUE_POLL {
            open_echo_sessions(pair)?;
        }
        let pending = ShowHaDriftOutput::fetch(pair, active)?.counter_total(active, "pending");
        ensure!(pending >= MIN_QUEUED_SESSION_CHANGES, "{pending} wait");
        Ok(true)
    })
}

/// Opens one UDP session to each server port. They share one NAT mapping, since a node without a quorum gets no new
/// port blocks.
fn open_echo_sessions(pair: &Pair) -> Result<()> {
    let any = IpAddr::from([0; 4]);
    let socket = sockets::bind_udp(&pair.network.client, any)?;
    socket.set_read_timeout(Some(ECHO_TIMEOUT))?;
    for port in ECHO_PORTS {
        let answered = (0..ECHO_ATTEMPTS).any(|_| {
            let sent = socket.send_to(b"0123456789abcdef", (SERVER, port));
            sent.is_ok() && sockets::receive_datagram(&socket).is_ok()
        });
        ensure!(answered, "the server does not answer at port {port}");
    }
    Ok(())
}

/// Waits until every table comparison on both nodes, including that with the peer, is equal in all shards.
fn wait_for_equal_session_tables(pair: &Pair) -> Result<()> {
    wait::until_true("all tables to be equal", || {
        for side in Side::BOTH {
            let drift = ShowHaDriftOutput::fetch(pair, side)?;
            ensure!(drift.comparisons.len() == 3, "{drift:?}");
            for row in &drift.comparisons {
                let equal = row.counter("equal") == 1024 && row.counter("sessions_differing") == 0;
                ensure!(equal, "{}: {row:?}", side.name());
            }
        }
        Ok(true)
    })?;
    pair.wait_for_replication(1)?;
    Ok(())
}

fn show_ha_overall_status(pair: &Pair, side: Side) -> Result<String> {
    let reply = pair.show(side, "ha")?;
    let word = reply.get("verdict").and_then(Value::as_str);
    Ok(word.context("a verdict")?.to_owned())
}

fn failed_check_names(reply: &Value) -> impl Iterator<Item = &str> {
    let checks = reply.get("checks").and_then(Value::as_array);
    checks
        .into_iter()
        .flatten()
        .filter_map(|check| check.get("name")?.as_str())
}

/// The parsed reply to `show ha drift`.
#[derive(Debug)]
struct ShowHaDriftOutput {
    comparisons: Vec<ShowHaDriftRow>,
    directions: Vec<ShowHaDriftRow>,
    repair_counters_row: Vec<ShowHaDriftRow>,
}

/// One row of `show ha drift`: the node's name and the row's JSON object.
#[derive(Clone, Debug)]
struct ShowHaDriftRow {
    node: String,
    object: Value,
}

impl ShowHaDriftRow {
    fn counter(&self, name: &str) -> u64 {
        self.object.get(name).and_then(Value::as_u64).unwrap_or(0)
    }
}

impl ShowHaDriftOutput {
    fn fetch(pair: &Pair, side: Side) -> Result<Self> {
        let reply = pair.show(side, "ha drift")?;
        let rows = |list: &str, name: &str| {
            let rows = reply.get(list).and_then(Value::as_array);
            let rows = rows.into_iter().flatten().map(|object| ShowHaDriftRow {
                node: object
                    .get(name)
                    .and_then(Value::as_str)
                    .unwrap_or_default()
                    .to_owned(),
                object: object.clone(),
            });
            rows.collect::<Vec<_>>()
        };
        Ok(Self {
            comparisons: rows("comparisons", "by"),
            directions: rows("directions", "node"),
            repair_counters_row: rows("repairs", "node"),
        })
    }

    /// The sum of the counter `name` over both replication directions of a node.
    fn counter_total(&self, side: Side, name: &str) -> u64 {
        let own = self.directions.iter().filter(|row| row.node == side.name());
        own.map(|row| row.counter(name)).sum()
    }

    fn repair_counters_row(&self, side: Side) -> Result<ShowHaDriftRow> {
        let row = self
            .repair_counters_row
            .iter()
            .find(|row| row.node == side.name());
        row.cloned().context("no repairs are shown")
    }
}
