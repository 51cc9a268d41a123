//! Session records as collectors on the witness's host receive them. tshark decodes IPFIX and syslog.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::process::Command;
use std::sync::Arc;
use std::thread;

use anyhow::{Context, Result, ensure};
use integration::capture::Capture;
use integration::reply::{array_field, string_field, u64_field};
use integration::sockets::{
    bind_udp, check_two_way_bulk_transfer, connect_client_to_server, receive_datagram,
};
use integration::{Pair, packages, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, SERVER, SERVER_V6, WITNESS_ADDRESS};
use parking_lot::Mutex;
use serde_json::Value;

use crate::TANDEM_BINARY;
use crate::gateway::run_on_host;

pub(crate) const CASES: &[Case] = &[
    case!(session_records_map_nat_ports_to_clients_across_a_failover),
    case!(nfdump_shows_bytes_packets_times_and_icmp_types),
    case!(a_dead_collector_raises_an_alarm_until_it_returns_and_keeps_the_verdict),
    case!(records_that_are_queued_at_a_restart_count_as_lost),
    case!(dead_collectors_do_not_delay_traffic_and_lost_records_are_counted).mark_as_slow(),
];

const COLLECTORS_CONFIG: &str = "\
ipfix-collector stream ip-address 198.18.0.3
ipfix-collector datagrams ip-address 198.18.0.3
ipfix-collector datagrams protocol udp
syslog-collector lines ip-address 198.18.0.3
syslog-collector lines protocol tcp
syslog-collector messages ip-address 198.18.0.3
session-records opentelemetry true
router pair system opentelemetry endpoint http://198.18.0.3:4318
router pair system opentelemetry metrics-interval 3600";

/// The lines or request bodies that a mock collector has received.
type ReceivedRecords = Arc<Mutex<Vec<String>>>;
type RecordReader = fn(&mut BufReader<TcpStream>) -> io::Result<Vec<u8>>;

/// Starts a mock collector on TCP `port` of the witness's host, which collects records with `read` until the test
/// process exits.
fn start_collector(pair: &Pair, port: u16, read: RecordReader) -> Result<ReceivedRecords> {
    let listener = pair
        .network
        .witness
        .run(|| TcpListener::bind((WITNESS_ADDRESS, port)))??;
    let received = ReceivedRecords::default();
    let shared = Arc::clone(&received);
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let (shared, mut stream) = (Arc::clone(&shared), BufReader::new(stream));
            thread::spawn(move || {
                while let Some(item) = read(&mut stream).ok().filter(|it| !it.is_empty()) {
                    shared
                        .lock()
                        .push(String::from_utf8_lossy(&item).into_owned());
                }
            });
        }
    });
    Ok(received)
}

fn read_syslog_line(stream: &mut BufReader<TcpStream>) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    stream.read_until(b'\n', &mut line)?;
    Ok(line)
}

fn read_http_body(stream: &mut BufReader<TcpStream>) -> io::Result<Vec<u8>> {
    let headers: Vec<_> = stream
        .lines()
        .map_while(io::Result::ok)
        .take_while(|it| !it.is_empty())
        .collect();
    let length = headers
        .iter()
        .find_map(|it| it.strip_prefix("content-length: ")?.parse::<usize>().ok());
    let mut body = vec![0; length.unwrap_or_default()];
    stream.read_exact(&mut body)?;
    stream
        .get_mut()
        .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")?;
    Ok(body)
}

fn wait_for_record(received: &ReceivedRecords, words: &[&str]) -> Result<String> {
    wait::until(&format!("a record with {words:?}"), || {
        let all = received.lock();
        let found = all
            .iter()
            .find(|it| words.iter().all(|word| it.contains(word)));
        found
            .cloned()
            .map(Some)
            .with_context(|| format!("{:.4000}", all.concat()))
    })
}

fn syslog_field(record: &str, key: &str) -> Result<String> {
    record
        .split(' ')
        .find_map(|it| it.strip_prefix(key))
        .map(str::to_owned)
        .context("a missing field")
}

fn enable_collectors(pair: &Pair, active: Side, lines: &str) -> Result<()> {
    pair.wait_for_cluster_version(types::ClusterVersion::NEWEST_SUPPORTED)?;
    pair.commit_settings(active, &lines.lines().collect::<Vec<_>>())?;
    for side in Side::BOTH {
        wait::until("the collectors", || {
            pair.show_nonempty_array(side, "sessions records", "collectors")
                .map(Some)
        })?;
    }
    Ok(())
}

