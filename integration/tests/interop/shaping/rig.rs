//! Starts and configures the pair, and reads its queues.

use std::net::{IpAddr, Ipv4Addr, TcpStream};

use anyhow::{Context, Result, ensure};
use integration::flows::authority_config;
use integration::reply::u64_field;
use integration::sockets::check_two_way_bulk_transfer;
use integration::{Pair, PairOptions, wait};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use lab::traffic::bulk::BulkTransfer;
use serde_json::Value;
use types::shaping::LinkDirection;

use crate::TANDEM_BINARY;
use crate::gateway::{run_on_host, with_fast_path};

pub(super) const WAN: &str = "router pair node NODE device-interface wan network-interface wan";
pub(super) const UPLOAD_QUEUE: &str = "tandem-ul2";
pub(super) const DOWNLOAD_QUEUE: &str = "tandem-dl2";
/// What [`check_two_way_bulk_transfer`] sends in each direction.
const TRANSFER_BYTES: u64 = 512 << 10;

/// Starts a pair without shaping, with this `fast-path` setting.
pub(super) fn start_pair(sandbox: &Sandbox, fast_path: &str) -> Result<(Pair, Side)> {
    let mut pair = build_pair(sandbox, &|name, text| with_fast_path(fast_path, name, text))?;
    if fast_path == "xdp" {
        pair.network.enable_xdp_redirect()?;
    }
    let active = start_members(&mut pair)?;
    Ok((pair, active))
}

pub(super) fn build_pair(
    sandbox: &Sandbox,
    rewrite_generated_file: &dyn Fn(&str, &str) -> String,
) -> Result<Pair> {
    let options = PairOptions {
        vrrp_interval_ms: 250,
        rewrite_generated_file,
        ..PairOptions::default()
    };
    Pair::build_without_starting(sandbox, TANDEM_BINARY, options)
}

pub(super) fn start_members(pair: &mut Pair) -> Result<Side> {
    Member::ALL.into_iter().try_for_each(|it| pair.start(it))?;
    pair.wait_until_ready()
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
    let words: Vec<_> = ["shell"]
        .into_iter()
        .chain(lines.lines())
        .chain(["commit"])
        .collect();
    pair.run_cli(side, &words)?.expect_success("is committed")?;
    // A commit waits only 2 s for the nodes, and a loaded machine can take longer to create the queues.
    wait::until_true("both nodes to apply the commit", || {
        let [a, b] = Side::BOTH.map(|side| pair.show(side, "ha"));
        Ok(!format!("{}{}", a?, b?).contains(" is committed, "))
    })
}

/// Gives the client a further address, which counts as another host.
pub(super) fn add_host(pair: &Pair, last_byte: u8) -> Result<IpAddr> {
    let address = Ipv4Addr::new(192, 0, 2, last_byte);
    run_on_host(
        &pair.network.client,
        &format!("ip address add {address}/24 dev lan0"),
    )?;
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
