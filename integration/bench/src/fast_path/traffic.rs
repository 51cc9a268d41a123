//! Generates traffic for many sessions. A packet socket injects frames and an XDP program recirculates them from the
//! far end, since a packet socket costs several times as much as the forwarding under test.
//!
//! ```text
//! FrameSource ──► lan0 ═══ lan0 [ router ] wan0 ═══ wan0 ──► Recirculator
//!                   ▲                                          │ counts and reinjects
//!                   └──────────────────────────────────────────┘
//! ```

use std::time::Duration;

use anyhow::Context as _;
use aya::maps::{Array, DevMap, MapData, PerCpuArray};
use aya::programs::Xdp;
use aya::programs::xdp::XdpMode;
use aya::{Ebpf, include_bytes_aligned};
use runtime::Clock;

use super::datagram::{Endpoints, client_endpoint_index, padded_octets};
use lab::host::Host;
use lab::sys::{FrameSender, MAX_SEND_BATCH};

static RECIRCULATOR_BPF: &[u8] = include_bytes_aligned!("../../bpf/carousel.o");

/// The sleep between two batches when sending at a fixed rate.
const PACING_SLEEP: Duration = Duration::from_micros(200);

/// Sends prebuilt frames of many sessions in round-robin order.
pub(crate) struct FrameSource {
    pub(super) endpoints: Endpoints,
    link: FrameSender,
    frames: Vec<Vec<u8>>,
    next_frame: usize,
}

impl FrameSource {
    /// Builds frames for `sessions` sessions, to be sent on `lan0` of `host`. They cycle through `lengths`, which
    /// exclude the FCS.
    pub(crate) fn new(
        host: &Host,
        endpoints: Endpoints,
        sessions: u32,
        lengths: &[usize],
    ) -> anyhow::Result<Self> {
        endpoints.check_frame_lengths(lengths)?;
        // Round up to whole batches, however few sessions there are.
        let count = sessions.next_multiple_of(u32::try_from(MAX_SEND_BATCH)?);
        let lengths = lengths.iter().cycle();
        let frame = |(number, length): (u32, &usize)| {
            endpoints.datagram(number % sessions).to_frame(*length)
        };
        Ok(Self {
            endpoints,
            link: open_frame_sender(host, "lan0")?,
            frames: (0..count).zip(lengths).map(frame).collect(),
            next_frame: 0,
        })
    }

    /// Reorders the frames so that the sessions of one client port are consecutive. Otherwise, a router may reuse the
    /// translated port in between.
    pub(crate) fn grouped_by_source_port(mut self, sessions: u32) -> Self {
        let numbers = (0..).map(|number| client_endpoint_index(number % sessions));
        let mut frames: Vec<_> = numbers.zip(self.frames).collect();
        frames.sort_by_key(|(inside, _)| *inside);
        self.frames = frames.into_iter().map(|(_, frame)| frame).collect();
        self
    }

    /// Inserts an 802.1Q tag into every frame.
    pub(super) fn add_vlan_tag(&mut self, vlan: u16) {
        for frame in &mut self.frames {
            frame.splice(
                12..12,
                [0x8100, vlan].into_iter().flat_map(u16::to_be_bytes),
            );
        }
    }

    /// Sends the next batch, and returns the number of frames sent.
    pub(crate) fn send_batch(&mut self) -> anyhow::Result<usize> {
        let batch = self
            .frames
            .get(self.next_frame..self.next_frame + MAX_SEND_BATCH);
        // A full queue is expected under overload; the frames are skipped.
        let sent = self.link.send(batch.context("frames come in batches")?);
        let sent = sent.unwrap_or(0);
        self.next_frame += MAX_SEND_BATCH;
        if self.next_frame >= self.frames.len() {
            self.next_frame = 0;
        }
        Ok(sent)
    }

    /// Sends `packets` frames, at most `rate` per second.
    pub(crate) fn send_paced(
        &mut self,
        packets: u32,
        rate: f64,
        clock: Clock,
    ) -> anyhow::Result<()> {
        let started = clock.now();
        let mut sent = 0_u32;
        while sent < packets {
            let passed = (clock.now() - started).as_secs_f64();
            if f64::from(sent) > passed * rate {
                std::thread::sleep(PACING_SLEEP);
            } else {
                sent += u32::try_from(self.send_batch()?)?;
            }
        }
        Ok(())
    }
}

/// Opens a socket that sends on `device` of `host`.
pub(super) fn open_frame_sender(host: &Host, device: &str) -> anyhow::Result<FrameSender> {
    let sender = host.run(|| FrameSender::open(device))?;
    sender.context("the generator has no packet socket")
}

