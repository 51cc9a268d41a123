//! Session records as collectors on the witness's host receive them. tshark decodes IPFIX and syslog.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::Arc;
use std::thread;

use anyhow::{Context, Result, ensure};
use integration::capture::Capture;
use integration::reply::{list, number, string_field};
use integration::sockets::{receive, tcp_pair, transfer_bulk, udp};
use integration::{Pair, wait};
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, SERVER, SERVER_V6, WITNESS};
use parking_lot::Mutex;
use serde_json::Value;

use crate::TANDEM;

pub(crate) const CASES: &[Case] = &[
    case!(records_name_the_user_of_a_port_across_a_failover),
    case!(dead_collectors_delay_nothing_and_losses_are_counted).slow(),
];

const COLLECTORS: &str = "\
ipfix-collector stream ip-address 198.18.0.3
ipfix-collector datagrams ip-address 198.18.0.3
ipfix-collector datagrams protocol udp
syslog-collector lines ip-address 198.18.0.3
syslog-collector lines protocol tcp
syslog-collector messages ip-address 198.18.0.3
session-records opentelemetry true
router pair system opentelemetry endpoint http://198.18.0.3:4318
router pair system opentelemetry metrics-interval 3600";

/// The lines or request bodies that a server has received.
type Received = Arc<Mutex<Vec<String>>>;
type Reader = fn(&mut BufReader<TcpStream>) -> io::Result<Vec<u8>>;

/// Serves `port` until the test's process ends.
fn serve(pair: &Pair, port: u16, read: Reader) -> Result<Received> {
    let listener = pair
        .network
        .witness
        .run(|| TcpListener::bind((WITNESS, port)))??;
    let received = Received::default();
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

fn line(stream: &mut BufReader<TcpStream>) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    stream.read_until(b'\n', &mut line)?;
    Ok(line)
}

