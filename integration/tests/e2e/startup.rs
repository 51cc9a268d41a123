//! Members start without their addresses, and while a killed process still holds their resources.

use std::fs::File;
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::{Pair, PairOptions, api, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::Change;
use lab::link::{PortConfig, Wire};
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::{WITNESS, net};
use lab::topology::{QuorumMode, Side};

use crate::TANDEM;
use crate::support::Load;

pub(crate) const CASES: &[Case] = &[
    case!(members_start_without_their_ha_devices),
    case!(a_restart_waits_for_the_killed_process),
];

const RAFT_PORT: u16 = 7400;
const A: Member = Member::Node(Side::A);
const B: Member = Member::Node(Side::B);

/// Creates the HA devices of node a and the witness, without addresses.
fn add_ha_devices(pair: &Pair) -> Result<()> {
    for member in [A, Member::Witness] {
        pair.network
            .switch
            .connect(pair.host(member), PortConfig::new("ha", "ha0"))?;
    }
    Wire::between(pair.host(A), pair.host(B), "ha1")?;
    Ok(())
}

fn members_start_without_their_ha_devices(sandbox: &Sandbox) -> Result<()> {
    let mut pair = api::start(sandbox, TANDEM, &[])?;
    for member in Member::ALL {
        pair.kill(member)?;
    }
    pair.host(A).apply(&["ha0", "ha1"].map(Change::Delete))?;
    pair.host(Member::Witness).apply(&[Change::Delete("ha0")])?;

    pair.start(A)?;
    pair.start(Member::Witness)?;
    let active = pair.wait_until_active(Side::A);
    pair.check_running()?;
    active?;
    let load = Load::start(&pair, 5)?;
    pair.wait_for_alarm(Side::A, "api-unavailable")?;

    add_ha_devices(&pair)?;
    for (member, device, address) in [
        (A, "ha0", net(Side::A.ha0(), 24)),
        (A, "ha1", net(Side::A.ha1(), 30)),
        (B, "ha1", net(Side::B.ha1(), 30)),
        (Member::Witness, "ha0", net(WITNESS, 24)),
    ] {
        pair.host(member)
            .apply(&[Change::Address(device, address)])?;
    }
    pair.start(B)?;
    ensure!(pair.wait_until_ready()? == Side::A, "the role has moved");
    pair.wait_for_verdict(Side::A, "protected")?;
    pair.wait_for_replication(load.sessions())?;
    wait::until("the API to listen", || {
        let connect = || TcpStream::connect((Side::A.ha0(), api::PORT));
        Ok(Some(pair.host(Member::Witness).run(connect)??))
    })?;
    load.wait_until_flowing()?;
    load.stop_and_verify()
}

fn a_restart_waits_for_the_killed_process(sandbox: &Sandbox) -> Result<()> {
    const HELD: Duration = Duration::from_millis(1_500);
    let files = PairOptions {
        quorum_mode: QuorumMode::SingleNode,
        ..PairOptions::default()
    };
    let (mut pair, _) = Pair::start_all(sandbox, TANDEM, files)?;
    pair.kill(A)?;
    // The test holds the lock and the port, as a process does that the kernel is slow to end.
    let lock = File::open(pair.home(A).join("data/process.lock"))?;
    lock.lock()?;
    let port = pair
        .host(A)
        .run(|| TcpListener::bind((Side::A.ha0(), RAFT_PORT)))??;

    pair.start(A)?;
    wait::throughout(HELD, || pair.check_running())?;
    drop(lock);
    wait::throughout(HELD, || pair.check_running())?;
    drop(port);
    pair.wait_until_ready().map(drop)
}
