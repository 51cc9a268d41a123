//! A single node becomes a pair with a witness, and members move, without a restart.

use std::net::TcpStream;

use anyhow::{Context as _, Result, ensure};
use integration::{Pair, STATIC_UPLINK_SETUP, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::site::{CliOutput, Fault};
use lab::topology::Side;
use serde_json::Value;

use crate::router;
use crate::support::TrafficLoad;

pub(crate) const CASES: &[Case] = &[
    case!(node_created_on_loopback_gets_a_peer_under_traffic),
    case!(members_move_under_traffic_and_keep_an_address_that_works).mark_as_slow(),
];

const A: Member = Member::Node(Side::A);
const B: Member = Member::Node(Side::B);

fn cluster(pair: &Pair, side: Side, words: &str) -> Result<CliOutput> {
    pair.run_cli(
        side,
        &Vec::from_iter(["cluster"].into_iter().chain(words.split(' '))),
    )
}

/// Runs `cluster init` or `cluster join` with `words` and no `--ha-link`, and starts the member.
fn enroll(pair: &mut Pair, member: Member, words: &str) -> Result<()> {
    let (instance, home) = (pair.instance(member), pair.member_dir(member));
    std::fs::remove_file(home.join("node.toml"))?;
    let mut command = instance.command(&["cluster"]);
    command
        .args(words.split(' '))
        .args(["--node", member.name()])
        .current_dir(&home);
    command
        .arg("--directory")
        .arg(&home)
        .arg("--data-directory")
        .arg(home.join("data"));
    CliOutput::from(pair.host(member).run(|| command.output())??).expect_exit(0, &[])?;
    instance.edit_file("node.toml", |text| {
        format!(
            "api-socket = \"{}\"\n{text}",
            instance.api_socket().display()
        )
    })?;
    pair.start(member)
}

fn join(pair: &mut Pair, member: Member, kind: &str, address: &str) -> Result<()> {
    let reply: Value = serde_json::from_str(
        &cluster(pair, Side::A, &format!("token --json --kind {kind}"))?.text,
    )?;
    let token = reply
        .get("token")
        .and_then(Value::as_str)
        .context("no token")?;
    enroll(
        pair,
        member,
        &format!("join --token {token} --address {address}"),
    )
}

fn ha_address(side: Side) -> String {
    format!("{}:7400", side.switched_ha_address())
}

fn grow_to_a_pair(sandbox: &Sandbox) -> Result<(Pair, TrafficLoad)> {
    let mut pair = Pair::build(sandbox, router().setup(STATIC_UPLINK_SETUP))?;
    enroll(
        &mut pair,
        A,
        "init --cluster site --router pair --address 127.0.0.1:7400 --configuration site.conf",
    )?;
    pair.wait_until_active(Side::A)?;
    let (process, load) = (pair.process_id(A)?, TrafficLoad::start(&pair, 10)?);
    let command = format!("set-address a {}", ha_address(Side::A));
    wait::until("the new address", || {
        cluster(&pair, Side::A, &command)?
            .expect_exit(0, &["listens on"])
            .map(Some)
    })?;
    join(&mut pair, B, "node", &ha_address(Side::B))?;
    for side in Side::BOTH {
        pair.wait_for_ha_verdict(side, "protected")?;
    }
    ensure!(pair.process_id(A)? == process);
    Ok((pair, load))
}

fn node_created_on_loopback_gets_a_peer_under_traffic(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, load) = grow_to_a_pair(sandbox)?;
    ensure!(
        pair.host(A)
            .run(|| TcpStream::connect("127.0.0.1:7400"))?
            .is_err(),
        "the old address is still open"
    );
    pair.wait_for_replication(load.session_count())?;
    pair.fail_under(&load, Side::A, Fault::PowerCut)?;
    // Node a must find its HA link in node.toml.
    pair.power_on(Side::A)?;
    pair.wait_for_ha_verdict(Side::A, "protected")?;
    load.stop_and_verify()
}

fn members_move_under_traffic_and_keep_an_address_that_works(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, load) = grow_to_a_pair(sandbox)?;
    let direct = |side: Side| format!("{}:7400", side.direct_ha_address());
    for (side, words, reason) in [
        (Side::A, format!("a {}", direct(Side::A)), "on another node"),
        (
            Side::A,
            format!("b {}", ha_address(Side::A)),
            "address of member a",
        ),
        (Side::A, "b 0.0.0.0:7400".to_owned(), "0.0.0.0"),
        (
            Side::A,
            "b 198.18.0.77:7400 --force".to_owned(),
            "only a witness",
        ),
        (
            Side::B,
            "a 198.18.0.77:7400".to_owned(),
            "keeps its addresses",
        ),
    ] {
        cluster(&pair, side, &format!("set-address {words}"))?.expect_exit(1, &[reason])?;
    }
    ensure!(
        !cluster(&pair, Side::B, "status --json")?
            .text
            .contains("0.77")
    );
    for side in Side::BOTH {
        let words = format!(
            "set-address {} {} {}",
            side.name(),
            direct(side),
            ha_address(side).replace(":7400", ":7500")
        );
        cluster(&pair, side.other(), &words)?.expect_exit(0, &[])?;
    }
    move_witness_and_need_its_vote(&mut pair, load)
}

fn move_witness_and_need_its_vote(pair: &mut Pair, load: TrafficLoad) -> Result<()> {
    let witness = |port: u16| format!("198.18.0.3:{port}");
    join(pair, Member::Witness, "witness", &witness(7400))?;
    pair.wait_until_protected()?;
    cluster(
        pair,
        Side::B,
        &format!("set-address witness {}", witness(7600)),
    )?
    .expect_exit(0, &[])?;
    pair.kill(Member::Witness)?;
    cluster(
        pair,
        Side::A,
        &format!("set-address witness {} --force", witness(7700)),
    )?
    .expect_exit(0, &[])?;
    pair.start(Member::Witness)?;
    pair.terminate(B)?;
    pair.start(B)?;
    pair.wait_until_protected()?;
    pair.fail_under(&load, Side::A, Fault::PowerCut)?;
    // This needs the witness's vote.
    wait::until("a commit", || {
        pair.commit_lines(Side::B, "config authority tenant moved")
            .map(Some)
    })?;
    load.stop_and_verify()
}
