//! Tests that XDP, TC and a worker produce identical frames.
//!
//! Loading a program takes root: `cargo test --workspace --test kernel`.

#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test that panics has failed, which is what it is for"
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
use support::frames::Build;
use support::{
    Bench, CLIENT_MAC, CLIENT_V6, DMZ, DMZ_DEVICE, DMZ_HOST_V6, DMZ_MAC, EPOCH, LAN, LAN_VIRTUAL,
    LAN_VIRTUAL_V6, SERVER, SERVER_MAC, WAN, WAN_VIRTUAL, from_client, from_server, source_port,
};
use types::{EpochGate, GroupId, Instant};
use xdp::{DevicePlace, Flow, Flows, Mode, NextHop, NextHops, Place, Program};

/// The loopback device of a new network namespace, which stands for all three of the bench.
const DEVICE: u32 = 1;

/// Bytes of a frame without its check sequence; shorter ones are filled up.
const SHORTEST: usize = 60;

const SYN: u8 = 0x02;
const ACK: u8 = 0x10;
const PSH: u8 = 0x08;

struct Kernel {
    program: Program,
    flows: Flows,
    next_hops: NextHops,
    tap: tap::Tap,
    /// For XDP and for TC.
    devices: [DevicePlace; 2],
}

impl Kernel {
    fn new() -> Self {
        unshare(CloneFlags::CLONE_NEWNET).expect("root may have a network namespace of its own");
        let (mut program, control, next_hops) = Program::load(64).expect("root may load programs");
        let gate = EpochGate::closed();
        gate.copy_to(control.gate(GroupId::First, Instant::START).unwrap());
        gate.open(EPOCH);
        control.set_generation(1);
        let device = program.attach(DEVICE, Mode::Generic).unwrap();
        let (tap, tc_device) = tap::Tap::attach(&mut program);
        let flows = program.flows().unwrap();
        Self {
            program,
            flows,
            next_hops,
            tap,
            devices: [device, tc_device],
        }
    }

    /// The frame that both levels send.
    fn run(&self, frame: &[u8]) -> Option<Vec<u8>> {
        let by_tc = self.tap.run(frame);
        // XDP leaves these to TC.
        if !partial::is_left_to_card(frame) {
            assert_eq!(self.program.rehearse(DEVICE, frame).unwrap(), by_tc);
        }
        by_tc
    }

    /// As the data plane does it for its workers.
    fn learn(&mut self, offloaded: &[FlowEntry]) {
        let entries = offloaded
            .iter()
            .flat_map(|it| self.devices.map(|device| (device, it)));
        for (place, (device, entry)) in Place::all().zip(entries) {
            let NeighborKey { interface, ip } = entry.neighbor;
            let (dst, src, mtu) = match (interface.0, ip.is_ipv6()) {
                (1, false) => (CLIENT_MAC, LAN_VIRTUAL, 1500),
                (1, true) => (CLIENT_MAC, LAN_VIRTUAL_V6, 1500),
                (2, _) => (SERVER_MAC, WAN_VIRTUAL, 1500),
                (3, _) => (DMZ_MAC, DMZ_DEVICE, 1000),
                (other, _) => panic!("nothing leaves by interface {other}"),
            };
            let next_hop = NextHop {
                egress: device,
                xdp_cpus: 0,
                to_peer: false,
                dst,
                src,
                own: src,
                mtu,
            };
            self.next_hops.set(place, Some(next_hop));
            self.flows.put(&Flow {
                ingress: device,
                mac: entry.mac,
                arrives: entry.arrives,
                leaves: entry.leaves,
                next_hop: place,
                generation: 1,
                groups: entry.groups,
            });
        }
        self.flows.flush().unwrap();
    }
}

/// Directions of sessions: with UDP, TCP and pings, there and back, through the translation over IPv4 and then over IPv6.
const KINDS: usize = 12;

/// A packet of one of the sessions: which one and in which direction, how, and what has happened to it.
#[derive(Clone, Debug)]
struct Packet {
    which: usize,
    ttl: u8,
    flags: u8,
    data: Vec<u8>,
    dont_fragment: bool,
    /// Bytes behind the packet, of whoever had the frame before.
    behind: usize,
    damage: Option<(usize, u8)>,
}

impl Packet {
    const fn new(which: usize, flags: u8) -> Self {
        Self {
            which,
            ttl: 64,
            flags,
            data: Vec::new(),
            dont_fragment: false,
            behind: 0,
            damage: None,
        }
    }

    const fn ingress(&self) -> forwarding::model::plan::PortIndex {
        match self.which {
            1 | 3 | 5 => WAN,
            7 | 9 | 11 => DMZ,
            _ => LAN,
        }
    }

    /// What fits beside the longest headers, where it goes.
    const fn room(&self) -> usize {
        match self.which {
            6 | 8 | 10 => 940,
            7 | 9 | 11 => 1440,
            _ => 1460,
        }
    }

