//! A pair that serves the API over HTTPS on the HA network, where the witness's host is its client.

use std::path::PathBuf;

use anyhow::Result;
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::WITNESS_ADDRESS;
use lab::topology::{QuorumMode, Side};

use crate::pair::{Pair, router_running};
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
    let router = router_running(program)
        .quorum(quorum_mode)
        .settings(&all.collect::<Vec<_>>().join("\n"));
    let (pair, _) = Pair::launch(sandbox, router)?;
    for host in 64..128 {
        pair.network
            .witness
            .add_address("ha0", format!("198.18.0.{host}/24"))?;
    }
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