fn session_records_map_nat_ports_to_clients_across_a_failover(sandbox: &Sandbox) -> Result<()> {
    let settings = "service secret address 203.0.113.20";
    let (mut pair, active) = Pair::start_with_settings(sandbox, TANDEM_BINARY, settings)?;
    let syslog = start_collector(&pair, 514, read_syslog_line)?;
    let otlp = start_collector(&pair, 4318, read_http_body)?;
    start_collector(&pair, 4739, read_syslog_line)?;
    let _bound = pair
        .network
        .witness
        .run(|| [514, 4739].map(|port: u16| UdpSocket::bind((WITNESS_ADDRESS, port))))?;
    let filter = "port 4739 or udp port 514";
    let capture = Capture::start(&pair.network.witness, "ha0", filter, pair.directory())?;
    enable_collectors(&pair, active, COLLECTORS_CONFIG)?;

    let (mut client, mut server, outside) = connect_client_to_server(&pair.network, SERVER.into())?;
    let _ipv6 = connect_client_to_server(&pair.network, SERVER_V6.into())?;
    bind_udp(&pair.network.client, CLIENT.into())?.send_to(b"x", "203.0.113.20:99")?;
    let inside = client.local_addr()?;
    let user = format!(" src={CLIENT} sport={} ", inside.port());
    let port = format!(" nat_src={} nat_sport={} ", outside.ip(), outside.port());
    let policy = "tenant=\"lan\" service=\"internet\"";
    let start = wait_for_record(&syslog, &["event=start", &user, &port, policy])?;

    let (id, opened) = (
        syslog_field(&start, "id=")?,
        syslog_field(&start, "start=")?,
    );
    check_start_and_denial_records(&syslog, &otlp, &id)?;

    pair.wait_for_replication(2)?;
    pair.power_off(active)?;
    let host = format!(" {}.pair ", active.other().name());
    wait_for_record(&syslog, &["event=takeover", &host, &id, &user, &port])?;
    check_two_way_bulk_transfer(&mut client, &mut server)?;
    shorten_tcp_close_timeouts(&pair, active.other())?;
    drop((client, server));
    let end = wait_for_record(
        &syslog,
        &[
            "event=end",
            &host,
            &id,
            &opened,
            &user,
            &port,
            "reason=finished",
        ],
    )?;
    ensure!(
        syslog_field(&end, "bytes=")?.parse::<u64>()? > 512 * 1024,
        "{end}"
    );
    pair.run_cli(active.other(), &["delete", "sessions", "--force"])?
        .expect_exit(6, &["deleted: 1"])?;
    wait_for_record(&syslog, &["event=end", "reason=deleted"])?;
    wait_for_record(&otlp, &["tandem.session.end", &id, &opened])?;
    let lines = syslog.lock().concat();
    ensure!(lines.matches(&id).count() == 3, "{lines}");
    check_captured_flow_records(&capture, inside, outside)
}

fn check_captured_flow_records(
    capture: &Capture,
    inside: SocketAddr,
    outside: SocketAddr,
) -> Result<()> {
    let mapping = format!(
        "cflow.srcaddr == {CLIENT} && cflow.srcport == {} && cflow.post_natsource_ipv4_address == {} \
         && cflow.post_naptsource_transport_port == {} && cflow.appl_name == \"internet\" && cflow.user_name == \"lan\"",
        inside.port(),
        outside.ip(),
        outside.port()
    );
    capture.wait_for(&[
        (
            "the start",
            &format!("udp && cflow.firewall_event == 1 && cflow.nat_event == 4 && {mapping}"),
        ),
        (
            "the takeover",
            &format!("tcp && cflow.firewall_event == 5 && {mapping}"),
        ),
        (
            "the end",
            &format!(
                "tcp && cflow.flow_end_reason == 3 && cflow.responder_octets > 524288 && {mapping}"
            ),
        ),
        (
            "the denial",
            "cflow.firewall_event == 3 && cflow.dstaddr == 203.0.113.20",
        ),
        (
            "the IPv6 end",
            &format!("udp && cflow.flow_end_reason == 4 && cflow.dstaddrv6 == {SERVER_V6}"),
        ),
        (
            "syslog",
            "syslog.facility == 16 && syslog.level == 5 && frame contains \"event=denial\"",
        ),
    ])?;
    let bad = capture.matching_frame_summaries("_ws.malformed || cflow.no_template_found")?;
    ensure!(bad.is_empty(), "{bad}");
    Ok(())
}