/// Of the datagrams that the XDP program at the sink does not reinject, one in this many is passed up to the sink's
/// host.
const PASS_EVERY_NTH_PACKET_TO_HOST: u32 = 4_096;

/// Size of the XDP program's parameters, `struct orders`.
const XDP_PARAMETERS_BYTES: usize = 4 + 4 + 4 + 16 + 16 + 6 + 6 + 4;
type XdpParameters = [u8; XDP_PARAMETERS_BYTES];

/// The XDP program at the sink (`bpf/carousel.c`). It counts the arriving datagrams, and drops them or reinjects them
/// at the generator.
pub(crate) struct Recirculator {
    /// The VLAN of reinjected frames, or 0 for no tag.
    pub(super) vlan: u16,
    parameters: Array<MapData, XdpParameters>,
    counters: PerCpuArray<MapData, [u64; 2]>,
    /// Keeps the program attached until it is dropped.
    _program: Ebpf,
}

impl Recirculator {
    /// Attaches the program to `device` of `sink`. Reinjected frames are sent on `lan0` of `generator`.
    pub(crate) fn start(sink: &Host, device: &str, generator: &Host) -> anyhow::Result<Self> {
        let mut ebpf = Ebpf::load(RECIRCULATOR_BPF)
            .context("cannot load the sink's XDP program: run as root")?;
        let map = |ebpf: &mut Ebpf, name| ebpf.take_map(name).context("no such map");
        let parameters = Array::try_from(map(&mut ebpf, "orders")?)?;
        let counters = PerCpuArray::try_from(map(&mut ebpf, "tallies")?)?;
        let mut start = DevMap::try_from(map(&mut ebpf, "start")?)?;
        generator.run(|| -> anyhow::Result<()> {
            let device = nix::net::if_::if_nametoindex("lan0")?;
            Ok(start.set(0, device, None, 0)?)
        })??;
        let program = ebpf.program_mut("carousel").context("no such program")?;
        let program: &mut Xdp = program.try_into()?;
        program.load()?;
        let device = std::ffi::CString::new(device)?;
        sink.run(|| program.attach(&device, XdpMode::Driver))??;
        let mut carousel = Self {
            parameters,
            counters,
            vlan: 0,
            _program: ebpf,
        };
        carousel.stop_recirculating()?;
        Ok(carousel)
    }

    /// The number of datagrams received so far, per core.
    pub(super) fn received_per_core(&self) -> anyhow::Result<Vec<u64>> {
        let tallies = self.counters.get(&0, 0)?;
        Ok(tallies.iter().map(|[taken, _round]| *taken).collect())
    }

    /// The total number of datagrams received so far.
    pub(super) fn total_received(&self) -> anyhow::Result<u64> {
        Ok(self.received_per_core()?.iter().sum())
    }

    /// Starts reinjecting each arriving datagram as one of the next of `sessions` sessions between `ends`. Each of
    /// `cores` cores has its own share of the sessions.
    pub(super) fn recirculate(
        &mut self,
        ends: &Endpoints,
        sessions: u32,
        cores: u32,
    ) -> anyhow::Result<()> {
        let parts = [
            &sessions.to_ne_bytes()[..],
            &cores.to_ne_bytes(),
            &PASS_EVERY_NTH_PACKET_TO_HOST.to_ne_bytes(),
            &padded_octets(ends.client),
            &padded_octets(ends.server),
            &ends.router_mac.0,
            &ends.client_mac.0,
            &u32::from(self.vlan).to_ne_bytes(),
        ];
        self.set_parameters(&parts.concat())
    }

    /// Stops reinjecting, so that arriving datagrams are counted and dropped.
    pub(super) fn stop_recirculating(&mut self) -> anyhow::Result<()> {
        self.start_passing_every_nth_packet(PASS_EVERY_NTH_PACKET_TO_HOST)
    }

    /// Stops reinjecting, and passes one in `every` datagrams up to the sink's host.
    pub(super) fn start_passing_every_nth_packet(&mut self, every: u32) -> anyhow::Result<()> {
        self.set_parameters([0, 0, every].map(u32::to_ne_bytes).as_flattened())
    }

    /// Sets the program's parameters to `bytes`, padded with zeros.
    fn set_parameters(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        let mut parameters = [0; XDP_PARAMETERS_BYTES];
        let first = parameters
            .get_mut(..bytes.len())
            .context("the generator parameters have an unexpected size")?;
        first.copy_from_slice(bytes);
        Ok(self.parameters.set(0, &parameters, 0)?)
    }
}
