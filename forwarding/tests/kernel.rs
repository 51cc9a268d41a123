//! Tests that XDP, TC and a worker produce identical frames.
//!
//! Loading a program takes root: `cargo test --workspace --test kernel`.

#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests panic on failure"
)]

#[allow(dead_code, reason = "another test makes such frames")]
#[path = "../xdp/tests/partial/mod.rs"]
mod partial;
#[allow(dead_code, reason = "the other tests of the bench need more of it")]
#[path = "pipeline/support/mod.rs"]
mod support;
#[path = "../xdp/tests/tap/mod.rs"]
mod tap;

use std::cell::{Cell, RefCell};

use forwarding::{FlowEntry, NeighborKey, Outcome};
use nix::sched::{CloneFlags, unshare};
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};
use support::frames::FrameBuilder;
use support::{
    CLIENT_MAC, CLIENT_V6, DMZ, DMZ_DEVICE_MAC, DMZ_HOST_V6, DMZ_MAC, EPOCH, LAN, LAN_VIRTUAL_MAC,
    LAN_VIRTUAL_MAC_V6, SERVER, SERVER_MAC, TestBench, WAN, WAN_VIRTUAL_MAC, frame_from_client,
    frame_from_server, source_port,
};
use types::{EpochGate, GroupId, Instant};
use xdp::{
    AttachMode, Flow, FlowMapWriter, InterfaceSlot, NextHop, NextHopSlot, NextHopTable, Program,
};

/// The ifindex of the loopback device in a new network namespace, which stands in for all three test interfaces.
const LOOPBACK_IFINDEX: u32 = 1;

/// The minimum Ethernet frame length without the FCS; shorter frames are padded.
const MIN_FRAME_LEN: usize = 60;

const SYN: u8 = 0x02;
const ACK: u8 = 0x10;
const PSH: u8 = 0x08;

struct KernelFastPath {
    program: Program,
    flows: FlowMapWriter,
    next_hops: NextHopTable,
    tap: tap::Tap,
    /// The device slots for XDP and for TC.
    devices: [InterfaceSlot; 2],
}

impl KernelFastPath {
    fn new() -> Self {
        unshare(CloneFlags::CLONE_NEWNET).expect("root may have a network namespace of its own");
        let (mut program, control, next_hops) = Program::load(64).expect("root may load programs");
        let gate = EpochGate::new_closed();
        gate.mirror_to_kernel(control.epoch_fence(GroupId::First, Instant::START).unwrap());
        gate.open(EPOCH);
        control.set_generation(1);
        let device = program
            .attach(LOOPBACK_IFINDEX, AttachMode::Generic)
            .unwrap();
        let (tap, tc_device) = tap::Tap::attach(&mut program);
        let flows = program.flow_writer();
        Self {
            program,
            flows,
            next_hops,
            tap,
            devices: [device, tc_device],
        }
    }

    /// Runs `frame` through TC and XDP, asserts that both agree, and returns the forwarded frame, if any.
    fn forward_via_tc_and_xdp(&self, frame: &[u8]) -> Option<Vec<u8>> {
        let by_tc = self.tap.forward_frame(frame);
        // XDP leaves frames with an offloaded checksum to TC.
        if !partial::has_partial_checksum(frame) {
            assert_eq!(
                self.program.test_run(LOOPBACK_IFINDEX, frame).unwrap(),
                by_tc
            );
        }
        by_tc
    }

    /// Installs the offloaded flows and their next hops in the BPF maps, as the data plane does for its workers.
    fn install_flows(&mut self, offloaded: &[FlowEntry]) {
        let entries = offloaded
            .iter()
            .flat_map(|it| self.devices.map(|device| (device, it)));
        for (place, (device, entry)) in NextHopSlot::all().zip(entries) {
            let NeighborKey { interface, ip } = entry.neighbor;
            let (dst_mac, src_mac, mtu) = match (interface.0, ip.is_ipv6()) {
                (1, false) => (CLIENT_MAC, LAN_VIRTUAL_MAC, 1500),
                (1, true) => (CLIENT_MAC, LAN_VIRTUAL_MAC_V6, 1500),
                (2, _) => (SERVER_MAC, WAN_VIRTUAL_MAC, 1500),
                (3, _) => (DMZ_MAC, DMZ_DEVICE_MAC, 1000),
                (other, _) => panic!("nothing leaves by interface {other}"),
            };
            let next_hop = NextHop {
                egress: device,
                xdp_redirect_cpu_limit: 0,
                is_to_svr_peer: false,
                dst_mac,
                src_mac,
                device_mac: Some(src_mac),
                mtu,
            };
            self.next_hops.set(place, Some(next_hop));
            self.flows.put(&Flow {
                marking: types::shaping::Marking::default(),
                ingress: device,
                ingress_dst_mac: entry.ingress_destination_mac,
                ingress_key: entry.ingress_key,
                egress_key: entry.egress_key,
                next_hop: place,
                config_generation: 1,
                redundancy_groups: entry.required_active_groups,
            });
        }
        self.flows.flush().unwrap();
    }
}