fn nfdump_shows_bytes_packets_times_and_icmp_types(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::start_with_settings(sandbox, TANDEM_BINARY, "")?;
    let (witness, directory) = (&pair.network.witness, pair.directory().join("flows"));
    std::fs::create_dir(&directory)?;
    let mut nfcapd = Command::new(packages::find_program("nfcapd")?);
    nfcapd.args(["-b", "198.18.0.3", "-p", "4739", "-t", "2", "-w"]);
    nfcapd.arg(&directory);
    let _nfcapd = witness.spawn(nfcapd)?;
    wait::until_true("nfcapd's socket", || {
        Ok(run_on_host(witness, "ss -uln")?.contains(":4739"))
    })?;
    let collector =
        "ipfix-collector flows ip-address 198.18.0.3\nipfix-collector flows protocol udp";
    enable_collectors(&pair, active, collector)?;

    let began = wait::monotonic_now();
    let client = bind_udp(&pair.network.client, CLIENT.into())?;
    let server = pair
        .network
        .server
        .run(|| UdpSocket::bind((SERVER, 99)))??;
    server.set_read_timeout(client.read_timeout()?)?;
    for _ in 0..3 {
        client.send_to(&[0; 100], (SERVER, 99))?;
        server.send_to(&[0; 10], server.recv_from(&mut [0; 100])?.1)?;
        receive_datagram(&client)?;
    }
    let busy = wait::monotonic_now().saturating_sub(began);
    // The ping keeps the UDP session idle for a second.
    run_on_host(&pair.network.client, &format!("ping -c 2 {SERVER}"))?;
    pair.run_cli(active, &["delete", "sessions", "--force"])?
        .expect_success("deleted")?;

    let format = "fmt:%pr,%dp,%ipkt,%ibyt,%opkt,%obyt,%td";
    let line = format!("nfdump -R {} -q -N -o {format}", directory.display());
    wait::until_true("the records in nfdump", || {
        let text = run_on_host(witness, &line)?.replace(' ', "");
        let seconds = |prefix: &str| {
            let duration = text.lines().find_map(|it| it.strip_prefix(prefix));
            let seconds = duration.and_then(|it| it.rsplit(':').next()?.parse::<f64>().ok());
            seconds.with_context(|| format!("no {prefix} in {text}"))
        };
        ensure!(seconds("17,99,0,0,0,0,")? < 0.1, "{text}");
        ensure!(
            seconds("17,99,3,384,3,114,")? < busy.as_secs_f64() + 0.5,
            "{text}"
        );
        ensure!(seconds("1,8.0,2,168,2,168,")? > 0.0, "{text}");
        Ok(true)
    })
}

fn a_dead_collector_raises_an_alarm_until_it_returns_and_keeps_the_verdict(
    sandbox: &Sandbox,
) -> Result<()> {
    const ALARM: &str = "record-collector-down";
    let (pair, active) = Pair::start_with_settings(sandbox, TANDEM_BINARY, "")?;
    let collector =
        "syslog-collector lines ip-address 198.18.0.3\nsyslog-collector lines protocol tcp";
    enable_collectors(&pair, active, collector)?;
    let messages = wait::until("an alarm of each node", || {
        let messages = pair.wait_for_alarm(active, ALARM)?;
        Ok((messages.len() == 2).then_some(messages))
    })?;
    let cause = "syslog-collector lines: Connection refused";
    ensure!(messages.iter().all(|it| it.contains(cause)), "{messages:?}");
    pair.wait_for_ha_verdict(active, "protected")?;

    start_collector(&pair, 514, read_syslog_line)?;
    wait::until_true("both alarms to clear", || {
        let reply = pair.show(active, "alarms")?;
        let mut alarms = array_field(&reply, "alarms").iter();
        Ok(alarms.all(|it| string_field(it, "kind") != ALARM))
    })
}

fn records_that_are_queued_at_a_restart_count_as_lost(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, _) = Pair::start_with_settings(sandbox, TANDEM_BINARY, "")?;
    let collector =
        "syslog-collector lines ip-address 198.18.0.3\nsyslog-collector lines protocol tcp";
    enable_collectors(&pair, Side::A, collector)?;
    let count = |pair: &Pair, side, name| -> Result<u64> {
        let collectors = pair.show_nonempty_array(side, "sessions records", "collectors")?;
        Ok(collectors.iter().map(|it| u64_field(it, name)).sum())
    };
    for is_crash in [false, true] {
        let active = pair.wait_until_ready()?;
        let member = Member::Node(active);
        let _open = connect_client_to_server(&pair.network, SERVER.into())?;
        let queued = wait::until("a queued record", || {
            Ok(Some(count(&pair, active, "queued")?).filter(|it| *it > 0))
        })?;
        if is_crash {
            let file = pair
                .member_dir(member)
                .join("data/undelivered-records.json");
            // The file follows the queue with a delay of up to a second.
            wait::until_true("the stored count", || {
                let stored = std::fs::read_to_string(&file)?.parse()?;
                Ok(u64_field(&stored, "syslog lines") >= queued)
            })?;
            pair.kill(member)?;
        } else {
            pair.terminate(member)?;
        }
        pair.start(member)?;
        wait::until_true("the lost records", || {
            Ok(count(&pair, active, "lost")? >= queued)
        })?;
    }
    Ok(())
}

