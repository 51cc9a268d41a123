//! A pair that serves the API over HTTPS on the HA network, where the witness's host is its client.

use std::net::Ipv4Addr;
use std::path::PathBuf;

use anyhow::Result;
use lab::cluster::Member;
use lab::host::Change;
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::{WITNESS, net};
use lab::topology::{QuorumMode, Side};

use crate::pair::{Pair, PairOptions};
use crate::wait;

/// The HTTPS port of the API on both nodes.
pub const PORT: u16 = 8443;

/// Starts a pair that serves the API, with the extra `lines` below `config authority`. The client's own address is
/// trusted; its further addresses 198.18.0.64 to .127 are not.
pub fn start(sandbox: &Sandbox, program: &str, lines: &[String]) -> Result<Pair> {
    start_with(sandbox, program, QuorumMode::Witness, lines)
}

/// Like `start`, with the cluster members that `arbiter` selects.
pub fn start_with(
    sandbox: &Sandbox,
    program: &str,
    quorum_mode: QuorumMode,
    lines: &[String],
) -> Result<Pair> {
    let settings = [
        format!("port {PORT}"),
        format!("trusted-prefix {WITNESS}/32"),
        "max-connections 1500".to_owned(),
        "max-connections-per-key 1500".to_owned(),
        // A debug build among its clients on two cores is held up for longer than the default.
        "peer-ack-timeout 3000".to_owned(),
        "prometheus true".to_owned(),
    ];
    let all = settings.map(|it| format!("system api {it}")).into_iter();
    let all = all.chain(
        quorum_mode
            .sides()
            .iter()
            .map(|side| format!("node {} api-address {}", side.name(), side.ha0())),
    );
    let all = all
        .map(|it| format!("router pair {it}"))
        .chain(lines.iter().cloned());
    let more: String = all
        .flat_map(|line| ["config authority ".to_owned(), line, "\n".to_owned()])
        .collect();
    let edit =
        |name: &str, text: &str| [text, if name == "site.conf" { &more } else { "" }].concat();
    let (pair, _) = Pair::start_all(
        sandbox,
        program,
        PairOptions {
            quorum_mode,
            edit: &edit,
            ..PairOptions::default()
        },
    )?;
    let others: Vec<_> = (64..128)
        .map(|host| Change::Address("ha0", net(Ipv4Addr::new(198, 18, 0, host), 24)))
        .collect();
    pair.network.witness.apply(&others)?;
    wait::until_true("the nodes' certificates", || {
        Ok(quorum_mode
            .sides()
            .iter()
            .all(|side| certificate(&pair, *side).exists()))
    })?;
    Ok(pair)
}

/// The path of a node's self-signed API certificate.
pub fn certificate(pair: &Pair, side: Side) -> PathBuf {
    pair.home(Member::Node(side))
        .join(format!("data/api-{}.crt", side.ha0()))
}
