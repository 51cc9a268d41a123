//! A pair that serves the API over HTTPS on the HA network, where the witness's host is its client.

use std::net::Ipv4Addr;
use std::path::PathBuf;

use anyhow::Result;
use lab::cluster::Member;
use lab::host::NetChange;
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::{WITNESS_ADDRESS, ip_prefix};
use lab::topology::{QuorumMode, Side};

use crate::pair::{Pair, PairOptions};
use crate::wait;

/// The HTTPS port of the API on both nodes.
pub const API_PORT: u16 = 8443;

/// Starts a pair that serves the HTTPS API, with extra `lines` below `config authority`.
///
/// API clients run on the witness's host. The API trusts the witness's own address, but not the host's additional
/// addresses 198.18.0.64 to 198.18.0.127.
pub fn start_pair_serving_api(sandbox: &Sandbox, program: &str, lines: &[String]) -> Result<Pair> {
    start_api_pair_in_quorum_mode(sandbox, program, QuorumMode::Witness, lines)
}

/// Starts a pair that serves the HTTPS API, with the cluster members of `quorum_mode` and extra `lines` below `config
/// authority`.
pub fn start_api_pair_in_quorum_mode(
    sandbox: &Sandbox,
    program: &str,
    quorum_mode: QuorumMode,
    lines: &[String],
) -> Result<Pair> {
    let settings = [
        format!("port {API_PORT}"),
        format!("trusted-prefix {WITNESS_ADDRESS}/32"),
        "max-connections 1500".to_owned(),
        "max-connections-per-key 1500".to_owned(),
        // A debug build that shares two cores with its clients can stall for longer than the default timeout.
        "peer-ack-timeout 3000".to_owned(),
        "prometheus true".to_owned(),
    ];
    let all = settings.map(|it| format!("system api {it}")).into_iter();
    let all = all.chain(quorum_mode.deployed_nodes().iter().map(|side| {
        format!(
            "node {} api-address {}",
            side.name(),
            side.switched_ha_address()
        )
    }));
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
            rewrite_generated_file: &edit,
            ..PairOptions::default()
        },
    )?;
    let others: Vec<_> = (64..128)
        .map(|host| NetChange::Address("ha0", ip_prefix(Ipv4Addr::new(198, 18, 0, host), 24)))
        .collect();
    pair.network.witness.apply(&others)?;
    wait::until_true("the nodes' certificates", || {
        Ok(quorum_mode
            .deployed_nodes()
            .iter()
            .all(|side| certificate_path(&pair, *side).exists()))
    })?;
    Ok(pair)
}

/// The path of a node's self-signed API certificate.
pub fn certificate_path(pair: &Pair, side: Side) -> PathBuf {
    pair.member_dir(Member::Node(side))
        .join(format!("data/api-{}.crt", side.switched_ha_address()))
}
