//! Loads the XDP program and attaches it to devices.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use aya::maps::xdp::XdpMapError;
use aya::maps::{Array, DevMap, HashMap, IterableMap, MapData, MapError, PerCpuArray, XskMap};
use aya::programs::xdp::{XdpLinkId, XdpMode};
use aya::programs::{ProgramError, Xdp};
use aya::{Ebpf, EbpfError, EbpfLoader, include_bytes_aligned};
use types::MacAddr;

use crate::control::Control;
use crate::device::{DevicePlace, Mode};
use crate::flows::Flows;
use crate::layout::{CONTROL, Cell, PLACES, QUEUES, Row};
use crate::next_hops::NextHops;
use crate::receiver::Receiver;
use crate::syscall::rehearse;

static OBJECT: &[u8] = include_bytes_aligned!("../bpf/fast_path.o");
/// The programs in it.
const FAST_PATH: &str = "fast_path";
const RECALL: &str = "recall";

/// What the program has forwarded.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Traffic {
    /// Packets that came in by a device.
    pub rx_packets: u64,
    /// Their bytes, with Ethernet's header.
    pub rx_bytes: u64,
    /// Packets that left by it.
    pub tx_packets: u64,
    /// Their bytes, with Ethernet's header.
    pub tx_bytes: u64,
}

