//! Starts and configures the pair, and reads its queues.

use std::net::{IpAddr, Ipv4Addr, TcpStream};

use anyhow::{Context, Result, ensure};
use integration::reply::u64_field;
use integration::sockets::check_two_way_bulk_transfer;
use integration::{Pair, wait};
use lab::sandbox::Sandbox;
use lab::site::{RouterSpec, authority_config};
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use lab::traffic::bulk::BulkTransfer;
use serde_json::Value;
use types::shaping::LinkDirection;

use crate::gateway::run_on_host;
use crate::router;

pub(super) const WAN: &str = "router pair node NODE device-interface wan network-interface wan";
pub(super) const UPLOAD_QUEUE: &str = "tandem-ul2";
pub(super) const DOWNLOAD_QUEUE: &str = "tandem-dl2";
/// What [`check_two_way_bulk_transfer`] sends in each direction.
const TRANSFER_BYTES: u64 = 512 << 10;

/// Starts a pair without shaping, with this `fast-path` setting.
pub(super) fn start_pair(sandbox: &Sandbox, fast_path: &str) -> Result<(Pair, Side)> {
    let mut site = shaping_router(fast_path).site();
    if fast_path == "xdp" {
        site = site.xdp_redirect();
    }
    Pair::launch(sandbox, site)
}

pub(super) fn shaping_router(fast_path: &str) -> RouterSpec {
    router().vrrp_interval_ms(250).fast_path(fast_path)
}

/// Commits `settings`, in which `NODE` stands for both nodes.
pub(super) fn commit(pair: &Pair, side: Side, settings: &str) -> Result<()> {
    run_shell_and_commit(pair, side, &authority_config(settings))
}

pub(super) fn set_rates(pair: &Pair, side: Side, rate: &str) -> Result<()> {
    commit(
        pair,
        side,
        &format!("{WAN} shaping upload-rate {rate}\n{WAN} shaping download-rate {rate}"),
    )
}

pub(super) fn remove_shaping(pair: &Pair, side: Side) -> Result<()> {
    let lines = authority_config(&format!("{WAN} shaping"));
    run_shell_and_commit(pair, side, &lines.replace("config ", "delete config "))
}

fn run_shell_and_commit(pair: &Pair, side: Side, lines: &str) -> Result<()> {
    pair.commit_lines(side, lines)?;
    // A commit waits only 2 s for the nodes, and a loaded machine can take longer to create the queues.
    wait::until_true("both nodes to apply the commit", || {
        let [a, b] = Side::BOTH.map(|side| pair.show(side, "ha"));
        Ok(!format!("{}{}", a?, b?).contains(" is committed, "))
    })
}

/// Gives the client a further address, which counts as another host.
pub(super) fn add_host(pair: &Pair, last_byte: u8) -> Result<IpAddr> {
    let address = Ipv4Addr::new(192, 0, 2, last_byte);
    pair.network
        .client
        .add_address("lan0", format!("{address}/24"))?;
    Ok(address.into())
}

pub(super) fn start_transfer(
    pair: &Pair,
    host: IpAddr,
    direction: LinkDirection,
    connections: usize,
) -> Result<BulkTransfer> {
    let network = &pair.network;
    BulkTransfer::start(
        (&network.client, host),
        (&network.server, SERVER.into()),
        direction,
        connections,
    )
}

/// A counter of the root qdisc of `queue`, as `tc` reports it.
pub(super) fn queue_counter(pair: &Pair, side: Side, queue: &str, counter: &str) -> Result<u64> {
    let command = format!("tc -json -stats qdisc show dev {queue} root");
    let qdiscs: Vec<Value> =
        serde_json::from_str(&run_on_host(&pair.network.node(side).host, &command)?)?;
    Ok(u64_field(qdiscs.first().context("no qdisc")?, counter))
}

/// Transfers data in both directions, and checks that all of it passes the queues of the nodes `upload` and `download`,
/// whose rate is 10 Mbit/s.
pub(super) fn expect_shaped(
    pair: &Pair,
    [upload, download]: [Side; 2],
    client: &mut TcpStream,
    server: &mut TcpStream,
) -> Result<()> {
    let queues = [(upload, UPLOAD_QUEUE), (download, DOWNLOAD_QUEUE)];
    let before = queues.map(|(side, queue)| queue_counter(pair, side, queue, "bytes"));
    let started = wait::monotonic_now();
    check_two_way_bulk_transfer(client, server)?;
    let elapsed = wait::monotonic_now().saturating_sub(started);
    for ((side, queue), before) in queues.into_iter().zip(before) {
        let bytes = queue_counter(pair, side, queue, "bytes")? - before?;
        ensure!(
            (TRANSFER_BYTES..2 * TRANSFER_BYTES).contains(&bytes),
            "{queue} has sent {bytes} bytes"
        );
    }
    ensure!(
        elapsed.as_millis() >= 400,
        "the transfer took only {elapsed:?}"
    );
    Ok(())
}
