//! Sessions that open and expire for minutes leave no memory, NAT port, kernel flow or frame behind.

use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use aya::Pod;
use aya::maps::{HashMap, Map, MapData, MapInfo};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::load::ECHO_PORT;
use lab::process::resident_bytes;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use lab::traffic::{EchoServer, TcpOptions, TcpTraffic};
use runtime::Clock;

use crate::quiet_machine;

pub(crate) const CASES: &[Case] = &[case!(expired_sessions_leave_nothing_behind)
    .mark_as_slow()
    .run_alone()
    .with_timeout(Duration::from_mins(45))];

const UDP_TIMEOUT_CONFIG: &str = "\
session-type short timeout 10000
session-type short initial-timeout 10000
session-type short transport udp protocol udp
";
/// Each flow sends once in a cycle. By the next, its session has expired and its NAT port is free.
const CYCLE_SECONDS: u32 = 20;
const TCP_CONNECTIONS_PER_CYCLE: u32 = 200;
const FIRST_SERVER_PORT: u16 = 10_000;
const SERVER_PORTS: u16 = 1_000;
/// More than a device's frame pool, so the burst fails if frames have leaked.
const FINAL_BURST_PACKETS: u32 = 20_000;
/// A closed connection is kept for four minutes (RFC 5382 REQ-5), and its NAT port for a few more seconds.
const EXPIRY_TIMEOUT: Duration = Duration::from_mins(6);

fn expired_sessions_leave_nothing_behind(sandbox: &Sandbox) -> Result<()> {
    let (minutes, sessions_per_second) = quiet_machine::choose((30, 50_000), (4, 1_000));
    // A false takeover would restart the timeouts of all sessions.
    let spec = quiet_machine::router().vrrp_interval_ms(200);
    let (mut pair, _) = Pair::launch(sandbox, spec.settings(UDP_TIMEOUT_CONFIG))?;
    let _server = EchoServer::start(&pair.network.server, ECHO_PORT)?;
    let flows = sessions_per_second * CYCLE_SECONDS;
    let sockets = pair.network.client.run(|| {
        let count = flows.div_ceil(SERVER_PORTS.into());
        let sockets = (0..count).map(|_| UdpSocket::bind("0.0.0.0:0"));
        sockets.collect::<Result<Vec<_>, _>>()
    })??;

    let mut memory = Member::ALL.map(|member| (member, Vec::new()));
    for _ in 0..minutes * 60 / CYCLE_SECONDS {
        let server = SocketAddr::from((SERVER, ECHO_PORT));
        let options = TcpOptions::new(server, TCP_CONNECTIONS_PER_CYCLE);
        let tcp = TcpTraffic::start(&pair.network.client, options, Clock::start())?;
        open_sessions(&sockets, flows, sessions_per_second)?;
        pair.check_running()?;
        let (report, failures) = tcp.stop()?;
        ensure!(
            report.alive == u64::from(TCP_CONNECTIONS_PER_CYCLE) && report.corrupt == 0,
            "connections died: {report:?} {failures:?}{}",
            pair.node(pair.active).describe(&["drops", "alarms"])
        );
        for (member, samples) in &mut memory {
            samples.push(resident_bytes(pair.process_id(*member)?)?);
        }
    }
    for (member, samples) in &memory {
        check_memory_is_level(samples).with_context(|| format!("memory of {}", member.name()))?;
    }

    let deadline = wait::monotonic_now() + EXPIRY_TIMEOUT;
    while let Err(left) = check_nothing_is_left(&pair) {
        pair.check_running()?;
        ensure!(wait::monotonic_now() < deadline, left);
        std::thread::sleep(Duration::from_secs(2));
    }

    // The burst ends before its first session expires. It may lose 1 % of its packets for other reasons.
    let rate = quiet_machine::choose(10_000, 4_000);
    open_sessions(&sockets, FINAL_BURST_PACKETS, rate)?;
    pair.wait_for_replication((FINAL_BURST_PACKETS / 100 * 99).into())?;
    Ok(())
}

/// Sends one datagram in each of the first `count` flows.
fn open_sessions(sockets: &[UdpSocket], count: u32, per_second: u32) -> Result<()> {
    let started = wait::monotonic_now();
    let ports = FIRST_SERVER_PORT..FIRST_SERVER_PORT + SERVER_PORTS;
    let flows = ports.flat_map(|port| sockets.iter().map(move |socket| (socket, port)));
    for (number, (socket, port)) in (0..count).zip(flows) {
        let due = started + Duration::from_secs(number.into()) / per_second;
        std::thread::sleep(due.saturating_sub(wait::monotonic_now()));
        socket.send_to(b"hello", (SERVER, port))?;
    }
    Ok(())
}

/// Compares the last quarter of the run with the second. Allocators retain varying amounts, so 5 % or 4 MiB are allowed.
fn check_memory_is_level(samples: &[u64]) -> Result<()> {
    let quarter = samples.len() / 4;
    let median_from = |first: usize| {
        let mut part = samples.get(first..first + quarter)?.to_vec();
        part.sort_unstable();
        part.get(quarter / 2).copied()
    };
    let medians = median_from(quarter).zip(median_from(samples.len() - quarter));
    let (early, late) = medians.context("too few samples")?;
    ensure!(
        late <= early + (early / 20).max(4 << 20),
        "it grew from {early} to {late} bytes: {samples:?}"
    );
    Ok(())
}

fn check_nothing_is_left(pair: &Pair) -> Result<()> {
    for side in Side::BOTH {
        let sessions = pair.session_metric(side, "session-count")?;
        let ports = pair.session_metric(side, "source-nat-port-count")?;
        let flows = count_kernel_flows(pair.process_id(Member::Node(side))?)?;
        ensure!(
            sessions < 1.0 && ports < 1.0 && flows == 0,
            "node {} still has {sessions} sessions, {ports} NAT ports and {flows} flows in the kernel",
            side.name()
        );
    }
    Ok(())
}

/// Counts the entries in the flow maps of a process. Without root it has none.
fn count_kernel_flows(process: u32) -> Result<usize> {
    let mut count = 0;
    for descriptor in std::fs::read_dir(format!("/proc/{process}/fdinfo"))? {
        let text = std::fs::read_to_string(descriptor?.path()).unwrap_or_default();
        if let Some(id) = text.lines().find_map(|line| line.strip_prefix("map_id:")) {
            let id = id.trim().parse()?;
            count += match MapInfo::from_id(id)?.name_as_str() {
                Some("flows4") => count_entries::<[u8; 20], [u8; 48]>(id)?,
                Some("flows6") => count_entries::<[u8; 44], [u8; 72]>(id)?,
                Some(_) | None => 0,
            };
        }
    }
    Ok(count)
}

fn count_entries<K: Pod, V: Pod>(id: u32) -> Result<usize> {
    let map = HashMap::<_, K, V>::try_from(Map::HashMap(MapData::from_id(id)?))?;
    Ok(map.keys().collect::<Result<Vec<_>, _>>()?.len())
}
