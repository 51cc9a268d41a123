//! A branch behind the kernel's NAT and a strict firewall, its hub beyond, and tshark on the wire between them.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::capture::Capture;
use integration::packages::program;
use integration::svr::Peers;
use integration::{sockets, wait};
use lab::harness::{Case, case};
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::CLIENT;
use lab::topology::svr_peers::{FILES, NAT_RULES, PROVIDER, PeerOptions};
use lab::traffic::Ping;
use runtime::Clock;

use crate::TANDEM;
const SIGNED: &str = "frame contains 4c:48:db:c6:dd:f6:67:0c";

pub(crate) const CASES: &[Case] = &[
    case!(only_first_packets_have_metadata).slow(),
    case!(downloads_outlive_a_takeover_and_the_hubs_state),
    case!(hellos_show_that_a_nat_has_forgotten_downloads),
    case!(health_checks_show_it_of_a_nat_that_keeps_ports).slow(),
];

fn start(sandbox: &Sandbox) -> Result<Peers> {
    start_behind(sandbox, NAT_RULES, "packet-based")
}

fn start_behind(sandbox: &Sandbox, rules: &str, recovery: &'static str) -> Result<Peers> {
    let options = PeerOptions {
        branch: PROVIDER,
        recovery,
        ..PeerOptions::default()
    };
    Peers::start(sandbox, TANDEM, options, |provider| {
        run(provider, "nft", rules)
    })
}

pub(crate) fn run(host: &Host, name: &str, argument: &str) -> Result<()> {
    let mut command = Command::new(program(name)?);
    command.arg(argument);
    ensure!(
        host.spawn(command)?.wait()?.success(),
        "{name} refuses {argument}"
    );
    Ok(())
}

fn only_first_packets_have_metadata(sandbox: &Sandbox) -> Result<()> {
    let peers = start(sandbox)?;
    let network = &peers.branch.network;
    let filter = "ip and not udp port 1280";
    let capture = Capture::start(&network.server, "net0", filter, peers.branch.directory())?;

    let (mut near, mut far) = peers.connect(FILES.into())?;
    sockets::bulk(&mut near, &mut far)?;
    let near = sockets::udp(&network.client, CLIENT.into())?;
    let far = sockets::udp(&peers.hub.server, FILES.into())?;
    for length in [100, 100, 1_472] {
        sockets::there_and_back(&near, &far, length, CLIENT.into())?;
    }
    let ping = Ping::start(
        &network.client,
        FILES.into(),
        Duration::from_millis(300),
        Clock::start(),
    )?;
    wait::until_true("echoes", || {
        let all = ping.timeline().whole();
        Ok(all.sent >= all.lost + 3)
    })?;
    capture.wait_for(&[
        ("an echo in UDP", "udp.length == 24"),
        ("a whole datagram", "udp.length == 1480"),
    ])?;
    let capture = capture.stop()?;

    let count = |filter: &str| capture.read(filter).map(|lines| lines.lines().count());
    let signed = capture.read(SIGNED)?;
    // One there and one back for each of three sessions; on a slow machine some are sent again before the first is answered.
    ensure!((6..=12).contains(&signed.lines().count()), "{signed}");
    ensure!(
        count(&format!("{SIGNED} && tcp && tcp.flags.syn == 0"))? == 0,
        "{signed}"
    );
    ensure!(count("tcp")? > 20, "the connection has taken another way");
    let inside = capture.read(&format!(
        "icmp || !(ip.addr == {PROVIDER} && ip.addr == 198.51.100.2) || frame contains \"files\""
    ))?;
    ensure!(
        inside.is_empty(),
        "something of the sites is on the wire:\n{inside}"
    );
    let shown = peers.branch.tell(peers.active, &["show", "peers"])?;
    shown.is(0, &[&format!("{PROVIDER}:")])
}

fn downloads_outlive_a_takeover_and_the_hubs_state(sandbox: &Sandbox) -> Result<()> {
    let mut peers = start(sandbox)?;
    let mut downloads = peers.downloads(100)?;
    peers.branch.copied(100)?;
    peers.fail_over()?;
    downloads.send()?;
    downloads.arrive()?;
    peers.paths_are(["up"; 3])?;

    peers.hub.wipe()?;
    downloads.send()?;
    peers.hub.start()?;
    downloads.arrive()?;
    let (mut near, mut far) = peers.connect(FILES.into())?;
    sockets::bulk(&mut near, &mut far)
}

fn hellos_show_that_a_nat_has_forgotten_downloads(sandbox: &Sandbox) -> Result<()> {
    outlive_the_nats_state(&start(sandbox)?)
}

fn health_checks_show_it_of_a_nat_that_keeps_ports(sandbox: &Sandbox) -> Result<()> {
    let rules = NAT_RULES.replace(" fully-random", "");
    outlive_the_nats_state(&start_behind(sandbox, &rules, "inactivity-based")?)
}

fn outlive_the_nats_state(peers: &Peers) -> Result<()> {
    /// Else the provider's own TCP resets what its NAT does not know.
    const SILENT: &str = "table ip own {\n chain to {\n  type filter hook input priority 0\n  iifname net0 drop\n }\n}\n";
    let provider = &peers.branch.network.server;
    run(provider, "nft", SILENT)?;
    let mut downloads = peers.downloads(20)?;
    // An acknowledgement that comes late would open its mapping again, with the same port if the NAT keeps ports.
    wait::until_true("the last acknowledgements", || {
        sockets::is_all_acknowledged(&peers.hub.server)
    })?;
    run(provider, "conntrack", "--flush")?;
    downloads.send()?;
    downloads.arrive()?;
    let recovered = peers.at_branch("session-recovery", "recovered")?;
    ensure!(recovered > 0.0, "the NAT has forgotten nothing");
    Ok(())
}
