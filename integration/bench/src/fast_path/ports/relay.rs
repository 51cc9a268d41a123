//! Stand-in for a session processor that relays frames unchanged from `lan0` to `wan0`.

use anyhow::Context as _;
use forwarding::io::port::{Offload, Port as _, RawSocket, RxBatch};
use nix::net::if_::if_nametoindex;
use types::{Epoch, EpochGate, GroupId, Instant, MacAddr};
use wire::packet::{Frame, parse};
use xdp::{DevicePlace, Flow, Flows, Groups, Mode, Place, Program, Receiver};

use lab::sys::PacketRing;

/// Room as a node makes it: for both directions of a million sessions, and for frames that wait.
const FLOWS: u32 = 2_000_000;
const FRAMES: u32 = 8_192;

/// How frames are received.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum RxMode {
    Socket,
    Ring,
    Driver,
    /// And each one's session gets both its entries in the fast path's map.
    DriverAndMap,
}

impl RxMode {
    pub(super) const ALL: [Self; 4] = [Self::Socket, Self::Ring, Self::Driver, Self::DriverAndMap];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Socket => "packet socket, recvmmsg",
            Self::Ring => "packet socket, TPACKET_V3",
            Self::Driver => "AF_XDP",
            Self::DriverAndMap => "AF_XDP, and two map entries",
        }
    }
}

enum RxSocket {
    Socket(RawSocket),
    Ring(PacketRing),
    Driver(Receiver),
}

/// Whichever way frames come, they have passed the fast path's program, and they leave as a node's do.
pub(super) struct Relay {
    entrance: RxSocket,
    exit: RawSocket,
    batch: RxBatch,
    flows: Option<Flows>,
    device: DevicePlace,
    _program: (Program, EpochGate),
}

impl Relay {
    /// For frames to `mac`, in the namespace of the calling thread.
    pub(super) fn open(way: RxMode, mac: MacAddr) -> anyhow::Result<Self> {
        let lan = if_nametoindex("lan0")?;
        let (mut program, control, _next_hops) = Program::load(FLOWS)?;
        let device = program.attach(lan, Mode::Driver)?;
        let gate = EpochGate::closed();
        gate.copy_to(control.gate(GroupId::First, Instant::START)?);
        gate.open(Epoch(1));
        program.take_for(device, [mac; 3])?;
        let entrance = match way {
            RxMode::Socket => RxSocket::Socket(RawSocket::open(lan, None)?),
            RxMode::Ring => RxSocket::Ring(PacketRing::open("lan0")?),
            RxMode::Driver | RxMode::DriverAndMap => {
                let receiver = program.receiver(lan, 0, FRAMES)?;
                RxSocket::Driver(receiver.context("the device has no receive queue")?)
            }
        };
        Ok(Self {
            entrance,
            exit: RawSocket::open_send_only(if_nametoindex("wan0")?)?,
            batch: RxBatch::default(),
            flows: (way == RxMode::DriverAndMap)
                .then(|| program.flows())
                .transpose()?,
            device,
            _program: (program, gate),
        })
    }

    /// Passes on a batch of what waits, and does not wait; how many frames those were.
    pub(super) fn turn(&mut self) -> anyhow::Result<u64> {
        let batch = &mut self.batch;
        batch.clear();
        match &mut self.entrance {
            RxSocket::Socket(socket) => socket.receive(batch)?,
            RxSocket::Ring(ring) => ring.receive(|frame| {
                batch.push(frame, Offload::None);
            })?,
            RxSocket::Driver(receiver) => {
                receiver.receive(|frame| batch.push(frame, Offload::None));
            }
        }
        for frame in batch.frames() {
            self.exit.queue(frame, Offload::None);
        }
        let sent = self.exit.flush().packets;
        if let Some(flows) = &mut self.flows {
            for flow in batch
                .frames()
                .filter_map(|frame| both_ways(frame, self.device))
                .flatten()
            {
                flows.put(&flow);
            }
            flows.flush()?;
        }
        Ok(sent)
    }
}

/// The flows of the session that `frame` begins.
fn both_ways(frame: &[u8], ingress: DevicePlace) -> Option<[Flow; 2]> {
    let Ok(Frame::Ip(ip)) = parse(frame) else {
        return None;
    };
    let (key, next_hop) = (ip.flow_key()?, Place::all().next()?);
    Some([key, key.reversed()].map(|key| Flow {
        ingress,
        mac: ip.dst_mac,
        arrives: key,
        leaves: key,
        next_hop,
        generation: 0,
        groups: Groups::default(),
    }))
}
