//! A test fixture: one fast path hook (XDP or TC) with one device and one neighbour, and the reference output of a
//! worker.

use std::time::Duration;

use nix::sched::{CloneFlags, unshare};
use proptest::test_runner::{Config, TestRunner};
use types::{Endpoint, Epoch, EpochGate, FlowKey, GroupId, Instant, MacAddr, Protocol};
use wire::packet::{Frame, parse};
use wire::{IpPacket, Payload, rewrite};
use xdp::{
    AttachMode, Flow, FlowMapWriter, FlowRedundancyGroups, InterfaceSlot, NextHop, NextHopSlot,
    NextHopTable, Program, SharedControlBlock,
};

use crate::naive::{PacketSpec, Transport};
use crate::partial;
use crate::tap::Tap;

/// The minimum Ethernet frame length without the FCS; shorter frames are padded.
const MIN_FRAME_LEN: usize = 60;

/// The ifindex of the loopback device in a new network namespace.
pub(crate) const LOOPBACK_IFINDEX: u32 = 1;
pub(crate) const TEST_EPOCH: u64 = 7;
pub(crate) const CONFIG_GENERATION: u16 = 3;
/// The time on the epoch fence's clock when a test starts. It is small because it must not exceed the machine's uptime.
pub(crate) const FENCE_CLOCK_START: Duration = Duration::from_secs(2);
pub(crate) const NEIGHBOR_MAC: MacAddr = MacAddr([2, 0, 0, 0, 9, 9]);
pub(crate) const VIRTUAL_MAC: MacAddr = MacAddr([2, 0, 0, 0, 9, 1]);
/// The device's own MAC address, as opposed to the virtual router's.
pub(crate) const DEVICE_MAC: MacAddr = MacAddr([2, 0, 0, 0, 9, 2]);

/// Defines an XDP test and a TC test from each named function, which takes a [`FastPathBench`].
macro_rules! at_both_levels {
    ($($name:ident),* $(,)?) => {$(
        mod $name {
            #[test]
            fn xdp() {
                super::$name(crate::rig::FastPathBench::new());
            }

            #[test]
            fn tc() {
                super::$name(crate::rig::FastPathBench::with_attach_mode(xdp::AttachMode::Tc));
            }
        }
    )*};
}
pub(crate) use at_both_levels;

/// The loaded BPF programs, attached to one device, with one next hop.
pub(crate) struct FastPathBench {
    pub(crate) program: Program,
    pub(crate) control: SharedControlBlock,
    pub(crate) epoch_fence: EpochGate,
    pub(crate) next_hops: NextHopTable,
    pub(crate) flows: FlowMapWriter,
    pub(crate) device: InterfaceSlot,
    pub(crate) next_hop_slot: NextHopSlot,
    /// The TAP device that injects frames; present only when testing TC.
    pub(crate) tap: Option<Tap>,
}

impl FastPathBench {
    pub(crate) fn new() -> Self {
        Self::with_attach_mode(AttachMode::Generic)
    }

    pub(crate) fn with_attach_mode(level: AttachMode) -> Self {
        unshare(CloneFlags::CLONE_NEWNET).expect("root may have a network namespace of its own");
        let (mut program, control, mut next_hops) =
            Program::load(64).expect("root may load programs");
        let (tap, device) = if level == AttachMode::Tc {
            let (tap, device) = Tap::attach(&mut program);
            (Some(tap), device)
        } else {
            (None, program.attach(LOOPBACK_IFINDEX, level).unwrap())
        };
        let epoch_fence = EpochGate::new_closed();
        epoch_fence.mirror_to_kernel(
            control
                .epoch_fence(GroupId::First, Instant::START + FENCE_CLOCK_START)
                .unwrap(),
        );
        epoch_fence.open(Epoch(TEST_EPOCH));
        control.set_generation(CONFIG_GENERATION);
        let next_hop_slot = NextHopSlot::all().nth(5).unwrap();
        next_hops.set(next_hop_slot, Some(next_hop_via(device, 1500)));
        let flows = program.flow_writer();
        Self {
            program,
            control,
            epoch_fence,
            next_hops,
            flows,
            device,
            next_hop_slot,
            tap,
        }
    }