/// The number of sessions whose start and end records overfill a syslog queue.
const SESSIONS_TO_OVERFILL_QUEUE: u16 = 16_000;

fn dead_collectors_do_not_delay_traffic_and_lost_records_are_counted(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, active) = Pair::start_with_settings(sandbox, TANDEM_BINARY, "")?;
    // Two collectors accept connections and never read, three have closed ports, and one works.
    let _stalled = pair
        .network
        .witness
        .run(|| [4318, 4739].map(|port: u16| TcpListener::bind((WITNESS_ADDRESS, port))))?;
    let live = start_collector(&pair, 601, read_syslog_line)?;
    let more = ["ip-address 198.18.0.3", "port 601", "protocol tcp"]
        .map(|it| format!("\nsyslog-collector live {it}"));
    enable_collectors(
        &pair,
        active,
        &format!("{COLLECTORS_CONFIG}{}", more.concat()),
    )?;
    open_many_udp_sessions(&pair)?;
    pair.run_cli(active, &["delete", "sessions", "--force"])?
        .expect_success("deleted")?;

    let total = 2 * u64::from(SESSIONS_TO_OVERFILL_QUEUE);
    let reply = wait::until("every record to be accounted for", || {
        let reply = pair.show(active, "sessions records")?;
        for collector in array_field(&reply, "collectors") {
            let [sent, queued, lost] =
                ["sent", "queued", "lost"].map(|it| u64_field(collector, it));
            let is_expected = match string_field(collector, "name").as_str() {
                "live" => sent == total && live.lock().len() as u64 == total,
                "lines" | "messages" | "opentelemetry" => lost > 0,
                _ => queued + lost > 0,
            };
            ensure!(
                is_expected && sent + queued + lost == total,
                "{collector} in {reply}"
            );
        }
        Ok(Some(reply))
    })?;
    println!(
        "{}",
        pair.run_cli(active, &["show", "sessions", "records"])?.text
    );
    let is_lines = |it: &&Value| string_field(it, "name") == "lines";
    let lost = u64_field(
        array_field(&reply, "collectors")
            .iter()
            .find(is_lines)
            .context("a missing collector")?,
        "lost",
    );
    let returned = start_collector(&pair, 514, read_syslog_line)?;
    wait::until_true("the backlog", || {
        Ok(returned.lock().len() as u64 == total - lost)
    })
}

/// Opens `SESSIONS_TO_OVERFILL_QUEUE` UDP sessions, and checks that the first packet of each arrives without a retransmission.
fn open_many_udp_sessions(pair: &Pair) -> Result<()> {
    let bind = || bind_udp(&pair.network.server, SERVER.into());
    let servers: Vec<_> = (0..40).map(|_| bind()).collect::<Result<_>>()?;
    for port in 0..SESSIONS_TO_OVERFILL_QUEUE / 40 {
        let client = pair
            .network
            .client
            .run(|| UdpSocket::bind((CLIENT, 2_000 + port)))??;
        for server in &servers {
            client.send_to(b"x", server.local_addr()?)?;
        }
        for server in &servers {
            receive_datagram(server).context("a first packet was lost")?;
        }
    }
    Ok(())
}

fn check_start_and_denial_records(
    syslog: &ReceivedRecords,
    otlp: &ReceivedRecords,
    id: &str,
) -> Result<()> {
    wait_for_record(
        syslog,
        &[
            "event=denial",
            "dst=203.0.113.20",
            "rule=\"deny by default\"",
        ],
    )?;
    wait_for_record(
        otlp,
        &["tandem.session.start", id, "tandem.nat.source.port"],
    )?;
    wait_for_record(otlp, &["tandem.session.denial", "deny by default"])?;
    Ok(())
}

fn shorten_tcp_close_timeouts(pair: &Pair, side: Side) -> Result<()> {
    pair.commit_settings(
        side,
        &[
            "router pair sessions tcp-time-wait-timeout 1000",
            "router pair sessions tcp-closing-timeout 1000",
        ],
    )?;
    Ok(())
}