/// Why there is no fast path, or not on a device.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The kernel did not take the program, or a map of it.
    #[error("cannot load the XDP program into the kernel")]
    Refused(#[source] Box<EbpfError>),
    /// The program did not get onto a device.
    #[error("cannot attach the XDP program to the device")]
    Attach(#[source] Box<ProgramError>),
    /// A map could not be used.
    #[error("cannot access an XDP map")]
    Map(#[source] Box<MapError>),
    /// A device did not get its place.
    #[error("cannot add the device as an XDP redirect target")]
    Device(#[source] Box<XdpMapError>),
    /// The kernel did not try the program.
    #[error("test run of the XDP program failed")]
    Rehearse(#[source] io::Error),
    /// There is no socket at the driver.
    #[error("cannot set up an AF_XDP socket")]
    Receive(#[source] io::Error),
    /// A map could not be shared with the program.
    #[error("cannot map the XDP program's shared memory")]
    Share(#[source] io::Error),
    /// As many devices take part as can.
    #[error("the fast path supports at most {PLACES} devices")]
    NoPlace,
    /// This build carries an object that it does not know.
    #[error("the fast path's object has no {0}")]
    Incomplete(&'static str),
}

impl From<EbpfError> for LoadError {
    fn from(error: EbpfError) -> Self {
        Self::Refused(Box::new(error))
    }
}

impl From<ProgramError> for LoadError {
    fn from(error: ProgramError) -> Self {
        Self::Attach(Box::new(error))
    }
}

impl From<MapError> for LoadError {
    fn from(error: MapError) -> Self {
        Self::Map(Box::new(error))
    }
}

/// The program. When it is dropped, or its process ends in whatever way, the kernel takes it off all devices.
pub struct Program {
    ebpf: Ebpf,
    devices: DevMap<MapData>,
    traffic: PerCpuArray<MapData, Cell>,
    /// Both maps of flows, and the program that takes many out of them.
    flows: [OwnedFd; 3],
    attached: BTreeMap<u32, (DevicePlace, XdpLinkId)>,
    processors: XskMap<MapData>,
    /// Where the sockets of a device begin there,
    firsts: BTreeMap<u32, u32>,
    /// and as the program reads it.
    rows: HashMap<MapData, u32, Row>,
}

impl fmt::Debug for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Program at {:?}", self.attached.keys())
    }
}

impl Program {
    /// Puts the program into the kernel, with room for `flows` flows over each family. It stands at no device yet,
    /// and forwards nothing before [`Control::gate`] is written.
    pub fn load(flows: u32) -> Result<(Self, Control, NextHops), LoadError> {
        let mut loader = EbpfLoader::new();
        loader.map_max_entries("flows4", flows);
        loader.map_max_entries("flows6", flows);
        let mut ebpf = loader.load(OBJECT)?;
        program(&mut ebpf, FAST_PATH)?.load()?;
        program(&mut ebpf, RECALL)?.load()?;
        let control: Array<_, [u64; CONTROL]> = map(&mut ebpf, "control")?;
        let next_hops: Array<_, [u64; 4]> = map(&mut ebpf, "next_hops")?;
        let control = Control::share(control.map().fd().as_fd()).map_err(LoadError::Share)?;
        let next_hops = NextHops::share(next_hops.map().fd().as_fd()).map_err(LoadError::Share)?;
        let four: HashMap<_, [u8; 16], [u8; 48]> = map(&mut ebpf, "flows4")?;
        let six: HashMap<_, [u8; 40], [u8; 72]> = map(&mut ebpf, "flows6")?;
        let own = |map: BorrowedFd<'_>| map.try_clone_to_owned().map_err(LoadError::Share);
        let flows = [
            own(four.map().fd().as_fd())?,
            own(six.map().fd().as_fd())?,
            own(program(&mut ebpf, RECALL)?.fd()?.as_fd())?,
        ];
        let program = Self {
            devices: map(&mut ebpf, "devices")?,
            traffic: map(&mut ebpf, "traffic")?,
            processors: map(&mut ebpf, "processors")?,
            firsts: BTreeMap::new(),
            rows: map(&mut ebpf, "rows")?,
            flows,
            attached: BTreeMap::new(),
            ebpf,
        };
        Ok((program, control, next_hops))
    }

    /// A writer of flows, for one session processor.
    pub fn flows(&self) -> io::Result<Flows> {
        let [four, six, recall] = &self.flows;
        Ok(Flows::new(
            four.try_clone()?,
            six.try_clone()?,
            recall.try_clone()?,
        ))
    }

    /// Puts the program onto a device; once is enough.
    pub fn attach(&mut self, ifindex: u32, mode: Mode) -> Result<DevicePlace, LoadError> {
        if let Some((place, _)) = self.attached.get(&ifindex) {
            return Ok(*place);
        }
        let taken = |number: &u8| {
            let mut attached = self.attached.values();
            attached.any(|(place, _)| place.number == *number)
        };
        let places = 0..u8::try_from(PLACES).unwrap_or(u8::MAX);
        let number = places.into_iter().find(|number| !taken(number));
        let number = number.ok_or(LoadError::NoPlace)?;
        let program = program(&mut self.ebpf, FAST_PATH)?;
        let link = program.attach_to_if_index(
            ifindex,
            match mode {
                Mode::Driver => XdpMode::Driver,
                Mode::Generic => XdpMode::Skb,
            },
        )?;
        let known = self.devices.set(u32::from(number), ifindex, None, 0);
        known.map_err(|error| LoadError::Device(Box::new(error)))?;
        let place = DevicePlace {
            ifindex,
            number,
            mode,
        };
        self.attached.insert(ifindex, (place, link));
        Ok(place)
    }

    /// A socket with room for `frames`, a power of two, that gets what the program does not forward of the receive queue
    /// `queue` of a device, as far as [`Program::take_for`] says, until it is dropped; `None` for a queue beyond those that
    /// the program knows. Without one frames go to packet sockets.
    pub fn receiver(
        &mut self,
        ifindex: u32,
        queue: u32,
        frames: u32,
    ) -> Result<Option<Receiver>, LoadError> {
        if queue >= u32::from(QUEUES) {
            return Ok(None);
        }
        let first = self.first(ifindex)?;
        let receiver = Receiver::open(ifindex, queue, frames).map_err(LoadError::Receive)?;
        let socket = receiver.as_fd().as_raw_fd();
        self.processors.set(first + queue, socket, 0)?;
        Ok(Some(receiver))
    }

    /// From now on the sockets of a device get what is for one of these addresses. All else may be for somebody beside
    /// this node on the host, and goes through the kernel.
    pub fn take_for(&mut self, ifindex: u32, macs: [MacAddr; 3]) -> Result<(), LoadError> {
        let row = Row {
            first: self.first(ifindex)?,
            macs: macs.map(|mac| mac.0),
            unused: 0,
        };
        Ok(self.rows.insert(ifindex, row, 0)?)
    }

    /// Where the sockets of a device begin.
    fn first(&mut self, ifindex: u32) -> Result<u32, LoadError> {
        if let Some(first) = self.firsts.get(&ifindex) {
            return Ok(*first);
        }
        let mut all = (0..u32::from(PLACES)).map(|row| row * u32::from(QUEUES));
        let free = all.find(|first| self.firsts.values().all(|taken| taken != first));
        let first = free.ok_or(LoadError::NoPlace)?;
        self.firsts.insert(ifindex, first);
        Ok(first)
    }

    /// Takes the program off a device.
    pub fn detach(&mut self, ifindex: u32) -> Result<(), LoadError> {
        // Sockets go with their session processors.
        self.firsts.remove(&ifindex);
        match self.rows.remove(&ifindex) {
            Ok(()) | Err(MapError::KeyNotFound) => {}
            Err(error) => return Err(error.into()),
        }
        if let Some((_, link)) = self.attached.remove(&ifindex) {
            program(&mut self.ebpf, FAST_PATH)?.detach(link)?;
        }
        Ok(())
    }

    /// What went in and out by a device without reaching a session processor.
    pub fn traffic(&self, place: DevicePlace) -> Result<Traffic, LoadError> {
        let mut sum = Traffic::default();
        for other in 0..u32::from(PLACES) {
            let (here, places) = (u32::from(place.number), u32::from(PLACES));
            let arrived = self.cell(here * places + other)?;
            let left = self.cell(other * places + here)?;
            sum.rx_packets += arrived.packets;
            sum.rx_bytes += arrived.bytes;
            sum.tx_packets += left.packets;
            sum.tx_bytes += left.bytes;
        }
        Ok(sum)
    }

    /// What the program would do with a frame that came in by the device `ifindex`: the frame as it would leave, or
    /// `None` if it would go to a session processor. The flow counts it like any other. Only without receivers: the kernel
    /// has one word for all that is redirected.
    pub fn rehearse(&self, ifindex: u32, frame: &[u8]) -> Result<Option<Vec<u8>>, LoadError> {
        let program = self.ebpf.program(FAST_PATH);
        let program: &Xdp = program
            .ok_or(LoadError::Incomplete(FAST_PATH))?
            .try_into()?;
        let program = program.fd()?;
        rehearse(program.as_fd(), ifindex, frame).map_err(LoadError::Rehearse)
    }

    fn cell(&self, index: u32) -> Result<Cell, LoadError> {
        let mut sum = Cell::default();
        for cell in self.traffic.get(&index, 0)?.iter() {
            sum.packets += cell.packets;
            sum.bytes += cell.bytes;
        }
        Ok(sum)
    }
}

fn program<'e>(ebpf: &'e mut Ebpf, name: &'static str) -> Result<&'e mut Xdp, LoadError> {
    let program = ebpf.program_mut(name).ok_or(LoadError::Incomplete(name))?;
    Ok(program.try_into()?)
}

/// Takes a map whose keys and values are as large as the object says.
fn map<M>(ebpf: &mut Ebpf, name: &'static str) -> Result<M, LoadError>
where
    M: TryFrom<aya::maps::Map, Error = MapError>,
{
    let map = ebpf.take_map(name).ok_or(LoadError::Incomplete(name))?;
    Ok(map.try_into()?)
}
