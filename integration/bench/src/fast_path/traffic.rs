//! Generates traffic for many sessions. A packet socket injects frames and an XDP program recirculates them from the far
//! end, since a packet socket costs several times as much as the forwarding under test.
//!
//! ```text
//! offer ──► lan0 ═══ lan0 [ router ] wan0 ═══ wan0 ──► carousel
//!             ▲                                          │ counts and reinjects
//!             └──────────────────────────────────────────┘
//! ```

use std::time::Duration;

use anyhow::Context as _;
use aya::maps::{Array, DevMap, MapData, PerCpuArray};
use aya::programs::Xdp;
use aya::programs::xdp::XdpMode;
use aya::{Ebpf, include_bytes_aligned};
use runtime::Clock;

use super::datagram::{Ends, inside, octets};
use lab::host::Host;
use lab::sys::{BATCH, FrameSender};

static OBJECT: &[u8] = include_bytes_aligned!("../../bpf/carousel.o");

/// Between two batches of those who keep a pace.
const PAUSE: Duration = Duration::from_micros(200);

/// Sends frames of many sessions, one after another.
pub(crate) struct Offer {
    pub(super) ends: Ends,
    link: FrameSender,
    frames: Vec<Vec<u8>>,
    next: usize,
}

impl Offer {
    /// Frames that leave `host` by `lan0`, of these `lengths` in turn, without their check sequence.
    pub(crate) fn new(
        host: &Host,
        ends: Ends,
        sessions: u32,
        lengths: &[usize],
    ) -> anyhow::Result<Self> {
        ends.check(lengths)?;
        // Whole batches, however few sessions there are.
        let count = sessions.next_multiple_of(u32::try_from(BATCH)?);
        let lengths = lengths.iter().cycle();
        let frame =
            |(number, length): (u32, &usize)| ends.datagram(number % sessions).frame(*length);
        Ok(Self {
            ends,
            link: sender(host, "lan0")?,
            frames: (0..count).zip(lengths).map(frame).collect(),
            next: 0,
        })
    }

    /// The same, with all sessions of one client's port behind each other: a router may have a use for its translated
    /// port in between.
    pub(crate) fn port_after_port(mut self, sessions: u32) -> Self {
        let numbers = (0..).map(|number| inside(number % sessions));
        let mut frames: Vec<_> = numbers.zip(self.frames).collect();
        frames.sort_by_key(|(inside, _)| *inside);
        self.frames = frames.into_iter().map(|(_, frame)| frame).collect();
        self
    }

    /// Inserts an 802.1Q tag into every frame.
    pub(super) fn tag(&mut self, vlan: u16) {
        for frame in &mut self.frames {
            frame.splice(
                12..12,
                [0x8100, vlan].into_iter().flat_map(u16::to_be_bytes),
            );
        }
    }

    /// From now on frames leave by that device.
    pub(crate) fn leave_by(&mut self, host: &Host, device: &str) -> anyhow::Result<()> {
        self.link = sender(host, device)?;
        Ok(())
    }

    /// Sends the next frames; how many.
    pub(crate) fn send(&mut self) -> anyhow::Result<usize> {
        let batch = self.frames.get(self.next..self.next + BATCH);
        // A full queue is what is being looked for; the frames are simply not offered.
        let sent = self.link.send(batch.context("frames come in batches")?);
        let sent = sent.unwrap_or(0);
        self.next += BATCH;
        if self.next >= self.frames.len() {
            self.next = 0;
        }
        Ok(sent)
    }

    /// Sends `packets` frames, at most `pace` of them a second.
    pub(crate) fn send_paced(
        &mut self,
        packets: u32,
        pace: f64,
        clock: Clock,
    ) -> anyhow::Result<()> {
        let begun = clock.now();
        let mut sent = 0_u32;
        while sent < packets {
            let passed = (clock.now() - begun).as_secs_f64();
            if f64::from(sent) > passed * pace {
                std::thread::sleep(PAUSE);
            } else {
                sent += u32::try_from(self.send()?)?;
            }
        }
        Ok(())
    }
}

