//! A branch behind the kernel's NAT and a strict firewall, its hub beyond, and tshark on the wire between them.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::capture::Capture;
use integration::packages::find_program;
use integration::svr::SvrSites;
use integration::{sockets, wait};
use lab::harness::{Case, case};
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::CLIENT;
use lab::topology::svr_peers::{FILE_SERVER, FIRST_PATH_ISP_ADDRESS, NAT_RULES, SvrOptions};
use lab::traffic::Ping;
use runtime::Clock;

use crate::TANDEM_BINARY;
const SVR_METADATA_FILTER: &str = "frame contains 4c:48:db:c6:dd:f6:67:0c";

pub(crate) const CASES: &[Case] = &[
    case!(only_first_packets_carry_svr_metadata).mark_as_slow(),
    case!(downloads_behind_nat_survive_a_takeover_and_hub_state_loss),
    case!(svr_bfd_hellos_detect_lost_nat_mappings_and_downloads_recover),
    case!(health_checks_detect_lost_mappings_of_a_port_preserving_nat).mark_as_slow(),
];

fn start_behind_default_nat(sandbox: &Sandbox) -> Result<SvrSites> {
    start_behind_nat(sandbox, NAT_RULES, "packet-based")
}

fn start_behind_nat(
    sandbox: &Sandbox,
    rules: &str,
    session_recovery_detection: &'static str,
) -> Result<SvrSites> {
    let options = SvrOptions {
        branch_address_seen_by_hub: FIRST_PATH_ISP_ADDRESS,
        session_recovery_detection,
        ..SvrOptions::default()
    };
    SvrSites::start(sandbox, TANDEM_BINARY, options, |provider| {
        run_program_with_argument(provider, "nft", rules)
    })
}

pub(crate) fn run_program_with_argument(host: &Host, name: &str, argument: &str) -> Result<()> {
    let mut command = Command::new(find_program(name)?);
    command.arg(argument);
    ensure!(
        host.spawn(command)?.wait()?.success(),
        "{name} refuses {argument}"
    );
    Ok(())
}

fn only_first_packets_carry_svr_metadata(sandbox: &Sandbox) -> Result<()> {
    let peers = start_behind_default_nat(sandbox)?;
    let network = &peers.branch.network;
    let filter = "ip and not udp port 1280";
    let capture = Capture::start(&network.server, "net0", filter, peers.branch.directory())?;

    let (mut client_end, mut server_end) = peers.connect(FILE_SERVER.into())?;
    sockets::check_two_way_bulk_transfer(&mut client_end, &mut server_end)?;
    let client_end = sockets::bind_udp(&network.client, CLIENT.into())?;
    let server_end = sockets::bind_udp(&peers.hub.server, FILE_SERVER.into())?;
    for length in [100, 100, 1_472] {
        sockets::udp_round_trip(&client_end, &server_end, length, CLIENT.into())?;
    }
    let ping = Ping::start(
        &network.client,
        FILE_SERVER.into(),
        Duration::from_millis(300),
        Clock::start(),
    )?;
    wait::until_true("echoes", || {
        let all = ping.timeline().overall_report();
        Ok(all.sent >= all.lost + 3)
    })?;
    capture.wait_for(&[
        ("an echo in UDP", "udp.length == 24"),
        ("a whole datagram", "udp.length == 1480"),
    ])?;
    let capture = capture.stop()?;

    let count = |filter: &str| {
        capture
            .matching_frame_summaries(filter)
            .map(|lines| lines.lines().count())
    };
    let signed = capture.matching_frame_summaries(SVR_METADATA_FILTER)?;
    // One in each direction for each of three sessions. A slow machine retransmits some before the first reply.
    ensure!((6..=12).contains(&signed.lines().count()), "{signed}");
    ensure!(
        count(&format!(
            "{SVR_METADATA_FILTER} && tcp && tcp.flags.syn == 0"
        ))? == 0,
        "{signed}"
    );
    ensure!(count("tcp")? > 20, "the connection has taken another way");
    // The routers also report their membership of the VRRP and OSPF groups.
    let report = "igmp && ip.src == 0.0.0.0 && ip.dst == 224.0.0.0/24";
    let inside = capture.matching_frame_summaries(&format!(
        "icmp || !(({report}) || (ip.addr == {FIRST_PATH_ISP_ADDRESS} && ip.addr == 198.51.100.2)) || frame contains \"files\""
    ))?;
    ensure!(
        inside.is_empty(),
        "something of the sites is on the wire:\n{inside}"
    );
    let shown = peers
        .branch
        .run_cli(peers.active_branch_node, &["show", "peers"])?;
    shown.expect_exit(0, &[&format!("{FIRST_PATH_ISP_ADDRESS}:")])
}

fn downloads_behind_nat_survive_a_takeover_and_hub_state_loss(sandbox: &Sandbox) -> Result<()> {
    let mut peers = start_behind_default_nat(sandbox)?;
    let mut downloads = peers.start_downloads(100)?;
    peers.branch.wait_for_replication(100)?;
    peers.fail_over()?;
    downloads.send_blocks()?;
    downloads.verify_blocks()?;
    peers.wait_for_path_states(["up"; 3])?;

    peers.hub.kill_and_delete_data()?;
    downloads.send_blocks()?;
    peers.hub.start()?;
    downloads.verify_blocks()?;
    let (mut client_end, mut server_end) = peers.connect(FILE_SERVER.into())?;
    sockets::check_two_way_bulk_transfer(&mut client_end, &mut server_end)
}

fn svr_bfd_hellos_detect_lost_nat_mappings_and_downloads_recover(sandbox: &Sandbox) -> Result<()> {
    check_recovery_after_nat_flush(&start_behind_default_nat(sandbox)?)
}

fn health_checks_detect_lost_mappings_of_a_port_preserving_nat(sandbox: &Sandbox) -> Result<()> {
    let rules = NAT_RULES.replace(" fully-random", "");
    check_recovery_after_nat_flush(&start_behind_nat(sandbox, &rules, "inactivity-based")?)
}

fn check_recovery_after_nat_flush(peers: &SvrSites) -> Result<()> {
    /// Rules for nftables that drop input on the provider, whose TCP stack would otherwise reset connections without a
    /// NAT mapping.
    const DROP_INPUT_RULES: &str = "table ip own {\n chain to {\n  type filter hook input priority 0\n  iifname net0 drop\n }\n}\n";
    let provider = &peers.branch.network.server;
    run_program_with_argument(provider, "nft", DROP_INPUT_RULES)?;
    let mut downloads = peers.start_downloads(20)?;
    // A late acknowledgement would recreate its mapping, with the same port if the NAT preserves ports.
    wait::until_true("the last acknowledgements", || {
        sockets::is_all_tcp_data_acked(&peers.hub.server)
    })?;
    run_program_with_argument(provider, "conntrack", "--flush")?;
    downloads.send_blocks()?;
    downloads.verify_blocks()?;
    let recovered = peers.branch_metric("session-recovery", "recovered")?;
    ensure!(recovered > 0.0, "the NAT has forgotten nothing");
    Ok(())
}
