//! Tests against collectors on the loopback device. The collector's clock is simulated, and the kernel's is real.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};

use forwarding::stats::flow_records::FlowEvent;
use types::{Endpoint, FlowKey, Giid, Protocol};

use super::*;

const SYSLOG: RecordFormat = RecordFormat::Syslog(16);
const IPFIX: RecordFormat = RecordFormat::Ipfix(Duration::from_mins(1));

struct CollectorFixture {
    collector: Collector,
    origin: ExportingNode,
    now: Instant,
}

impl CollectorFixture {
    fn new(address: SocketAddr, transport: RecordTransport, format: RecordFormat) -> Self {
        Self {
            collector: Collector::new(RecordCollector {
                name: "test".into(),
                address,
                transport,
                format,
            }),
            origin: ExportingNode {
                host: "a.pair".to_owned(),
                observation_domain: 1,
                interface_names: BTreeMap::new(),
            },
            now: Instant::START,
        }
    }

    /// Queues one record for each source port in `ports`.
    fn enqueue_record_per_port(&mut self, ports: std::ops::Range<u16>) {
        let record = |port| {
            let key = FlowKey {
                src: Endpoint::new([192, 0, 2, 9].into(), port),
                dst: Endpoint::new([203, 0, 113, 9].into(), 53),
                protocol: Protocol::UDP,
            };
            FlowRecord {
                event: FlowEvent::Start,
                unix_ms: 1,
                opened_unix_ms: 1,
                last_packet_unix_ms: 1,
                session: None,
                key,
                key_after_nat: key,
                icmp_type_code: [0; 2],
                ingress: Giid(1),
                egress: None,
                tenant: None,
                service: None,
            }
        };
        let records: Vec<_> = ports.map(record).collect();
        self.collector.enqueue(&records, &self.origin, 1);
    }

    fn advance_clock_and_send(&mut self, time: Duration) {
        self.now += time;
        self.collector.send(&self.origin, self.now, 1);
    }

