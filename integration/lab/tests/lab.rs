//! Tests the lab itself without a router: links, packet loss, namespaces and cleanup.

use std::io::{BufRead, BufReader, Read};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, ExitCode, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use ipnet::IpNet;
use lab::harness::{self, Case, case};
use lab::host::{Host, NetChange};
use lab::link::{DirectLink, LinkFault, Switch, SwitchPort};
use lab::sandbox::{self, EnterOutcome, Sandbox};
use lab::site::HostSpec;
use lab::topology::{PairNetwork, Side};
use lab::traffic::{EchoServer, Ping, TcpOptions, TcpTraffic, UdpProbe, unix_nanos};
use runtime::Clock;

/// Environment variable that makes this executable run [`HARNESS_SELF_TEST_CASES`].
const HARNESS_SELF_TEST_ENV_VAR: &str = "TANDEM_HARNESS_FIXTURE";

#[expect(clippy::panic, reason = "the harness must report it")]
const HARNESS_SELF_TEST_CASES: &[Case] = &[
    Case::new("passes", |_| Ok(())),
    Case::new("fails", |_| anyhow::bail!("planned error")),
    Case::new("panics", |_| panic!("planned panic")).run_alone(),
    Case::new("exits", |_| std::process::exit(3)),
    Case::new("slow", |_| Ok(())).mark_as_slow(),
];

const CASES: &[Case] = &[
    case!(the_harness_reports_every_kind_of_failure),
    case!(tcp_connections_exchange_uncorrupted_data),
    case!(connection_to_a_closed_port_counts_as_refused),
    Case::new(
        "udp_probe_measures_a_fifty_millisecond_link_cut",
        udp_probe_measures_a_short_link_cut,
    )
    .run_alone(),
    case!(each_kind_of_link_cut_stops_traffic_until_restored),
    case!(carrier_loss_is_reported_without_delay),
    case!(direct_wire_connects_two_hosts),
    case!(process_runs_in_the_namespace_of_its_host),
    case!(pair_topology_forwards_through_the_node_with_the_virtual_addresses),
    // Any case that starts meanwhile would remove the abandoned directory.
    case!(killed_sandbox_leaves_no_processes_or_files).run_alone(),
];

/// The argument that makes this executable run as the sandbox that the cleanup test kills.
const RUN_UNTIL_KILLED_FLAG: &str = "--victim";

fn main() -> ExitCode {
    if std::env::args().any(|argument| argument == RUN_UNTIL_KILLED_FLAG) {
        return run_sandbox_until_killed();
    }
    if std::env::var_os(HARNESS_SELF_TEST_ENV_VAR).is_some() {
        return harness::main(&[("fixture", HARNESS_SELF_TEST_CASES)]);
    }
    harness::main(&[("lab", CASES)])
}

const ECHO_PORT: u16 = 7;
const CLIENT: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 100);
const SERVER: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 10);
const SERVER_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 1, 0, 0, 0, 0, 0x10);

struct TestNetwork {
    switch: Switch,
    client: Host,
    server: Host,
    server_port: SwitchPort,
}

fn build_test_network() -> anyhow::Result<TestNetwork> {
    let switch = Switch::new("switch")?;
    let on_lan = |name| HostSpec::new(name).port("lan", "lan0");
    let client = on_lan("client")
        .addresses(["192.0.2.100/24", "2001:db8:1::64/64"])
        .build_on(&switch)?;
    let server = on_lan("server")
        .address("192.0.2.10/24")
        .address(format!("{SERVER_V6}/64"))
        .build_on(&switch)?;
    let server_port = switch.port(&server, "lan0")?;
    Ok(TestNetwork {
        switch,
        client,
        server,
        server_port,
    })
}