    /// `ports` are those that the sessions leave with.
    fn frame(&self, [udp, tcp, ping]: [u16; 3]) -> Vec<u8> {
        let build = |mut build: Build| {
            build.ttl = self.ttl;
            build.dont_fragment = self.dont_fragment;
            build
        };
        let (client, server) = (build(from_client(SERVER)), build(from_server()));
        let inside = Build::new(CLIENT_MAC, LAN_VIRTUAL_V6, CLIENT_V6, DMZ_HOST_V6);
        let outside = Build::new(DMZ_MAC, DMZ_DEVICE, DMZ_HOST_V6, CLIENT_V6);
        let (inside, outside) = (build(inside), build(outside));
        let (flags, data) = (self.flags, self.data.as_slice());
        let mut frame = match self.which {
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
        frame.resize(frame.len() + self.behind, 0xaa);
        if let Some((at, byte)) = self.damage {
            let place = at % frame.len();
            frame[place] = byte;
        }
        frame
    }

    /// Nothing about it wants a session processor.
    fn is_plain(&self) -> bool {
        let is_data = !matches!(self.which, 2 | 3 | 8 | 9) || self.flags & (SYN | ACK) == ACK;
        self.damage.is_none() && self.ttl > 1 && self.data.len() <= self.room() && is_data
    }
}

fn any_packet() -> impl Strategy<Value = Packet> {
    // A FIN or a RST would end the connection for the cases behind it.
    let flags = prop_oneof![Just(ACK), Just(ACK | PSH), Just(0), Just(SYN)];
    let data = proptest::collection::vec(any::<u8>(), 0..1600);
    let damage = proptest::option::weighted(0.3, (any::<usize>(), any::<u8>()));
    let behind = prop_oneof![3 => Just(0), 1 => 1..80_usize];
    let fate = (any::<bool>(), behind, damage);
    let parts = (0..KINDS, any::<u8>(), flags, data, fate);
    parts.prop_map(
        |(which, ttl, flags, data, (dont_fragment, behind, damage))| Packet {
            which,
            ttl,
            flags,
            data,
            dont_fragment,
            behind,
            damage,
        },
    )
}

#[test]
fn a_packet_that_is_cut_off_at_any_length_passes_on_neither_path() {
    let mut bench = Bench::active();
    let ports = open_sessions(&mut bench);
    let mut kernel = Kernel::new();
    kernel.learn(&bench.offloaded());
    for which in 0..KINDS {
        let packet = Packet {
            data: vec![7; 100],
            ..Packet::new(which, ACK)
        };
        let frame = packet.frame(ports);
        // The kernel tries nothing shorter than an Ethernet header.
        for length in 14..=frame.len() {
            let cut = &frame[..length];
            let by_kernel = kernel.run(cut).is_some();
            let by_processor = bench.receive(packet.ingress(), cut.to_vec()).is_ok();
            let is_whole = length == frame.len();
            assert_eq!(
                [by_kernel, by_processor],
                [is_whole; 2],
                "{length} bytes of kind {which}"
            );
        }
    }
}

/// Opens a UDP session, a TCP connection and a ping over each family, with packets both ways; the ports that those over IPv4
/// leave with.
fn open_sessions(bench: &mut Bench) -> [u16; 3] {
    let mut ports = [0; 3];
    let mut pass = |ports: [u16; 3], which, flags| {
        let packet = Packet::new(which, flags);
        let outcome = bench.receive(packet.ingress(), packet.frame(ports));
        assert_eq!(outcome, Ok(Outcome::Sent), "{packet:?}");
        bench.only_sent().1
    };
    ports[0] = source_port(&pass(ports, 0, 0));
    ports[1] = source_port(&pass(ports, 2, SYN));
    let ping = pass(ports, 4, 0);
    ports[2] = u16::from_be_bytes([ping[38], ping[39]]);
    pass(ports, 3, SYN | ACK);
    for (which, flags) in [(6, 0), (8, SYN), (10, 0), (9, SYN | ACK)] {
        pass(ports, which, flags);
    }
    for _ in 0..2 {
        for which in 0..KINDS {
            pass(ports, which, ACK);
        }
    }
    ports
}

#[test]
fn the_fast_path_sends_what_its_session_processor_would_send() {
    let mut bench = Bench::active();
    let ports = open_sessions(&mut bench);
    let mut kernel = Kernel::new();
    let offloaded = bench.offloaded();
    assert_eq!(
        offloaded.len(),
        KINDS,
        "each direction of each session: {offloaded:#?}"
    );
    kernel.learn(&offloaded);

    let (bench, fast) = (RefCell::new(bench), Cell::new(0_u32));
    let case = |packet: Packet| {
        let frame = packet.frame(ports);
        let by_kernel = kernel.run(&frame);
        let is_plain = packet.is_plain() && !partial::looks_left_to_card(&frame);
        let mut bench = bench.borrow_mut();
        let outcome = bench.receive(packet.ingress(), frame);
        let by_processor = bench.sent();
        match by_kernel {
            Some(sent) => {
                fast.set(fast.get() + 1);
                prop_assert_eq!(outcome, Ok(Outcome::Sent));
                let expected = &by_processor[0].1;
                let (packet, filled_up) = sent.split_at(expected.len().min(sent.len()));
                prop_assert_eq!(expected, packet);
                prop_assert!(
                    filled_up.is_empty() || sent.len() <= SHORTEST,
                    "more than was asked for"
                );
            }
            None => prop_assert!(!is_plain, "it took the long way"),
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