    pub(crate) fn make_flow(
        &self,
        frame: &[u8],
        ingress_key: FlowKey,
        egress_key: FlowKey,
    ) -> Flow {
        Flow {
            marking: types::shaping::Marking::default(),
            ingress: self.device,
            ingress_dst_mac: MacAddr(*frame.first_chunk().unwrap()),
            ingress_key,
            egress_key,
            next_hop: self.next_hop_slot,
            config_generation: CONFIG_GENERATION,
            redundancy_groups: FlowRedundancyGroups::default(),
        }
    }

    pub(crate) fn install_flow(&mut self, flow: &Flow) {
        self.flows.put(flow);
        self.flows.flush().unwrap();
    }

    pub(crate) fn evict_flow(&mut self, key: &FlowKey) {
        self.flows.remove(self.device, key);
        self.flows.flush().unwrap();
    }

    pub(crate) fn forward_frame(&self, frame: &[u8]) -> Option<Vec<u8>> {
        match &self.tap {
            Some(tap) => tap.forward_frame(frame),
            None => self.program.test_run(LOOPBACK_IFINDEX, frame).unwrap(),
        }
    }
}

pub(crate) fn next_hop_via(device: InterfaceSlot, mtu: u16) -> NextHop {
    NextHop {
        egress: device,
        xdp_redirect_cpu_limit: u16::MAX,
        is_to_svr_peer: false,
        dst_mac: NEIGHBOR_MAC,
        src_mac: VIRTUAL_MAC,
        device_mac: Some(DEVICE_MAC),
        mtu,
    }
}

/// The frame as a session processor would rewrite it; `None` if the fast path must not forward it.
pub(crate) fn expected_output(frame: &[u8], egress_key: &FlowKey) -> Option<Vec<u8>> {
    let Ok(Frame::Ip(ip)) = parse(frame) else {
        return None;
    };
    let plain = ip.fragment.is_none()
        && !has_ip_options(frame, &ip)
        && is_fast_path_packet_type(&ip)
        && ip.ttl > 1;
    // Replies to the node's own pings must reach its kernel socket.
    let is_ours = matches!(ip.payload, Payload::Echo { .. })
        && wire::presence::is_ping_or_tcp_probe_reply(&ip);
    // BFD control packets must reach the kernel too.
    let is_ours = is_ours || wire::bfd::is_control_packet(&ip);
    if !plain || is_ours || ip.ip_len() > 1500 || partial::has_partial_checksum(frame) {
        return None;
    }
    let mut frame = frame.to_vec();
    if ip.flow_key() != Some(*egress_key) {
        rewrite::translate(&mut frame, &ip, egress_key.src, egress_key.dst).unwrap();
    }
    rewrite::decrement_ttl(&mut frame, &ip).unwrap();
    rewrite::set_macs(&mut frame, NEIGHBOR_MAC, VIRTUAL_MAC);
    // Strip trailing bytes, except for the padding of a short frame.
    frame.truncate((ip.layout.l3 + ip.ip_len()).max(MIN_FRAME_LEN));
    Some(frame)
}

/// Whether the packet has IPv4 options or IPv6 extension headers.
pub(crate) fn has_ip_options(frame: &[u8], ip: &IpPacket) -> bool {
    let plain = if ip.src.is_ipv4() { 20 } else { 40 };
    ip.layout.l4_offset - ip.layout.l3 != plain || frame.is_empty()
}

pub(crate) fn is_fast_path_packet_type(ip: &IpPacket) -> bool {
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

/// The flow key after translation to `src` and `dst`. An ICMP echo has only an identifier, so its other port stays 0.
pub(crate) fn translated_key(key: &FlowKey, src: Endpoint, dst: Endpoint) -> FlowKey {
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

/// Strips IP options and TCP control flags from three of four packets, because the generator produces far more of them
/// than real traffic has.
pub(crate) fn bias_toward_typical_packet(mut spec: PacketSpec, random: u8) -> PacketSpec {
    if !random.is_multiple_of(4) {
        spec.option_or_extension_count = 0;
        if let Transport::Tcp { flags, .. } = &mut spec.transport {
            *flags = *flags & !0x07 | 0x10;
        }
    }
    spec
}

pub(crate) fn proptest_runner(cases: u32) -> TestRunner {
    TestRunner::new(Config {
        cases,
        failure_persistence: None,
        ..Config::default()
    })
}