/// The number of test flows: UDP, TCP and ICMP echo in both directions, first over IPv4 with NAT and then over IPv6.
const FLOW_COUNT: usize = 12;

/// A generated packet of one of the test flows, with its header fields, payload, padding and corruption.
#[derive(Clone, Debug)]
struct Packet {
    flow_index: usize,
    ttl: u8,
    flags: u8,
    data: Vec<u8>,
    dont_fragment: bool,
    /// The number of trailing bytes in the frame after the IP packet.
    trailing_len: usize,
    corruption: Option<(usize, u8)>,
}

impl Packet {
    const fn new(flow_index: usize, flags: u8) -> Self {
        Self {
            flow_index,
            ttl: 64,
            flags,
            data: Vec::new(),
            dont_fragment: false,
            trailing_len: 0,
            corruption: None,
        }
    }

    const fn ingress(&self) -> forwarding::model::plan::PortIndex {
        match self.flow_index {
            1 | 3 | 5 => WAN,
            7 | 9 | 11 => DMZ,
            _ => LAN,
        }
    }

    /// The largest payload that fits the egress MTU with the longest headers.
    const fn max_payload_len(&self) -> usize {
        match self.flow_index {
            6 | 8 | 10 => 940,
            7 | 9 | 11 => 1440,
            _ => 1460,
        }
    }

    /// Builds the frame. The argument has the translated source ports of the UDP, TCP and ICMP echo sessions.
    fn build_frame(&self, [udp, tcp, ping]: [u16; 3]) -> Vec<u8> {
        let build = |mut build: FrameBuilder| {
            build.ttl = self.ttl;
            build.dont_fragment = self.dont_fragment;
            build
        };
        let (client, server) = (build(frame_from_client(SERVER)), build(frame_from_server()));
        let inside = FrameBuilder::new(CLIENT_MAC, LAN_VIRTUAL_MAC_V6, CLIENT_V6, DMZ_HOST_V6);
        let outside = FrameBuilder::new(DMZ_MAC, DMZ_DEVICE_MAC, DMZ_HOST_V6, CLIENT_V6);
        let (inside, outside) = (build(inside), build(outside));
        let (flags, data) = (self.flags, self.data.as_slice());
        let mut frame = match self.flow_index {
            0 => client.udp(40_000, 53, data),
            1 => server.udp(53, udp, data),
            2 => client.tcp((40_001, 443), flags, 1, 1, data),
            3 => server.tcp((443, tcp), flags, 1, 1, data),
            4 => client.echo(true, 77, data),
            5 => server.echo(false, ping, data),
            6 => inside.udp(40_002, 53, data),
            7 => outside.udp(53, 40_002, data),
            8 => inside.tcp((40_003, 443), flags, 1, 1, data),
            9 => outside.tcp((443, 40_003), flags, 1, 1, data),
            10 => inside.echo(true, 78, data),
            _ => outside.echo(false, 78, data),
        };
        frame.resize(frame.len() + self.trailing_len, 0xaa);
        if let Some((at, byte)) = self.corruption {
            let place = at % frame.len();
            frame[place] = byte;
        }
        frame
    }

    /// Whether the fast path should forward this packet without a session processor.
    fn is_fast_path_eligible(&self) -> bool {
        let is_data = !matches!(self.flow_index, 2 | 3 | 8 | 9) || self.flags & (SYN | ACK) == ACK;
        self.corruption.is_none()
            && self.ttl > 1
            && self.data.len() <= self.max_payload_len()
            && is_data
    }
}

fn any_packet() -> impl Strategy<Value = Packet> {
    // A FIN or RST would end the connection for the later test cases.
    let flags = prop_oneof![Just(ACK), Just(ACK | PSH), Just(0), Just(SYN)];
    let data = proptest::collection::vec(any::<u8>(), 0..1600);
    let corruption = proptest::option::weighted(0.3, (any::<usize>(), any::<u8>()));
    let trailing_len = prop_oneof![3 => Just(0), 1 => 1..80_usize];
    let fate = (any::<bool>(), trailing_len, corruption);
    let parts = (0..FLOW_COUNT, any::<u8>(), flags, data, fate);
    parts.prop_map(
        |(flow_index, ttl, flags, data, (dont_fragment, trailing_len, corruption))| Packet {
            flow_index,
            ttl,
            flags,
            data,
            dont_fragment,
            trailing_len,
            corruption,
        },
    )
}

