//! Members start without their addresses, and while a killed process still holds their resources.

use std::fs::File;
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::{Pair, api, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::NetChange;
use lab::link::{DirectLink, PortConfig};
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::{WITNESS_ADDRESS, ip_prefix};
use lab::topology::{QuorumMode, Side};

use crate::support::TrafficLoad;
use crate::{TANDEM_BINARY, router};

pub(crate) const CASES: &[Case] = &[
    case!(members_start_without_their_ha_devices),
    case!(failed_first_start_closes_the_ports_that_carry_no_login),
    case!(restarted_node_waits_for_the_old_process_to_release_lock_and_port),
];

const RAFT_PORT: u16 = 7400;
const NODE_A: Member = Member::Node(Side::A);
const NODE_B: Member = Member::Node(Side::B);

/// Creates the HA devices of node a and the witness, without addresses.
fn add_ha_devices(pair: &Pair) -> Result<()> {
    for member in [NODE_A, Member::Witness] {
        pair.network
            .switch
            .connect(pair.host(member), PortConfig::new("ha", "ha0"))?;
    }
    DirectLink::between(pair.host(NODE_A), pair.host(NODE_B), "ha1")?;
    Ok(())
}

fn members_start_without_their_ha_devices(sandbox: &Sandbox) -> Result<()> {
    let mut pair = api::start_pair_serving_api(sandbox, TANDEM_BINARY, &[])?;
    for member in Member::ALL {
        pair.kill(member)?;
    }
    pair.host(NODE_A)
        .apply(&["ha0", "ha1"].map(NetChange::Delete))?;
    pair.host(Member::Witness)
        .apply(&[NetChange::Delete("ha0")])?;

    pair.start(NODE_A)?;
    pair.start(Member::Witness)?;
    let active = pair.wait_until_active(Side::A);
    pair.check_running()?;
    active?;
    let load = TrafficLoad::start(&pair, 5)?;
    pair.wait_for_alarm(Side::A, "api-unavailable")?;

    add_ha_devices(&pair)?;
    for (member, device, address) in [
        (NODE_A, "ha0", ip_prefix(Side::A.switched_ha_address(), 24)),
        (NODE_A, "ha1", ip_prefix(Side::A.direct_ha_address(), 30)),
        (NODE_B, "ha1", ip_prefix(Side::B.direct_ha_address(), 30)),
        (Member::Witness, "ha0", ip_prefix(WITNESS_ADDRESS, 24)),
    ] {
        pair.host(member).add_address(device, address)?;
    }
    pair.start(NODE_B)?;
    ensure!(pair.wait_until_ready()? == Side::A, "the role has moved");
    pair.wait_for_ha_verdict(Side::A, "protected")?;
    pair.wait_for_replication(load.session_count())?;
    wait::until("the API to listen", || {
        let connect = || TcpStream::connect((Side::A.switched_ha_address(), api::API_PORT));
        Ok(Some(pair.host(Member::Witness).run(connect)??))
    })?;
    load.wait_until_flowing()?;
    load.stop_and_verify()
}

fn failed_first_start_closes_the_ports_that_carry_no_login(sandbox: &Sandbox) -> Result<()> {
    let spec = router().edit_config(|text| text.replace("wan0", "wan9"));
    let mut pair = Pair::build(sandbox, spec)?;
    let address = std::net::Ipv4Addr::new(192, 0, 2, 99);
    pair.host(NODE_A)
        .add_address("lan0", ip_prefix(address, 24))?;
    let listener = integration::sockets::listen_tcp(pair.host(NODE_A), address.into())?;
    let _login = integration::sockets::connect_tcp(&pair.network.client, listener.local_addr()?)?;
    for (member, arp_ignore) in [(NODE_A, "0\n"), (NODE_B, "8\n")] {
        pair.start(member)?;
        ensure!(!pair.wait_for_exit(member)?.success());
        let read = || std::fs::read_to_string("/proc/sys/net/ipv4/conf/lan0/arp_ignore");
        ensure!(pair.host(member).run(read)?? == arp_ignore);
        let at_boot = std::fs::read_to_string(pair.member_dir(member).join("node.sysctl"))?;
        ensure!(
            at_boot.contains("/lan0/") && at_boot.contains("/wan9/"),
            "{at_boot}"
        );
    }
    Ok(())
}

fn restarted_node_waits_for_the_old_process_to_release_lock_and_port(
    sandbox: &Sandbox,
) -> Result<()> {
    const LOCK_AND_PORT_RELEASE_DELAY: Duration = Duration::from_millis(1_500);
    let (mut pair, _) = Pair::launch(sandbox, router().quorum(QuorumMode::SingleNode))?;
    pair.kill(NODE_A)?;
    // The test holds the lock and the port, as a process does that the kernel is slow to end.
    let lock = File::open(pair.member_dir(NODE_A).join("data/process.lock"))?;
    lock.lock()?;
    let port = pair
        .host(NODE_A)
        .run(|| TcpListener::bind((Side::A.switched_ha_address(), RAFT_PORT)))??;

    pair.start(NODE_A)?;
    wait::check_repeatedly_for(LOCK_AND_PORT_RELEASE_DELAY, || pair.check_running())?;
    drop(lock);
    wait::check_repeatedly_for(LOCK_AND_PORT_RELEASE_DELAY, || pair.check_running())?;
    drop(port);
    pair.wait_until_ready().map(drop)
}