/// Waits until `condition` holds, ten seconds at most.
fn wait_until(what: &str, mut condition: impl FnMut() -> bool) -> anyhow::Result<()> {
    let clock = Clock::start();
    let deadline = clock.now() + Duration::from_secs(10);
    while !condition() {
        ensure!(clock.now() < deadline, "still waiting: {what}");
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(())
}

fn tcp_connections_exchange_uncorrupted_data(_: &Sandbox) -> anyhow::Result<()> {
    let net = build_test_network()?;
    let server = EchoServer::start(&net.server, ECHO_PORT)?;
    let options = TcpOptions::new((SERVER, ECHO_PORT).into(), 200);
    let traffic = TcpTraffic::start(&net.client, options, Clock::start())?;
    wait_until("all connections are open", || {
        traffic.are_all_open_or_refused()
    })?;
    wait_until("each had several turns", || {
        traffic.report().exchanged > 1_000
    })?;
    ensure!(
        server.open_connection_count() == 200,
        "the server sees {}",
        server.open_connection_count()
    );

    let (report, deaths) = traffic.stop()?;

    ensure!(deaths.is_empty(), "{deaths:?}");
    ensure!(
        (report.opened, report.alive, report.corrupt) == (200, 200, 0),
        "{report:?}"
    );
    Ok(())
}

fn connection_to_a_closed_port_counts_as_refused(_: &Sandbox) -> anyhow::Result<()> {
    let net = build_test_network()?;
    let options = TcpOptions::new((SERVER, ECHO_PORT).into(), 3);
    let traffic = TcpTraffic::start(&net.client, options, Clock::start())?;
    wait_until("all connections are refused", || {
        traffic.are_all_open_or_refused()
    })?;
    let (report, deaths) = traffic.stop()?;
    ensure!((report.opened, report.refused) == (0, 3), "{report:?}");
    ensure!(deaths.values().sum::<u64>() == 3, "{deaths:?}");
    Ok(())
}

fn udp_probe_measures_a_short_link_cut(_: &Sandbox) -> anyhow::Result<()> {
    let net = build_test_network()?;
    let _server = EchoServer::start(&net.server, ECHO_PORT)?;
    let target = SocketAddr::from((SERVER, ECHO_PORT));
    let probe = UdpProbe::start(&net.client, target, Duration::from_millis(1))?;
    let timeline = probe.timeline();
    wait_until("answers come", || timeline.overall_report().sent > 200)?;

    let clock = Clock::start();
    let started = unix_nanos();
    net.switch
        .cut(&net.server, &net.server_port, LinkFault::SilentDrop)?;
    let cut_for = Duration::from_millis(50);
    let cut_until = clock.now() + cut_for;
    // A real sleep is intended: the probe must measure the duration of the cut.
    std::thread::sleep(clock.time_until(cut_until));
    net.switch.restore(&net.server, &net.server_port)?;
    wait_until("answers come again", || {
        timeline
            .first_reply_time_after(started + 80_000_000)
            .is_some()
    })?;
    let ended = unix_nanos();
    let timeline = probe.stop();

    let report = timeline.report_between(started, ended);
    ensure!((40..=150).contains(&report.lost), "{report:?}");
    ensure!(
        (45.0..=160.0).contains(&report.longest_gap_ms),
        "{report:?}"
    );
    ensure!(
        timeline.duplicate_reply_count() == 0 && timeline.corrupt_reply_count() == 0,
        "{timeline:?}"
    );
    let before = timeline.report_between(0, started);
    ensure!(before.lost == 0, "before the cut: {before:?}");
    Ok(())
}

fn each_kind_of_link_cut_stops_traffic_until_restored(_: &Sandbox) -> anyhow::Result<()> {
    let net = build_test_network()?;
    let interval = Duration::from_millis(10);
    let targets = [IpAddr::from(SERVER), IpAddr::from(SERVER_V6)];
    for cut in [
        LinkFault::CarrierLoss,
        LinkFault::SilentDrop,
        LinkFault::DeviceDown,
    ] {
        // The kernel removes the IPv6 addresses of a device that is set down.
        let targets = if cut == LinkFault::DeviceDown {
            targets.get(..1)
        } else {
            targets.get(..)
        };
        for target in targets.context("there is a first target")? {
            let ping = Ping::start(&net.client, *target, interval, Clock::start())?;
            let timeline = ping.timeline();
            let answered = |since| timeline.first_reply_time_after(since).is_some();
            wait_until("pings are answered", || answered(1))?;
            net.switch.cut(&net.server, &net.server_port, cut)?;
            // Replies already in flight may still arrive.
            let since = unix_nanos() + 20_000_000;
            let until = unix_nanos() + 100_000_000;
            wait_until("time passes", || unix_nanos() > until)?;
            ensure!(!answered(since), "{cut:?} lets answers of {target} through");
            net.switch.restore(&net.server, &net.server_port)?;
            let since = unix_nanos();
            wait_until("pings are answered again", || answered(since))?;
        }
    }
    Ok(())
}

fn carrier_loss_is_reported_without_delay(_: &Sandbox) -> anyhow::Result<()> {
    let net = build_test_network()?;
    let carrier = |host: &Host| -> anyhow::Result<bool> {
        // IFF_RUNNING follows the kernel's link events, unlike the carrier itself.
        let running = host.run(|| -> anyhow::Result<bool> {
            let flags = nix::ifaddrs::getifaddrs()?
                .find(|address| address.interface_name == "lan0")
                .context("lan0 is listed")?
                .flags;
            Ok(flags.contains(nix::net::if_::InterfaceFlags::IFF_RUNNING))
        })??;
        Ok(running)
    };
    ensure!(carrier(&net.server)?, "the link starts up");
    let clock = Clock::start();
    // Cut twice: for veth peers with equal indexes, the kernel delays a second event within one second.
    for _ in 0..2 {
        let started = clock.now();
        net.switch
            .cut(&net.server, &net.server_port, LinkFault::CarrierLoss)?;
        wait_until("the carrier is lost", || {
            carrier(&net.server).is_ok_and(|up| !up)
        })?;
        let took = clock.now() - started;
        ensure!(took < Duration::from_millis(200), "after {took:?}");
        net.switch.restore(&net.server, &net.server_port)?;
        wait_until("the carrier is back", || {
            carrier(&net.server).is_ok_and(|up| up)
        })?;
    }
    Ok(())
}

fn direct_wire_connects_two_hosts(_: &Sandbox) -> anyhow::Result<()> {
    let (one, other) = (Host::new("one")?, Host::new("other")?);
    let wire = DirectLink::between(&one, &other, "ha1")?;
    for (host, address) in [(&one, "198.18.1.1/30"), (&other, "198.18.1.2/30")] {
        host.apply(&[NetChange::Address("ha1", address.parse()?)])?;
    }
    let target = IpAddr::from([198, 18, 1, 2]);
    let ping = Ping::start(&one, target, Duration::from_millis(10), Clock::start())?;
    wait_until("pings are answered", || {
        ping.timeline().first_reply_time_after(1).is_some()
    })?;
    wire.cut(&one)?;
    wire.restore(&one)?;
    let since = unix_nanos();
    wait_until("and again", || {
        ping.timeline().first_reply_time_after(since).is_some()
    })
}

fn process_runs_in_the_namespace_of_its_host(sandbox: &Sandbox) -> anyhow::Result<()> {
    let net = build_test_network()?;
    let mut command = Command::new("/bin/cat");
    command.arg("/proc/self/net/route");
    let log = sandbox.directory().join("cat.log");
    let mut process = lab::process::Process::start(&net.client, "cat", command, &log)?;
    wait_until("it has ended", || matches!(process.try_wait(), Ok(Some(_))))?;
    let output = process.log_tail(10);
    ensure!(
        output.contains("lan0"),
        "it sees the host's routes: {output}"
    );
    ensure!(CLIENT.octets()[3] == 100);
    Ok(())
}

/// Tests the pair topology alone, with a kernel router without NAT in place of node a.
fn pair_topology_forwards_through_the_node_with_the_virtual_addresses(
    _: &Sandbox,
) -> anyhow::Result<()> {
    use lab::topology::pair_witness::{CLIENT, LAN_GATEWAY, SERVER, WAN_ADDRESS};
    let pair = PairNetwork::build()?;
    let router = &pair.node(Side::A).host;
    router.enable_forwarding()?;
    for (device, address) in [("lan0", LAN_GATEWAY), ("wan0", WAN_ADDRESS)] {
        let address = IpNet::new(address.into(), 24)?;
        router.apply(&[NetChange::Address(device, address)])?;
    }
    let back = NetChange::Route {
        to: IpNet::new(CLIENT.into(), 32)?,
        via: WAN_ADDRESS.into(),
    };
    pair.server.apply(&[back])?;

    let interval = Duration::from_millis(10);
    let ping = Ping::start(&pair.client, SERVER.into(), interval, Clock::start())?;
    let answered = |since| ping.timeline().first_reply_time_after(since).is_some();
    wait_until("the server answers through node a", || answered(1))?;
    pair.cut_all_node_links(Side::A)?;
    let since = unix_nanos() + 20_000_000;
    let until = unix_nanos() + 100_000_000;
    wait_until("time passes", || unix_nanos() > until)?;
    ensure!(!answered(since), "an unplugged node forwards");
    pair.restore_all_node_links(Side::A)?;
    // The switch floods no unicast to a node, so a reconnected node must send first to be learned.
    let _pings =
        [CLIENT, SERVER].map(|target| Ping::start(router, target.into(), interval, Clock::start()));
    let since = unix_nanos();
    wait_until("the server answers again", || answered(since))
}

fn the_harness_reports_every_kind_of_failure(sandbox: &Sandbox) -> anyhow::Result<()> {
    let mut command = Command::new(sandbox.current_executable());
    let output = command
        .env_clear()
        .env(HARNESS_SELF_TEST_ENV_VAR, "1")
        .output()?;
    let report = String::from_utf8(output.stdout)?;
    ensure!(output.status.code() == Some(101), "{report}");
    for text in [
        "1 passed; 3 failed; 1 ignored",
        "planned error",
        "planned panic",
    ] {
        ensure!(report.contains(text), "no {text:?} in {report}");
    }
    Ok(())
}

/// Enters a sandbox, starts a process on a host, prints the run's directory and blocks forever.
fn run_sandbox_until_killed() -> ExitCode {
    let stay = || -> anyhow::Result<ExitCode> {
        let sandbox = match sandbox::enter()? {
            EnterOutcome::Inside(sandbox) => sandbox,
            EnterOutcome::Outside(code) => return Ok(code),
        };
        let host = Host::new("host")?;
        let mut command = Command::new("/bin/sleep");
        command.arg("1000");
        let _sleeper = host.spawn(command)?;
        println!("{}", sandbox.directory().display());
        loop {
            std::thread::park();
        }
    };
    stay().unwrap_or_else(|error| {
        eprintln!("{error:?}");
        ExitCode::FAILURE
    })
}

/// A sandbox run to be killed, and the pipe that closes when its last process exits.
struct SandboxToKill {
    outer_process: Child,
    output: BufReader<ChildStdout>,
    directory: PathBuf,
}

impl SandboxToKill {
    fn start(sandbox: &Sandbox) -> anyhow::Result<Self> {
        let mut outer_process = sandbox::command_for_new_sandbox(sandbox.current_executable())
            .arg(RUN_UNTIL_KILLED_FLAG)
            .stdout(Stdio::piped())
            .spawn()?;
        let mut output =
            BufReader::new(outer_process.stdout.take().context("the output is piped")?);
        let mut line = String::new();
        output.read_line(&mut line)?;
        let directory = PathBuf::from(line.trim());
        ensure!(directory.is_dir(), "the victim says {line:?}");
        Ok(Self {
            outer_process,
            output,
            directory,
        })
    }

    fn wait_for_all_processes(&mut self) -> anyhow::Result<ExitStatus> {
        let status = self.outer_process.wait()?;
        let mut rest = Vec::new();
        self.output.read_to_end(&mut rest)?;
        ensure!(rest.is_empty(), "nothing else was said");
        Ok(status)
    }
}

fn killed_sandbox_leaves_no_processes_or_files(sandbox: &Sandbox) -> anyhow::Result<()> {
    let mut killed = SandboxToKill::start(sandbox)?;
    killed.outer_process.kill()?;
    killed.wait_for_all_processes()?;
    // After SIGKILL, no process was left to remove the run's files.
    ensure!(killed.directory.exists());

    let mut ended = SandboxToKill::start(sandbox)?;
    ensure!(!killed.directory.exists(), "the next run removes them");
    let outer = nix::unistd::Pid::from_raw(ended.outer_process.id().cast_signed());
    nix::sys::signal::kill(outer, nix::sys::signal::Signal::SIGTERM)?;
    let status = ended.wait_for_all_processes()?;
    ensure!(status.code() == Some(128 + 15), "{status:?}");
    ensure!(!ended.directory.exists(), "a signal leaves nothing behind");
    Ok(())
}