#[test]
fn truncated_packet_is_forwarded_by_neither_fast_nor_slow_path() {
    let mut bench = TestBench::active();
    let ports = nat_ports_of_new_sessions(&mut bench);
    let mut kernel = KernelFastPath::new();
    kernel.install_flows(&bench.take_offloaded_flows());
    for flow_index in 0..FLOW_COUNT {
        let packet = Packet {
            data: vec![7; 100],
            ..Packet::new(flow_index, ACK)
        };
        let frame = packet.build_frame(ports);
        // The kernel rejects test frames shorter than an Ethernet header.
        for length in 14..=frame.len() {
            let cut = &frame[..length];
            let by_kernel = kernel.forward_via_tc_and_xdp(cut).is_some();
            let by_processor = bench.receive(packet.ingress(), cut.to_vec()).is_ok();
            let is_whole = length == frame.len();
            assert_eq!(
                [by_kernel, by_processor],
                [is_whole; 2],
                "{length} bytes of kind {flow_index}"
            );
        }
    }
}

/// Opens a UDP, a TCP and an ICMP echo session in each address family, with packets in both directions. Returns the
/// translated ports of the IPv4 sessions.
fn nat_ports_of_new_sessions(bench: &mut TestBench) -> [u16; 3] {
    let mut ports = [0; 3];
    let mut pass = |ports: [u16; 3], flow_index, flags| {
        let packet = Packet::new(flow_index, flags);
        let outcome = bench.receive(packet.ingress(), packet.build_frame(ports));
        assert_eq!(outcome, Ok(Outcome::Sent), "{packet:?}");
        bench.take_single_sent_frame().1
    };
    ports[0] = source_port(&pass(ports, 0, 0));
    ports[1] = source_port(&pass(ports, 2, SYN));
    let ping = pass(ports, 4, 0);
    ports[2] = u16::from_be_bytes([ping[38], ping[39]]);
    pass(ports, 3, SYN | ACK);
    for (flow_index, flags) in [(6, 0), (8, SYN), (10, 0), (9, SYN | ACK)] {
        pass(ports, flow_index, flags);
    }
    for _ in 0..2 {
        for flow_index in 0..FLOW_COUNT {
            pass(ports, flow_index, ACK);
        }
    }
    ports
}

#[test]
fn fast_path_and_session_processor_send_identical_frames() {
    let mut bench = TestBench::active();
    let ports = nat_ports_of_new_sessions(&mut bench);
    let mut kernel = KernelFastPath::new();
    let offloaded = bench.take_offloaded_flows();
    assert_eq!(
        offloaded.len(),
        FLOW_COUNT,
        "each direction of each session: {offloaded:#?}"
    );
    kernel.install_flows(&offloaded);

    let (bench, fast) = (RefCell::new(bench), Cell::new(0_u32));
    let case = |packet: Packet| {
        let frame = packet.build_frame(ports);
        let by_kernel = kernel.forward_via_tc_and_xdp(&frame);
        let is_plain =
            packet.is_fast_path_eligible() && !partial::resembles_partial_checksum(&frame);
        let mut bench = bench.borrow_mut();
        let outcome = bench.receive(packet.ingress(), frame);
        let by_processor = bench.take_sent_frames();
        match by_kernel {
            Some(sent) => {
                fast.set(fast.get() + 1);
                prop_assert_eq!(outcome, Ok(Outcome::Sent));
                let expected = &by_processor[0].1;
                let (packet, filled_up) = sent.split_at(expected.len().min(sent.len()));
                prop_assert_eq!(expected, packet);
                prop_assert!(
                    filled_up.is_empty() || sent.len() <= MIN_FRAME_LEN,
                    "more than was asked for"
                );
            }
            None => prop_assert!(!is_plain, "an eligible packet took the slow path"),
        }
        Ok(())
    };
    let config = Config {
        cases: 12_000,
        failure_persistence: None,
        ..Config::default()
    };
    TestRunner::new(config).run(&any_packet(), case).unwrap();
    assert!(fast.get() > 4_000, "only {} took the fast path", fast.get());
}