    fn send_until(&mut self, is_done: impl Fn(&Collector) -> bool) {
        for _ in 0..30_000 {
            self.advance_clock_and_send(Duration::ZERO);
            if is_done(&self.collector) {
                return;
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        panic!("{:?}", self.collector.status());
    }

    /// Waits until the collector has noticed a failure, and skips the time until it reconnects.
    fn wait_for_failure(&mut self) {
        self.send_until(|it| it.connection.is_none());
        self.now += RECONNECT_INTERVAL;
    }

    /// Sends the whole queue, and accepts the connection that carries it.
    fn accept(&mut self, listener: &TcpListener) -> TcpStream {
        self.send_until(|it| it.queued == 0);
        let (stream, _) = listener.accept().unwrap();
        let limit = Some(Duration::from_secs(30));
        stream.set_read_timeout(limit).unwrap();
        stream
    }
}

fn tcp_fixture(format: RecordFormat) -> (CollectorFixture, TcpListener) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    (
        CollectorFixture::new(address, RecordTransport::Tcp, format),
        listener,
    )
}

fn source_port(line: &str) -> u16 {
    let mut words = line.split(' ');
    let port = words.find_map(|it| it.strip_prefix("sport="));
    port.unwrap().parse().unwrap()
}

fn read_tcp_record_ports(stream: &TcpStream, count: usize) -> Vec<u16> {
    let lines = BufReader::new(stream).lines().take(count);
    lines.map(|it| source_port(&it.unwrap())).collect()
}

fn receive_udp_record_ports(socket: &UdpSocket, count: usize) -> Vec<u16> {
    let limit = Some(Duration::from_secs(30));
    socket.set_read_timeout(limit).unwrap();
    let receive = |_| {
        let mut buffer = [0; 512];
        let length = socket.recv(&mut buffer).unwrap();
        source_port(std::str::from_utf8(&buffer[..length]).unwrap())
    };
    (0..count).map(receive).collect()
}

#[test]
fn error_clears_without_records_once_a_tcp_collector_keeps_its_connection() {
    let (mut fixture, listener) = tcp_fixture(SYSLOG);
    drop(fixture.accept(&listener));
    fixture.wait_for_failure();
    let _stream = fixture.accept(&listener);
    fixture.advance_clock_and_send(Duration::from_secs(1));
    assert!(fixture.collector.status().error.is_some());
    fixture.advance_clock_and_send(Duration::from_secs(1));
    fixture.send_until(|it| it.status().error.is_none());
}

#[test]
fn paused_tcp_collector_keeps_its_connection_and_gets_every_record() {
    let (mut rig, listener) = tcp_fixture(SYSLOG);
    rig.enqueue_record_per_port(0..1);
    let stream = rig.accept(&listener);
    rig.enqueue_record_per_port(1..30_000);
    for _ in 0..1_000 {
        // Time passes only while nothing is in flight, so that a slow kernel does not look like a dead host.
        rig.send_until(|it| !it.connection.as_ref().unwrap().is_awaiting_ack());
        rig.advance_clock_and_send(Duration::from_secs(1));
    }
    let error = rig.collector.status().error;
    assert_eq!(error.as_deref(), Some("the collector does not read"));
    let reader = std::thread::spawn(move || read_tcp_record_ports(&stream, 30_000));
    rig.send_until(|it| it.queued == 0);
    assert!(reader.join().unwrap().into_iter().eq(0..30_000));
    assert_eq!((rig.collector.sent, rig.collector.lost), (30_000, 0));
}

#[test]
fn syslog_records_are_repeated_only_if_the_collector_left_some_unread() {
    let (mut rig, listener) = tcp_fixture(SYSLOG);
    rig.enqueue_record_per_port(0..3);
    assert_eq!(read_tcp_record_ports(&rig.accept(&listener), 3), [0, 1, 2]);
    rig.wait_for_failure();

    rig.enqueue_record_per_port(3..6);
    let unread = rig.accept(&listener);
    unread.peek(&mut [0]).unwrap();
    drop(unread);
    rig.wait_for_failure();

    assert_eq!(read_tcp_record_ports(&rig.accept(&listener), 3), [3, 4, 5]);
    assert_eq!((rig.collector.sent, rig.collector.lost), (6, 0));
}

#[test]
fn ipfix_sequence_starts_at_zero_on_each_connection() {
    let (mut rig, listener) = tcp_fixture(IPFIX);
    for _ in 0..2 {
        rig.enqueue_record_per_port(0..3);
        rig.enqueue_record_per_port(3..5);
        let mut stream = rig.accept(&listener);
        let sequences = [(); 3].map(|()| {
            let mut header = [0; 16];
            stream.read_exact(&mut header).unwrap();
            let length = usize::from(u16::from_be_bytes([header[2], header[3]]));
            stream.read_exact(&mut vec![0; length - 16]).unwrap();
            u32::from_be_bytes(header[8..12].try_into().unwrap())
        });
        assert_eq!(sequences, [0, 0, 3]);
        drop(stream);
        rig.wait_for_failure();
    }
}

#[test]
fn refused_datagrams_are_sent_again_in_small_bursts() {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap();
    let mut rig = CollectorFixture::new(address, RecordTransport::Udp, SYSLOG);
    rig.enqueue_record_per_port(0..3);
    rig.advance_clock_and_send(Duration::ZERO);
    assert_eq!(receive_udp_record_ports(&socket, 3), [0, 1, 2]);

    // A socket that is connected elsewhere refuses the datagrams, and keeps its port from other tests.
    socket.connect(address).unwrap();
    rig.enqueue_record_per_port(3..1_003);
    rig.wait_for_failure();
    rig.wait_for_failure();
    assert_eq!((rig.collector.sent, rig.collector.queued), (3, 1_000));

    let (address, socket) = UdpSocket::bind("127.0.0.1:0")
        .map(|it| (it.local_addr().unwrap(), it))
        .unwrap();
    rig.collector.settings.address = address;
    let mut arrived = Vec::new();
    while rig.collector.queued > 0 {
        rig.advance_clock_and_send(Duration::from_millis(10));
        let burst = usize::try_from(rig.collector.sent).unwrap() - 3 - arrived.len();
        assert!(
            (1..=MAX_UDP_DATAGRAMS_PER_BURST).contains(&burst),
            "{burst}"
        );
        arrived.extend(receive_udp_record_ports(&socket, burst));
    }
    assert!(arrived.into_iter().eq(3..1_003));
    assert_eq!(rig.collector.lost, 0);
}
