//! A test fixture: one fast path level with one device and neighbour, and the reference output of a
//! worker.

use std::time::Duration;

use nix::sched::{CloneFlags, unshare};
use proptest::test_runner::{Config, TestRunner};
use types::{Endpoint, Epoch, EpochGate, FlowKey, GroupId, Instant, MacAddr, Protocol};
use wire::packet::{Frame, parse};
use wire::{IpPacket, Payload, rewrite};
use xdp::{Control, DevicePlace, Flow, Flows, Groups, Mode, NextHop, NextHops, Place, Program};

use crate::naive::{Spec, Transport};
use crate::partial;
use crate::tap::Tap;

/// Bytes of a frame without its check sequence; shorter ones are filled up.
const SHORTEST: usize = 60;

/// The loopback device of a new network namespace.
pub(crate) const DEVICE: u32 = 1;
pub(crate) const EPOCH: u64 = 7;
pub(crate) const GENERATION: u16 = 3;
/// What the gate's clock says when the bench begins; no process is older than its machine, which may have just started.
pub(crate) const AGE: Duration = Duration::from_secs(2);
pub(crate) const NEIGHBOR: MacAddr = MacAddr([2, 0, 0, 0, 9, 9]);
pub(crate) const OURS: MacAddr = MacAddr([2, 0, 0, 0, 9, 1]);
/// The device's own, when the other one is a virtual router's.
pub(crate) const DEVICES: MacAddr = MacAddr([2, 0, 0, 0, 9, 2]);

/// Defines a test for each level from functions that take a [`Bench`].
macro_rules! at_both_levels {
    ($($name:ident),* $(,)?) => {$(
        mod $name {
            #[test]
            fn xdp() {
                super::$name(crate::rig::Bench::new());
            }

            #[test]
            fn tc() {
                super::$name(crate::rig::Bench::at(xdp::Mode::Tc));
            }
        }
    )*};
}
pub(crate) use at_both_levels;

/// The program in the kernel, at one device, with one neighbour.
pub(crate) struct Bench {
    pub(crate) program: Program,
    pub(crate) control: Control,
    pub(crate) gate: EpochGate,
    pub(crate) next_hops: NextHops,
    pub(crate) flows: Flows,
    pub(crate) device: DevicePlace,
    pub(crate) neighbor: Place,
    /// Present at the TC level.
    pub(crate) tap: Option<Tap>,
}

impl Bench {
    pub(crate) fn new() -> Self {
        Self::at(Mode::Generic)
    }

    pub(crate) fn at(level: Mode) -> Self {
        unshare(CloneFlags::CLONE_NEWNET).expect("root may have a network namespace of its own");
        let (mut program, control, mut next_hops) =
            Program::load(64).expect("root may load programs");
        let (tap, device) = if level == Mode::Tc {
            let (tap, device) = Tap::attach(&mut program);
            (Some(tap), device)
        } else {
            (None, program.attach(DEVICE, level).unwrap())
        };
        let gate = EpochGate::closed();
        gate.copy_to(control.gate(GroupId::First, Instant::START + AGE).unwrap());
        gate.open(Epoch(EPOCH));
        control.set_generation(GENERATION);
        let neighbor = Place::all().nth(5).unwrap();
        next_hops.set(neighbor, Some(next_hop(device, 1500)));
        let flows = program.flows().unwrap();
        Self {
            program,
            control,
            gate,
            next_hops,
            flows,
            device,
            neighbor,
            tap,
        }
    }

    pub(crate) fn flow(&self, frame: &[u8], arrives: FlowKey, leaves: FlowKey) -> Flow {
        Flow {
            ingress: self.device,
            mac: MacAddr(*frame.first_chunk().unwrap()),
            arrives,
            leaves,
            next_hop: self.neighbor,
            generation: GENERATION,
            groups: Groups::default(),
        }
    }

    pub(crate) fn teach(&mut self, flow: &Flow) {
        self.flows.put(flow);
        self.flows.flush().unwrap();
    }