fn http_body(stream: &mut BufReader<TcpStream>) -> io::Result<Vec<u8>> {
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

fn find(received: &Received, words: &[&str]) -> Result<String> {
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

fn value(record: &str, key: &str) -> Result<String> {
    record
        .split(' ')
        .find_map(|it| it.strip_prefix(key))
        .map(str::to_owned)
        .context("a missing field")
}

fn enable(pair: &Pair, active: Side, lines: &str) -> Result<()> {
    pair.has_cluster_version(types::ClusterVersion::NEWEST)?;
    pair.configure(active, &lines.lines().collect::<Vec<_>>())?;
    for side in Side::BOTH {
        wait::until("the collectors", || {
            pair.list(side, "sessions records", "collectors").map(Some)
        })?;
    }
    Ok(())
}

fn records_name_the_user_of_a_port_across_a_failover(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) =
        Pair::with_settings(sandbox, TANDEM, "service secret address 203.0.113.20")?;
    let (syslog, otlp) = (serve(&pair, 514, line)?, serve(&pair, 4318, http_body)?);
    serve(&pair, 4739, line)?;
    let _bound = pair
        .network
        .witness
        .run(|| [514, 4739].map(|port: u16| UdpSocket::bind((WITNESS, port))))?;
    let capture = Capture::start(
        &pair.network.witness,
        "ha0",
        "port 4739 or udp port 514",
        pair.directory(),
    )?;
    enable(&pair, active, COLLECTORS)?;

    let (mut client, mut server, outside) = tcp_pair(&pair.network, SERVER.into())?;
    let _ipv6 = tcp_pair(&pair.network, SERVER_V6.into())?;
    udp(&pair.network.client, CLIENT.into())?.send_to(b"x", "203.0.113.20:99")?;
    let inside = client.local_addr()?;
    let user = format!(" src={CLIENT} sport={} ", inside.port());
    let port = format!(" nat_src={} nat_sport={} ", outside.ip(), outside.port());
    let start = find(
        &syslog,
        &[
            "event=start",
            &user,
            &port,
            "tenant=\"lan\" service=\"internet\"",
        ],
    )?;

    let (id, opened) = (value(&start, "id=")?, value(&start, "start=")?);
    find_start_and_denial(&syslog, &otlp, &id)?;

    pair.wait_for_replication(2)?;
    pair.fail(active)?;
    let host = format!(" {}.pair ", active.other().name());
    find(&syslog, &["event=takeover", &host, &id, &user, &port])?;
    transfer_bulk(&mut client, &mut server)?;
    shorten_timeouts(&pair, active.other())?;
    drop((client, server));
    let end = find(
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
    ensure!(value(&end, "bytes=")?.parse::<u64>()? > 512 * 1024, "{end}");
    pair.run_cli(active.other(), &["delete", "sessions", "--force"])?
        .expect_exit(6, &["deleted: 1"])?;
    find(&syslog, &["event=end", "reason=deleted"])?;
    find(&otlp, &["tandem.session.end", &id, &opened])?;
    let lines = syslog.lock().concat();
    ensure!(lines.matches(&id).count() == 3, "{lines}");
    decode(&capture, inside, outside)
}

fn decode(capture: &Capture, inside: SocketAddr, outside: SocketAddr) -> Result<()> {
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
    let bad = capture.read("_ws.malformed || cflow.no_template_found")?;
    ensure!(bad.is_empty(), "{bad}");
    Ok(())
}

/// Sessions whose start and end records overfill a syslog queue.
const SESSIONS: u16 = 16_000;

fn dead_collectors_delay_nothing_and_losses_are_counted(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::with_settings(sandbox, TANDEM, "")?;
    // Two collectors accept connections and never read, three have closed ports, and one works.
    let _stalled = pair
        .network
        .witness
        .run(|| [4318, 4739].map(|port: u16| TcpListener::bind((WITNESS, port))))?;
    let live = serve(&pair, 601, line)?;
    let more = ["ip-address 198.18.0.3", "port 601", "protocol tcp"]
        .map(|it| format!("\nsyslog-collector live {it}"));
    enable(&pair, active, &format!("{COLLECTORS}{}", more.concat()))?;
    open_sessions(&pair)?;
    pair.run_cli(active, &["delete", "sessions", "--force"])?
        .expect_success("deleted")?;

    let total = 2 * u64::from(SESSIONS);
    let reply = wait::until("every record to be accounted for", || {
        let reply = pair.show(active, "sessions records")?;
        for collector in list(&reply, "collectors") {
            let [sent, queued, lost] = ["sent", "queued", "lost"].map(|it| number(collector, it));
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
    let lost = number(
        list(&reply, "collectors")
            .iter()
            .find(is_lines)
            .context("a missing collector")?,
        "lost",
    );
    let returned = serve(&pair, 514, line)?;
    wait::until_true("the backlog", || {
        Ok(returned.lock().len() as u64 == total - lost)
    })
}

/// Every first packet must arrive, without a retransmission.
fn open_sessions(pair: &Pair) -> Result<()> {
    let bind = || udp(&pair.network.server, SERVER.into());
    let servers: Vec<_> = (0..40).map(|_| bind()).collect::<Result<_>>()?;
    for port in 0..SESSIONS / 40 {
        let client = pair
            .network
            .client
            .run(|| UdpSocket::bind((CLIENT, 2_000 + port)))??;
        for server in &servers {
            client.send_to(b"x", server.local_addr()?)?;
        }
        for server in &servers {
            receive(server).context("a first packet was lost")?;
        }
    }
    Ok(())
}

fn find_start_and_denial(syslog: &Received, otlp: &Received, id: &str) -> Result<()> {
    find(
        syslog,
        &[
            "event=denial",
            "dst=203.0.113.20",
            "rule=\"deny by default\"",
        ],
    )?;
    find(
        otlp,
        &["tandem.session.start", id, "tandem.nat.source.port"],
    )?;
    find(otlp, &["tandem.session.denial", "deny by default"])?;
    Ok(())
}

fn shorten_timeouts(pair: &Pair, side: Side) -> Result<()> {
    pair.configure(
        side,
        &[
            "router pair sessions tcp-time-wait-timeout 1000",
            "router pair sessions tcp-closing-timeout 1000",
        ],
    )?;
    Ok(())
}