/// A socket that sends by `device` of `host`.
pub(super) fn sender(host: &Host, device: &str) -> anyhow::Result<FrameSender> {
    let sender = host.run(|| FrameSender::open(device))?;
    sender.context("the generator has no packet socket")
}

/// Of so many datagrams that end at the carousel its host gets one.
const SAMPLE: u32 = 4_096;

/// `struct orders` of the program.
const ORDERS: usize = 4 + 4 + 4 + 16 + 16 + 6 + 6 + 4;
type Orders = [u8; ORDERS];

/// The program at the end of the traffic (`bpf/carousel.c`): counts the datagrams that arrive at a device, and throws
/// them away or starts them anew.
pub(crate) struct Carousel {
    /// The VLAN of reinjected frames, or 0 for no tag.
    pub(super) vlan: u16,
    orders: Array<MapData, Orders>,
    tallies: PerCpuArray<MapData, [u64; 2]>,
    /// Attached as long as it lives.
    _program: Ebpf,
}

impl Carousel {
    /// At `device` of `sink`; what starts anew leaves `generator` by `lan0`.
    pub(crate) fn start(sink: &Host, device: &str, generator: &Host) -> anyhow::Result<Self> {
        let mut ebpf =
            Ebpf::load(OBJECT).context("cannot load the sink's XDP program: run as root")?;
        let map = |ebpf: &mut Ebpf, name| ebpf.take_map(name).context("no such map");
        let orders = Array::try_from(map(&mut ebpf, "orders")?)?;
        let tallies = PerCpuArray::try_from(map(&mut ebpf, "tallies")?)?;
        let mut start = DevMap::try_from(map(&mut ebpf, "start")?)?;
        generator.run(|| -> anyhow::Result<()> {
            let device = nix::net::if_::if_nametoindex("lan0")?;
            Ok(start.set(0, device, None, 0)?)
        })??;
        let program = ebpf.program_mut("carousel").context("no such program")?;
        let program: &mut Xdp = program.try_into()?;
        program.load()?;
        sink.run(|| program.attach(device, XdpMode::Driver))??;
        let mut carousel = Self {
            orders,
            tallies,
            vlan: 0,
            _program: ebpf,
        };
        carousel.rest()?;
        Ok(carousel)
    }

    /// Datagrams so far, on each core.
    pub(super) fn count(&self) -> anyhow::Result<Vec<u64>> {
        let tallies = self.tallies.get(&0, 0)?;
        Ok(tallies.iter().map(|[taken, _round]| *taken).collect())
    }

    /// Datagrams so far.
    pub(super) fn total(&self) -> anyhow::Result<u64> {
        Ok(self.count()?.iter().sum())
    }

    /// From now on what arrives starts anew as a datagram of the next of so many sessions between `ends`, of which each of
    /// so many `cores` has its own.
    pub(super) fn turn(&mut self, ends: &Ends, sessions: u32, cores: u32) -> anyhow::Result<()> {
        let parts = [
            &sessions.to_ne_bytes()[..],
            &cores.to_ne_bytes(),
            &SAMPLE.to_ne_bytes(),
            &octets(ends.client),
            &octets(ends.server),
            &ends.router_mac.0,
            &ends.client_mac.0,
            &u32::from(self.vlan).to_ne_bytes(),
        ];
        self.order(&parts.concat())
    }

    /// From now on what arrives ends here.
    pub(super) fn rest(&mut self) -> anyhow::Result<()> {
        self.sample(SAMPLE)
    }

    /// The same, and the sink's host gets one of `every` datagrams.
    pub(super) fn sample(&mut self, every: u32) -> anyhow::Result<()> {
        self.order([0, 0, every].map(u32::to_ne_bytes).as_flattened())
    }

    /// Orders that begin so; the rest is zero.
    fn order(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        let mut orders = [0; ORDERS];
        let first = orders
            .get_mut(..bytes.len())
            .context("the generator parameters have an unexpected size")?;
        first.copy_from_slice(bytes);
        Ok(self.orders.set(0, orders, 0)?)
    }
}