    pub(crate) fn forget(&mut self, key: &FlowKey) {
        self.flows.remove(self.device, key);
        self.flows.flush().unwrap();
    }

    pub(crate) fn run(&self, frame: &[u8]) -> Option<Vec<u8>> {
        match &self.tap {
            Some(tap) => tap.run(frame),
            None => self.program.rehearse(DEVICE, frame).unwrap(),
        }
    }
}

pub(crate) fn next_hop(device: DevicePlace, mtu: u16) -> NextHop {
    NextHop {
        egress: device,
        xdp_cpus: u16::MAX,
        to_peer: false,
        dst: NEIGHBOR,
        src: OURS,
        own: DEVICES,
        mtu,
    }
}

/// What a session processor makes of the frame; `None` if it is not one that passes without being looked at.
pub(crate) fn expected(frame: &[u8], leaves: &FlowKey) -> Option<Vec<u8>> {
    let Ok(Frame::Ip(ip)) = parse(frame) else {
        return None;
    };
    let plain = ip.fragment.is_none() && !has_extras(frame, &ip) && is_data(&ip) && ip.ttl > 1;
    // Who sent the ping that this answers hears it by a socket of the kernel's.
    let is_ours = matches!(ip.payload, Payload::Echo { .. }) && wire::presence::is_ours(&ip);
    // So does whoever speaks BFD.
    let is_ours = is_ours || wire::bfd::is_control(&ip);
    if !plain || is_ours || ip.ip_len() > 1500 || partial::is_left_to_card(frame) {
        return None;
    }
    let mut frame = frame.to_vec();
    if ip.flow_key() != Some(*leaves) {
        rewrite::translate(&mut frame, &ip, leaves.src, leaves.dst).unwrap();
    }
    rewrite::decrement_ttl(&mut frame, &ip).unwrap();
    rewrite::set_macs(&mut frame, NEIGHBOR, OURS);
    // Nothing behind the packet, but what fills up a short frame.
    frame.truncate((ip.layout.l3 + ip.ip_len()).max(SHORTEST));
    Some(frame)
}

/// Options or extension headers.
pub(crate) fn has_extras(frame: &[u8], ip: &IpPacket) -> bool {
    let plain = if ip.src.is_ipv4() { 20 } else { 40 };
    ip.layout.l4 - ip.layout.l3 != plain || frame.is_empty()
}

pub(crate) fn is_data(ip: &IpPacket) -> bool {
    match ip.payload {
        Payload::Tcp { flags, .. } => flags.ack() && !(flags.fin() || flags.syn() || flags.rst()),
        Payload::Udp { .. } | Payload::Echo { .. } => true,
        Payload::IcmpError(_)
        | Payload::Ndp(_)
        | Payload::OtherIcmp
        | Payload::Vrrp
        | Payload::LaterFragment
        | Payload::Other => false,
    }
}

/// An echo has one identifier, and no port on the other side.
pub(crate) fn leaving(key: &FlowKey, src: Endpoint, dst: Endpoint) -> FlowKey {
    let echo = matches!(key.protocol, Protocol::ICMP | Protocol::ICMPV6);
    let keep = |old: Endpoint, new: Endpoint| {
        if echo && old.port == 0 {
            Endpoint::new(new.ip, 0)
        } else {
            new
        }
    };
    FlowKey {
        src: keep(key.src, src),
        dst: keep(key.dst, dst),
        protocol: key.protocol,
    }
}

/// Most packets of a connection are plain, unlike those that the naive model makes.
pub(crate) fn mostly_plain(mut spec: Spec, dice: u8) -> Spec {
    if !dice.is_multiple_of(4) {
        spec.extra = 0;
        if let Transport::Tcp { flags, .. } = &mut spec.transport {
            *flags = *flags & !0x07 | 0x10;
        }
    }
    spec
}

pub(crate) fn runner(cases: u32) -> TestRunner {
    TestRunner::new(Config {
        cases,
        failure_persistence: None,
        ..Config::default()
    })
}
